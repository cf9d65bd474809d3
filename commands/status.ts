import chalk from 'chalk';
import { Flags } from '@oclif/core';
import { AuroraCommand, clusterFlag } from '../src/cli/command.js';
import { backupLine } from '../src/cli/backup-line.js';
import {
  computeTable,
  orDash,
  pointInTimeTable,
  RELEASE_COLUMN,
  slotTable,
  statePiece,
} from '../src/cli/compute-table.js';
import { clusterStatus, type ClusterReport, type EndpointName } from '../src/cluster/status/status.js';
import { askCacheHits } from '../src/cluster/status/server-counters.js';
import { stateText } from '../src/net/node-problems.js';
import { isDbError } from '../src/engine/errors.js';
import { formatMicros, microsOf } from '../src/engine/moment.js';
import { printable } from '../src/engine/printable.js';
import { tableText, type Column } from '../src/terminal/table.js';
import { shortBytes } from '../src/terminal/units.js';
import { restartsText } from '../src/net/restart-policy.js';

/** pg_ctl status: 0 running, 3 not running, 4 no accessible data directory. */
const EXIT_NOT_RUNNING = 3;
const EXIT_NO_CLUSTER = 4;
const EXIT_CHECK_FAILED = 1;

type Node = ClusterReport['storage'][number];

const STORAGE_COLUMNS: readonly Column<Node>[] = [
  { title: 'storage', cell: ({ id }) => id },
  { title: 'state', cell: (node) => statePiece(nodeState(node)) },
  { title: 'pid', cell: ({ pid }) => orDash(pid) },
  { title: 'address', cell: ({ host, port }) => `${host}:${port}` },
  { title: 'SCL', cell: ({ scl }) => orDash(scl) },
  { title: 'applied', cell: ({ applied }) => orDash(applied) },
  { title: 'epoch', cell: ({ epoch }) => orDash(epoch) },
  { title: 'disk', cell: ({ disk }) => shortBytes(disk && disk.logBytes + disk.pagesBytes) },
  RELEASE_COLUMN,
];
const ZONE_COLUMN: Column<Node> = { title: 'zone', cell: ({ zone }) => zone };

export default class Status extends AuroraCommand {
  static override summary = 'Show whether a cluster runs, and the state of its nodes and computes.';
  static override description =
    'Exit status: 0 running, 3 not running, 4 no cluster in that directory. With --check, 1 when it runs but a copy is missing, commits are not possible, or a page cannot be read.';
  static override examples = [
    '<%= config.bin %> status -D ./aurora-data',
    '<%= config.bin %> status -D ./aurora-data --json',
  ];
  static override enableJsonFlag = true;
  static override flags = {
    ...clusterFlag,
    check: Flags.boolean({
      description:
        'exit with status 1 when a copy is missing, commits are not possible, or a page cannot be read',
    }),
    dsn: Flags.boolean({ description: 'print only the connection string' }),
    to: Flags.option({
      options: ['writer', 'reader', 'any'] as const,
      default: 'writer',
      description:
        'with --dsn: to the primary, to a replica (the primary when there is none), or to any compute',
      helpValue: 'writer|reader|any',
    })(),
  };

  async run(): Promise<ClusterReport> {
    const { flags } = await this.parse(Status);
    let report: ClusterReport;
    try {
      report = await clusterStatus(this.requireCluster(flags.pgdata));
    } catch (err) {
      if (isDbError(err, 'CLUSTER_MISSING') || isDbError(err, 'CLUSTER_DENIED'))
        this.failureStatus = EXIT_NO_CLUSTER;
      throw err;
    }
    if (flags.dsn) this.log(report.endpoints[flags.to]);
    else {
      await askCacheHits(report, report.computes);
      this.print(report);
    }
    const isWell =
      report.cannotCommit === null &&
      report.missingCopies.length === 0 &&
      report.computes.every(({ unreadable }) => unreadable === null);
    process.exitCode = !report.running ? EXIT_NOT_RUNNING : flags.check && !isWell ? EXIT_CHECK_FAILED : 0;
    return report;
  }

  private print(report: ClusterReport): void {
    const { volume } = report;
    this.log(`aurora: ${printable(headline(report))}`);
    this.log(
      `\nvolume ${volume.id}  copies ${volume.copies}, write quorum ${volume.writeQuorum}, read quorum ${volume.readQuorum}`,
    );
    if (volume.commitLsn)
      this.log(`epoch ${volume.epoch}  commit ${volume.commitLsn}  applied ${volume.appliedLsn}`);
    const history = oldestHistory(report);
    if (history?.since) {
      const since = formatMicros(microsOf(new Date(history.since)));
      this.log(`history since ${since}, ${shortBytes(history.bytes)} of log`);
    }
    if (!volume.settled)
      this.log(`members: generation ${volume.generation}, which no primary has confirmed yet`);
    const zones = report.storage.some((node) => node.zone !== '');
    const columns = zones ? [STORAGE_COLUMNS[0]!, ZONE_COLUMN, ...STORAGE_COLUMNS.slice(1)] : STORAGE_COLUMNS;
    this.log(`\n${tableText(columns, report.storage)}\n\n${computeTable(report.computes)}`);
    const slots = report.computes.flatMap(({ name, role, slots: own }) =>
      own.map((slot) => (role === 'replica' ? { ...slot, name: `${slot.name} on ${name}` } : slot)),
    );
    if (slots.length > 0) this.log(`\n${slotTable(slots)}`);
    if (report.past.length > 0) this.log(`\n${pointInTimeTable(report.past)}`);
    for (const { id, redoVerify } of report.storage)
      if (redoVerify)
        this.log(
          `storage ${id}: redo_verify compared ${redoVerify.compared} pages, ${redoVerify.mismatched} mismatched`,
        );
    for (const { id, scrub } of report.storage)
      if (scrub?.lastPassAt)
        this.log(
          `storage ${id}: pages scrubbed at ${scrub.lastPassAt}; since its start ${scrub.pagesCompared} compared, ${scrub.pagesDiffering} differing, ${scrub.pagesRepaired} repaired`,
        );
    for (const { id, restarts } of report.storage)
      if (restarts?.count) this.log(chalk.yellow(`storage ${id}: ${printable(restartsText(restarts))}`));
    for (const { host, port, pid, workerPid, restarts } of report.gateways) {
      const line = `gateway ${host}:${port}: ${workerPid === null ? 'restarting' : 'running'} (PID: ${pid})`;
      this.log(restarts.count === 0 ? line : chalk.yellow(`${line}; ${restartsText(restarts)}`));
    }
    if (report.backup) {
      this.log(`\n${backupLine(report.backup)}`);
      if (report.backup.problem) this.log(chalk.red(`backup: ${printable(report.backup.problem)}`));
    }
    for (const node of report.storage) this.printTrouble(`storage ${node.id}`, node);
    for (const compute of [...report.computes, ...report.past])
      this.printTrouble(`compute ${compute.name}`, compute);
    for (const clock of report.wrongClocks) this.printTrouble(`host ${clock.host}`, { state: '', ...clock });
    for (const warning of report.certificateWarnings) this.log(chalk.yellow(printable(warning)));
    if (!report.running) return;
    if (report.computes.length === 1) this.log(`\nconnect: ${report.endpoints.writer}`);
    else
      for (const name of ['writer', 'reader', 'any'] satisfies EndpointName[])
        this.log(`${name === 'writer' ? '\n' : ''}connect to ${name.padEnd(6)}: ${report.endpoints[name]}`);
  }

  private printTrouble(
    member: string,
    { state, problem, hint }: Pick<Node, 'state' | 'problem' | 'hint'>,
  ): void {
    if (problem || hint) this.log(chalk.yellow(`${member}: ${printable(problem ?? state)}`));
    if (hint) this.log(`  hint: ${printable(hint)}`);
  }
}

/** Gives the history of the node that keeps the most. */
function oldestHistory({ storage }: ClusterReport): Node['history'] {
  const kept = storage.flatMap(({ history }) => (history?.since ? [history] : []));
  return kept.reduce<Node['history']>((a, b) => (a?.since && a.since <= b.since! ? a : b), null);
}

function nodeState(node: Node): string {
  return node.member === 'voter' ? stateText(node) : `${node.state}, ${node.member}`;
}

function headline({ running, computes, cannotCommit, missingCopies, volume }: ClusterReport): string {
  if (!running) return 'no server running';
  const [first] = computes;
  // Without a write quorum no promotion helps, and the primary may only be out of this host's reach.
  const hasQuorum = volume.copies - missingCopies.length >= volume.writeQuorum;
  if (first?.state === 'stopped' && hasQuorum)
    return 'the primary is not running, replicas are; start it with "aurora start", or make another one the primary with "aurora promote NAME"';
  if (cannotCommit !== null) return `cannot commit: ${cannotCommit}`;
  const missing =
    missingCopies.length === 0
      ? ''
      : `, with ${volume.copies - missingCopies.length} of ${volume.copies} copies`;
  return `cluster is running (PID: ${orDash(first?.pid)})${missing}${first?.state === 'asleep' ? '; its primary is asleep, ready to wake' : ''}`;
}
