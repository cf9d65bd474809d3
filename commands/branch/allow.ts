import { Args, Flags } from '@oclif/core';
import { BranchCommand, placeFlags } from '../../src/cli/branch-command.js';
import { branchArg } from '../../src/cli/flags/branch-flags.js';
import { DbError } from '../../src/base/errors.js';

export default class BranchAllow extends BranchCommand {
  static override usage = ['branch allow NAME [DESTINATION]... [OPTION]...'];
  static override summary = 'Let a branch connect to other servers.';
  static override description =
    "By default, a branch's PostgreSQL connects to nothing outside the branch, so that its foreign tables, dblink calls, subscriptions and jobs cannot act on the original's servers. This command adds to the destinations that are allowed, and prints them all. The change applies to new connections at once. A reset keeps the list, and a child does not inherit it.";
  static override examples = [
    '<%= config.bin %> branch allow dev billing-test.example.org:5432',
    '<%= config.bin %> branch allow dev all',
    '<%= config.bin %> branch allow dev --none',
  ];
  static override strict = false;
  static override args = {
    ...branchArg,
    destination: Args.string({
      ignoreStdin: true,
      description: 'HOST:PORT, HOST for all its ports, the path of a socket, or all; more may follow',
    }),
  };
  static override flags = {
    ...placeFlags,
    remove: Flags.boolean({ description: 'remove these destinations instead', exclusive: ['none'] }),
    none: Flags.boolean({ description: 'remove all destinations' }),
  };

  async run(): Promise<void> {
    const { args, argv, flags } = await this.parse(BranchAllow);
    const { name } = args;
    const given = argv.slice(1) as string[];
    if (given.length > 0 ? flags.none : flags.remove)
      throw new DbError('USAGE_OPTION', 'option --remove needs destinations, and --none takes none');
    const service = await this.branches(flags);
    const { allowedDestinations: before = [] } = await service.get(name);
    const unknown = given.find((one) => flags.remove && !before.includes(one));
    if (unknown !== undefined)
      throw new DbError('USAGE_DESTINATION', `"${unknown}" is not in the list of branch "${name}"`, {
        hint: `It has: ${before.join(', ') || 'no destinations'}`,
      });
    const kept = flags.none ? [] : before.filter((one) => !given.includes(one));
    const after = flags.remove ? kept : [...kept, ...new Set(given)];
    if (given.length > 0 || flags.none) await service.setDestinations(name, after);
    const allowed = name === 'main' ? 'all' : after.join(', ') || 'no other server';
    this.log(`branch "${name}" may connect to: ${allowed}`);
  }
}
