/** The reports of a compute daemon: its status for commands, and its heartbeat for storage nodes. */
import {
  sourceMark,
  type ComputeHeartbeat,
  type ComputeRole,
  type Resignation,
} from '../../engine/computes/types.js';
import { formatLsn, INVALID_LSN } from '../../engine/lsn.js';
import { isoOfMicros } from '../../engine/moment.js';
import { ownRelease } from '../../base/package-root.js';
import type { FollowingRun } from '../follow/run.js';
import type { PointInTimeRun } from '../point-in-time/run.js';
import type { RunParts } from '../primary/start.js';
import type { PrimaryRun } from '../primary/run.js';
import type { ReplicaRun } from '../replica/run.js';
import { knownQuorum, type RunContext } from '../run/context.js';
import type {
  ComputeState,
  ComputeStatus,
  FollowStatus,
  PointInTimeStatus,
  ReplicaStatus,
} from './status.js';

/** The compute is stalled when commits have been waiting for this long and none has completed. */
const STALLED_MS = 3000;
const RELEASE = ownRelease();

/** The role, state and run of a compute daemon at one moment. */
export interface Present {
  role: ComputeRole;
  state: ComputeState;
  primary: PrimaryRun | null;
  /** Also the standby of a follower. */
  replica: ReplicaRun | null;
  following?: FollowingRun | null;
  /** Beside a primary that follows a database by logical replication. */
  logical?: { readonly status: FollowStatus } | null;
  problem: string | null;
}

/** The same for a point-in-time compute. */
export interface PresentPointInTime extends Omit<Present, 'role' | 'primary' | 'replica'> {
  role: 'past';
  primary: null;
  replica: null;
  past: PointInTimeRun | null;
}

/** The answer to GET /status. */
export function statusReport(context: RunContext, present: Present | PresentPointInTime): ComputeStatus {
  const { config, links, reader } = context;
  const { primary, replica } = present;
  const past = present.role === 'past' ? present.past : null;
  const parts = primary?.parts;
  const { agent, cache, postgres, point, borrower } = parts ?? replica?.parts ?? past?.parts ?? {};
  // After a crash, the daemon first closes the services of the run, and only then begins the next start.
  const state = present.state === 'running' && !postgres?.running ? 'starting' : present.state;
  const writer = parts?.writer ?? present.following?.epoch.writer;
  const shares = new Map(reader.shares().map((share) => [share.nodeId, share]));
  const progress = new Map(writer?.nodes().map((node) => [node.nodeId, node]) ?? []);
  const { writeQuorum, voters } = knownQuorum(context);
  const up = links.connected().filter(({ nodeId }) => voters.includes(nodeId)).length;
  const tooFew = present.role === 'primary' && up < writeQuorum;
  const stalled = state === 'running' && (tooFew || (writer?.stalledForMs ?? 0) > STALLED_MS);
  const pressure = parts ? backPressureOf(parts) : null;
  const { lagBytes: lag = 0, bytesPerSecond: rate = Infinity } = pressure ?? {};
  const throttled = state === 'running' && (pressure?.isActive ?? false);
  const policyErrors = context.policies?.errors ?? [];
  return {
    name: config.name,
    role: present.role,
    release: RELEASE,
    clockMs: Date.now(),
    pid: process.pid,
    postgresPid: postgres?.running ? postgres.pid : null,
    state: stalled ? 'stalled' : throttled ? 'throttled' : state,
    epoch: writer?.epoch ?? (replica ? replica.parts.relay.epoch : null),
    startLsn: point ? formatLsn(point.lsn) : null,
    commitLsn: writer ? formatLsn(writer.commitLsn) : null,
    walBytes: parts?.shipper.walBytes ?? (writer ? writer.endLsn - writer.startLsn : 0),
    sentBytes: writer?.sentBytes ?? 0,
    pages: {
      requests: agent?.counters.requests ?? 0,
      blocksServed: agent?.counters.blocksServed ?? 0,
      blocksFetched: agent?.counters.blocksFetched ?? 0,
      blocksPrefetched: agent?.counters.blocksPrefetched ?? 0,
      prefetchHits: agent?.counters.prefetchHits ?? 0,
      poolHits: agent?.counters.poolHits ?? 0,
      poolMisses: agent?.counters.poolMisses ?? 0,
      errors: agent?.counters.errors ?? 0,
      blocksRepaired: agent?.counters.blocksRepaired ?? 0,
      repairsFailed: agent?.counters.repairsFailed ?? 0,
      evictedByDefault: cache?.counters.blocksByDefault ?? 0,
    },
    cache: (parts ?? replica?.parts)?.warmer.status ?? null,
    ...(context.finishesStart && { unlogged: { storedBytes: 0, totalBytes: 0 } }),
    ...(primary?.unloggedProgress && { unlogged: primary.unloggedProgress }),
    ...(borrower && (parts || borrower.status.lenders.length > 0) && { borrowing: borrower.status }),
    storage: links.endpoints.map(({ id }) => {
      const node = progress.get(id);
      return {
        id,
        connected: links.client(id) !== undefined,
        scl: node ? formatLsn(node.scl) : null,
        applied: node?.applied ? formatLsn(node.applied) : null,
        reads: shares.get(id)?.reads ?? 0,
        latencyMs: Math.round((shares.get(id)?.latencyMs ?? 0) * 100) / 100,
      };
    }),
    backPressure: {
      lagBytes: lag,
      bytesPerSecond: rate === Infinity ? null : Math.round(rate),
      throttledSeconds: (pressure?.slowedMs ?? 0) / 1000,
    },
    replica: replica ? replicaStatus(context, replica) : null,
    ...(present.following && { follow: present.following.status }),
    ...(present.logical && { follow: present.logical.status }),
    past: pointInTimeStatus(context, past),
    slots: (parts ?? replica)?.slotWatch.slots ?? [],
    ...(replica && { slotNames: replica.slotNames() }),
    ownFiles: context.warnings.ownFiles,
    unreadable: agent?.unreadable ?? null,
    policyErrors,
    problem: stalled
      ? `${up} of ${voters.length} storage nodes are connected, ${writeQuorum} ${tooFew ? 'are needed' : 'must hold the WAL, and fewer do'}: commits wait`
      : throttled
        ? `the storage nodes are ${mib(lag)} behind with their pages: the WAL grows by ${mib(rate)} a second at most`
        : (present.problem ??
          ([agent?.unreadable, parts?.slotWatch.problem, context.warnings.text, ...policyErrors]
            .filter(Boolean)
            .join('; ') ||
            null)),
  };
}

function pointInTimeStatus({ config }: RunContext, run: PointInTimeRun | null): PointInTimeStatus | null {
  if (config.past === null) return null;
  const { scratch, expiresAt, backups } = config.past;
  const { lsn, committedAt, clockWarning } = backups ?? {
    lsn: run ? formatLsn(run.parts.lsn) : null,
    committedAt: run?.parts.committedAt ? isoOfMicros(run.parts.committedAt) : null,
    clockWarning: run?.parts.clockWarning,
  };
  return {
    lsn,
    committedAt,
    ...(clockWarning && { clockWarning }),
    ...(backups && { backups: backups.url }),
    scratch,
    expiresAt: new Date(expiresAt).toISOString(),
    preparedTransactions: run?.parts.prepared ?? 0,
  };
}

function mib(bytes: number): string {
  return `${(bytes / 1024 / 1024).toFixed(1)} MiB`;
}

function replicaStatus({ config }: RunContext, replica: ReplicaRun): ReplicaStatus {
  const { received, replayed, lagMs, feedback } = replica.progress;
  const { relay } = replica.parts;
  return {
    receivedLsn: formatLsn(received),
    replayLsn: formatLsn(replayed),
    lagBytes: replica.lagBytes,
    lagMs: Math.round(lagMs),
    xmin: feedback.xmin,
    relayedBytes: relay.bytes,
    relayNode: relay.node,
    failover: config.failover.enabled,
    priority: config.failover.priority,
  };
}

/** Builds the heartbeat, in which the compute reports its state to the storage nodes. */
export function heartbeatOf(
  context: RunContext,
  present: Present,
  more: Pick<ComputeHeartbeat, 'checkpointAfter' | 'resigned' | 'successor'> & {
    lastEpoch: number;
    isDiskFull: boolean;
    isLeaving: boolean;
  },
): ComputeHeartbeat {
  const { config } = context;
  const { following } = present;
  const writer = present.primary?.parts.writer ?? following?.epoch.writer;
  const progress = present.replica?.progress;
  const resigned: Resignation = more.resigned;
  return {
    name: config.name,
    role: present.role,
    state: present.state,
    epoch: present.role === 'primary' ? more.lastEpoch : (present.replica?.parts.relay.epoch ?? 0),
    host: config.advertise === '' ? config.host : config.advertise,
    port: config.port,
    receivedLsn: writer?.commitLsn ?? progress?.received ?? INVALID_LSN,
    replayLsn: writer?.commitLsn ?? progress?.replayed ?? INVALID_LSN,
    lagMs: Math.min(Math.round(progress?.lagMs ?? 0), 0xffff_ffff),
    priority: config.failover.priority,
    failover: config.failover.enabled && !more.isDiskFull && !more.isLeaving,
    xmin: progress?.feedback.xmin ?? 0,
    catalogXmin: progress?.feedback.catalogXmin ?? 0,
    checkpointAfter: more.checkpointAfter,
    resigned,
    successor: more.successor || (following ? sourceMark(following.follower.status.source) : ''),
  };
}

/** The current back-pressure of both limits: that on bulk loads, and that on the whole stream. */
export interface BackPressure {
  readonly isActive: boolean;
  /** Committed WAL that the nodes have not applied to pages. */
  readonly lagBytes: number;
  /** Bytes of WAL that may be written per second; Infinity: no limit. */
  readonly bytesPerSecond: number;
  /** How long writers have been throttled in this run. */
  readonly slowedMs: number;
}

export function backPressureOf(
  parts: Pick<RunParts, 'bulkLoadLimit' | 'streamLimit' | 'writer'>,
): BackPressure {
  const { bulkLoadLimit, streamLimit, writer } = parts;
  const now = performance.now();
  return {
    isActive: bulkLoadLimit.isActive(now) || streamLimit.isActive(now),
    lagBytes: writer.progressOfPages?.lag ?? streamLimit.lag,
    bytesPerSecond: Math.min(bulkLoadLimit.rate, streamLimit.rate),
    slowedMs: bulkLoadLimit.slowedMs + streamLimit.throttledMs,
  };
}
