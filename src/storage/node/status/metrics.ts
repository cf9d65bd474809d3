/** The Prometheus metrics of a storage node for one volume, as tables of name, help text and value. */
import { collectDefaultMetrics, Registry } from 'prom-client';
import { IO_BUCKETS_SECONDS } from '../../../base/time/latency-histogram.js';
import type { Lsn } from '../../../engine/lsn.js';
import { writtenBytes } from '../../../engine/pages/rocksdb/written-bytes.js';
import {
  coverageOf,
  type Coverage,
  type CoveredMember,
  type HolderStatus,
} from '../../../engine/placement/coverage.js';
import { allGroups } from '../../../engine/placement/group-mask.js';
import { holdsGroup } from '../../../engine/placement/held-groups.js';
import type { Striping } from '../../../engine/placement/striping.js';
import { namedGroups, type Placement } from '../../../engine/placement/placement.js';
import {
  addHistogram,
  addMetrics,
  addTlsMetrics,
  counter,
  gauge,
  type Metric,
  type Table,
} from '../../../net/metrics.js';
import { nodeProblems, PROBLEM_KINDS } from '../../../net/node-problems.js';
import type { BackupStatus, NodeStatus, RestoringStatus } from '../../../net/node-status.js';
import type { TlsCredentials } from '../../../net/security/tls.js';
import type { BackupService } from '../../volume/archive/backup-service.js';
import type { GcService } from '../../volume/history/gc-service.js';
import type { GossipService } from '../../volume/members/gossip-service.js';
import type { Volume } from '../../volume/volume.js';
import type { DiskGuard } from '../disk-guard.js';
import type { HostPool } from '../host-pool.js';
import type { LoopDelay } from '../loop-delay.js';
import type { KnownPlacement } from '../placement/known-placement.js';
import type { Branches } from '../volumes/branches.js';

export interface MeasuredNode {
  readonly tls: TlsCredentials | null;
  readonly disk: DiskGuard;
  readonly loopDelay: LoopDelay;
  readonly pool: Pick<HostPool, 'size' | 'problem'>;
  readonly servedPool: { readonly isConfigured: boolean; readonly isListening: boolean };
  readonly branches: Branches;
  readonly refusedConnections: number;
  readonly placement: Pick<KnownPlacement, 'current'>;
}

interface Measured {
  readonly node: MeasuredNode;
  readonly volume: Volume;
}

/** These are in NodeStatus.metrics too, under their keys here. */
// prettier-ignore
const IN_STATUS: Readonly<Record<string, Metric<Measured, number>>> = {
  logAppendedBytes: counter('log_appended_bytes_total', 'WAL bytes received from writers and peers', ({ volume }) => volume.logService.appendedBytes),
  logSyncs: counter('log_syncs_total', 'Group commits: fdatasync calls on the WAL', ({ volume }) => volume.logService.syncs),
  logThreadSyncs: counter('log_thread_syncs_total', 'Group commits made by the log thread (the fast path)', ({ volume }) => volume.logService.threadSyncs),
  recordsIngested: counter('ingest_records_total', 'WAL records turned into page versions', ({ volume }) => volume.ingest.records),
  ingestBatches: counter('ingest_batches_total', 'Writes of ingested WAL to the page store', ({ volume }) => volume.pages.stats.batchesWritten),
  ingestBusySeconds: counter('ingest_busy_seconds_total', 'Time spent on ingest', ({ volume }) => volume.ingest.busyMs / 1000),
  pagesServed: counter('pages_served_total', 'Pages sent to computes and tools', ({ volume }) => volume.pageService.pagesServed),
  pageCacheHits: counter('page_cache_hits_total', 'Pages that the node found in the pool or in its own cache', ({ volume }) => volume.pages.stats.pageCacheHits),
  requests: counter('requests_total', 'Requests served', ({ volume }) => volume.sessions.requests),
  requestFailures: counter('request_failures_total', 'Requests answered with an error', ({ volume }) => volume.sessions.failures),
  catchUpBytes: counter('catch_up_bytes_total', 'WAL bytes fetched from peers', ({ volume }) => volume.catchUp.status.fetchedBytes),
  rebuildBytes: counter('rebuild_bytes_total', 'Page images copied from peers to rebuild this node', ({ volume }) => volume.rebuild.bytes),
  healedBytes: counter('healed_bytes_total', 'Damaged WAL bytes replaced from a peer', ({ volume }) => volume.catchUp.status.healedBytes),
  connectionsRefused: counter('connections_refused_total', 'Connections that failed to authenticate or to speak the protocol', ({ node }) => node.refusedConnections),
  filesRefused: counter('files_refused_total', 'Volume files in the WAL with a wrong authentication code', ({ volume }) => volume.pages.stats.filesRefused),
  imagesCoalesced: counter('images_coalesced_total', 'Page images made from chains of changes', ({ volume }) => volume.pages.stats.imagesCoalesced),
  redoCompared: counter('redo_compared_total', "Replayed pages compared with PostgreSQL's images (redo_verify)", ({ volume }) => volume.verifier?.compared ?? 0),
  redoMismatched: counter('redo_mismatched_total', 'Replayed pages that differed from the images written by PostgreSQL', ({ volume }) => volume.verifier?.mismatched ?? 0),
  scrubPasses: counter('scrub_passes_total', 'Comparisons of all pages with the peers', ({ volume }) => volume.scrub.status.passes),
  scrubPagesCompared: counter('scrub_pages_compared_total', 'Pages compared with the peers', ({ volume }) => volume.scrub.status.pagesCompared),
  scrubPagesDiffering: counter('scrub_pages_differing_total', 'Pages that were not the same on all nodes', ({ volume }) => volume.scrub.status.pagesDiffering),
  scrubPagesRepaired: counter('scrub_pages_repaired_total', 'Pages that were wrong here and were replaced', ({ volume }) => volume.scrub.status.pagesRepaired),
  scrubPagesDisputed: counter('scrub_pages_disputed_total', 'Pages that differ without a majority', ({ volume }) => volume.scrub.status.pagesDisputed),
  scrubBytesVerified: counter('scrub_verified_bytes_total', 'Bytes of the page store read to check them', ({ volume }) => volume.scrub.status.bytesVerified),
  timesDiskFull: counter('disk_full_total', 'Times that the disk became full', ({ node }) => node.disk.timesFull),
  voter: gauge('voter', '1 when this node counts for quorums, 0 as a learner or a page node', ({ node, volume }) => volume.votes && !(node.placement.current && volume.membership.status.state === 'joining') ? 1 : 0),
  redoVerify: gauge('redo_verify', '1 when replayed pages are compared with the images in the WAL', ({ volume }) => volume.verifier === null ? 0 : 1),
  ingestStopped: gauge('ingest_stopped', '1 when a record cannot be replayed', ({ volume }) => volume.ingest.error ? 1 : 0),
  damagedRanges: gauge('log_damaged_ranges', 'Damaged WAL ranges not repaired yet', ({ volume }) => volume.log.damages.length),
  rebuildPagesDone: gauge('rebuild_pages_done', 'Pages copied, while this node is rebuilt from its peers', ({ volume }) => volume.rebuild.status?.pagesDone ?? 0),
  rebuildPagesTotal: gauge('rebuild_pages', 'Pages to copy, while this node is rebuilt from its peers', ({ volume }) => volume.rebuild.status?.pagesTotal ?? 0),
  connections: gauge('connections', 'Authenticated connections', ({ volume }) => volume.sessions.count),
  waiters: gauge('read_waiters', 'Reads waiting for ingest to reach their LSN', ({ volume }) => volume.ingest.waiters.size),
  coalesceBacklog: gauge('coalesce_backlog_pages', 'Pages due for a new image', ({ volume }) => volume.pages.stats.coalesceBacklog),
  logUnsyncedBytes: gauge('log_unsynced_bytes', 'WAL bytes not durable yet', ({ volume }) => volume.log.unsyncedBytes),
  logSyncSeconds: gauge('log_sync_seconds', 'Median duration of recent WAL syncs; 0 if there were too few', ({ volume }) => volume.logService.pace.seconds),
  eventLoopDelaySeconds: gauge('event_loop_delay_seconds', 'Longest time for which the node could answer no request, within the last one to two minutes', ({ node }) => node.loopDelay.recentMs / 1000),
  eventLoopDelayMaxSeconds: gauge('event_loop_delay_max_seconds', 'Longest time for which the node could answer no request, since its start', ({ node }) => node.loopDelay.longestMs / 1000),
  poolBytes: gauge('pool_bytes', "Memory that the page pool takes; a host's nodes share one", ({ node }) => node.pool.size.usedBytes),
  poolLimitBytes: gauge('pool_limit_bytes', 'The most that the page pool takes; 0 if there is none', ({ node }) => node.pool.size.limitBytes),
  poolOffered: gauge('pool_offered', '1 if the node is set to serve the page pool as remote memory', ({ node }) => Number(node.servedPool.isConfigured)),
  poolServed: gauge('pool_served', '1 while the page pool is served as remote memory', ({ node }) => Number(node.servedPool.isListening)),
  diskFull: gauge('disk_full', '1 while this node accepts no WAL because its disk is full', ({ node }) => node.disk.full ? 1 : 0),
  diskReserveBytes: gauge('disk_reserve_bytes', 'Free space below which this node accepts no WAL', ({ volume }) => volume.config.disk.reserveBytes),
  versions: gauge('versions', 'Versions of pages, relation sizes and facts in the store, as RocksDB estimates', ({ volume }) => volume.pages.versionsEstimated),
  pageFiles: gauge('page_files', 'Files of the page store; all of them are open', ({ volume }) => volume.history.gc.diskUse.pageFiles),
  openFilesLimit: gauge('open_files_limit', 'Files that this process may have open; 0 when that is not known', ({ volume }) => volume.history.gc.openFiles.limit ?? 0),
  pagesDamaged: gauge('pages_damaged', '1 while the page store is damaged, or is being rebuilt after damage', ({ volume }) => volume.rebuild.status?.cause ? 1 : 0),
};

/** Positions are LSNs: bytes of WAL since the volume's beginning. */
// prettier-ignore
const STORAGE_METRICS: Table<Measured> = { prefix: 'aurora_storage_', metrics: [
  ...Object.values(IN_STATUS),
  counter('read_replayed_records_total', 'WAL records applied to build the pages that were read', ({ volume }) => volume.pages.stats.deltasForReads),
  counter('flush_written_bytes_total', 'Bytes that flushes of the page stores have written, for all branches', () => writtenBytes('flush')),
  counter('compaction_written_bytes_total', 'Bytes that compactions of the page stores have written, for all branches', () => writtenBytes('compaction')),
  gauge('policy_figure', "What figures() of a user's policies reports", ({ volume }) => volume.stores.policies?.figures() ?? {}, 'name'),
  gauge('scl_lsn_bytes', 'Position: scl', ({ volume }) => volume.log.durableEnd),
  gauge('commit_lsn_bytes', 'Position: commit', ({ volume }) => commitLsnOf(volume)),
  gauge('applied_lsn_bytes', 'Position: applied', ({ volume }) => volume.pages.appliedLsn),
  gauge('log_start_lsn_bytes', 'Position: logStart', ({ volume }) => volume.log.startLsn),
  gauge('apply_lag_bytes', 'Committed WAL not applied yet', ({ volume }) => applyLag(volume)),
  gauge('problem', '1 while the node has this problem; /healthz describes it', ({ volume }) => problemFlags(volume), 'kind'),
  gauge('promised_epoch', 'Highest epoch promised', ({ volume }) => volume.stores.acceptor.state.promisedEpoch),
  gauge('log_epoch', 'Epoch of the newest WAL', ({ volume }) => volume.stores.acceptor.lastLogEpoch),
  gauge('branches', 'Branches that this node has a copy of', ({ node }) => node.branches.counts.all),
  gauge('branches_open', 'Branches that are served at present', ({ node }) => node.branches.counts.open),
] };

// prettier-ignore
const GOSSIP_METRICS: Table<GossipService> = { prefix: 'aurora_gossip_', metrics: [
  counter('rounds_total', 'Rounds of gossip: each probes one member and exchanges updates with it', (g) => g.totals.rounds),
  counter('probes_total', 'Members probed', (g) => g.totals.probes),
  counter('probes_failed_total', 'Probes that neither the member nor any helper answered', (g) => g.totals.probesFailed),
  counter('indirect_probes_total', 'Members asked to probe one that did not answer', (g) => g.totals.indirectProbes),
  counter('suspicions_total', 'Members suspected, by this node or as reported by others', (g) => g.totals.suspicions),
  counter('deaths_total', 'Members declared dead, by this node or as reported by others', (g) => g.totals.deaths),
  counter('refutations_total', 'Suspicions against this node that it refuted', (g) => g.totals.refutations),
  counter('members_refused_total', 'Members ignored because there were too many', (g) => g.totals.membersRefused),
  counter('messages_refused_total', 'Malformed messages', (g) => g.totals.refused),
  counter('messages_unsent_total', 'Messages dropped because no connection could take them', (g) => g.totals.unsent),
  counter('sent_bytes_total', 'Bytes of messages sent', (g) => g.totals.sentBytes),
  counter('messages_sent_total', 'Messages sent', (g) => g.totals.sent, 'kind'),
  counter('messages_received_total', 'Messages received', (g) => g.totals.received, 'kind'),
  gauge('members', 'Members by their state here', (g) => g.memberCounts(), 'state'),
  gauge('incarnation', "This node's incarnation", (g) => g.incarnation),
  gauge('news_age_seconds', 'Age of the latest update from each other member', newsAges, 'member'),
] };

// prettier-ignore
const GC_METRICS: Table<GcService> = { prefix: 'aurora_vacuum_', metrics: [
  counter('passes_total', 'Passes over the list of changes', (v) => v.counters.passes),
  counter('keys_visited_total', 'Versions examined', (v) => v.counters.keysVisited),
  counter('versions_removed_total', 'Versions removed', (v) => v.counters.versionsRemoved),
  counter('forks_removed_total', 'Dropped relation forks whose pages were removed in one step', (v) => v.counters.forksRemoved),
  counter('images_written_total', 'Images that replaced the version chains of pages that no longer change', (v) => v.counters.imagesWritten),
  counter('failures_total', 'Pages that no longer change and could not be rebuilt', (v) => v.counters.failures),
  counter('busy_seconds_total', 'Time spent on garbage collection', (v) => v.busyMs / 1000),
  counter('log_dropped_bytes_total', 'Bytes of old WAL removed', (v) => v.logDroppedBytes),
  gauge('horizon_lsn_bytes', 'History before this LSN is not kept', (v) => v.horizon),
  gauge('target_lsn_bytes', 'History before this LSN is not needed', (v) => v.target()),
  gauge('leases', 'Computes and tools that hold history', (v) => v.status().leases.length),
] };

// prettier-ignore
const DISK_METRICS: Table<GcService> = { prefix: 'aurora_disk_', metrics: [
  gauge('log_bytes', 'Size of the WAL files', (v) => v.disk.logBytes),
  gauge('pages_bytes', 'Size of the page store', (v) => v.disk.pagesBytes),
  gauge('free_bytes', 'Free space on the disk of the node', (v) => v.disk.freeBytes),
] };

interface MeasuredBackups {
  readonly backup: Pick<BackupService, 'status' | 'failures'>;
  commitLsn(): Lsn;
}

/**
 * A value that the node does not know produces no sample, so that an alert on an age does not mistake it for
 * 1970.
 */
// prettier-ignore
export const BACKUP_METRICS: Table<MeasuredBackups> = { prefix: 'aurora_backup_', metrics: [
  gauge('configured', 'Whether backups are made of this volume', ({ backup }) => Number(Boolean(backup.status?.url))),
  gauge('active', 'Whether this node writes the backups', ifConfigured(({ active }) => Number(active))),
  gauge('archived_lsn_bytes', 'Committed WAL before this LSN is in the archive, except for gaps', ifConfigured(({ archivedLsn }) => archivedLsn)),
  gauge('unarchived_bytes', 'Committed WAL that is not in the archive yet', ifConfigured(({ archivedLsn }, commitLsn) => (archivedLsn === null ? null : Math.max(0, commitLsn - archivedLsn)))),
  gauge('behind_seconds', 'Time for which committed WAL has been waiting to be archived', ifConfigured(({ behindMs }) => behindMs / 1000)),
  gauge('gap_bytes', 'Size of the last gap in the archived WAL; reported by the node that writes the backups', ifConfigured(({ active, gap }) => (active ? (gap ? gap.end - gap.begin : 0) : null))),
  gauge('gap_end_lsn_bytes', 'End of that gap: a later base backup can restore everything after it', ifConfigured(({ gap }) => gap?.end ?? null)),
  gauge('base_lsn_bytes', 'LSN of the newest complete base backup', ifConfigured(({ base }) => base?.lsn ?? null)),
  gauge('base_timestamp_seconds', 'Start time of the newest complete base backup, since 1970', ifConfigured(({ base }) => base && Date.parse(base.startedAt) / 1000)),
  counter('failures_total', 'Failed attempts on this node to archive WAL or to take a base backup', ({ backup }) => backup.failures),
] };

// prettier-ignore
const RESTORE_METRICS: Table<RestoringStatus | undefined> = { prefix: 'aurora_storage_restore_', metrics: [
  gauge('pages_left', 'Pages of an instant restore that this node has yet to fetch or pass over', (of) => (of?.pagesTotal ?? 0) - (of?.pagesDone ?? 0)),
  gauge('waits', 'Whether the fill of an instant restore cannot continue', (of) => Number(Boolean(of?.problem))),
] };

interface MeasuredPlacement {
  placement(): Placement | null;
  status(): Pick<NodeStatus, 'id' | 'moves'> & HolderStatus;
  /** The other members; one that this node suspects, or is not connected to, has no status. */
  peers(): CoveredMember[];
}

/** They have no samples unless the cluster is spread. */
// prettier-ignore
export const PLACEMENT_METRICS: Table<MeasuredPlacement> = { prefix: 'aurora_storage_', metrics: [
  gauge('placement_version', 'Version of the newest placement that this node knows', ifSpread(({ version }) => version)),
  gauge('balancer_paused', '1 while the balancer is paused', ifSpread(({ isPaused }) => Number(isPaused))),
  gauge('groups_held', 'Groups of pages that this node serves', ifSpread(({ striping }, { status }) => heldCount(striping, status()))),
  gauge('groups_named', 'Groups of pages that this node should hold', ifSpread((placement, { status }) => namedGroups(placement, status().id).length)),
  gauge('groups_lacking_copies', 'Groups with too few copies in some branch, as this node sees its peers', ifSpread((placement, source) => coverageSeen(placement, source).lacking.length)),
  gauge('groups_unavailable', 'Groups that no node serves, as this node sees its peers', ifSpread((placement, source) => coverageSeen(placement, source).unavailable.length)),
  gauge('move_left_bytes', 'Estimate of the pages that this node has yet to copy from peers', ifSpread((_, { status }) => status().moves?.bytesLeft ?? 0)),
  counter('move_copied_bytes_total', 'Page images copied from peers to take over groups', ifSpread((_, { status }) => status().moves?.copiedBytes ?? 0)),
] };

/** Makes a registry of its own, so that several nodes in one process (tests) do not mix. */
export function metricsRegistry(measured: Measured): Registry {
  const { node, volume } = measured;
  const registry = new Registry();
  registry.setDefaultLabels({ node: volume.config.nodeId, volume: volume.id });
  collectDefaultMetrics({ register: registry });
  addMetrics(registry, STORAGE_METRICS, () => measured);
  addHistogram(
    registry,
    'aurora_storage_page_read_duration_seconds',
    'From a request for pages until they are built, including any wait for WAL',
    IO_BUCKETS_SECONDS,
    () => volume.pageService.latency,
  );
  addHistogram(
    registry,
    'aurora_storage_log_write_duration_seconds',
    "A write of WAL with its sync: the node's part of a commit",
    IO_BUCKETS_SECONDS,
    () => volume.logService.syncTimes.histogram,
  );
  addMetrics(registry, GOSSIP_METRICS, () => volume.gossip);
  addMetrics(registry, GC_METRICS, () => volume.history.gc);
  addMetrics(registry, DISK_METRICS, () => volume.history.gc);
  addMetrics(registry, BACKUP_METRICS, () => ({
    backup: volume.backup,
    commitLsn: () => commitLsnOf(volume),
  }));
  addMetrics(registry, RESTORE_METRICS, () => volume.status().restoring);
  addMetrics(registry, PLACEMENT_METRICS, () => ({
    placement: () => node.placement.current,
    status: () => volume.status(),
    peers: () =>
      volume.peers.all.map(({ id, client, status, isSuspected }) => ({
        id,
        status: client?.isOpen && !isSuspected ? status : null,
      })),
  }));
  addTlsMetrics(registry, STORAGE_METRICS.prefix, node.tls);
  return registry;
}

/** Returns NodeStatus.metrics. */
export function statusMetrics(measured: Measured): Record<string, number> {
  return Object.fromEntries(Object.entries(IN_STATUS).map(([key, { value }]) => [key, value(measured)]));
}

function commitLsnOf(volume: Volume): Lsn {
  return volume.stores.acceptor.state.commitLsn;
}

function applyLag(volume: Volume): number {
  return Math.max(0, Math.min(commitLsnOf(volume), volume.log.durableEnd) - volume.pages.appliedLsn);
}

function problemFlags(volume: Volume): Record<string, number> {
  const present = nodeProblems(volume.status()).map(({ kind }) => kind);
  return Object.fromEntries(PROBLEM_KINDS.map((kind) => [kind, Number(present.includes(kind))]));
}

function newsAges(gossip: GossipService): Record<string, number> {
  const others = gossip.view().members.filter(({ self, newsAgeMs }) => !self && newsAgeMs !== null);
  return Object.fromEntries(others.map(({ id, newsAgeMs }) => [id, newsAgeMs! / 1000]));
}

function ifSpread(
  value: (placement: Placement, source: MeasuredPlacement) => number,
): (source: MeasuredPlacement) => number | null {
  return (source) => {
    const placement = source.placement();
    return placement && value(placement, source);
  };
}

function heldCount(striping: Striping, status: HolderStatus): number {
  return allGroups(striping).filter((group) => holdsGroup(status, group)).length;
}

function coverageSeen(placement: Placement, source: MeasuredPlacement): Coverage {
  const status = source.status();
  return coverageOf(placement, [{ id: status.id, status }, ...source.peers()]);
}

/** Returns no sample while backups are off. */
function ifConfigured(
  value: (status: BackupStatus, commitLsn: Lsn) => number | null,
): (source: MeasuredBackups) => number | null {
  return ({ backup: { status }, commitLsn }) => (status?.url ? value(status, commitLsn()) : null);
}
