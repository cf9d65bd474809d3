import { existsSync } from 'node:fs';
import path from 'node:path';
import { Args, Flags } from '@oclif/core';
import type pg from 'pg';
import { ClusterCommand } from '../src/cli/cluster-command.js';
import { directoryFlag } from '../src/cli/command.js';
import type { AdoptOptions, CreatedCluster } from '../src/cluster/create/create.js';
import {
  surveyDirectory,
  surveyLines,
  surveyServer,
  type ImportSurvey,
} from '../src/cluster/create/import-survey.js';
import { findPostgres, type PgInstall } from '../src/postgres/install.js';
import { printable } from '../src/base/printable.js';
import { isConnectionString } from '../src/pgwire/client/connection-string.js';
import { resolveConnection } from '../src/pgwire/client/options.js';
import { promptPassword } from '../src/terminal/progress.js';
import { importNotice } from '../src/cluster/create/import-notice.js';
import { shellWord } from '../src/base/shell-word.js';
import { clusterOptions, newClusterFlags } from '../src/cli/flags/new-cluster-flags.js';
import { MAJORS_TEXT } from '../src/engine/majors.js';

export default class Import extends ClusterCommand {
  static override summary = `Create a cluster from the data directory of a stopped PostgreSQL ${MAJORS_TEXT}.`;
  static override description = `PGDATA must have been stopped cleanly (pg_ctl stop). It is only read, and can be
started again as before; the two are independent from then on. The new cluster has its databases, roles, passwords and settings: postgresql.conf,
postgresql.auto.conf, pg_hba.conf and pg_ident.conf. Replication slots do not come along; they are named. Data checksums are verified
while pages are read, and are off in the new cluster: storage nodes have their own. Tablespaces outside PGDATA move into the volume.

--check imports nothing: it says what would come along, while the server still runs, and exits with status 1 at an obstacle.`;
  static override examples = [
    '<%= config.bin %> import /var/lib/postgresql/18/main -D ./aurora-data',
    '<%= config.bin %> import ./pgdata -D ./aurora-data --storage-nodes 6 -p 5433',
    '<%= config.bin %> import --check postgresql://me@db.example/app',
  ];
  static override args = {
    pgdata: Args.string({
      ignoreStdin: true,
      description: 'the data directory to import; with --check also a connection string',
      required: true,
    }),
  };
  static override flags = {
    ...directoryFlag,
    ...newClusterFlags,
    check: Flags.boolean({ description: 'only say what would come along, and what would not' }),
    username: Flags.string({
      char: 'U',
      description: 'the superuser that initdb made (default: read from the data directory)',
      helpValue: 'NAME',
    }),
  };
  static override enableJsonFlag = true;

  async run(): Promise<CreatedCluster | ImportSurvey> {
    const { args, flags, raw } = await this.parse(Import);
    const ofCluster = Object.keys(newClusterFlags).filter((name) => !['pg-bindir', 'run-as'].includes(name));
    if (flags.check) this.warnOfIgnored(raw, [...ofCluster, 'username'], 'with --check');
    if (flags.check)
      return this.check(args.pgdata, (postgresMajor) =>
        findPostgres({ postgresMajor, bindir: flags['pg-bindir'], user: flags['run-as'] }),
      );
    const root = this.requireCluster(flags.pgdata);
    const options: AdoptOptions = {
      ...clusterOptions(root, flags, (line) => this.log(line)),
      warn: this.printNotice,
      superuser: flags.username,
      pgdata: path.resolve(args.pgdata),
    };
    const created = await this.cluster(root).createFromDataDirectory(options);
    if (created.slots.length > 0)
      this.printNotice(`replication slots that were left behind: ${created.slots.join(', ')}`);
    for (const line of await importNotice(options.pgdata)) this.printNotice(line);
    this.log(
      `\nSuccess. You can now start the database server using:\n\n    aurora start -D ${shellWord(root)}\n`,
    );
    return created;
  }

  private async check(
    source: string,
    install: (postgresMajor: number) => Promise<PgInstall>,
  ): Promise<ImportSurvey> {
    const survey =
      isConnectionString(source) && !existsSync(source)
        ? await surveyServer(await connector(source), install)
        : await surveyDirectory(path.resolve(source), install);
    for (const line of surveyLines(survey)) this.log(printable(line));
    if (survey.obstacles.length > 0) process.exitCode = 1;
    return survey;
  }
}

/**
 * Returns a function that connects to any database of the server that `dsn` names. It asks for a password
 * once.
 */
async function connector(dsn: string): Promise<(database?: string) => Promise<pg.Client>> {
  const { connect } = await import('../src/pgwire/client/connect.js');
  let password: Promise<string> | undefined;
  const options = {
    dbname: dsn,
    forcePassword: false,
    neverPassword: false,
    askPassword: () => (password ??= promptPassword('Password: ')),
    applicationName: 'aurora import',
  };
  const target = resolveConnection(options, process.env, null);
  return (database = target.database) => connect({ ...target, database }, options);
}
