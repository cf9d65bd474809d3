/** The steps of a start that supply PostgreSQL with pages: the page agent and the disk cache. */
import path from 'node:path';
import { DbError, errorMessage } from '../../base/errors.js';
import { defaultReadAhead } from '../../engine/policies/read-ahead.js';
import type { Lsn } from '../../engine/lsn.js';
import { PoolCheck } from '../../engine/pages/pool/check.js';
import type { RelationFork } from '../../engine/pages/types.js';
import { groupOf } from '../../engine/placement/striping.js';
import { ForkNumber, type RelFileLocator } from '../../engine/wal/types.js';
import { RefusalLog } from '../../net/security/refusal-log.js';
import type { StorageClient } from '../../net/storage-client.js';
import type { RunDirs } from '../dirs.js';
import type { ReadRouter } from '../nodes/read-router.js';
import type { PageinEnvironment } from '../pagein/build.js';
import type { DatabaseDirectories } from '../pagein/database-directories.js';
import { defaultLimit, DiskCache } from '../pagein/disk-cache.js';
import { PageAgent, type Loans, type PageSource, type SlotSource } from '../pagein/page-agent.js';
import { Eviction } from '../pagein/eviction.js';
import { LibraryEvents } from '../trace/library-events.js';
import { MapFiles } from '../pagein/files.js';
import { PoolNames, type Namer, type PoolNamesOptions } from '../pagein/pool-names.js';
import { RemotePools } from '../pagein/remote-pools.js';
import type { RunContext } from './context.js';
import { onDisk, type OnFailure } from './start-steps.js';

/** Timeout for one page: longer than a storage node's restart, shorter than a user would wait. */
const PAGE_TIMEOUT_MS = 60_000;
const NAMES_TIMEOUT_MS = 10_000;
/** DiskCacheOptions.idleMs when the user has not set a limit. */
const CACHE_IDLE_MS = 60_000;
/** Blocks per request when a whole fork is read. */
const FORK_READ_BLOCKS = 1024;

export function pageinOf(
  { pageinLibrary }: Pick<RunContext, 'pageinLibrary'>,
  dirs: RunDirs,
): PageinEnvironment {
  return {
    library: pageinLibrary,
    dataDir: dirs.data,
    mapsDir: dirs.maps,
    agentSocket: dirs.agentSocket,
    timeoutMs: PAGE_TIMEOUT_MS,
  };
}

/**
 * Creates the cache that keeps these directories within their size limit; it is closed if the start fails.
 * Returns null if there is no limit.
 */
export async function makeDiskCache(
  context: RunContext,
  dirs: RunDirs,
  source: PageSource,
  onFailure: OnFailure,
): Promise<DiskCache | null> {
  const { config, install, log } = context;
  const limitBytes = config.cacheBytes ?? (await defaultLimit(dirs.root));
  const eviction = new Eviction((fallback) => {
    const policy = context.policies?.policy('cache', fallback) ?? fallback;
    return config.switches.keepFetched ? policy : { ...policy, keeps: () => false };
  });
  if (limitBytes === 0 && eviction.isOwn)
    throw new DbError('USAGE_POLICY', 'a cache policy has no effect with cacheBytes = 0', {
      hint: 'Give the cache a size, or leave out the policy and "switches.keepFetched".',
    });
  if (limitBytes === 0) return null;
  const idleMs = config.cacheBytes === null ? CACHE_IDLE_MS : 0;
  const options = {
    install,
    pagein: pageinOf(context, dirs),
    source,
    limitBytes,
    isDefaultLimit: config.cacheBytes === null,
    idleMs,
    eviction,
    beforeEviction: async (): Promise<void> => context.tracing.library?.drain(),
    pace: context.links.pace,
    log,
  };
  const cache = await onDisk(context, () => new DiskCache(options));
  onFailure(() => cache.close());
  return cache;
}

/** Starts the agent that answers the page-in library. It is closed if the start fails. */
export async function startAgent(
  context: RunContext,
  dirs: RunDirs,
  {
    source,
    directories,
    slots,
    loans,
  }: { source: PageSource; directories: DatabaseDirectories; slots?: SlotSource; loans?: Loans | null },
  onFailure: OnFailure,
  onError?: (err: unknown) => void,
): Promise<PageAgent> {
  const { config, install, links, log } = context;
  const remote = new RemotePools({
    mode: config.switches.remoteMemory,
    links,
    router: context.reader,
    delayUs: (nodeId) => context.distances.extraUs(nodeId),
    agentSocket: dirs.agentSocket,
    owner: install.runAs,
    dir: path.join(dirs.root, 'fabric'),
    log,
  });
  const poolOptions: PoolNamesOptions = {
    remote,
    mapsDir: dirs.maps,
    owner: install.runAs,
    namers: (rel, blkno) => namersOf(context, rel, blkno),
    lsnOf: (file) => source.lsnOfFile?.(file) ?? null,
    keeps: (file, first, count) => source.keeps?.(file, first, count, true) ?? true,
    log,
  };
  const pool = config.switches.pagePool ? await onDisk(context, () => new PoolNames(poolOptions)) : null;
  onFailure(() => pool?.names.close());
  const events = await onDisk(context, () => listenToLibrary(context, dirs, source));
  onFailure(() => events.close());
  const readAhead = defaultReadAhead(config.switches.readAhead ? {} : { windowBlocks: 0 });
  const refusals = new RefusalLog(log, 'page request');
  const agent = new PageAgent(source, {
    socketPath: dirs.agentSocket,
    owner: install.runAs,
    directories,
    slots,
    loans,
    pool,
    remote,
    maps: new MapFiles(dirs.maps, dirs.data),
    tracing: context.tracing,
    events,
    readAhead: {
      policy: context.policies?.policy('readAhead', readAhead) ?? readAhead,
      stripeBlocks: () => links.holders.striping?.stripeBlocks ?? Infinity,
    },
    onDamaged(file, block, obstacle) {
      const fields = { code: 'COMPUTE_BLOCK_DAMAGED', file, block };
      if (obstacle === null) log.warn(fields, "a damaged block on the compute's disk was repaired");
      else log.error({ ...fields, obstacle }, "a damaged block on the compute's disk cannot be repaired");
      // The checked mode must not let a repair hide a wrong checksum of our own.
      PoolCheck.fromEnvironment()?.differs(`block ${block} of ${file} was damaged`);
    },
    onRefused: (err) => refusals.refused(dirs.agentSocket, err),
    ...(onError && { onError }),
  });
  await agent.start();
  onFailure(() => agent.close());
  return agent;
}

function listenToLibrary(
  { install, tracing, log }: RunContext,
  dirs: RunDirs,
  source: PageSource,
): LibraryEvents {
  const policy = source instanceof DiskCache ? source.eviction.policy : null;
  const events = new LibraryEvents({
    mapsDir: dirs.maps,
    owner: install.runAs,
    policy,
    onError: (err) => log.warn({ err: errorMessage(err) }, "could not read the page-in library's reports"),
  });
  tracing.attach(events);
  return events;
}

/** Holders of the block come first: they know which pages a branch has changed, and can build the others. */
function namersOf({ links, reader }: RunContext, { relNumber }: RelFileLocator, blkno: number): Namer[] {
  const { striping } = links.holders;
  const group = striping ? groupOf(striping, relNumber, blkno) : 0;
  const holders = striping ? links.holders.of(group) : [];
  const rank = ({ nodeId }: StorageClient): number => (holders.includes(nodeId) ? 0 : 1);
  return links
    .connected()
    .sort((a, b) => rank(a) - rank(b) || reader.affinity(b.nodeId, group) - reader.affinity(a.nodeId, group))
    .map((node) => ({
      nodeId: node.nodeId,
      name: (rel, block, lsn) =>
        node.namePages({ ...rel, fork: ForkNumber.main, blkno: block, lsn }, NAMES_TIMEOUT_MS),
    }));
}

/** Reads all blocks of a fork (an init fork has one, or none). Throws NODE_NONE_READABLE. */
export async function readWholeFork(reader: ReadRouter, fork: RelationFork, lsn: Lsn): Promise<Buffer> {
  const parts: Buffer[] = [];
  for (let blkno = 0; blkno < fork.nblocks; blkno += FORK_READ_BLOCKS) {
    const count = Math.min(FORK_READ_BLOCKS, fork.nblocks - blkno);
    parts.push(await reader.read('an init fork', (node) => node.getPages({ ...fork, blkno, count, lsn })));
  }
  return Buffer.concat(parts);
}
