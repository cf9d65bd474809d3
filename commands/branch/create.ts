import { Flags } from '@oclif/core';
import { AuroraCommand, folderFlag } from '../../src/cli/command.js';
import { branchArg, lifetimeFlag, startBranch } from '../../src/cli/branch-flags.js';
import { newPortFlag, silentFlag, suspendAfterFlag, timeoutFlag } from '../../src/cli/flags.js';
import { createBranch } from '../../src/cluster/branches/create.js';
import { parseBranchAt } from '../../src/cluster/branches/branch-folder.js';
import { MAIN, type Branch } from '../../src/cluster/branches/registry.js';
import { runPsqlOn } from '../../src/cli/run-psql.js';
import { copyNotice } from '../../src/cluster/past/copy-notice.js';
import { shellWord } from '../../src/cluster/shell-word.js';
import { parseLsn } from '../../src/engine/lsn.js';

export default class BranchCreate extends AuroraCommand {
  static override summary = 'Make a writable copy of the whole database, within a second.';
  static override description = `Nothing is copied: storage nodes share the pages of both. A branch uses disk space only for pages that changed in it or in its parent since. It has a server, history, replicas
and backups of its own: every command takes it with --branch NAME. Passwords and settings are those of the moment that it is made from.`;
  static override examples = [
    '<%= config.bin %> branch create dev',
    '<%= config.bin %> branch create pr-42 --expires 7d --suspend-after 5m --psql',
    '<%= config.bin %> branch create before-delete --parent "main@10 minutes ago"',
  ];
  static override args = branchArg;
  static override flags = {
    ...folderFlag,
    parent: Flags.string({
      description: 'branch to copy, optionally at a past moment: BRANCH@TIME or BRANCH@LSN',
      default: MAIN,
      helpValue: 'BRANCH[@MOMENT]',
    }),
    expires: lifetimeFlag(),
    'suspend-after': suspendAfterFlag(),
    compute: Flags.boolean({
      description: 'start its server at once (the default); otherwise its first psql starts it',
      allowNo: true,
      default: true,
    }),
    port: { ...newPortFlag.port, description: 'port for its server (default: any that is free)' },
    psql: Flags.boolean({ description: 'then open a session in it', exclusive: ['json'] }),
    ...timeoutFlag('seconds to wait for its server'),
    ...silentFlag,
  };
  static override enableJsonFlag = true;

  async run(): Promise<Branch & { directory: string; port: number }> {
    const { args, flags } = await this.parse(BranchCreate);
    const { name } = args;
    const say = (line: string): void => {
      if (!flags.silent) this.log(line);
    };
    const made = await createBranch({
      root: this.requireCluster(flags.pgdata),
      name,
      from: parseBranchAt(flags.parent),
      expiresAt: flags.expires ?? null,
      port: flags.port,
      suspendAfterMs: flags['suspend-after']?.ms ?? undefined,
      isAwaited: flags.compute || flags.psql,
      progress: (line) => this.note(line),
    });
    const notice = copyNotice(made.root, parseLsn(made.branch.lsn));
    if (flags.compute || flags.psql) await startBranch(made.root, flags.timeout * 1000, () => undefined);
    say(`branch "${name}" made of "${flags.parent}" as of ${made.branch.lsn}`);
    for (const line of await notice) this.note(line);
    if (flags.psql) this.exit(await runPsqlOn(made.root, []));
    say(`connect: aurora psql --branch ${shellWord(name)}, or port ${made.port}`);
    return { ...made.branch, directory: made.root, port: made.port };
  }
}
