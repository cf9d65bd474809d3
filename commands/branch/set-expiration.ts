import { Args } from '@oclif/core';
import { BranchCommand, placeFlags } from '../../src/cli/branch-command.js';
import { branchArg, parseLifetime } from '../../src/cli/flags/branch-flags.js';
import { localTime } from '../../src/cluster/point-in-time/start.js';

export default class BranchSetExpiration extends BranchCommand {
  static override summary = 'Set the time at which a branch is deleted.';
  static override description =
    'It is deleted within seconds of that time while the cluster runs, unless it is protected or other branches share its pages.';
  static override examples = [
    '<%= config.bin %> branch set-expiration dev 7d -D ./aurora-data',
    '<%= config.bin %> branch set-expiration dev never -D ./aurora-data',
  ];
  static override args = {
    ...branchArg,
    time: Args.custom<Date | null>({
      description: 'lifetime from now (30m, 8h, 7d, 2w), a date, or "never"',
      required: true,
      parse: async (input) => parseLifetime(input),
    })(),
  };
  static override flags = { ...placeFlags };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(BranchSetExpiration);
    const service = await this.branches(flags);
    const expiresAt = args.time ?? null;
    await service.setExpiration(args.name, expiresAt);
    this.log(
      expiresAt === null
        ? 'It stays until it is deleted.'
        : `It is deleted after ${localTime(expiresAt.toISOString())}.`,
    );
  }
}
