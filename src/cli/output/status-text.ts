/** The text of `aurora status`. Its tables leave out their least important columns to fit; --json has all. */
import chalk from 'chalk';
import { restoringLines } from '../../inspect/live/restoring-text.js';
import type { ClusterReport } from '../../cluster/status/status.js';
import { groupsText, placementLine } from '../../inspect/placement/summary-text.js';
import { formatMicros, microsOf } from '../../engine/moment.js';
import { printable } from '../../base/printable.js';
import { OTHER_PROTOCOL_HINT } from '../../net/messages.js';
import { stateText } from '../../net/node-problems.js';
import { restartsText } from '../../base/daemon/restart-policy.js';
import { paintLines, tableLines, type Column, type TonePiece } from '../../terminal/table.js';
import { shortBytes } from '../../terminal/units.js';
import { backupLine } from './backup-line.js';
import { cacheLines, poolLines } from './cache-lines.js';
import {
  computeSummaryColumns,
  followLines,
  orDash,
  POINT_IN_TIME_COLUMNS,
  RELEASE_COLUMN,
  SLOT_COLUMNS,
  statePiece,
} from './compute-table.js';
import { fullDiskLines, shortenedLines } from './disk-lines.js';

const WIDTH = 100;

type Node = ClusterReport['storage'][number];

const STORAGE_COLUMNS: readonly Column<Node>[] = [
  { title: 'storage', cell: ({ id }) => id },
  { title: 'state', cell: (node) => stateCell(node) },
  { title: 'pid', rank: 3, cell: ({ pid }) => orDash(pid) },
  { title: 'address', cell: ({ host, port }) => `${host}:${port}` },
  { title: 'SCL', cell: ({ scl }) => orDash(scl) },
  { title: 'applied', cell: ({ applied }) => orDash(applied) },
  { title: 'epoch', rank: 4, cell: ({ epoch }) => orDash(epoch) },
  { title: 'disk', rank: 2, cell: ({ disk }) => shortBytes(disk && disk.logBytes + disk.pagesBytes) },
  RELEASE_COLUMN,
];
const ZONE_COLUMN: Column<Node> = { title: 'zone', cell: ({ zone }) => zone };
const GROUPS_COLUMN: Column<Node> = { title: 'groups', rank: 2, cell: ({ groups }) => groupsText(groups) };

export function statusText(report: ClusterReport): string {
  const lines: string[] = [];
  const trouble = (
    member: string,
    { state, problem, hint }: Pick<Node, 'state' | 'problem' | 'hint'>,
  ): void => {
    if (problem || hint) lines.push(chalk.yellow(`${member}: ${printable(problem ?? state)}`));
    if (hint) lines.push(`  hint: ${printable(hint)}`);
  };
  const { volume, placement, history } = report;
  lines.push(`aurora: ${printable(headline(report))}`);
  lines.push(
    `\nvolume ${volume.id}  ${isSpread(report) ? 'voters' : 'copies'} ${volume.copies}, write quorum ${volume.writeQuorum}, read quorum ${volume.readQuorum}`,
  );
  if (placement) lines.push(placementLine(placement));
  if (volume.commitLsn)
    lines.push(`epoch ${volume.epoch}  commit ${volume.commitLsn}  applied ${volume.appliedLsn}`);
  for (const { follow } of report.computes) if (follow) lines.push(...followLines(follow));
  if (history?.since) {
    const since = formatMicros(microsOf(new Date(history.since)));
    lines.push(`history since ${since}, ${shortBytes(history.bytes)} of WAL`);
  }
  lines.push(...shortenedLines(report));
  if (!volume.settled)
    lines.push(`members: generation ${volume.generation}, which no primary has confirmed yet`);
  const zones = report.storage.some((node) => node.zone !== '');
  const columns = zones ? [STORAGE_COLUMNS[0]!, ZONE_COLUMN, ...STORAGE_COLUMNS.slice(1)] : STORAGE_COLUMNS;
  lines.push(`\n${table(placement ? [...columns, GROUPS_COLUMN] : columns, report.storage)}`);
  lines.push(`\n${table(computeSummaryColumns(report.computes), report.computes)}`);
  lines.push(...cacheLines(report.computes), ...poolLines(report));
  for (const { name, ownFiles } of report.computes)
    if (ownFiles.length > 0) lines.push(printable(`compute ${name} has its own ${ownFiles.join(', ')}`));
  const slots = report.computes.flatMap(({ name, role, slots: own }) =>
    own.map((slot) => (role === 'replica' ? { ...slot, name: `${slot.name} on ${name}` } : slot)),
  );
  if (slots.length > 0) lines.push(`\n${table(SLOT_COLUMNS, slots)}`);
  if (report.past.length > 0) lines.push(`\n${table(POINT_IN_TIME_COLUMNS, report.past)}`);
  for (const { id, redoVerify } of report.storage)
    if (redoVerify)
      lines.push(
        `storage ${id}: redo_verify compared ${redoVerify.compared} pages, ${redoVerify.mismatched} mismatched`,
      );
  for (const { id, scrub } of report.storage)
    if (scrub?.lastPassAt)
      lines.push(
        `storage ${id}: pages scrubbed at ${scrub.lastPassAt}\n  since the node started: ${scrub.pagesCompared} compared, ${scrub.pagesDiffering} differing, ${scrub.pagesRepaired} repaired`,
      );
  for (const { id, restarts } of report.storage)
    if (restarts?.count) lines.push(chalk.yellow(`storage ${id}: ${printable(restartsText(restarts))}`));
  for (const { host, port, pid, workerPid, restarts, refusals = [] } of report.gateways) {
    const line = `gateway ${host}:${port}: ${workerPid === null ? 'restarting' : 'running'} (PID: ${pid})`;
    lines.push(restarts.count === 0 ? line : chalk.yellow(`${line}; ${restartsText(restarts)}`));
    for (const { client, at, reason, hint } of refusals)
      lines.push(chalk.yellow(`  refused a client at ${client} (${at}): ${reason}\n  ${hint}`));
  }
  if (report.restoring) {
    const paint = report.restoring.problem ? chalk.red : chalk.yellow;
    lines.push('', ...restoringLines(report.restoring).map((line) => paint(printable(line))));
  }
  if (report.backup) {
    lines.push(`\n${backupLine(report.backup)}`);
    if (report.backup.problem) lines.push(chalk.red(`backup: ${printable(report.backup.problem)}`));
  }
  if (placement) trouble('pages', { state: '', ...placement });
  for (const node of report.storage) trouble(`storage ${node.id}`, node);
  for (const compute of [...report.computes, ...report.past]) trouble(`compute ${compute.name}`, compute);
  for (const clock of report.wrongClocks) trouble(`host ${clock.host}`, { state: '', ...clock });
  lines.push(...fullDiskLines(report));
  for (const shortfall of report.shortfalls ?? []) lines.push(chalk.red(printable(shortfall)));
  for (const warning of report.certificateWarnings) lines.push(chalk.yellow(printable(warning)));
  if (report.running) lines.push(`\n${connectLine(report)}`);
  return lines.join('\n');
}

function table<Row>(columns: readonly Column<Row>[], rows: readonly Row[]): string {
  return paintLines(tableLines(columns, rows, WIDTH));
}

/** With replicas there are three connection strings, each several lines long, so this names the command. */
function connectLine({ computes, endpoints }: ClusterReport): string {
  return computes.length === 1
    ? `connect: ${endpoints.writer}`
    : 'connection strings: aurora status --dsn --to writer|reader|any';
}

function isSpread({ placement, storage }: ClusterReport): boolean {
  return placement !== undefined || storage.some(({ member }) => member === 'page node');
}

function stateCell(node: Node): TonePiece {
  const { state, member, groups } = node;
  const cell = statePiece(
    member === 'voter' || member === 'page node' ? stateText(node) : `${state}, ${member}`,
  );
  const notes = `${member === 'page node' ? ', page node' : ''}${groups?.draining ? ', draining' : ''}`;
  return { ...cell, text: cell.text + notes };
}

/** `, with 2 of 3 copies`; empty if none is missing. */
function missingText(report: ClusterReport): string {
  const { missingCopies, placement, volume } = report;
  const missing = [];
  if (missingCopies.length > 0)
    missing.push(
      `${volume.copies - missingCopies.length} of ${volume.copies} ${isSpread(report) ? 'voters' : 'copies'}`,
    );
  if (placement?.groupsLackingCopies)
    missing.push(`${placement.fewestCopies} of ${placement.copies} copies of some pages`);
  return missing.length === 0 ? '' : `, with ${missing.join(' and ')}`;
}

function headline(report: ClusterReport): string {
  const { running, computes, cannotCommit, missingCopies, placement, volume } = report;
  if (report.movedDaemons)
    return `no server running; daemons from before the directory was moved are ending (PID: ${report.movedDaemons.join(', ')}), at once with "aurora stop"`;
  if (!running) return 'no server running';
  // Such nodes may well accept WAL from their own primary.
  if (report.storage.some(({ hint }) => hint === OTHER_PROTOCOL_HINT))
    return 'the cluster runs a release with another protocol';
  const [first] = computes;
  // Without a write quorum no promotion helps, and the primary may only be out of this host's reach.
  const hasQuorum = volume.copies - missingCopies.length >= volume.writeQuorum;
  if (first?.state === 'stopped' && hasQuorum)
    return 'the primary is not running, replicas are; start it with "aurora start", or make another one the primary with "aurora promote NAME"';
  if (cannotCommit !== null) return `cannot commit: ${cannotCommit}`;
  if (first?.cannotQuery) return `clients cannot query: ${first.cannotQuery}`;
  const missing = placement?.groupsUnavailable ? ', but some pages are unavailable' : missingText(report);
  return `cluster is running (PID: ${orDash(first?.pid)})${missing}${first?.follow ? '; main is read-only' : ''}${first?.state === 'asleep' ? '; its primary is asleep, ready to wake' : ''}`;
}
