import { Flags } from '@oclif/core';
import { ClusterCommand } from '../src/cli/cluster-command.js';
import { clusterFlag } from '../src/cli/command.js';
import { statusText } from '../src/cli/output/status-text.js';
import type { ClusterReport } from '../src/cluster/status/status.js';
import { isDbError } from '../src/base/errors.js';
import { defaultServer } from '../src/cluster/default-server.js';
import { shellWord } from '../src/base/shell-word.js';
import type { DefaultServer } from '../src/pgwire/client/options.js';

/** pg_ctl status: 0 running, 3 not running, 4 no accessible data directory. */
const EXIT_NOT_RUNNING = 3;
const EXIT_NO_CLUSTER = 4;
const EXIT_CHECK_FAILED = 1;

export default class Status extends ClusterCommand {
  static override summary = 'Show whether a cluster runs, and the state of its nodes and computes.';
  static override description =
    'Exit status: 0 running, 3 not running, 4 no cluster in that directory. With --check, 1 when it runs but a copy is missing, commits are not possible, clients cannot query, a page cannot be read, backups are configured but not being made, an instant restore cannot fetch its pages, or the commits of a followed server do not arrive. Tables leave out columns to fit 100 characters; "aurora compute status" and --json show all.';
  static override examples = [
    '<%= config.bin %> status -D ./aurora-data',
    '<%= config.bin %> status -D ./aurora-data --json',
    'eval "$(<%= config.bin %> status -D ./aurora-data --env)"',
  ];
  static override enableJsonFlag = true;
  static override flags = {
    ...clusterFlag,
    check: Flags.boolean({
      description:
        'exit with status 1 when a copy is missing, commits or queries are not possible, a page cannot be read, backups or an instant restore are failing, or following is interrupted',
    }),
    dsn: Flags.boolean({ description: 'print only the connection string' }),
    env: Flags.boolean({
      description: "print only the shell command that points PostgreSQL's programs at this host's compute",
      exclusive: ['dsn', 'json'],
    }),
    to: Flags.option({
      options: ['writer', 'reader', 'any'] as const,
      default: 'writer',
      description:
        'with --dsn: to the primary, to a replica (the primary when there is none), or to any compute',
      helpValue: 'writer|reader|any',
    })(),
  };

  async run(): Promise<ClusterReport> {
    const { flags, raw } = await this.parse(Status);
    if (!flags.dsn) this.warnOfIgnored(raw, ['to'], 'without --dsn');
    let report: ClusterReport;
    try {
      report = await this.cluster(flags.pgdata).status({
        cacheHits: flags.check || (!flags.dsn && !flags.env),
        isPatient: flags.check,
      });
    } catch (err) {
      if (isDbError(err, 'CLUSTER_MISSING') || isDbError(err, 'CLUSTER_DENIED'))
        this.failureStatus = EXIT_NO_CLUSTER;
      throw err;
    }
    if (flags.env) this.log(exportLine(defaultServer(flags.pgdata)!));
    else this.log(flags.dsn ? report.endpoints[flags.to] : statusText(report));
    const isWell =
      report.cannotCommit === null &&
      report.missingCopies.length === 0 &&
      !report.shortfalls &&
      !report.backup?.problem &&
      !report.restoring?.problem &&
      !report.placement?.groupsLackingCopies &&
      report.computes.every(
        ({ unreadable, cannotQuery, follow }) =>
          unreadable === null && !cannotQuery && (!follow || follow.state === 'streaming'),
      );
    process.exitCode = !report.running ? EXIT_NOT_RUNNING : flags.check && !isWell ? EXIT_CHECK_FAILED : 0;
    return report;
  }
}

function exportLine({ host, port, user }: DefaultServer): string {
  return `export PGHOST=${shellWord(host)} PGPORT=${port} PGUSER=${shellWord(user)}`;
}
