/**
 * Moves the files of a kept cache into a new data directory, each when PostgreSQL first opens it, or else in
 * the background. pagein/PROTOCOL.md says how that is coordinated with the library.
 *
 * Storage alone says which files exist and how long they are. The cache supplies only blocks of main forks,
 * so the result is the directory of a cold start in which some blocks have been fetched already.
 */
import fs from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { removeFile } from '../../base/absent-files.js';
import type { Logger } from 'pino';
import { errorMessage, isAbsent } from '../../base/errors.js';
import { BLCKSZ, RELSEG_SIZE } from '../../engine/page/constants.js';
import { pdSpecial } from '../../engine/page/header.js';
import { removeDirectory, type RunDirs } from '../dirs.js';
import type { DatabaseDirectories, KeptFiles } from '../pagein/database-directories.js';
import { isOnDisk, LateFiles, LocalFiles, PRESENT, REMOTE, type FileOwner } from '../pagein/files.js';
import { mapBytesFor, readStamps, readVerified, stampAt, STAMPED_MAP_BYTES } from '../pagein/stamps.js';
import type { Changes } from './changes.js';
import { keptFileOf, type FoundCache } from './kept-cache.js';
import { adoptsFirstPage, outlivesRun, type Extent } from './rule.js';

/** In the maps directory; late.c knows the name too. */
const KEPT = 'kept';
const DATABASE_PARENTS = ['base', 'global', 'pg_tblspc'];
/** In the background, files are moved for this long at a time. The event loop also ships commits. */
const SLICE_MS = 2;
const PAUSE_MS = 8;
/** The marks in one block of the file system. */
const PIECE_MARKS = 4096;

export interface AdoptionOptions {
  readonly dirs: Pick<RunDirs, 'data' | 'maps'>;
  readonly owner: FileOwner | null;
  readonly changes: Changes;
  /** If false, only the files of tables are adopted. */
  readonly withIndexes: boolean;
  readonly log: Pick<Logger, 'warn'>;
}

/** A kept file that can be adopted. */
export interface UsableFile {
  readonly dataFd: number;
  readonly mapFd: number;
  readonly stats: fs.Stats;
  /** Those of the blocks that both the file and storage have, as the new run is to find them. */
  readonly marks: Buffer;
}

export class Adoption implements KeptFiles {
  /** The disk space of the files that were adopted so far. */
  bytes = 0;
  /** Called with the disk space of each. */
  onAdopted: (bytes: number) => void = () => undefined;
  private readonly root: string;
  private readonly lists = new Map<string, LateFiles>();
  private pauseMs = PAUSE_MS;
  private isClosed = false;

  private constructor(
    private readonly options: AdoptionOptions,
    private readonly keptAtMs: number,
    readonly extent: Extent,
  ) {
    this.root = path.join(options.dirs.maps, KEPT);
  }

  /**
   * Takes the files from the earlier run, with a constant number of renames. Their description is removed
   * first, so after a crash at any later line no start trusts them. Throws the file system's error.
   */
  static claim({ dataDir, keptAtMs, kept }: FoundCache, options: AdoptionOptions): Adoption {
    fs.unlinkSync(keptFileOf(dataDir));
    const adoption = new Adoption(options, keptAtMs, kept);
    const local = new LocalFiles(options.dirs.maps, options.owner);
    // The library looks only for data files, and they come last.
    for (const tree of ['maps', 'data']) {
      local.mkdir(`${KEPT}/${tree}`);
      for (const name of DATABASE_PARENTS) {
        const from = path.join(path.dirname(dataDir), tree, name);
        if (fs.existsSync(from)) fs.renameSync(from, path.join(adoption.root, tree, name));
      }
    }
    return adoption;
  }

  adopt(file: string, nblocks: number, dataDir: string): boolean {
    const [data, map] = [path.join(this.root, 'data', file), path.join(this.root, 'maps', file)];
    if (this.isClosed || !fs.existsSync(data)) return false;
    const newMap = path.join(this.options.dirs.maps, file);
    try {
      const bytes = this.withUsable(file, nblocks, (usable) => fit(usable, nblocks)) ?? 0;
      if (bytes > 0) {
        fs.renameSync(map, newMap);
        fs.renameSync(data, path.join(dataDir, file));
        this.bytes += bytes;
        this.onAdopted(bytes);
        return true;
      }
    } catch (err) {
      if (!isAbsent(err)) this.options.log.warn({ file, err: errorMessage(err) }, 'could not adopt a file');
      removeFile(newMap);
    }
    discard(data);
    return false;
  }

  adoptListed(file: string): void {
    if (this.isClosed) return;
    const { data, maps } = this.options.dirs;
    const directory = path.dirname(file);
    const list = this.lists.get(directory) ?? LateFiles.open(maps, directory);
    this.lists.set(directory, list);
    const nblocks = list.waitingBlocks(file);
    if (nblocks !== null && !fs.existsSync(path.join(data, file))) this.adopt(file, nblocks, data);
  }

  /**
   * Adopts the files that PostgreSQL has not opened, so that the cache's limit and the next start include
   * them, and removes the rest. Throws as DatabaseDirectories.make().
   */
  async adoptAll(directories: Pick<DatabaseDirectories, 'names' | 'make'>): Promise<void> {
    try {
      for (const directory of directories.names) {
        const kept = path.join(this.root, 'data', directory);
        if (this.isClosed || !fs.existsSync(kept)) continue;
        await directories.make(directory);
        let since = performance.now();
        for await (const { name } of await fs.promises.opendir(kept)) {
          if (this.isClosed) break;
          if (/^\d+$/.test(name)) this.adoptListed(`${directory}/${name}`);
          if (performance.now() - since < SLICE_MS) continue;
          await sleep(this.pauseMs);
          since = performance.now();
        }
      }
    } finally {
      this.close();
    }
  }

  get isOpen(): boolean {
    return !this.isClosed;
  }

  /** Makes adoptAll() continue without pauses. */
  hurry(): void {
    this.pauseMs = 0;
  }

  /** From now on no file is adopted. Safe to repeat. */
  close(): void {
    this.isClosed = true;
    this.lists.clear();
  }

  /** Removes the files that were not adopted. Throws the file system's error. */
  removeRest(): Promise<void> {
    this.close();
    return removeDirectory(this.root);
  }

  /** The kept files of main forks that wait to be adopted. */
  waitingFiles(): string[] {
    const names = fs.readdirSync(path.join(this.root, 'data'), { recursive: true, encoding: 'utf8' });
    return names.filter((name) => /^(global|base\/\d+|pg_tblspc\/\d+\/\w+\/\d+)\/\d+(\.\d+)?$/.test(name));
  }

  /** Returns null if a kept file is not to be adopted. It has `nblocks` in storage. Throws the file system's error. */
  withUsable<T>(file: string, nblocks: number, use: (usable: UsableFile) => T): T | null {
    const changed = this.options.changes.of(file, nblocks);
    if (changed === null) return null;
    return this.withUntouched(path.join(this.root, 'data', file), (dataFd, stats) =>
      // Without its map, a sparse file would read as zeros.
      this.withUntouched(path.join(this.root, 'maps', file), (mapFd, { size: mapBytes }) => {
        const common = Math.min(Math.floor(stats.size / BLCKSZ), nblocks);
        if (common <= 0 || mapBytes < STAMPED_MAP_BYTES) return null;
        const marks = marksWithin(this.extent, mapFd, common);
        for (const block of changed) if (block < common) marks[block] = REMOTE;
        // A damaged page is left to the library, which repairs and counts it.
        const first = isOnDisk(marks[0]!) && !path.extname(file) && readVerified(dataFd, mapFd, 0);
        if (first && !adoptsFirstPage(first)) marks[0] = REMOTE;
        if (!marks.includes(PRESENT)) return null;
        if (!this.options.withIndexes && !holdsTable(dataFd, mapFd, marks)) return null;
        return use({ dataFd, mapFd, stats, marks });
      }),
    );
  }

  /** Returns null unless this is a plain file of PostgreSQL's account, which nobody has changed since the stop. */
  private withUntouched<T>(file: string, use: (fd: number, stats: fs.Stats) => T): T | null {
    const fd = fs.openSync(file, fs.constants.O_RDWR | fs.constants.O_NOFOLLOW);
    try {
      const stats = fs.fstatSync(fd);
      const isOwn = stats.uid === (this.options.owner?.uid ?? process.getuid?.());
      return stats.isFile() && isOwn && stats.ctimeMs <= this.keptAtMs ? use(fd, stats) : null;
    } finally {
      fs.closeSync(fd);
    }
  }
}

/** The first marks of a map, for the next run. A block that outlives this one is as good as a fetched one. */
function marksWithin(extent: Extent, mapFd: number, nblocks: number): Buffer {
  const marks = Buffer.alloc(nblocks, REMOTE);
  fs.readSync(mapFd, marks, 0, nblocks, 0);
  const stampOf = readStamps(mapFd, nblocks);
  for (let block = 0; block < nblocks; block++)
    if (isOnDisk(marks[block]!)) marks[block] = outlivesRun(stampOf(block), extent) ? PRESENT : REMOTE;
  return marks;
}

/** Makes a file and its map right for this start. Returns its disk space. */
function fit({ dataFd, mapFd, stats, marks }: UsableFile, nblocks: number): number {
  // This also drops the fixups, which were for transactions of the earlier run.
  fs.ftruncateSync(mapFd, stampAt(marks.length));
  fs.ftruncateSync(mapFd, mapBytesFor(marks.length));
  replaceMarks(mapFd, marks);
  // PostgreSQL does not log the empty pages by which it extends a relation.
  if (stats.size !== nblocks * BLCKSZ) fs.ftruncateSync(dataFd, nblocks * BLCKSZ);
  return Math.min(stats.blocks * 512, nblocks * BLCKSZ);
}

/** All later blocks become absent. Only the pieces that differ are written, so the map stays sparse. */
function replaceMarks(mapFd: number, marks: Buffer): void {
  const [old, fresh] = [Buffer.alloc(RELSEG_SIZE), Buffer.concat([marks], RELSEG_SIZE)];
  fs.readSync(mapFd, old, 0, RELSEG_SIZE, 0);
  for (let at = 0; at < RELSEG_SIZE; at += PIECE_MARKS) {
    const end = at + PIECE_MARKS;
    if (fresh.compare(old, at, end, at, end) === 0) continue;
    for (let from = at; from < end;) from += fs.writeSync(mapFd, fresh, from, end - from, from);
  }
}

/** Judges by the first block on the disk: only a table's pages have no special space. A new page proves nothing. */
function holdsTable(dataFd: number, mapFd: number, marks: Buffer): boolean {
  const page = readVerified(dataFd, mapFd, marks.indexOf(PRESENT));
  return page !== null && pdSpecial(page) === BLCKSZ;
}

/** Removes a file. Freeing its space may take long, so that is left to a close in another thread. */
function discard(file: string): void {
  const fd = fs.lstatSync(file).isFile() ? fs.openSync(file, 'r') : null;
  try {
    fs.unlinkSync(file);
  } finally {
    if (fd !== null) fs.close(fd);
  }
}
