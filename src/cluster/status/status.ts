/**
 * The report of `aurora status`: the state of every storage node and compute, which are all asked, and the
 * connection strings for clients.
 */
import type {
  ComputeStatus,
  FollowStatus,
  PointInTimeStatus,
  SlotStatus,
} from '../../compute/control/status.js';
import { readReleases } from '../../compute/failover/releases.js';
import { pointInTimeLease } from '../../compute/run/moment.js';
import { errorMessage } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import { electQuorumOf } from '../../engine/quorum/index.js';
import { clientSocketDir } from '../files/socket-links.js';
import { addressText } from '../../net/routes.js';
import { runningGateways, type GatewayReport } from '../../gateway/record.js';
import { nodeHealth, nodeProblems, problemText, type NodeHealth } from '../../net/node-problems.js';
import type { DiskUse, NodeStatus, ScrubFinding, ScrubStatus } from '../../net/node-status.js';
import type { Restarts } from '../../base/daemon/restart-policy.js';
import { lostAddress } from '../daemons/move-to-network.js';
import { Cluster } from '../records/cluster.js';
import { clusterLayout, daemonLogFile, homeOfBranch, type ClusterLayout } from '../directory/layout.js';
import type { MembershipInfo, StorageNodeInfo, VolumeInfo } from '../records/manifest.js';
import { pointInTimeComputes, type PointInTimeCompute } from '../records/point-in-time-records.js';
import { isStorageActive, storageDaemonName, storagePid } from '../directory/running.js';
import { certificateWarnings } from '../tls/tool.js';
import { Computes, type AnyCompute } from './all-computes.js';
import { backupReport, type BackupReport } from './backup.js';
import { withClock, wrongClocks, type WrongClock } from './clocks.js';
import { shortfallsOf } from './expected.js';
import { fullDisks, type FullDisk } from './full-disks.js';
import { takeOverMembers } from './sync-members.js';
import { historyOf, wholeHistory, type HistoryReport } from './history.js';
import { ASK_TIMEOUT_MS, type NodeAnswer, withNodes, type NodeClients } from '../connections/node-clients.js';
import { addPeerViews } from './peer-views.js';
import { askedMembers, quorumHint, wipedMajority } from '../connections/lost-nodes.js';
import { explainRestore } from './restore-hints.js';
import { restoringReport, type RestoringReport } from './restoring.js';
import { askSpread, type NodeGroups, type PlacementSummary } from './spread.js';
import {
  computeHint,
  copiesBehind,
  explainWaiting,
  lostBranches,
  missingBranches,
  missingCopies,
  missingLogs,
  missingVotes,
  nodeHint,
  refusalHint,
  successorOf,
  whyNoCommits,
} from './verdict.js';

export interface StorageNodeReport {
  id: string;
  host: string;
  port: number;
  /** Failure domain; '' when there are none. */
  zone: string;
  /**
   * voter, page node (without a vote, in a spread cluster), joining (without a vote yet), or leaving (taken out,
   * and not stopped yet).
   */
  member: 'voter' | 'page node' | 'joining' | 'leaving';
  /** Only in a spread cluster, while some node answers. */
  groups?: NodeGroups;
  pid: number | null;
  /** running, disk-full, draining, down, or unreachable (a process is there but does not answer). */
  state: string;
  /**
   * The version of OpenAurora; the last known one when the node cannot be asked. Null: it never reported one.
   */
  release: string | null;
  /** The time by which its clock is ahead of this host's; null when it is not known. */
  clockAheadMs: number | null;
  /** Null when the node cannot be asked. */
  restarts: Restarts | null;
  voter: boolean | null;
  scl: string | null;
  applied: string | null;
  commit: string | null;
  epoch: number | null;
  /** The horizon: history before this LSN is not kept any more. */
  horizon: string | null;
  /** The same, by its older name. */
  gcLsn: string | null;
  /** Limits of the history that the node keeps: a time, and bytes of WAL. */
  retention: { timeMs: number; bytes: number } | null;
  /** The history that the node has. In a spread cluster, that of some groups may begin later. */
  history: HistoryReport | null;
  /** The disk space that the node uses, and the free space on its file system, in bytes. */
  disk: DiskUse | null;
  /**
   * As /healthz has it: ok, degraded, or unavailable, when it accepts no WAL; null when it cannot be asked.
   */
  health: NodeHealth | null;
  /** The node's problem, if any: the reason for being a learner, an ingest error, damage. */
  problem: string | null;
  /** The command that helps, while the cluster runs. */
  hint: string | null;
  /** A learner on its way to vote again after it lost its disk, or a part of it: how far it has come. */
  rebuild: {
    /** copying, following (the WAL, up to where it may vote), or waiting (for a peer). */
    state: string;
    peer: string;
    lsn: string;
    pagesDone: number;
    pagesTotal: number;
    copiedBytes: number;
    lastError: string | null;
  } | null;
  /** The record that the node cannot decode or replay: its pages end before it, while its WAL continues. */
  ingestError: { code: string; lsn: string; message: string } | null;
  /** The comparison of the node's pages with its peers', since it started. */
  scrub: ScrubReport | null;
  /**
   * With redo_verify: pages compared with PostgreSQL's since the node started, and how many were different.
   */
  redoVerify: { compared: number; mismatched: number } | null;
  /** The page pool, which the nodes of a host share. Absent if the node has none, or does not answer. */
  pool?: { usedBytes: number; limitBytes: number };
  /** Why the node has no pool although it is not turned off, or why the pool does not grow. Reads are only slower. */
  poolProblem?: string;
  /** Whether other hosts can read the pool as remote memory. Absent if the node is not set to serve it. */
  servesPool?: boolean;
}

type FindingReport = Omit<ScrubFinding, 'lsn'> & { lsn: string };
export type ScrubReport = Omit<ScrubStatus, 'findings' | 'disputed'> & {
  disputed: FindingReport[];
  findings: FindingReport[];
};

export interface ComputeReport {
  name: string;
  /** primary, replica or past. */
  role: string;
  /** The daemon's; `postgresPid` is the postmaster's. */
  pid: number | null;
  postgresPid: number | null;
  host: string;
  port: number;
  /** On another host; its pids are of that host. */
  elsewhere: boolean;
  /** The daemon's state, or stopped, unreachable or asleep. */
  state: string;
  /** ISO 8601; null unless it is asleep on this host. */
  asleepSince: string | null;
  /**
   * The version of OpenAurora; the last known one when the compute cannot be asked. Null: it never reported
   * one.
   */
  release: string | null;
  /** The time by which its clock is ahead of this host's; null when it is not known. */
  clockAheadMs: number | null;
  epoch: number | null;
  startLsn: string | null;
  commitLsn: string | null;
  pages: ComputeStatus['pages'] | null;
  /** Whether a running primary or replica has started warm, and why not. */
  cache?: ComputeStatus['cache'];
  /** Only for a branch's primary. */
  borrowing?: ComputeStatus['borrowing'];
  /** A running replica's replay position and lag. */
  replica: ComputeStatus['replica'];
  /** Only for the primary of a cluster that follows another server. */
  follow?: FollowStatus;
  /** The replication slots of a running primary or replica. */
  slots: readonly SlotStatus[];
  /** The settings files that were edited on it while it was a replica, and that it uses in place of the volume's. */
  ownFiles: readonly string[];
  /** History from here on is kept for this compute; null when it holds no lease. */
  leaseLsn: string | null;
  /**
   * Share of the block reads of its sessions that PostgreSQL's own cache answered; null: unknown, or not
   * asked for (askCacheHits).
   */
  cacheHitRatio: number | null;
  /** The moment that a point-in-time compute shows; else null. */
  past: PointInTimeStatus | null;
  /** A read that the storage nodes cannot serve, however long one waits; null when there is none. */
  unreadable: string | null;
  /** Why a session could not query this running compute. Absent if it could, or none was opened. */
  cannotQuery?: string;
  problem: string | null;
  /** Its start waits for something outside it, which `problem` names. */
  isWaiting?: true;
  /** The command that helps, while the cluster runs. */
  hint: string | null;
}

export interface ClusterReport {
  directory: string;
  running: boolean;
  /** The pids of daemons that were started before the directory was moved, and have not ended yet. */
  movedDaemons?: number[];
  /** The reason why no commit is possible through this host; null when commits go through. */
  cannotCommit: string | null;
  /** The voting storage nodes that are not healthy, or cannot be asked. */
  missingCopies: string[];
  /** Storage nodes that have not finished joining or lack their vote, WAL or pages in branches, or are behind their peers, and hosts or backups that the settings of `aurora serve` name in vain. */
  shortfalls?: string[];
  /** Only in a spread cluster, while some node answers. */
  placement?: PlacementSummary;
  wrongClocks: WrongClock[];
  /** The disks of this host that the cluster uses and that are full. Absent if there are none. */
  fullDisks?: FullDisk[];
  volume: {
    id: string;
    systemIdentifier: string;
    /** The number of voters. Each has a copy of the WAL, and of all pages unless the cluster is spread. */
    copies: number;
    writeQuorum: number;
    readQuorum: number;
    /** Generation of the volume's configuration. */
    generation: number;
    /** False: the last change of it is not settled yet. */
    settled: boolean;
    epoch: number | null;
    commitLsn: string | null;
    appliedLsn: string | null;
    scl: string | null;
  };
  /** The history of all pages, on the nodes that answer; null when it is not known. */
  history: HistoryReport | null;
  storage: StorageNodeReport[];
  /** The primary first. */
  computes: ComputeReport[];
  /** Computes of this host that show a point in time. */
  past: ComputeReport[];
  /** Gateways that were started with this directory. */
  gateways: GatewayReport[];
  /** One text for each certificate of this host that ends within 30 days. */
  certificateWarnings: string[];
  /** Null while no backups are made. */
  backup: BackupReport | null;
  /** Only after an instant restore, while the cluster depends on the backups that it was restored from. */
  restoring?: RestoringReport;
  /** Connection strings over all computes. */
  endpoints: Endpoints;
  socketDir: string;
  superuser: string;
}

/**
 * The whole cluster's state in one object; `aurora status --json` prints it as it is. Throws CLUSTER_MISSING.
 */
export async function clusterStatus(root: string): Promise<ClusterReport> {
  return Cluster.use(root, (cluster) => withNodes(root, 'status', (nodes) => reportOn(cluster, nodes)));
}

async function reportOn(cluster: Cluster, nodes: NodeClients): Promise<ClusterReport> {
  const { layout, manifest } = cluster;
  let answers = await askNodes(layout, nodes);
  if (takeOverMembers(layout, manifest.served, answers.values())) answers = await askNodes(layout, nodes);
  const { volume, storageNodes, membership } = manifest;
  const spread = await askSpread(nodes, membership.members, [...answers.values()]);
  const reports = storageNodes.map((node) => nodeReport(layout, membership, node, answers.get(node.id)));
  for (const report of reports) {
    if (report.member === 'joining' && (spread || manifest.cluster.isSpread)) report.member = 'page node';
    if (spread) report.groups = spread.groupsOf(report.id);
  }
  const pageNodes = reports.filter(({ member }) => member === 'page node').map(({ id }) => id);
  await addPeerViews(reports, nodes);
  const live = [...answers.values()].flatMap(({ value }) => (value ? [value] : []));
  const computes = new Computes(cluster, nodes);
  const listed = await computes.list();
  const all = computes.unremoved(listed);
  const computeReports = await Promise.all(
    all.map((compute) => askCompute(computes, volume, compute, pageNodes)),
  );
  const past = await Promise.all(
    pointInTimeComputes(layout).map((compute) => askPointInTime(computes, volume, compute)),
  );
  for (const report of [...computeReports, ...past]) report.leaseLsn = leaseOf(report.name, live);
  const releases = readReleases(volume.socketDir);
  for (const report of reports)
    if (report.voter === null) report.release = releases[`node:${report.id}`] ?? null;
  for (const report of computeReports)
    if (report.pages === null) report.release = releases[`compute:${report.name}`] ?? null;
  // The role that a compute reports counts, not the role that it was started with.
  // A primary that has handed over keeps its role for a moment.
  const primaryFirst = ({ role, state }: ComputeReport): number =>
    role !== 'primary' ? 2 : ['running', 'throttled', 'stalled'].includes(state) ? 0 : 1;
  computeReports.sort((a, b) => primaryFirst(a) - primaryFirst(b));
  const running = computeReports.some(({ state }) => state !== 'stopped');
  if (running) {
    const isCutOff =
      2 * live.filter(({ id }) => !pageNodes.includes(id)).length <= reports.length - pageNodes.length;
    const home = volume.isBranch ? homeOfBranch(layout) : layout.root;
    for (const report of reports) {
      // A branch's directory does not know which nodes are this host's.
      const dir = manifest.cluster.storageNodes.find(({ id }) => id === report.id)?.dir ?? '';
      const state = dir !== '' && storagePid(clusterLayout(home), report.id) === null ? 'down' : report.state;
      report.hint =
        refusalHint(report, answers.get(report.id)?.cause) ??
        nodeHint({ ...report, state }, dir, home, isCutOff);
    }
    const successor = successorOf(computeReports);
    for (const report of computeReports) report.hint = computeHint(report, layout.root, isCutOff, successor);
    if (volume.network) {
      explainWaiting(computeReports, layout.root, isCutOff);
      const lost = await lostAddress(layout, manifest);
      for (const report of [...reports, ...computeReports])
        if (lost && report.host === volume.network.advertise)
          Object.assign(report, { problem: lost.message, hint: lost.hint });
    }
  }
  const members = askedMembers(membership.members, storageNodes, [...answers.values()]);
  for (const report of reports)
    if (wipedMajority(members).includes(report.id)) report.hint = quorumHint(members, layout.root);
  const highest = (pick: (s: NodeStatus) => Lsn): string | null =>
    live.length === 0 ? null : formatLsn(Math.max(...live.map(pick)));
  const awaited = [...answers.values()].flatMap(({ value }) => value?.awaitedNodes ?? []);
  explainRestore(awaited, reports, spread?.summary, nodes.home);
  const nameOf = (id: string): string => manifest.cluster.branchNameOf(id) ?? `volume ${id}`;
  const shortfalls =
    live.length > 0
      ? [
          ...shortfallsOf(layout, reports),
          ...missingVotes(live),
          ...missingBranches(live),
          ...missingLogs(live, nameOf),
          ...copiesBehind(live, nameOf),
          ...lostBranches(live, nameOf),
        ]
      : [];
  const restoring = restoringReport(live, manifest.cluster.storageNodes);
  const full = await fullDisks(cluster, live);
  return {
    directory: layout.root,
    running,
    cannotCommit: whyNoCommits(reports, computeReports, volume.writeQuorum),
    missingCopies: missingCopies(reports),
    ...(shortfalls.length > 0 && { shortfalls }),
    ...(spread && { placement: spread.summary }),
    wrongClocks: wrongClocks(volume.network?.advertise ?? '127.0.0.1', [...reports, ...computeReports]),
    ...(full.length > 0 && { fullDisks: full }),
    volume: {
      id: volume.volumeId,
      systemIdentifier: volume.systemId,
      copies: volume.copies,
      writeQuorum: volume.writeQuorum,
      readQuorum: volume.readQuorum,
      generation: membership.generation,
      settled:
        Math.max(membership.settled, ...live.map((s) => s.membership.settled)) >= membership.generation,
      epoch: live.length === 0 ? null : Math.max(...live.map((s) => s.promisedEpoch)),
      commitLsn: highest((s) => s.commitLsn),
      appliedLsn: highest((s) => s.appliedLsn),
      scl: highest((s) => s.scl),
    },
    history: await wholeHistory(nodes, live),
    storage: reports,
    computes: computeReports,
    past,
    gateways: runningGateways(layout.run),
    certificateWarnings: certificateWarnings(layout.tls, volume.tls),
    backup: backupReport(live),
    ...(restoring && { restoring }),
    endpoints: endpoints({
      superuser: volume.superuser,
      socketDir: clientSocketDir(
        layout,
        volume,
        computeReports.flatMap(({ pid, port }) => (pid === null ? [] : port)),
      ),
      computes: computeReports,
      isOpen: volume.network !== undefined,
    }),
    socketDir: volume.socketDir,
    superuser: volume.superuser,
  };
}

type AskedNode = NodeAnswer<NodeStatus & Pick<StorageNodeReport, 'clockAheadMs'>>;

/** Asks the nodes that run on this host, and all nodes on other hosts. */
async function askNodes(layout: ClusterLayout, nodes: NodeClients): Promise<Map<string, AskedNode>> {
  const answers = await nodes.askAllSettled(
    (client) => withClock(() => client.status(ASK_TIMEOUT_MS)),
    ({ id, dir }) => dir === '' || storagePid(layout, id) !== null,
  );
  return new Map(answers.map((answer) => [answer.id, answer]));
}

/** `answer`: undefined for a node that is not there to be asked. */
function nodeReport(
  layout: ClusterLayout,
  membership: MembershipInfo,
  node: StorageNodeInfo,
  answer: AskedNode | undefined,
): StorageNodeReport {
  const pid = storagePid(layout, node.id);
  const member = membership.members.find(({ id }) => id === node.id);
  const report: StorageNodeReport = {
    id: node.id,
    host: node.host,
    port: node.port,
    zone: member?.zone ?? '',
    member: !member ? 'leaving' : member.voter ? 'voter' : 'joining',
    pid,
    state: answer === undefined ? 'down' : 'unreachable',
    release: null,
    clockAheadMs: null,
    restarts: null,
    voter: null,
    scl: null,
    applied: null,
    commit: null,
    epoch: null,
    horizon: null,
    gcLsn: null,
    retention: null,
    history: null,
    disk: null,
    health: null,
    problem: answer?.problem ?? null,
    hint: null,
    rebuild: null,
    ingestError: null,
    scrub: null,
    redoVerify: null,
  };
  if (pid === null && isStorageActive(layout, node.id))
    report.problem = `died, and is restarted within a minute; its log is ${daemonLogFile(layout, storageDaemonName(node.id))}`;
  const status = answer?.value;
  if (!status) return report;
  Object.assign(report, {
    pid: status.pid,
    state: status.state,
    release: status.release,
    clockAheadMs: status.clockAheadMs,
    restarts: status.restarts,
    voter: status.voter,
    scl: formatLsn(status.scl),
    applied: formatLsn(status.appliedLsn),
    commit: formatLsn(status.commitLsn),
    epoch: status.promisedEpoch,
    horizon: formatLsn(status.gcLsn),
    gcLsn: formatLsn(status.gcLsn),
    retention: status.vacuum.retention,
    history: historyOf(status),
    disk: status.vacuum.disk,
    health: nodeHealth(nodeProblems(status)),
    problem: problemText(status),
    rebuild: rebuilding(status),
    ingestError: ingestError(status),
    scrub: {
      ...status.scrub,
      disputed: status.scrub.disputed.map(findingReport),
      findings: status.scrub.findings.map(findingReport),
    },
    redoVerify: redoVerified(status.metrics),
    ...poolOf(status),
  });
  return report;
}

function rebuilding({ rebuild }: NodeStatus): StorageNodeReport['rebuild'] {
  if (!rebuild) return null;
  const { state, peer, lsn, pagesDone, pagesTotal, copiedBytes, lastError } = rebuild;
  return { state, peer, lsn: formatLsn(lsn), pagesDone, pagesTotal, copiedBytes, lastError };
}

function poolOf({
  metrics,
  poolProblem,
}: NodeStatus): Pick<StorageNodeReport, 'pool' | 'poolProblem' | 'servesPool'> {
  const { poolBytes = 0, poolLimitBytes, poolOffered, poolServed } = metrics;
  return {
    ...(poolLimitBytes ? { pool: { usedBytes: poolBytes, limitBytes: poolLimitBytes } } : {}),
    ...(poolProblem ? { poolProblem } : {}),
    ...(poolOffered ? { servesPool: poolServed === 1 } : {}),
  };
}

function redoVerified(metrics: NodeStatus['metrics']): StorageNodeReport['redoVerify'] {
  if (!metrics['redoVerify']) return null;
  return { compared: metrics['redoCompared'] ?? 0, mismatched: metrics['redoMismatched'] ?? 0 };
}

function findingReport(found: ScrubFinding): FindingReport {
  return { ...found, lsn: formatLsn(found.lsn) };
}

function ingestError({ ingestError: error }: NodeStatus): StorageNodeReport['ingestError'] {
  if (!error) return null;
  const { code, lsn, message } = error;
  return { code, lsn: formatLsn(lsn), message };
}

/** The lowest LSN that some node holds for the compute; its leases are named after it. */
export function leaseOf(name: string, statuses: readonly NodeStatus[]): string | null {
  const leases = statuses.flatMap((status) => status.vacuum.leases);
  const own = leases.filter(
    (lease) =>
      lease.name === `replica ${name}` ||
      lease.name === pointInTimeLease(name) ||
      lease.name.startsWith(`${name}, epoch `),
  );
  return own.length === 0 ? null : formatLsn(Math.min(...own.map((lease) => lease.lsn)));
}

/** Reports on a point-in-time compute. It stays listed for a while after it has ended by itself. */
async function askPointInTime(
  computes: Computes,
  volume: VolumeInfo,
  compute: PointInTimeCompute,
): Promise<ComputeReport> {
  const { pid, ended } = compute;
  const host = volume.network?.advertise ?? '127.0.0.1';
  const report = await askCompute(computes, volume, {
    ...compute,
    host,
    isHere: true,
    isRunning: pid !== null,
  });
  if (ended) report.problem = `ended at ${ended.at}: ${ended.message}`;
  else if (pid === null) report.problem = 'its daemon was killed';
  return report;
}

async function askCompute(
  computes: Computes,
  volume: VolumeInfo,
  compute: Omit<AnyCompute, 'role'> & { readonly role: string },
  pageNodes: readonly string[] = [],
): Promise<ComputeReport> {
  const { host, port, isHere, isRunning, pid } = compute;
  const report: ComputeReport = {
    name: compute.name,
    role: compute.role,
    pid,
    postgresPid: null,
    host,
    port,
    elsewhere: !isHere,
    state: isRunning ? 'unreachable' : 'stopped',
    asleepSince: null,
    release: null,
    clockAheadMs: null,
    epoch: null,
    startLsn: null,
    commitLsn: null,
    pages: null,
    cache: null,
    replica: null,
    slots: [],
    ownFiles: [],
    leaseLsn: null,
    cacheHitRatio: null,
    past: null,
    unreadable: null,
    problem:
      isHere || isRunning
        ? null
        : 'sends no heartbeats: it is stopped, or cut off from the storage nodes that answer this host',
    hint: null,
  };
  if (await computes.sleepsElsewhere(compute)) return { ...report, state: 'asleep', problem: null };
  if (!isRunning) return report;
  try {
    const status = await withClock(() => computes.status(compute));
    const { role, postgresPid, state, epoch, startLsn, commitLsn, pages, replica, past = null } = status;
    const wait = isHere ? await whyWaiting(status, volume, port, pageNodes) : null;
    Object.assign(report, {
      role,
      asleepSince: status.asleepSince ?? null,
      release: status.release,
      clockAheadMs: status.clockAheadMs,
      pid: status.pid,
      postgresPid,
      state,
      epoch,
      startLsn,
      commitLsn,
      pages,
      cache: status.cache,
      ...(status.borrowing && { borrowing: status.borrowing }),
      replica,
      ...(status.follow && { follow: status.follow }),
      past,
      slots: status.slots ?? [],
      ownFiles: status.ownFiles ?? [],
      unreadable: status.unreadable,
      ...(wait === null ? { problem: status.problem } : { problem: wait, isWaiting: true }),
    });
  } catch (err) {
    report.problem = errorMessage(err);
  }
  return report;
}

/** ERRCODE_CANNOT_CONNECT_NOW. */
const CANNOT_CONNECT_NOW = '57P03';
const ASK_MS = 3000;

/**
 * Finds the cause that delays a starting compute, since its daemon does not know all of them. Null: it is
 * just busy, or has a problem of its own.
 */
async function whyWaiting(
  { role, storage, state, problem }: ComputeStatus,
  { socketDir, superuser, copies, readQuorum }: VolumeInfo,
  port: number,
  pageNodes: readonly string[],
): Promise<string | null> {
  // An activator, which answers for a daemon that is just starting, knows no storage.
  if (state !== 'starting' || storage.length === 0) return null;
  const voters = storage.filter(({ id }) => !pageNodes.includes(id));
  const up = voters.filter(({ connected }) => connected).length;
  const needed = electQuorumOf(copies, readQuorum);
  if (role === 'primary' && up < needed)
    return `waits for storage nodes: ${up} of ${voters.length}${pageNodes.length > 0 ? ' voters' : ''} are connected, ${needed} are needed`;
  if (problem !== null || role !== 'replica') return null;
  return whyNoReaders({ host: socketDir, port, user: superuser });
}

/**
 * Probes why a replica refuses readers. A hot standby admits them once it knows from the WAL which
 * transactions run. The WAL says too little about a transaction with more than 64 subtransactions, which then
 * has to end first. That is PostgreSQL's only refusal with a hint, whatever the language.
 */
async function whyNoReaders(at: { host: string; port: number; user: string }): Promise<string | null> {
  const { default: pg } = await import('pg');
  const client = new pg.Client({
    ...at,
    database: 'postgres',
    ...{ ssl: false, sslnegotiation: 'postgres' },
    connectionTimeoutMillis: ASK_MS,
  });
  client.on('error', () => undefined); // connect() throws the error
  try {
    await client.connect();
    await client.end();
    return null;
  } catch (err) {
    const { code, hint } = err as { code?: string; hint?: string };
    if (code !== CANNOT_CONNECT_NOW || !hint) return null;
    return 'waits for transactions of the primary to end: those with more than 64 subtransactions (savepoints, exception blocks)';
  }
}

/**
 * Connection strings over all computes, in libpq's syntax (PostgreSQL 16 and newer, and every driver on it):
 * several hosts, target_session_attrs to choose the primary or a replica, load_balance_hosts to spread
 * readers. A client that reconnects after a failover finds the new primary by the same string.
 */
export interface Endpoints {
  /** The primary, whichever compute it is at the moment. */
  writer: string;
  /** A replica; the primary when there is none. */
  reader: string;
  /** Any compute. */
  any: string;
}

export interface EndpointOptions {
  superuser: string;
  socketDir: string;
  /** The primary first. */
  computes: readonly { readonly host: string; readonly port: number }[];
  /**
   * Clients on other hosts reach them, too: then the string names hosts and not the directory of the sockets.
   */
  isOpen: boolean;
}

/** Time-out per host: a host that is gone does not answer, and the client has to try the next one. */
const CONNECT_SECONDS = 3;
/**
 * A session whose host vanishes ends after 15 s: by keepalives while it waits, by the time-out while it
 * sends.
 */
const KEEP_ALIVE = 'keepalives_idle=5&keepalives_interval=2&keepalives_count=5&tcp_user_timeout=15000';

/** With one compute there is nothing to choose from: all three are the same, plain, string. */
export function endpoints({ superuser, socketDir, computes, isOpen }: EndpointOptions): Endpoints {
  const user = `postgresql://${encodeURIComponent(superuser)}@`;
  const base = `${user}/postgres`;
  const all = computes.length === 0 ? [{ host: '127.0.0.1', port: 5432 }] : computes;
  if (isOpen && all.length === 1) {
    // Drivers that parse the string as a URL need the host before the path, and send libpq's other options to the server.
    const url = `${user}${addressText(all[0]!)}/postgres?connect_timeout=${CONNECT_SECONDS}`;
    return { writer: url, reader: url, any: url };
  }
  const places = all.map(({ host }) => encodeURIComponent(isOpen ? host : socketDir)).join(',');
  const timeout = isOpen ? `&connect_timeout=${CONNECT_SECONDS}&${KEEP_ALIVE}` : '';
  const hosts = `?host=${places}&port=${all.map(({ port }) => port).join(',')}${timeout}`;
  if (all.length === 1) return { writer: base + hosts, reader: base + hosts, any: base + hosts };
  return {
    writer: `${base}${hosts}&target_session_attrs=read-write`,
    reader: `${base}${hosts}&target_session_attrs=prefer-standby&load_balance_hosts=random`,
    any: `${base}${hosts}&target_session_attrs=any&load_balance_hosts=random`,
  };
}
