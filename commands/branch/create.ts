import { Flags } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';
import { branchArg, lifetimeFlag } from '../../src/cli/branch-flags.js';
import { newPortFlag, silentFlag, suspendAfterFlag, timeoutFlag } from '../../src/cli/flags.js';
import { MAIN, type Branch } from '../../src/cluster/branches/registry.js';
import { runPsqlOn } from '../../src/cli/run-psql.js';
import { defaultServer } from '../../src/cluster/default-server.js';
import { ownSession } from '../../src/cluster/point-in-time/wire-sql.js';
import { isDbError } from '../../src/engine/errors.js';
import { SERVER_VARIABLES } from '../../src/psql/as-of.js';
import { shellWord } from '../../src/cluster/shell-word.js';

export default class BranchCreate extends ClusterCommand {
  static override summary = 'Make a writable copy of the whole database, within a second.';
  static override description =
    'Nothing is copied: the branch shares pages with its parent on the storage nodes, and uses disk space only for pages that either of them changes later. It has its own server, history, replicas and backups; every command takes it with --branch NAME. It inherits the passwords and settings of the point in time that it is created from.';
  static override examples = [
    '<%= config.bin %> branch create dev',
    '<%= config.bin %> branch create pr-42 --expires 7d --suspend-after 5m --psql',
    '<%= config.bin %> branch create before-delete --parent "main@10 minutes ago"',
  ];
  static override args = branchArg;
  static override flags = {
    ...directoryFlag,
    parent: Flags.string({
      description: 'branch to copy, optionally at a point in time: BRANCH@TIME or BRANCH@LSN',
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
    const say = this.printer(flags);
    const made = await this.cluster(flags.pgdata).branches.create(name, {
      parent: flags.parent,
      expiresAt: flags.expires,
      port: flags.port,
      suspendAfterMs: flags['suspend-after']?.ms ?? undefined,
      start: flags.compute || flags.psql === true,
      timeoutMs: flags.timeout * 1000,
      warn: this.printWarning,
      onDirectory: (root) => this.hintAt(root),
    });
    say(`branch "${name}" made of "${flags.parent}" as of ${made.branch.lsn}`);
    for (const line of made.notice) this.printNotice(line);
    if (flags.psql) {
      for (const variable of SERVER_VARIABLES) delete process.env[variable];
      this.exit(
        await runPsqlOn(made.root, await databaseArguments(made.root), (line) => this.forBranch(line)),
      );
    }
    const database =
      process.env['PGDATABASE'] || defaultServer(made.root)!.user === 'postgres' ? '' : ' postgres';
    say(`connect: aurora psql --branch ${shellWord(name)}${database}, or port ${made.port}`);
    return { ...made.branch, directory: made.root, port: made.port };
  }
}

/**
 * Names the database "postgres", unless psql's own default exists: PGDATABASE, or the database of the user's
 * name.
 */
async function databaseArguments(root: string): Promise<string[]> {
  const server = defaultServer(root)!;
  const user = process.env['PGUSER'] || server.user;
  if (process.env['PGDATABASE'] || user === 'postgres') return [];
  try {
    await (await ownSession(server, user)).close();
    return [];
  } catch (err) {
    if (!isDbError(err, 'PSQL_CONNECT')) throw err;
    return ['postgres'];
  }
}
