/**
 * One measurement of bench -- redo in a process of its own. Accepts the task as JSON in its argument, and prints
 * the result as one line of JSON.
 */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { Session } from 'node:inspector/promises';
import path from 'node:path';
import { pino } from 'pino';
import type { Lsn } from '../../src/engine/lsn.js';
import { LogStore } from '../../src/engine/log/index.js';
import { Ingester } from '../../src/engine/pages/ingest.js';
import { PageStore } from '../../src/engine/pages/store.js';
import type { CoalescePolicy, PageKey, PageStoreStats } from '../../src/engine/pages/types.js';
import { openWalDirectory } from '../../src/engine/wal/segments.js';
import { WalStreamDecoder } from '../../src/engine/wal/stream.js';
import type { WalRecord } from '../../src/engine/wal/types.js';
import { STORAGE_DEFAULTS } from '../../src/storage/config.js';
import {
  createNode,
  LOG_DIRECTORY,
  openSourceCluster,
  PAGES_DIRECTORY,
} from '../../src/storage/import/import.js';
import { IngestLoop } from '../../src/storage/volume/pages/ingest-loop.js';
import { quantile } from '../statistics.js';

export interface DecodeTask {
  kind: 'decode';
  baseDir: string;
  walDir: string;
  flushedLsn: Lsn;
}

export interface DecodeResult {
  startLsn: Lsn;
  endLsn: Lsn;
  lastRecordLsn: Lsn;
  records: number;
  seconds: number;
}

export interface IngestTask {
  kind: 'ingest';
  baseDir: string;
  walDir: string;
  nodeDir: string;
  startLsn: Lsn;
  endLsn: Lsn;
  /** File for a CPU profile of this thread while it ingests. */
  profile: string | null;
}

export interface IngestResult {
  importSeconds: number;
  /** Time until everything was applied. */
  seconds: number;
  /** Processor time of the whole process meanwhile, RocksDB's background threads included. */
  cpuSeconds: number;
  /** Processor time of the ingesting thread alone; null on systems other than Linux. */
  threadSeconds: number | null;
  /** Time for writing the images that were still due then. */
  drainSeconds: number;
  stats: PageStoreStats;
  /** Time for reading every page of the end state, and their number. */
  readSeconds: number;
  pages: number;
}

export interface ChainsTask {
  kind: 'chains';
  baseDir: string;
  walDir: string;
  nodeDir: string;
  startLsn: Lsn;
  endLsn: Lsn;
  lengths: number[];
  samples: number;
}

export interface ChainFigures {
  deltas: number;
  /** Reads, each of another page. */
  samples: number;
  p50Us: number;
  p99Us: number;
}

export interface ChainsResult {
  lazyIngestSeconds: number;
  chains: ChainFigures[];
}

export type EngineTask = DecodeTask | IngestTask | ChainsTask;

const PIECE = 1024 * 1024;

/** The WAL in [begin, end) or up to where its files end, in pieces as a node reads them. */
async function readWal(walDir: string, begin: Lsn, end: Lsn): Promise<Buffer[]> {
  const directory = await openWalDirectory(walDir);
  const pieces: Buffer[] = [];
  try {
    for (let at = begin; at < end;) {
      const piece = await directory.read(at, Math.min(end, at + PIECE) as Lsn);
      if (piece.length === 0) break;
      pieces.push(piece);
      at = (at + piece.length) as Lsn;
    }
  } finally {
    await directory.close();
  }
  return pieces;
}

/** Decoding, checksums included, nothing else; the bytes are in memory. */
async function decode(task: DecodeTask): Promise<DecodeResult> {
  const source = await openSourceCluster(task.baseDir);
  const pieces = await readWal(task.walDir, source.lsn, Number.MAX_SAFE_INTEGER as Lsn);
  const decoder = new WalStreamDecoder({
    startLsn: source.lsn,
    segmentSize: source.control.segmentSize,
    systemId: BigInt(source.control.systemIdentifier),
    lastRecordLsn: source.control.checkpointLsn,
  });
  let records = 0;
  const begun = performance.now();
  try {
    for (const piece of pieces) {
      decoder.push(piece);
      while (decoder.next() !== null) records++;
    }
  } catch (err) {
    // A killed server's WAL ends where its bytes no longer form a record. Before the flushed LSN, that means
    // damage.
    if (decoder.position < task.flushedLsn) throw err;
  }
  const seconds = (performance.now() - begun) / 1000;
  return {
    startLsn: source.lsn,
    endLsn: decoder.position,
    lastRecordLsn: decoder.lastRecordLsn,
    records,
    seconds,
  };
}

const VOLUME = { volumeId: 'bench', nodeId: 'bench' };

/** Ingests as a storage node does: from its durable WAL, in its slices, with its policy. */
async function ingest(task: IngestTask): Promise<IngestResult> {
  const { nodeDir, endLsn } = task;

  const importBegun = performance.now();
  await createNode({ dir: nodeDir, ...VOLUME }, await openSourceCluster(task.baseDir));
  const importSeconds = (performance.now() - importBegun) / 1000;
  const log = await LogStore.open(path.join(nodeDir, LOG_DIRECTORY), VOLUME);
  const store = await PageStore.open(path.join(nodeDir, PAGES_DIRECTORY), STORAGE_DEFAULTS.pages);
  try {
    for (const piece of await readWal(task.walDir, task.startLsn, endLsn)) {
      log.append(log.endLsn, piece);
      await log.sync();
    }
    const ingester = new Ingester(store, { secret: null });
    const loop = new IngestLoop(
      log,
      store,
      ingester,
      {
        ...STORAGE_DEFAULTS.ingest,
        readable: () => endLsn,
        onDamage: (err) => {
          throw err;
        },
      },
      pino({ level: 'silent' }),
    );
    const stopProfile = task.profile === null ? null : await startProfile();
    const thread = threadSeconds();
    const cpu = process.cpuUsage();
    const begun = performance.now();
    await loop.waitApplied(endLsn, 24 * 3600 * 1000);
    const seconds = (performance.now() - begun) / 1000;
    const { user, system } = process.cpuUsage(cpu);
    const threadNow = threadSeconds();
    if (stopProfile) writeFileSync(task.profile!, JSON.stringify(await stopProfile()));
    await loop.stop();
    const drainBegun = performance.now();
    while (ingester.coalesce(256) > 0);
    const drainSeconds = (performance.now() - drainBegun) / 1000;
    const { readSeconds, pages } = readEverything(store, endLsn);
    return {
      importSeconds,
      seconds,
      cpuSeconds: (user + system) / 1e6,
      threadSeconds: thread === null || threadNow === null ? null : threadNow - thread,
      drainSeconds,
      stats: store.stats,
      readSeconds,
      pages,
    };
  } finally {
    await store.close();
    await log.close();
    rmSync(nodeDir, { recursive: true, force: true });
  }
}

/** Processor time of this thread. */
function threadSeconds(): number | null {
  const file = `/proc/self/task/${process.pid}/schedstat`;
  if (!existsSync(file)) return null;
  return Number(readFileSync(file, 'utf8').split(' ')[0]) / 1e9;
}

/** Starts a profile like that of --cpu-prof. The returned function ends it. */
async function startProfile(): Promise<() => Promise<unknown>> {
  const session = new Session();
  session.connect();
  await session.post('Profiler.enable');
  await session.post('Profiler.start');
  return async () => (await session.post('Profiler.stop')).profile;
}

const READ_PAGES = 32;

function readEverything(store: PageStore, at: Lsn): { readSeconds: number; pages: number } {
  const begun = performance.now();
  let pages = 0;
  for (const rel of store.manifest(at).relations) {
    for (let blkno = 0; blkno < rel.nblocks; blkno += READ_PAGES) {
      const count = Math.min(READ_PAGES, rel.nblocks - blkno);
      store.getPages(rel, rel.fork, blkno, count, at);
      pages += count;
    }
  }
  return { readSeconds: (performance.now() - begun) / 1000, pages };
}

/**
 * getPage on chains as the WAL made them: nothing is coalesced, and
 * each page is read as of the LSN where its chain had that length.
 */
async function chains(task: ChainsTask): Promise<ChainsResult> {
  const { nodeDir } = task;
  await createNode({ dir: nodeDir, ...VOLUME }, await openSourceCluster(task.baseDir));
  const dir = path.join(nodeDir, PAGES_DIRECTORY);
  const coalesce: CoalescePolicy = { kind: 'lazy' };
  try {
    let store = await PageStore.open(dir, { coalesce });
    const touched = new Map<string, PageKey>();
    let lazyIngestSeconds: number;
    try {
      lazyIngestSeconds = await ingestAll(store, task, touched);
      store.sync();
    } finally {
      await store.close();
    }
    // Opened again, without a cache of pages: each read goes from RocksDB's blocks to the page.
    store = await PageStore.open(dir, { coalesce, pageCachePages: 0 });
    try {
      const found = findChains(store, [...touched.values()], task);
      const figures = task.lengths.map((deltas) => measureReads(store, deltas, found.get(deltas)!));
      return { lazyIngestSeconds, chains: figures };
    } finally {
      await store.close();
    }
  } finally {
    rmSync(nodeDir, { recursive: true, force: true });
  }
}

const BATCH = 1000;

async function ingestAll(store: PageStore, task: ChainsTask, touched: Map<string, PageKey>): Promise<number> {
  const source = await openSourceCluster(task.baseDir);
  const ingester = new Ingester(store, { secret: null });
  const { segmentSize } = source.control;
  const decoder = new WalStreamDecoder({ startLsn: task.startLsn, segmentSize });
  let spent = 0;
  let batch: WalRecord[] = [];
  const flush = (): void => {
    const begun = performance.now();
    ingester.ingestBatch(batch);
    spent += performance.now() - begun;
    batch = [];
  };
  for (const piece of await readWal(task.walDir, task.startLsn, task.endLsn)) {
    decoder.push(piece);
    for (let rec = decoder.next(); rec !== null; rec = decoder.next()) {
      batch.push(rec);
      for (const { spcOid, dbOid, relNumber, fork, blkno } of rec.blocks)
        touched.set(`${spcOid}/${dbOid}/${relNumber}/${fork}/${blkno}`, {
          spcOid,
          dbOid,
          relNumber,
          fork,
          blkno,
        });
      if (batch.length === BATCH) flush();
    }
  }
  flush();
  return spent / 1000;
}

interface Read {
  key: PageKey;
  lsn: Lsn;
}

/** Pages and the LSNs at which their chains have just these lengths; as many different pages as there are. */
function findChains(store: PageStore, keys: PageKey[], task: ChainsTask): Map<number, Read[]> {
  const found = new Map<number, Read[]>(task.lengths.map((length) => [length, []]));
  shuffle(keys);
  for (const key of keys) {
    const wanted = task.lengths.filter((length) => found.get(length)!.length < task.samples);
    if (wanted.length === 0) break;
    const version = store.relationSize(key, key.fork, task.endLsn);
    if (version === null || key.blkno >= version) continue;
    const chain = store.versions(key, task.endLsn);
    const base = chain.at(-1);
    // A chain that begins with a page built from zeros counts
    // that record as its base; a chain without a base is skipped.
    if (!base || !['image', 'coalesced', 'zero', 'init'].includes(base.kind)) continue;
    for (const length of wanted) {
      const entry = chain[chain.length - 1 - length];
      if (entry) found.get(length)!.push({ key, lsn: entry.lsn });
    }
  }
  return found;
}

/**
 * Reads each page once, in random order: the cost when neither the page nor, mostly, its block is in our memory.
 */
function measureReads(store: PageStore, deltas: number, reads: Read[]): ChainFigures {
  // Not measured: reads until the code is compiled, whatever length comes first.
  const warmUp = Math.min(300, Math.floor(reads.length / 4));
  for (const { key, lsn } of reads.slice(0, warmUp)) store.getPage(key, lsn);
  const measured = reads.slice(warmUp);
  const took = measured.map(({ key, lsn }) => {
    const begun = performance.now();
    store.getPage(key, lsn);
    return (performance.now() - begun) * 1000;
  });
  return { deltas, samples: measured.length, p50Us: quantile(took, 0.5), p99Us: quantile(took, 0.99) };
}

/** Fisher-Yates with a fixed sequence, so that runs are alike. */
function shuffle(items: unknown[]): void {
  let state = 12345;
  for (let i = items.length - 1; i > 0; i--) {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    const j = state % (i + 1);
    [items[i], items[j]] = [items[j], items[i]];
  }
}

const task = JSON.parse(process.argv[2]!) as EngineTask;
const result =
  task.kind === 'decode'
    ? await decode(task)
    : task.kind === 'ingest'
      ? await ingest(task)
      : await chains(task);
process.stdout.write(`${JSON.stringify(result)}\n`);
