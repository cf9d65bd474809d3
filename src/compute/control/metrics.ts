/** The table of a compute daemon's Prometheus metrics: names, help texts, and where each value is read. */
import { isAbsolute } from 'node:path';
import { Counter, Gauge, Registry, collectDefaultMetrics, type Metric } from 'prom-client';
import { readIfThere } from '../../base/absent-files.js';
import { notAfterOf } from '../../net/security/tls.js';
import type { ComputeConfig } from '../config.js';
import type { DiskCacheCounters } from '../pagein/disk-cache.js';
import type { LatencyHistogram } from '../nodes/latency-histogram.js';
import { READ_BUCKETS_SECONDS, type PageAgentCounters } from '../pagein/page-agent.js';
import { backPressureOf } from './report.js';
import type { CacheStatus, SlotStatus } from './status.js';
import type { ReadShare } from '../nodes/read-router.js';
import type { ReplicaRun } from '../replica/run.js';
import { COMMIT_BUCKETS_SECONDS } from '../shipping/commit-latency.js';
import type { RunContext } from '../run/context.js';
import type { FollowingRun } from '../follow/run.js';
import type { FollowStatus } from '../follow/status.js';
import type { VolumeWriter } from '../shipping/volume-writer.js';
import type { PointInTimeRun } from '../point-in-time/run.js';
import type { PrimaryRun } from '../primary/run.js';

type Metrics = { [name: string]: { help: string; value(now: CurrentRuns): number } };

/** The current run, if any: of a primary, a replica or a point-in-time compute. */
export interface CurrentRuns {
  primary: PrimaryRun | null;
  replica: ReplicaRun | null;
  following?: FollowingRun | null;
  logical?: { readonly status: FollowStatus } | null;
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

const GAUGES: Metrics = {
  asleep: { help: '1 while it sleeps; then only this, up and primary are reported', value: () => 0 },
  up: {
    help: '1 while PostgreSQL runs, or sleeps and is ready to wake',
    value: (now) => (either(now)?.parts.postgres.running ? 1 : 0),
  },
  primary: { help: '1 while it is the writer', value: (now) => (writer(now) ? 1 : 0) },
  following: {
    help: '1 while it is the writer of a volume that follows another server',
    value: ({ following, logical }) => ((following ?? logical) ? 1 : 0),
  },
  follow_streaming: {
    help: "1 while it receives that server's WAL",
    value: ({ following, logical }) => Number((following ?? logical)?.status.state === 'streaming'),
  },
  follow_left_out_objects: {
    help: 'Tables and other objects of the followed database that are not excluded, and cannot be followed at present',
    value: ({ logical }) => logical?.status.logical?.notFollowed.length ?? 0,
  },
  follow_lag_bytes: {
    help: 'WAL that the followed server is known to have, and no write quorum has yet',
    value: ({ following, logical }) => (following?.follower ?? logical)?.status.lagBytes ?? 0,
  },
  follow_lag_seconds: {
    help: 'Age of the data of the followed server; it grows while that is not reached',
    value: ({ following, logical }) => ((following?.follower ?? logical)?.status.lagMs ?? 0) / 1000,
  },
  epoch: {
    help: "The writer's epoch",
    value: (now) => writer(now)?.epoch ?? now.replica?.parts.relay.epoch ?? 0,
  },
  cache_bytes: {
    help: 'Disk space used by database files',
    value: (now) => cache(now).usedBytes ?? 0,
  },
  cache_limit_bytes: {
    help: 'Disk space that database files may use now; 0: no limit',
    value: (now) => cache(now).limitBytes ?? 0,
  },
  cache_warm_start: {
    help: '1 if this run of PostgreSQL has adopted the cache of the last one',
    value: (now) => Number(warmer(now).start === 'warm'),
  },
  cache_prewarming: {
    help: '1 while blocks that were in use before a cold start are fetched in the background',
    value: (now) => Number(typeof warmer(now).prewarmProgress === 'number'),
  },
  commit_lsn_bytes: {
    help: 'Commit LSN; on a replica, the newest that it has received',
    value: (now) => writer(now)?.commitLsn ?? now.replica?.parts.relay.commitLsn ?? 0,
  },
  uncommitted_bytes: {
    help: 'WAL that no write quorum holds yet',
    value: (now) => writer(now)?.uncommittedBytes ?? 0,
  },
  commit_stalled_seconds: {
    help: 'How long WAL has waited without any of it being committed; such commits are in no histogram yet',
    value: (now) => (writer(now)?.stalledForMs ?? 0) / 1000,
  },
  apply_lag_bytes: {
    help: 'Committed WAL that a write quorum of storage nodes has not applied to pages',
    value: (now) => writer(now)?.progressOfPages?.lag ?? 0,
  },
  throttled_seconds: {
    help: 'How long writers were slowed in this run of PostgreSQL because storage nodes were behind',
    value: ({ primary }) => (primary ? backPressureOf(primary.parts).slowedMs : 0) / 1000,
  },
  remote_memory_pools: {
    help: 'Storage nodes whose pool is read as remote memory',
    value: (now) => pages(now).remotePools ?? 0,
  },
  replica_received_lsn_bytes: {
    help: 'WAL that a replica has written to disk',
    value: ({ replica }) => replica?.progress.received ?? 0,
  },
  replica_replay_lsn_bytes: {
    help: 'WAL that a replica has replayed',
    value: ({ replica }) => replica?.progress.replayed ?? 0,
  },
  replica_lag_bytes: {
    help: 'Committed WAL that a replica has not replayed',
    value: ({ replica }) => replica?.lagBytes ?? 0,
  },
  replica_lag_seconds: {
    help: 'Age of the oldest WAL that a replica has not replayed',
    value: ({ replica }) => (replica?.progress.lagMs ?? 0) / 1000,
  },
};

const SLOT_GAUGES: { [name: string]: { help: string; value(slot: SlotStatus): number } } = {
  slot_active: { help: '1 while a consumer uses the replication slot', value: (slot) => Number(slot.active) },
  slot_lag_bytes: { help: 'WAL that its consumer has not confirmed', value: (slot) => slot.behindBytes },
  slot_held_bytes: { help: 'WAL that the storage nodes keep for it', value: (slot) => slot.heldBytes },
  slot_lost: { help: '1 when it is invalidated', value: (slot) => Number(slot.lost !== null) },
};

/** Counters of the current run. They reset with the next run, which Prometheus allows. */
const COUNTERS: Metrics = {
  wal_received_bytes_total: {
    help: 'WAL received from PostgreSQL',
    value: ({ primary }) => primary?.parts.shipper.walBytes ?? 0,
  },
  log_sent_bytes_total: {
    help: 'WAL sent, summed over storage nodes',
    value: (now) => writer(now)?.sentBytes ?? 0,
  },
  slot_log_fetched_bytes_total: {
    help: 'WAL fetched back from storage for replication slots',
    value: ({ primary }) => primary?.parts.oldLog.fetchedBytes ?? 0,
  },
  replica_relayed_bytes_total: {
    help: "Committed log given to a replica's PostgreSQL",
    value: ({ replica }) => replica?.parts.relay.bytes ?? 0,
  },
  replica_relay_switches_total: {
    help: 'Times that a replica switched to a storage node for its WAL',
    value: ({ replica }) => replica?.parts.relay.switches ?? 0,
  },
  cache_adopted_bytes_total: {
    help: 'Cache taken over from the last run',
    value: (now) => warmer(now).adoptedBytes ?? 0,
  },
  cache_prewarmed_bytes_total: {
    help: 'Blocks fetched in the background after a cold start',
    value: (now) => warmer(now).prewarmedBytes ?? 0,
  },
  page_requests_total: { help: 'Requests of the page-in library', value: (now) => pages(now).requests ?? 0 },
  pages_served_total: { help: 'Blocks given to PostgreSQL', value: (now) => pages(now).blocksServed ?? 0 },
  pages_prefetched_total: { help: 'Blocks read ahead', value: (now) => pages(now).blocksPrefetched ?? 0 },
  pages_prefetch_hits_total: {
    help: 'Blocks given to PostgreSQL that had been read ahead',
    value: (now) => pages(now).prefetchHits ?? 0,
  },
  pages_prefetch_dropped_total: {
    help: 'Blocks that had been read ahead, and were discarded unused',
    value: (now) => pages(now).prefetchDropped ?? 0,
  },
  pages_borrowed_total: {
    help: 'Blocks that were read from the files of another compute on this host',
    value: ({ primary, replica }) => (primary ?? replica)?.parts.borrower?.borrowedBlocks ?? 0,
  },
  pool_hits_total: {
    help: 'Blocks that PostgreSQL read from the page pool',
    value: (now) => pages(now).poolHits ?? 0,
  },
  pool_misses_total: { help: 'Blocks that the page pool lacked', value: (now) => pages(now).poolMisses ?? 0 },
  remote_memory_hits_total: {
    help: "Blocks that PostgreSQL read from another host's pool",
    value: (now) => pages(now).remoteHits ?? 0,
  },
  remote_memory_misses_total: {
    help: "Blocks that PostgreSQL looked for in another host's pool in vain",
    value: (now) => pages(now).remoteMisses ?? 0,
  },
  remote_memory_failures_total: {
    help: "Times that a node's pool was lost, or too slow",
    value: (now) => pages(now).remoteFailures ?? 0,
  },
  pages_given_up_total: {
    help: 'Blocks whose space was returned to the file system',
    value: (now) => cache(now).blocksGivenUp ?? 0,
  },
  pages_given_up_by_default_total: {
    help: "Those of them that the default policy chose, because a user's policy named too few",
    value: (now) => cache(now).blocksByDefault ?? 0,
  },
  page_events_lost_total: {
    help: 'Reads and commits that a trace or a cache policy was not told of, because they came too fast',
    value: (now) => pages(now).eventsLost ?? 0,
  },
  pages_repaired_total: {
    help: "Damaged blocks on the compute's disk that were repaired from storage",
    value: (now) => pages(now).blocksRepaired ?? 0,
  },
  page_repairs_failed_total: {
    help: "Reads that failed because a damaged block on the compute's disk could not be repaired",
    value: (now) => pages(now).repairsFailed ?? 0,
  },
  page_errors_total: {
    help: 'Page requests that failed or were refused',
    value: (now) => pages(now).errors ?? 0,
  },
};

/** Prometheus metrics of a compute daemon, whatever its role; values are read when they are asked for. */
export function computeMetrics(
  current: () => CurrentRuns,
  { reader, distances }: Pick<RunContext, 'reader' | 'distances'>,
): Registry {
  const registry = new Registry();
  collectDefaultMetrics({ register: registry });
  const registers = [registry];
  for (const [name, { help, value }] of Object.entries(GAUGES))
    new Gauge({
      name: `aurora_compute_${name}`,
      help,
      registers,
      collect() {
        this.set(value(current()));
      },
    });
  for (const [name, { help, value }] of Object.entries(COUNTERS))
    new Counter({
      name: `aurora_compute_${name}`,
      help,
      registers,
      collect() {
        this.reset();
        this.inc(value(current()));
      },
    });
  new Gauge({
    name: 'aurora_compute_pretended_round_trip_late_seconds',
    help: 'Time by which a simulated round trip to a storage node exceeds its setting; 0: none is simulated',
    registers,
    collect() {
      this.set(distances.lateSeconds);
    },
  });
  for (const [name, { help, value }] of Object.entries(SLOT_GAUGES))
    new Gauge({
      name: `aurora_compute_${name}`,
      help,
      labelNames: ['slot'],
      registers,
      collect() {
        this.reset();
        const { primary, replica } = current();
        for (const slot of (primary?.parts ?? replica)?.slotWatch.slots ?? [])
          this.set({ slot: slot.name }, value(slot));
      },
    });
  new Gauge({
    name: 'aurora_compute_cache_cold_start',
    help: '1, with the reason, if this run of PostgreSQL has started cold',
    labelNames: ['reason'],
    registers,
    collect() {
      this.reset();
      const { coldReason } = warmer(current());
      if (coldReason) this.set({ reason: coldReason }, 1);
    },
  });
  registry.registerMetric(
    histogram(
      'aurora_compute_commit_duration_seconds',
      "From a commit in PostgreSQL until a write quorum holds it: the client's wait, unless the commit is asynchronous",
      COMMIT_BUCKETS_SECONDS,
      () => current().primary?.parts.writer.latency,
    ),
  );
  registry.registerMetric(
    histogram(
      'aurora_compute_page_read_duration_seconds',
      "From PostgreSQL's request for blocks that neither the disk nor the pool has, until they are sent to it",
      READ_BUCKETS_SECONDS,
      () => either(current())?.parts.agent.latency,
    ),
  );
  const perNode = (name: string, help: string, value: (share: ReadShare) => number): void => {
    new Counter({
      name,
      help,
      labelNames: ['node'],
      registers,
      collect() {
        this.reset();
        for (const share of reader.shares()) this.inc({ node: share.nodeId }, value(share));
      },
    });
  };
  perNode('aurora_compute_node_reads_total', 'Reads sent to each storage node', (s) => s.reads);
  perNode(
    'aurora_compute_node_hedges_total',
    'Reads sent to each storage node as a second request, because another node was slow',
    (s) => s.hedges,
  );
  perNode('aurora_compute_node_read_failures_total', 'Reads that failed', (s) => s.failures);
  return registry;
}

/** The Histogram of prom-client cannot take counts that are kept elsewhere; a registry needs only a name and get(). */
function histogram(
  name: string,
  help: string,
  bounds: readonly number[],
  current: () => LatencyHistogram | undefined,
): Metric {
  const get = (): object => {
    const latency = current();
    let count = 0;
    const buckets = bounds.map((bound, i) => ({
      metricName: `${name}_bucket`,
      labels: { le: bound === Infinity ? '+Inf' : bound },
      value: (count += latency?.counts[i] ?? 0),
    }));
    const values = [
      ...buckets,
      { metricName: `${name}_sum`, labels: {}, value: latency?.sumSeconds ?? 0 },
      { metricName: `${name}_count`, labels: {}, value: count },
    ];
    return { name, help, type: 'histogram', values };
  };
  return { name, get } as unknown as Metric;
}

/** Returns the expiry of the certificate that PostgreSQL is given on its command line, as `aurora serve` does. */
export function clientCertificateEnd({ settings }: Pick<ComputeConfig, 'settings'>): Date | null {
  const { ssl, ssl_cert_file: file = '' } = settings;
  const pem = ssl === 'on' && isAbsolute(file) ? readIfThere(file) : null;
  return pem?.includes('BEGIN CERTIFICATE') ? notAfterOf(pem) : null;
}
