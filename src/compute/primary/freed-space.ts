/**
 * Free space maps after a crash. Space that PostgreSQL had freed but not yet written to its maps is
 * forgotten. Its own crash recovery would find that space again by replaying the WAL. Here the WAL tells
 * which pages were pruned, and a sample of them tells how much space that freed. Like everything in these
 * maps, the result may be wrong: a backend that finds a page full corrects its entry.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import type { Logger } from 'pino';
import { errorMessage } from '../../base/errors.js';
import { lsn, type Lsn } from '../../engine/lsn.js';
import type { OfMajorVersion } from '../../engine/majors.js';
import { BLCKSZ, RELSEG_SIZE } from '../../engine/page/constants.js';
import { FSM_SLOTS, fsmPath, heapPageCategory, setCategories } from '../../engine/page/fsm.js';
import { ForkCursor } from '../../engine/pages/rows/packed-forks.js';
import type { DatabaseEntry } from '../../engine/pages/types.js';
import { HEAP2_OP, PRUNE_FLAG, pruneFlags } from '../../engine/redo/heap-records.js';
import { recordsBackwards, type LogPart } from '../../engine/wal/backwards.js';
import { databaseDir, relationPath } from '../../engine/wal/relation-path.js';
import { ForkNumber, Rmgr, type RelFileLocator, type WalRecord } from '../../engine/wal/types.js';
import type { RunDirs } from '../dirs.js';
import { askVoters } from '../nodes/voters.js';
import type { ReadRouter } from '../nodes/read-router.js';
import type { DatabaseDirectories } from '../pagein/database-directories.js';
import { LateFiles, markPresent, RemoteFiles, type FileOwner } from '../pagein/files.js';
import type { RunContext } from '../run/context.js';
import type { VolumeContents } from '../run/data-dir.js';
import type { BegunEpoch } from './epoch.js';
import type { ReadLog } from './start-point.js';

/** The longest that a start waits for this. */
const PAGES_MS_MAX = 600;
/** The number of pages read per map page. The others are assumed to have the median free space of these. */
const SAMPLES = 32;

export interface NewDataDir extends OfMajorVersion {
  dirs: Pick<RunDirs, 'data' | 'maps'>;
  owner: FileOwner | null;
  reader: ReadRouter;
  directories: Pick<DatabaseDirectories, 'make'>;
  contents: Pick<VolumeContents, 'relations'>;
  /** The LSN that the data directory was made at. */
  lsn: Lsn;
}

/** Blocks of a file below the data directory. */
export interface WrittenBlocks {
  readonly file: string;
  readonly blocks: readonly number[];
}

/**
 * Records the free space of these blocks in the free space maps of a data directory on which PostgreSQL is
 * not running yet. Returns the blocks that it wrote, which the volume does not have. Throws
 * NODE_NONE_READABLE, and the file system's errors.
 */
export async function mapFreedSpace(dir: NewDataDir, freed: FreedBlocks): Promise<WrittenBlocks[]> {
  if (freed.size === 0) return [];
  const sizes = await sizesOf(dir, [...freed.keys()].map(relationOf));
  const files = new RemoteFiles(dir.dirs.data, dir.dirs.maps, dir.owner);
  const deadline = performance.now() + PAGES_MS_MAX;
  const written: WrittenBlocks[] = [];
  // The largest gains come first, because there may not be time for all.
  for (const [key, blocks] of [...freed].sort(([, a], [, b]) => b.size - a.size)) {
    const rel = sizes.get(key);
    const nblocks = rel?.[ForkNumber.main] ?? 0;
    // An unlogged relation is empty after a start.
    if (!rel || rel[ForkNumber.init] !== undefined) continue;
    const map = new SpaceMap(dir, rel, rel[ForkNumber.fsm] ?? 0);
    for (const group of byMapPage([...blocks].filter((block) => block < nblocks))) {
      if (performance.now() > deadline) break;
      await map.set(await freeSpaceOn(dir, rel, group));
    }
    const directory = databaseDir(rel.spcOid, rel.dbOid, dir);
    await dir.directories.make(directory);
    const late = LateFiles.open(dir.dirs.maps, directory);
    written.push(...(await map.write((file) => late.make(file, files, dir))));
  }
  return written;
}

type Sizes = Partial<Record<number, number>> & RelFileLocator;

/** Returns the number of blocks in each fork, by relationKey(), for the relations that still exist. */
async function sizesOf(
  { contents }: NewDataDir,
  relations: readonly RelFileLocator[],
): Promise<Map<string, Sizes>> {
  const sizes = new Map<string, Sizes>();
  const wanted = new Map<string, { place: DatabaseEntry; numbers: Set<number> }>();
  for (const { spcOid, dbOid, relNumber } of relations) {
    const directory = `${spcOid}/${dbOid}`;
    const known = wanted.get(directory) ?? { place: { spcOid, dbOid }, numbers: new Set() };
    wanted.set(directory, known);
    known.numbers.add(relNumber);
  }
  for (const { place, numbers } of wanted.values())
    for (const fork = new ForkCursor(await contents.relations(place)); fork.next();) {
      if (!numbers.has(fork.relNumber)) continue;
      const key = relationKey(fork);
      const forks = sizes.get(key) ?? { ...place, relNumber: fork.relNumber };
      forks[fork.fork] = fork.nblocks;
      sizes.set(key, forks);
    }
  return sizes;
}

/** Sorts blocks, and groups them by their map page. */
function byMapPage(blocks: number[]): number[][] {
  const groups: number[][] = [];
  let last = -1;
  for (const block of blocks.sort((a, b) => a - b)) {
    const page = Math.floor(block / FSM_SLOTS);
    if (page !== last) groups.push([]);
    last = page;
    groups.at(-1)!.push(block);
  }
  return groups;
}

/** Returns the free space categories of the blocks, reading only a sample. */
async function freeSpaceOn(
  { reader, lsn }: NewDataDir,
  rel: RelFileLocator,
  blocks: readonly number[],
): Promise<Map<number, number>> {
  const step = Math.max(1, blocks.length / SAMPLES);
  const known = new Map<number, number>();
  const samples = Array.from(
    { length: Math.min(SAMPLES, blocks.length) },
    (_, i) => blocks[Math.floor(i * step)]!,
  );
  await Promise.all(
    samples.map(async (blkno) => {
      const page = await reader.getPages('a page with freed space', {
        ...rel,
        fork: ForkNumber.main,
        blkno,
        count: 1,
        lsn,
      });
      known.set(blkno, heapPageCategory(page));
    }),
  );
  const median = [...known.values()].sort((a, b) => a - b)[Math.floor(known.size / 2)]!;
  return new Map(blocks.map((block) => [block, known.get(block) ?? median]));
}

/** The free space map of one relation: pages as they are in the volume, and changes to them. */
class SpaceMap {
  private readonly pages = new Map<number, Buffer>();

  constructor(
    private readonly dir: NewDataDir,
    private readonly rel: RelFileLocator,
    /** Blocks in the volume. */
    private readonly nblocks: number,
  ) {}

  /** Sets the categories of heap blocks of one map page, and updates the map pages above it. */
  async set(categories: ReadonlyMap<number, number>): Promise<void> {
    const [first] = categories.keys();
    const [leaf, ...above] = fsmPath(first!);
    const slots = new Map([...categories].map(([block, category]) => [block % FSM_SLOTS, category]));
    let root = setCategories(await this.page(leaf!.blkno), slots);
    for (const { blkno, slot } of above)
      root = setCategories(await this.page(blkno), new Map([[slot, root]]));
  }

  /** `prepare` is called with each file before it is opened. */
  async write(prepare: (file: string) => void): Promise<WrittenBlocks[]> {
    const { dirs, owner } = this.dir;
    const blocks = new Map<string, number[]>();
    for (const [blkno, page] of this.pages) {
      const segno = Math.floor(blkno / RELSEG_SIZE);
      const file = `${relationPath(this.rel, ForkNumber.fsm, this.dir)}${segno === 0 ? '' : `.${segno}`}`;
      const block = blkno % RELSEG_SIZE;
      const name = path.join(dirs.data, file);
      prepare(file);
      const handle = await fs.open(name, fs.constants.O_RDWR | fs.constants.O_CREAT, 0o600);
      try {
        await handle.write(page, 0, BLCKSZ, block * BLCKSZ);
        if (owner) await handle.chown(owner.uid, owner.gid);
      } finally {
        await handle.close();
      }
      markPresent(dirs.maps, file, block);
      blocks.set(file, [...(blocks.get(file) ?? []), block]);
    }
    return [...blocks].map(([file, numbers]) => ({ file, blocks: numbers }));
  }

  private async page(blkno: number): Promise<Buffer> {
    const known = this.pages.get(blkno);
    if (known) return known;
    const { reader, lsn } = this.dir;
    const page =
      blkno >= this.nblocks
        ? Buffer.alloc(BLCKSZ)
        : Buffer.from(
            await reader.readPages('a free space map', (node) =>
              node.getPages({ ...this.rel, fork: ForkNumber.fsm, blkno, count: 1, lsn }),
            ),
          );
    this.pages.set(blkno, page);
    return page;
  }
}

// The search of the newest WAL for pruned heap pages, which PostgreSQL's own recovery would enter in its free
// space maps.

const STATUS_MS = 3000;
/** Limits of the search; a later VACUUM finds the rest. */
const LOG_BYTES_MAX = 64 * 1024 * 1024;
const LOG_CPU_MS_MAX = 200;
/**
 * This much WAL is searched even if the start has to wait for it, because the space that was freed last is
 * the most likely to be missing from the maps.
 */
const LOG_BYTES_SURE = 8 * 1024 * 1024;
/** Longest time without yielding to the event loop. */
const SLICE_MS = 5;

const FREES = PRUNE_FLAG.HAS_REDIRECTIONS | PRUNE_FLAG.HAS_DEAD_ITEMS | PRUNE_FLAG.HAS_NOW_UNUSED_ITEMS;
const PRUNES: readonly number[] = [
  HEAP2_OP.PRUNE_ON_ACCESS,
  HEAP2_OP.PRUNE_VACUUM_SCAN,
  HEAP2_OP.PRUNE_VACUUM_CLEANUP,
];

/** By relation, see relationKey(). */
export type FreedBlocks = ReadonlyMap<string, ReadonlySet<number>>;

function relationKey({ spcOid, dbOid, relNumber }: RelFileLocator): string {
  return `${spcOid}/${dbOid}/${relNumber}`;
}

function relationOf(key: string): RelFileLocator {
  const [spcOid, dbOid, relNumber] = key.split('/').map(Number);
  return { spcOid: spcOid!, dbOid: dbOid!, relNumber: relNumber! };
}

/**
 * Finds the blocks freed by a PostgreSQL that crashed with its WAL ending at `recoveryLsn`. `enough` ends the
 * search early. Never throws.
 */
export async function freedBeforeCrash(
  { links, log }: Pick<RunContext, 'links' | 'log'>,
  { state, recoveryLsn }: Pick<BegunEpoch, 'state' | 'recoveryLsn'>,
  read: ReadLog,
  enough?: AbortSignal,
): Promise<FreedBlocks> {
  try {
    const statuses = await askVoters(links, (node) => node.status(STATUS_MS));
    // After an instant restore, each sample could cost a pack of the backups, and the start would wait for all.
    if (statuses.some(({ restoring }) => restoring)) return new Map();
    const start = lsn(Math.max(0, ...statuses.map(({ logStart }) => logStart)));
    const { segmentSize, postgresMajor } = state;
    return await freedBlocks({ start, end: recoveryLsn, segmentSize, postgresMajor, read }, log, enough);
  } catch (err) {
    log.warn({ err: errorMessage(err) }, 'could not search the WAL for freed space');
    return new Map();
  }
}

/** Never throws: the search ends where the WAL cannot be read. */
async function freedBlocks(
  part: LogPart,
  log: Pick<Logger, 'info'>,
  enough?: AbortSignal,
): Promise<FreedBlocks> {
  const found = new Map<string, Set<number>>();
  const start = Math.max(part.start, part.end - LOG_BYTES_MAX) as Lsn;
  let spentMs = 0;
  let begun = performance.now();
  let usage = process.cpuUsage();
  let reached = part.end;
  const read: ReadLog = (from, to) => part.read((reached = from), to);
  try {
    for await (const records of recordsBackwards({ ...part, start, read }, prunes)) {
      for (const rec of records) {
        const [block] = rec.blocks;
        if (!block || !frees(rec)) continue;
        const key = relationKey(block);
        const known = found.get(key);
        if (known) known.add(block.blkno);
        else found.set(key, new Set([block.blkno]));
      }
      if (enough?.aborted && part.end - reached > LOG_BYTES_SURE) break;
      if (performance.now() - begun < SLICE_MS) continue;
      // Only our own processor time counts: not other work of the start, nor other programs on a busy machine.
      const { user, system } = process.cpuUsage(usage);
      spentMs += Math.min((user + system) / 1000, 2 * SLICE_MS);
      if (spentMs > LOG_CPU_MS_MAX) break;
      await turn();
      begun = performance.now();
      usage = process.cpuUsage();
    }
  } catch (err) {
    log.info({ err: errorMessage(err) }, 'could not search older WAL for freed space');
  }
  return found;
}

function prunes(rmid: number, info: number): boolean {
  return rmid === Rmgr.Heap2 && PRUNES.includes(info & 0x70);
}

function frees(rec: WalRecord): boolean {
  return prunes(rec.rmid, rec.info) && (pruneFlags(rec) & FREES) !== 0;
}
