/** The report of `aurora top`: a cluster's state, and its rates since the previous sample. */
import type { VolumeInfo } from '../../cluster/records/manifest.js';
import { pointInTimeComputes } from '../../cluster/records/point-in-time-records.js';
import { withComputes, type AnyCompute, type Computes } from '../../cluster/status/all-computes.js';
import {
  askSpread,
  type NodeGroups,
  type PlacementSummary,
  type Spread,
} from '../../cluster/status/spread.js';
import { restoringReport, type RestoringReport } from '../../cluster/status/restoring.js';
import { leaseOf } from '../../cluster/status/status.js';
import type { ComputeStatus } from '../../compute/control/status.js';
import { isDbError } from '../../base/errors.js';
import { formatLsn, parseLsn } from '../../engine/lsn.js';
import {
  isPageNode,
  nodeHealth,
  nodeProblems,
  problemText,
  type NodeHealth,
} from '../../net/node-problems.js';
import type { NodeStatus } from '../../net/node-status.js';
import { ASK_TIMEOUT_MS, NodeClients, type NodeAnswer } from '../../cluster/connections/node-clients.js';
import { ServerSampler, type ServerSample } from '../../cluster/status/server-counters.js';
import { Cluster } from '../../cluster/records/cluster.js';

/** One storage node. Rates are per second since the previous sample, and null in the first sample. */
export interface TopNode {
  id: string;
  address: string;
  /** running, disk-full, draining, or down if the node did not answer. */
  state: string;
  voter: boolean | null;
  epoch: number | null;
  scl: string | null;
  applied: string | null;
  /** History before this LSN is not kept. */
  horizon: string | null;
  /** The same as `horizon`, under its former name. */
  gcLsn: string | null;
  /** Bytes of committed WAL that the node lacks, and of WAL that it has but has not yet applied to pages. */
  lagBytes: number | null;
  applyLagBytes: number | null;
  logBytesPerSecond: number | null;
  recordsPerSecond: number | null;
  pagesPerSecond: number | null;
  /** Share of the time that ingest was busy. */
  ingestBusy: number | null;
  /** The computes' reads: how many, this node's share of them in the interval, and their average latency. */
  readsPerSecond: number | null;
  readShare: number | null;
  readLatencyMs: number | null;
  logBytes: number | null;
  pagesBytes: number | null;
  freeBytes: number | null;
  /** The memory that the page pool of its host takes. */
  poolBytes?: number | null;
  /** As in `aurora status`. */
  health: NodeHealth | null;
  problem: string | null;
  /** Only in a spread cluster, as the next one. */
  groups?: NodeGroups;
  /** Whether it is a member without a vote; null if it did not answer. */
  pageNode?: boolean | null;
}

export interface TopCompute {
  name: string;
  /** primary, replica, or past (a point-in-time compute). */
  role: string;
  /** As in `aurora status`; stopped if the compute did not answer. */
  state: string;
  port: number;
  epoch: number | null;
  startLsn: string | null;
  commitLsn: string | null;
  /** Commits and rollbacks of all databases. */
  commitsPerSecond: number | null;
  rollbacksPerSecond: number | null;
  /**
   * Time from the local flush of the newest commits to their acknowledgement by a write quorum; null while
   * nothing is written.
   */
  commitLatencyMs: number | null;
  walBytesPerSecond: number | null;
  /** Share of block reads served from shared buffers in the interval; null if there were none. */
  cacheHitRatio: number | null;
  /** Blocks fetched from storage. */
  blocksFetchedPerSecond: number | null;
  /** Blocks that PostgreSQL has read from the page pool, and those that the pool lacked. */
  poolHitsPerSecond?: number | null;
  poolMissesPerSecond?: number | null;
  sessions: number | null;
  activeSessions: number | null;
  /**
   * A replica's replay LSN, the committed WAL that it has not replayed yet, and the age of the oldest such
   * WAL. For a follower, the lag is that of the volume behind its source.
   */
  replayLsn: string | null;
  lagBytes: number | null;
  lagMs: number | null;
  /**
   * The LSN from which storage keeps history for this compute, and the amount of WAL since then; null without
   * a lease.
   */
  leaseLsn: string | null;
  leaseBytes: number | null;
  problem: string | null;
}

export interface TopReport {
  at: string;
  /** Time since the previous sample; null in the first sample. */
  intervalMs: number | null;
  directory: string;
  volume: {
    id: string;
    copies: number;
    writeQuorum: number;
    readQuorum: number;
    epoch: number | null;
    commitLsn: string | null;
    appliedLsn: string | null;
  };
  /** Only in a spread cluster. */
  placement?: PlacementSummary;
  /** As in `aurora status`. */
  restoring?: RestoringReport;
  storage: TopNode[];
  computes: TopCompute[];
}

/** A compute to sample. Point-in-time computes are included while they run. */
type Asked = Pick<AnyCompute, 'name' | 'port' | 'isHere'> & { readonly role: string };

interface ComputeSample {
  info: Asked;
  status: ComputeStatus | null;
  problem: string | null;
  server: ServerSample | null;
}

interface Sample {
  atMs: number;
  nodes: NodeAnswer<NodeStatus>[];
  spread: Spread | null;
  computes: ComputeSample[];
}

export class TopTool {
  private readonly nodes: NodeClients;
  private readonly servers = new Map<string, ServerSampler>();
  private before: Sample | null = null;

  /** Throws CLUSTER_MISSING. */
  constructor(root: string) {
    this.nodes = new NodeClients(root);
  }

  /**
   * Takes a sample. Nodes and computes that do not answer are reported as such; it does not throw for them.
   */
  async poll(): Promise<TopReport> {
    return Cluster.use(this.nodes.layout.root, (cluster) =>
      withComputes(cluster, (computes, all) => {
        const past = pointInTimeComputes(cluster.layout).filter(({ pid }) => pid !== null);
        const asked = [...all, ...past.map((compute) => ({ ...compute, isHere: true }))];
        return this.sample(cluster, computes, asked);
      }),
    );
  }

  private async sample({ manifest }: Cluster, computes: Computes, all: readonly Asked[]): Promise<TopReport> {
    const { volume, membership } = manifest;
    const [nodes, sampled] = await Promise.all([
      this.nodes.askAllSettled((client) => client.status(ASK_TIMEOUT_MS)),
      Promise.all(all.map((compute) => this.askCompute(volume, computes, compute))),
    ]);
    const atMs = performance.now();
    const spread = await askSpread(this.nodes, membership.members, nodes);
    const sample: Sample = { atMs, nodes, spread, computes: sampled };
    const report = reportOf(this.nodes.layout.root, volume, sample, this.before);
    this.before = sample;
    return report;
  }

  /** As look(). Throws INSPECT_NO_NODE when nothing of the cluster runs. */
  async first(): Promise<TopReport> {
    await this.nodes.ask((client) => client.status(ASK_TIMEOUT_MS));
    return this.poll();
  }

  async close(): Promise<void> {
    this.nodes.close();
    await Promise.all([...this.servers.values()].map((server) => server.close()));
  }

  private async askCompute(volume: VolumeInfo, computes: Computes, info: Asked): Promise<ComputeSample> {
    const server = this.servers.get(info.name) ?? new ServerSampler('aurora top');
    this.servers.set(info.name, server);
    try {
      const status = await computes.ask<ComputeStatus>(info, 'GET', '/status', ASK_TIMEOUT_MS);
      const at = { host: volume.socketDir, port: info.port, user: volume.superuser };
      return {
        info,
        status,
        problem: null,
        // PostgreSQL's counters are read over its Unix socket, so only for computes of this host.
        server: status.postgresPid === null || !info.isHere ? null : await server.poll(at),
      };
    } catch (err) {
      if (!isDbError(err)) throw err;
      return { info, status: null, problem: err.message, server: null };
    }
  }
}

function reportOf(directory: string, volume: VolumeInfo, now: Sample, before: Sample | null): TopReport {
  const live = now.nodes.flatMap(({ value }) => (value ? [value] : []));
  const highest = (pick: (status: NodeStatus) => number): number | null =>
    live.length === 0 ? null : Math.max(...live.map(pick));
  // A compute knows of a commit first; a node learns of it with the next message.
  const told = now.computes.map(({ status }) => (status?.commitLsn ? parseLsn(status.commitLsn) : 0));
  const commit = highest((status) => Math.max(status.commitLsn, ...told));
  const text = (lsn: number | null): string | null => (lsn === null ? null : formatLsn(lsn));
  const reads = readsOf(now, before);
  const restoring = restoringReport(live, []);
  return {
    at: new Date().toISOString(),
    intervalMs: before === null ? null : Math.round(now.atMs - before.atMs),
    directory,
    volume: {
      id: volume.volumeId,
      copies: volume.copies,
      writeQuorum: volume.writeQuorum,
      readQuorum: volume.readQuorum,
      epoch: highest((status) => status.promisedEpoch),
      commitLsn: text(commit),
      appliedLsn: text(highest((status) => status.appliedLsn)),
    },
    ...(now.spread && { placement: now.spread.summary }),
    ...(restoring && { restoring }),
    storage: now.nodes.map((answer) => nodeReport(answer, commit ?? 0, reads, now, before)),
    computes: now.computes.map((compute) =>
      computeReport(compute, now, before, leaseOf(compute.info.name, live), commit),
    ),
  };
}

/**
 * The difference per second of a counter; null without two values, or when the process that counts has
 * restarted.
 */
function rateOf(
  now: Sample,
  before: Sample | null,
): (to: number | undefined, from: number | undefined) => number | null {
  const seconds = before === null ? 0 : (now.atMs - before.atMs) / 1000;
  return (to, from) => {
    if (to === undefined || from === undefined || to < from || seconds <= 0) return null;
    return Math.round(((to - from) / seconds) * 1000) / 1000;
  };
}

function nodeReport(
  { id, address, value, problem }: NodeAnswer<NodeStatus>,
  commit: number,
  reads: Reads,
  now: Sample,
  before: Sample | null,
): TopNode {
  const earlier = before?.nodes.find((node) => node.id === id)?.value ?? null;
  const rate = rateOf(now, before);
  const metric = (name: string): number | null =>
    earlier?.pid === value?.pid ? rate(value?.metrics[name], earlier?.metrics[name]) : null;
  const disk = value?.vacuum.disk;
  return {
    id,
    address,
    state: value?.state ?? 'down',
    voter: value?.voter ?? null,
    epoch: value?.promisedEpoch ?? null,
    scl: value ? formatLsn(value.scl) : null,
    applied: value ? formatLsn(value.appliedLsn) : null,
    horizon: value ? formatLsn(value.gcLsn) : null,
    gcLsn: value ? formatLsn(value.gcLsn) : null,
    lagBytes: value ? Math.max(0, commit - value.scl) : null,
    applyLagBytes: value ? Math.max(0, Math.min(commit, value.scl) - value.appliedLsn) : null,
    logBytesPerSecond: metric('logAppendedBytes'),
    recordsPerSecond: metric('recordsIngested'),
    pagesPerSecond: metric('pagesServed'),
    ingestBusy: metric('ingestBusySeconds'),
    readsPerSecond: reads.perSecond(id),
    readShare: reads.share(id),
    readLatencyMs: reads.latencyMs(id),
    logBytes: disk?.logBytes ?? null,
    pagesBytes: disk?.pagesBytes ?? null,
    freeBytes: disk?.freeBytes ?? null,
    poolBytes: value?.metrics['poolBytes'] ?? null,
    health: value ? nodeHealth(nodeProblems(value)) : null,
    problem: value ? problemText(value) : problem,
    ...(now.spread && { groups: now.spread.groupsOf(id), pageNode: value && isPageNode(value) }),
  };
}

interface Reads {
  perSecond(id: string): number | null;
  share(id: string): number | null;
  latencyMs(id: string): number | null;
}

/** The reads of all computes, by storage node. */
function readsOf(now: Sample, before: Sample | null): Reads {
  const perNode = new Map<string, { rate: number; latency: number; weight: number }>();
  let known = false;
  for (const { info, status } of now.computes) {
    const earlier = before?.computes.find((compute) => compute.info.name === info.name)?.status;
    for (const { id, reads, latencyMs } of status?.storage ?? []) {
      const sums = perNode.get(id) ?? { rate: 0, latency: 0, weight: 0 };
      const from = earlier?.storage.find((node) => node.id === id)?.reads;
      const rate = earlier?.pid === status?.pid ? rateOf(now, before)(reads, from) : null;
      if (rate !== null) {
        known = true;
        sums.rate += rate;
      }
      if (reads > 0) {
        const weight = Math.max(rate ?? 0, 1);
        sums.latency += latencyMs * weight;
        sums.weight += weight;
      }
      perNode.set(id, sums);
    }
  }
  const total = [...perNode.values()].reduce((sum, { rate }) => sum + rate, 0);
  return {
    perSecond: (id) => (known ? (perNode.get(id)?.rate ?? 0) : null),
    share: (id) => (known && total > 0 ? (perNode.get(id)?.rate ?? 0) / total : null),
    latencyMs: (id) => {
      const sums = perNode.get(id);
      return sums && sums.weight > 0 ? Math.round((sums.latency / sums.weight) * 100) / 100 : null;
    },
  };
}

function computeReport(
  { info, status, problem, server }: ComputeSample,
  now: Sample,
  before: Sample | null,
  leaseLsn: string | null,
  commit: number | null,
): TopCompute {
  const earlier = before?.computes.find((compute) => compute.info.name === info.name);
  const rate = rateOf(now, before);
  // The counters restart from zero with each run of PostgreSQL.
  const isSameRun = status !== null && earlier?.status?.postgresPid === status.postgresPid;
  const was = isSameRun ? earlier?.server : null;
  const hits = server && was ? server.blocksHit - was.blocksHit : 0;
  const misses = server && was ? server.blocksRead - was.blocksRead : 0;
  return {
    name: info.name,
    role: status?.role ?? info.role,
    state: status?.state ?? 'stopped',
    port: info.port,
    epoch: status?.epoch ?? null,
    startLsn: status?.startLsn ?? null,
    commitLsn: status?.commitLsn ?? null,
    commitsPerSecond: rate(server?.commits, was?.commits),
    rollbacksPerSecond: rate(server?.rollbacks, was?.rollbacks),
    commitLatencyMs: server?.commitLatencyMs ?? null,
    walBytesPerSecond: isSameRun ? rate(status?.walBytes, earlier?.status?.walBytes) : null,
    cacheHitRatio: hits + misses > 0 ? hits / (hits + misses) : null,
    blocksFetchedPerSecond: isSameRun
      ? rate(status?.pages.blocksFetched, earlier?.status?.pages.blocksFetched)
      : null,
    poolHitsPerSecond: isSameRun ? rate(status?.pages.poolHits, earlier?.status?.pages.poolHits) : null,
    poolMissesPerSecond: isSameRun ? rate(status?.pages.poolMisses, earlier?.status?.pages.poolMisses) : null,
    sessions: server?.sessions ?? null,
    activeSessions: server?.activeSessions ?? null,
    replayLsn: status?.replica?.replayLsn ?? null,
    lagBytes: (status?.follow ?? status?.replica)?.lagBytes ?? null,
    lagMs: (status?.follow ?? status?.replica)?.lagMs ?? null,
    leaseLsn,
    leaseBytes: leaseLsn === null || commit === null ? null : Math.max(0, commit - parseLsn(leaseLsn)),
    problem: status?.problem ?? status?.follow?.problem ?? problem ?? null,
  };
}
