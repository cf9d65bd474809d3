import { Flags } from '@oclif/core';
import { BranchCommand, placeFlags } from '../../src/cli/branch-command.js';
import { branchArg, initSqlFlag, lifetimeFlag } from '../../src/cli/flags/branch-flags.js';
import { initSqlIn, passwordIn } from '../../src/cli/flags/input-files.js';
import {
  pgVersionFlag,
  portFlag,
  silentFlag,
  suspendAfterFlag,
  timeoutFlag,
} from '../../src/cli/flags/flags.js';
import type { Access } from '../../src/cluster/branches/access.js';
import { MAIN } from '../../src/cluster/branches/registry/registry.js';
import type { ShownBranch } from '../../src/cluster/branches/registry/shown.js';
import { runPsqlOn } from '../../src/cli/run-psql.js';
import { defaultServer } from '../../src/cluster/default-server.js';
import { ownSession } from '../../src/cluster/computes/own-session.js';
import { isDbError } from '../../src/base/errors.js';
import { SERVER_VARIABLES } from '../../src/psql/as-of.js';
import { shellWord } from '../../src/base/shell-word.js';

interface CreatedBranchReport extends ShownBranch, Access {
  readonly directory: string;
  readonly port: number;
  /** False: it existed already, and --if-not-exists was given. */
  readonly isNew: boolean;
}

export default class BranchCreate extends BranchCommand {
  static override usage = ['branch create NAME [OPTION]...'];
  static override summary = 'Make a writable copy of the whole database, which shares its pages.';
  static override description =
    'Nothing is copied: the branch shares pages with its parent on the storage nodes, and uses disk space only for pages that either of them changes later. It has its own server, history, replicas and backups; every command takes it with --branch NAME. It inherits the settings of the point in time that it is created from, and the passwords too unless it gets one of its own. The command prints a URL for libpq, pg and postgres.js, and one for JDBC.';
  static override examples = [
    '<%= config.bin %> branch create dev',
    '<%= config.bin %> branch create pr-42 --expires 7d --suspend-after 5m --psql',
    '<%= config.bin %> branch create "fix/#42" --if-not-exists -d shop --password --role app --init-sql mask.sql --json',
    '<%= config.bin %> branch create before-delete --parent "main@10 minutes ago"',
    '<%= config.bin %> branch create trial --pg-version 18',
  ];
  static override args = branchArg;
  static override flags = {
    ...placeFlags,
    parent: Flags.string({
      description: 'branch to copy, optionally at a point in time: BRANCH@TIME or BRANCH@LSN (default: main)',
      helpValue: 'BRANCH[@MOMENT]',
    }),
    'if-not-exists': Flags.boolean({
      description: 'if the branch exists and has this parent, start it and print its URL',
    }),
    database: Flags.string({
      char: 'd',
      description:
        "database of its URL, in which the init SQL begins (default: that of its parent's URL; for main, postgres or the one that it follows)",
      helpValue: 'DBNAME',
    }),
    password: Flags.boolean({
      description: 'give it a random password of its own, and remove all those of its parent',
      exclusive: ['pwfile'],
    }),
    pwfile: Flags.string({ description: 'as --password, but read it from a file', helpValue: 'FILE' }),
    role: Flags.string({
      description:
        'role that gets the password (default: the superuser; in a masked branch, the owner of the database)',
      helpValue: 'ROLE',
    }),
    'init-sql': initSqlFlag('SQL to run before any client can connect, and again at each reset'),
    allow: Flags.string({
      description: 'server that it may connect to, as for "branch allow"; may be repeated (default: none)',
      helpValue: 'DESTINATION',
      multiple: true,
      multipleNonGreedy: true,
    }),
    'pg-version': pgVersionFlag(
      'upgrade the branch to this major version of PostgreSQL, which takes some seconds',
      ['api'],
    ),
    'pg-bindir': Flags.string({
      description: 'bin directory of that version (default: the first that is found)',
      helpValue: 'DIR',
      dependsOn: ['pg-version'],
    }),
    expires: lifetimeFlag(),
    'suspend-after': suspendAfterFlag(),
    compute: Flags.boolean({
      description: 'start its server at once (the default); otherwise its first psql starts it',
      allowNo: true,
      default: true,
    }),
    port: portFlag('port for its server (default: any that is free)'),
    psql: Flags.boolean({ description: 'then open a session in it', exclusive: ['json', 'api'] }),
    ...timeoutFlag('seconds to wait for its server'),
    ...silentFlag,
  };
  static override enableJsonFlag = true;

  async run(): Promise<CreatedBranchReport> {
    const { args, flags } = await this.parse(BranchCreate);
    const service = await this.branches(flags);
    const { name } = args;
    const say = this.printer(flags);
    const parent =
      flags.parent ?? (flags.api === undefined ? this.developmentBranch(flags.pgdata) : null) ?? MAIN;
    const made = await service.create(name, {
      parent,
      ifNotExists: flags['if-not-exists'],
      database: flags.database,
      password: flags.pwfile === undefined ? flags.password : passwordIn(flags.pwfile),
      role: flags.role,
      initSql: await initSqlIn(flags['init-sql']),
      allowedDestinations: flags.allow,
      postgresMajor: flags['pg-version'],
      pgBindir: flags['pg-bindir'],
      ...(flags['pg-version'] !== undefined && { progress: say }),
      expiresAt: flags.expires,
      port: flags.port,
      suspendAfterMs: flags['suspend-after']?.ms ?? undefined,
      start: flags.compute || flags.psql === true,
      timeoutMs: flags.timeout * 1000,
      warn: this.printNotice,
      onDirectory: (root) => this.hintAt(root),
    });
    const { branch, root, port, isNew, url, jdbcUrl, connection } = made;
    say(`branch "${name}" ${isNew ? `created from "${parent}" as of ${branch.lsn}` : 'exists already'}`);
    for (const line of made.notice) this.printNotice(line);
    if (flags.psql) {
      for (const variable of SERVER_VARIABLES) delete process.env[variable];
      if (flags.database !== undefined) process.env['PGDATABASE'] = flags.database;
      this.exit(await runPsqlOn(root, await databaseArguments(root), (line) => this.forBranch(line)));
    }
    if (flags.api === undefined) {
      const hasDefault = process.env['PGDATABASE'] || defaultServer(root)!.user === 'postgres';
      const database =
        branch.database === undefined && hasDefault ? '' : ` ${shellWord(connection.database)}`;
      say(`connect: aurora psql --branch ${shellWord(name)}${database}, or port ${port}`);
    }
    say(`url: ${url}`);
    say(`jdbc: ${jdbcUrl}`);
    if (connection.role === '')
      say(
        `role: the URL of a masked branch names no superuser; choose one with: aurora branch get ${shellWord(name)} --role ROLE`,
      );
    else if (connection.password === null && !flags.silent && !flags.json) {
      const { role } = connection;
      const isRunning = flags.api === undefined && flags.compute && !branch.isMasked;
      const lacks = isRunning ? await this.cluster(flags.pgdata).branches.lacksPassword(name) : null;
      if (lacks === null)
        say(`password: that of role "${role}" in the parent; in a new cluster it has none yet`);
      else if (lacks)
        say(
          `password: the URL needs one, and role "${role}" has none yet; set it with: aurora psql --branch ${shellWord(name)} -c '\\password' ${shellWord(connection.database)}`,
        );
    }
    return { ...branch, directory: root, port, isNew, url, jdbcUrl, connection };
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
