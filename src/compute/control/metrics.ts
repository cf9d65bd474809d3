/** The table of a compute daemon's Prometheus metrics: names, help texts, and where each value is read. */
import { isAbsolute } from 'node:path';
import { Registry, collectDefaultMetrics } from 'prom-client';
import { addHistogram, addMetrics, counter, gauge, type Table } from '../../net/metrics.js';
import { readIfThere } from '../../base/absent-files.js';
import { notAfterOf } from '../../net/security/tls.js';
import type { ComputeConfig } from '../config.js';
import type { DiskCacheCounters } from '../pagein/disk-cache.js';
import { IO_BUCKETS_SECONDS } from '../../base/time/latency-histogram.js';
import type { PageAgentCounters } from '../pagein/page-agent.js';
import { backPressureOf, type Present } from './report.js';
import type { CacheStatus, SlotStatus } from './status.js';
import type { ReplicaRun } from '../replica/run.js';
import { COMMIT_BUCKETS_SECONDS } from '../shipping/commit-latency.js';
import type { RunContext } from '../run/context.js';
import type { VolumeWriter } from '../shipping/volume-writer.js';
import type { PointInTimeRun } from '../point-in-time/run.js';
import type { PrimaryRun } from '../primary/run.js';

type Links = Pick<RunContext, 'reader' | 'distances' | 'policies'>;

/** The current run, if any: of a primary, a replica or a point-in-time compute. */
export interface CurrentRuns extends Pick<Present, 'primary' | 'replica' | 'following' | 'logical'> {
  past?: PointInTimeRun | null;
}

const writer = ({ primary, following }: CurrentRuns): VolumeWriter | undefined =>
  primary?.parts.writer ?? following?.epoch.writer;
const either = ({ primary, replica, past }: CurrentRuns): PrimaryRun | ReplicaRun | PointInTimeRun | null =>
  primary ?? replica ?? past ?? null;
const pages = (now: CurrentRuns): Partial<PageAgentCounters> => either(now)?.parts.agent.counters ?? {};

const cache = (now: CurrentRuns): Partial<DiskCacheCounters> => either(now)?.parts.cache?.counters ?? {};
const warmer = ({ primary, replica }: CurrentRuns): Partial<CacheStatus> =>
  (primary ?? replica)?.parts.warmer.status ?? {};

const PREFIX = 'aurora_compute_';

// prettier-ignore
const OF_RUN: Table<CurrentRuns> = { prefix: PREFIX, metrics: [
  gauge('asleep', '1 while it sleeps; then only this, up and primary are reported', () => 0),
  gauge('up', '1 while PostgreSQL runs, or sleeps and is ready to wake', (now) => (either(now)?.parts.postgres.running ? 1 : 0)),
  gauge('primary', '1 while it is the writer', (now) => (writer(now) ? 1 : 0)),
  gauge('following', '1 while it is the writer of a volume that follows another server', ({ following, logical }) => ((following ?? logical) ? 1 : 0)),
  gauge('follow_streaming', "1 while it receives that server's WAL", ({ following, logical }) => Number((following ?? logical)?.status.state === 'streaming')),
  gauge('follow_left_out_objects', 'Tables and other objects of the followed database that are not excluded, and cannot be followed at present', ({ logical }) => logical?.status.logical?.notFollowed.length ?? 0),
  gauge('follow_lag_bytes', 'WAL that the followed server is known to have, and no write quorum has yet', ({ following, logical }) => (following?.follower ?? logical)?.status.lagBytes ?? 0),
  gauge('follow_lag_seconds', 'Age of the data of the followed server; it grows while that is not reached', ({ following, logical }) => ((following?.follower ?? logical)?.status.lagMs ?? 0) / 1000),
  gauge('epoch', "The writer's epoch", (now) => writer(now)?.epoch ?? now.replica?.parts.relay.epoch ?? 0),
  gauge('cache_bytes', 'Disk space used by database files', (now) => cache(now).usedBytes ?? 0),
  gauge('cache_limit_bytes', 'Disk space that database files may use now; 0: no limit', (now) => cache(now).limitBytes ?? 0),
  gauge('cache_warm_start', '1 if this run of PostgreSQL has adopted the cache of the last one', (now) => Number(warmer(now).start === 'warm')),
  gauge('cache_prewarming', '1 while blocks that were in use before a cold start are fetched in the background', (now) => Number(typeof warmer(now).prewarmProgress === 'number')),
  gauge('commit_lsn_bytes', 'Commit LSN; on a replica, the newest that it has received', (now) => writer(now)?.commitLsn ?? now.replica?.parts.relay.commitLsn ?? 0),
  gauge('uncommitted_bytes', 'WAL that no write quorum holds yet', (now) => writer(now)?.uncommittedBytes ?? 0),
  gauge('commit_stalled_seconds', 'How long WAL has waited without any of it being committed; such commits are in no histogram yet', (now) => (writer(now)?.stalledForMs ?? 0) / 1000),
  gauge('apply_lag_bytes', 'Committed WAL that a write quorum of storage nodes has not applied to pages', (now) => writer(now)?.progressOfPages?.lag ?? 0),
  gauge('throttled_seconds', 'How long writers were slowed in this run of PostgreSQL because storage nodes were behind', ({ primary }) => (primary ? backPressureOf(primary.parts).slowedMs : 0) / 1000),
  gauge('remote_memory_pools', 'Storage nodes whose pool is read as remote memory', (now) => pages(now).remotePools ?? 0),
  gauge('replica_received_lsn_bytes', 'WAL that a replica has written to disk', ({ replica }) => replica?.progress.received ?? 0),
  gauge('replica_replay_lsn_bytes', 'WAL that a replica has replayed', ({ replica }) => replica?.progress.replayed ?? 0),
  gauge('replica_lag_bytes', 'Committed WAL that a replica has not replayed', ({ replica }) => replica?.lagBytes ?? 0),
  gauge('replica_lag_seconds', 'Age of the oldest WAL that a replica has not replayed', ({ replica }) => (replica?.progress.lagMs ?? 0) / 1000),
  gauge('cache_cold_start', '1, with the reason, if this run of PostgreSQL has started cold', coldStart, 'reason'),
  gauge('slot_active', '1 while a consumer uses the replication slot', perSlot((slot) => Number(slot.active)), 'slot'),
  gauge('slot_lag_bytes', 'WAL that its consumer has not confirmed', perSlot((slot) => slot.behindBytes), 'slot'),
  gauge('slot_held_bytes', 'WAL that the storage nodes keep for it', perSlot((slot) => slot.heldBytes), 'slot'),
  gauge('slot_lost', '1 when it is invalidated', perSlot((slot) => Number(slot.lost !== null)), 'slot'),
  // Counters reset with the next run, which Prometheus allows.
  counter('wal_received_bytes_total', 'WAL received from PostgreSQL', ({ primary }) => primary?.parts.shipper.walBytes ?? 0),
  counter('log_sent_bytes_total', 'WAL sent, summed over storage nodes', (now) => writer(now)?.sentBytes ?? 0),
  counter('slot_log_fetched_bytes_total', 'WAL fetched back from storage for replication slots', ({ primary }) => primary?.parts.oldLog.fetchedBytes ?? 0),
  counter('replica_relayed_bytes_total', "Committed log given to a replica's PostgreSQL", ({ replica }) => replica?.parts.relay.bytes ?? 0),
  counter('replica_relay_switches_total', 'Times that a replica switched to a storage node for its WAL', ({ replica }) => replica?.parts.relay.switches ?? 0),
  counter('cache_adopted_bytes_total', 'Cache taken over from the last run', (now) => warmer(now).adoptedBytes ?? 0),
  counter('cache_prewarmed_bytes_total', 'Blocks fetched in the background after a cold start', (now) => warmer(now).prewarmedBytes ?? 0),
  counter('page_requests_total', 'Requests of the page-in library', (now) => pages(now).requests ?? 0),
  counter('pages_served_total', 'Blocks given to PostgreSQL', (now) => pages(now).blocksServed ?? 0),
  counter('pages_prefetched_total', 'Blocks read ahead', (now) => pages(now).blocksPrefetched ?? 0),
  counter('pages_prefetch_hits_total', 'Blocks given to PostgreSQL that had been read ahead', (now) => pages(now).prefetchHits ?? 0),
  counter('pages_prefetch_dropped_total', 'Blocks that had been read ahead, and were discarded unused', (now) => pages(now).prefetchDropped ?? 0),
  counter('pages_borrowed_total', 'Blocks that were read from the files of another compute on this host', ({ primary, replica }) => (primary ?? replica)?.parts.borrower?.borrowedBlocks ?? 0),
  counter('pool_hits_total', 'Blocks that PostgreSQL read from the page pool', (now) => pages(now).poolHits ?? 0),
  counter('pool_misses_total', 'Blocks that the page pool lacked', (now) => pages(now).poolMisses ?? 0),
  counter('remote_memory_hits_total', "Blocks that PostgreSQL read from another host's pool", (now) => pages(now).remoteHits ?? 0),
  counter('remote_memory_misses_total', "Blocks that PostgreSQL looked for in another host's pool in vain", (now) => pages(now).remoteMisses ?? 0),
  counter('remote_memory_failures_total', "Times that a node's pool was lost, or too slow", (now) => pages(now).remoteFailures ?? 0),
  counter('pages_given_up_total', 'Blocks whose space was returned to the file system', (now) => cache(now).blocksGivenUp ?? 0),
  counter('pages_given_up_by_default_total', "Those of them that the default policy chose, because a user's policy named too few", (now) => cache(now).blocksByDefault ?? 0),
  counter('page_events_lost_total', 'Reads and commits that a trace or a cache policy was not told of, because they came too fast', (now) => pages(now).eventsLost ?? 0),
  counter('pages_repaired_total', "Damaged blocks on the compute's disk that were repaired from storage", (now) => pages(now).blocksRepaired ?? 0),
  counter('page_repairs_failed_total', "Reads that failed because a damaged block on the compute's disk could not be repaired", (now) => pages(now).repairsFailed ?? 0),
  counter('page_errors_total', 'Page requests that failed or were refused', (now) => pages(now).errors ?? 0),
] };

// prettier-ignore
const OF_LINKS: Table<Links> = { prefix: PREFIX, metrics: [
  gauge('pretended_round_trip_late_seconds', 'Time by which a simulated round trip to a storage node exceeds its setting; 0: none is simulated', ({ distances }) => distances.lateSeconds),
  gauge('policy_figure', "What figures() of a user's policies reports", ({ policies }) => policies?.figures() ?? {}, 'name'),
  counter('node_reads_total', 'Reads sent to each storage node', perNode('reads'), 'node'),
  counter('node_hedges_total', 'Reads sent to each storage node as a second request, because another node was slow', perNode('hedges'), 'node'),
  counter('node_read_failures_total', 'Reads that failed', perNode('failures'), 'node'),
] };

function coldStart(now: CurrentRuns): Record<string, number> {
  const { coldReason } = warmer(now);
  return coldReason ? { [coldReason]: 1 } : {};
}

function perSlot(value: (slot: SlotStatus) => number): (now: CurrentRuns) => Record<string, number> {
  return ({ primary, replica }) => {
    const slots = (primary?.parts ?? replica)?.slotWatch.slots ?? [];
    return Object.fromEntries(slots.map((slot) => [slot.name, value(slot)]));
  };
}

function perNode(count: 'reads' | 'hedges' | 'failures'): (links: Links) => Record<string, number> {
  return ({ reader }) => Object.fromEntries(reader.shares().map((share) => [share.nodeId, share[count]]));
}

/** Prometheus metrics of a compute daemon, whatever its role; values are read when they are asked for. */
export function computeMetrics(current: () => CurrentRuns, links: Links): Registry {
  const registry = new Registry();
  collectDefaultMetrics({ register: registry });
  addMetrics(registry, OF_RUN, current);
  addMetrics(registry, OF_LINKS, () => links);
  addHistogram(
    registry,
    'aurora_compute_commit_duration_seconds',
    "From a commit in PostgreSQL until a write quorum holds it: the client's wait, unless the commit is asynchronous",
    COMMIT_BUCKETS_SECONDS,
    () => current().primary?.parts.writer.latency,
  );
  addHistogram(
    registry,
    'aurora_compute_page_read_duration_seconds',
    "From PostgreSQL's request for blocks that neither the disk nor the pool has, until they are sent to it",
    IO_BUCKETS_SECONDS,
    () => either(current())?.parts.agent.latency,
  );
  return registry;
}

/** Returns the expiry of the certificate that PostgreSQL is given on its command line, as `aurora serve` does. */
export function clientCertificateEnd({ settings }: Pick<ComputeConfig, 'settings'>): Date | null {
  const { ssl, ssl_cert_file: file = '' } = settings;
  const pem = ssl === 'on' && isAbsolute(file) ? readIfThere(file) : null;
  return pem?.includes('BEGIN CERTIFICATE') ? notAfterOf(pem) : null;
}
