/**
 * The files that the daemon creates for the page-in library: lists of files that are created on first use,
 * sparse files with their remote maps, and small local files.
 */
import fs from 'node:fs';
import { chownSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { makeSubdirectory, unlessAbsentNow } from '../../base/absent-files.js';
import type { OfMajorVersion } from '../../engine/majors.js';
import { BLCKSZ, RELSEG_SIZE } from '../../engine/page/constants.js';
import { mergeForks, PACKED_FORK, unpackForks } from '../../engine/pages/rows/packed-forks.js';
import type { RelationFork } from '../../engine/pages/types.js';
import { forkName, relationPath } from '../../engine/wal/relation-path.js';
import { ForkNumber } from '../../engine/wal/types.js';
import { parseDataPath } from './page-path.js';
import { mapBytesFor, STAMP_FETCHED, writeStamp } from './stamps.js';

/**
 * See late.c, which reads this: magic, number of files, the files (packed-forks.ts), and a byte for the state
 * of each.
 */
const MAGIC = 0x5050414f;
const HEAD_BYTES = 8;
const DONE = 1;

/** A fork with more than one segment, or of a kind without a name, is created immediately. */
export function mayBeLate({ fork, nblocks }: RelationFork): boolean {
  return nblocks <= RELSEG_SIZE && !forkName(fork).includes(' ');
}

/**
 * The list of one directory's files. A file costs 18 bytes here and nothing else until PostgreSQL opens it.
 * The list is written as storage sends it, because there may be hundreds of thousands of files and a client
 * is waiting for the start.
 */
export class LateFiles {
  private constructor(
    private readonly name: string,
    private readonly bytes: Buffer,
  ) {}

  /**
   * `directory` is relative to the data directory. The packed forks must belong to it, be sorted, and all
   * satisfy mayBeLate(). `made` are the forks whose files exist, which are listed so that their loss is noticed.
   */
  static create(
    maps: LocalFiles,
    directory: string,
    late: readonly Buffer[],
    made: readonly RelationFork[],
  ): void {
    const packed = made.length === 0 ? late : [mergeForks(Buffer.concat(late), made)];
    const count = packed.reduce((sum, { length }) => sum + length, 0) / PACKED_FORK;
    const head = Buffer.alloc(HEAD_BYTES);
    head.writeUInt32LE(MAGIC, 0);
    head.writeUInt32LE(count, 4);
    // Every file starts as WAITING, which is 0.
    const list = new LateFiles(`late/${directory}`, Buffer.concat([head, ...packed, Buffer.alloc(count)]));
    for (const fork of made) list.bytes[list.stateAt(list.find(fork))] = DONE;
    maps.write(list.name, list.bytes);
  }

  static open(mapsDir: string, directory: string): LateFiles {
    const name = path.join(mapsDir, 'late', directory);
    return new LateFiles(name, fs.readFileSync(name));
  }

  /**
   * Creates `relPath` if it is on the list. Use this only before postgres runs; later the library creates the
   * files, under its locks.
   */
  make(relPath: string, files: RemoteFiles, of: OfMajorVersion): void {
    const contents = parseDataPath(relPath);
    const i = contents.kind === 'relation' ? this.find({ ...contents.rel, fork: contents.fork }) : -1;
    if (i < 0 || contents.firstBlock > 0) return;
    const fd = fs.openSync(this.name, 'r+');
    try {
      const state = Buffer.alloc(1);
      const at = this.stateAt(i);
      fs.readSync(fd, state, 0, 1, at);
      if (state[0] === DONE) return;
      createRelation(files, this.forkAt(i), of);
      fs.writeSync(fd, Buffer.of(DONE), 0, 1, at);
    } finally {
      fs.closeSync(fd);
    }
  }

  /** Returns the length of a listed file that has been neither created nor removed; null for any other. */
  waitingBlocks(relPath: string): number | null {
    const contents = parseDataPath(relPath);
    const i = contents.kind === 'relation' ? this.find({ ...contents.rel, fork: contents.fork }) : -1;
    if (i < 0 || contents.firstBlock > 0) return null;
    const fd = fs.openSync(this.name, 'r');
    try {
      const state = Buffer.of(DONE);
      fs.readSync(fd, state, 0, 1, this.stateAt(i));
      return state[0] === DONE ? null : this.forkAt(i).nblocks;
    } finally {
      fs.closeSync(fd);
    }
  }

  private stateAt(i: number): number {
    return HEAD_BYTES + PACKED_FORK * this.count + i;
  }

  private get count(): number {
    return this.bytes.readUInt32LE(4);
  }

  private forkAt(i: number): RelationFork {
    const at = HEAD_BYTES + PACKED_FORK * i;
    return unpackForks(this.bytes.subarray(at, at + PACKED_FORK))[0]!;
  }

  /** -1 when it is not there. */
  private find({ relNumber, fork }: Pick<RelationFork, 'relNumber' | 'fork'>): number {
    let low = 0;
    let high = this.count;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const at = this.forkAt(middle);
      const order = at.relNumber - relNumber || at.fork - fork;
      if (order === 0) return middle;
      if (order < 0) low = middle + 1;
      else high = middle;
    }
    return -1;
  }
}

/** Creates all files of a fork. file_has_stamps() in the library chooses the same forks. */
export function createRelation(files: RemoteFiles, fork: RelationFork, of: OfMajorVersion): void {
  const hasStamps = fork.fork === ForkNumber.main || fork.fork === ForkNumber.vm;
  files.create(relationPath(fork, fork.fork, of), fork.nblocks, { hasStamps });
}

/** Makes directories and small files for the account that PostgreSQL runs as. */

export class LocalFiles {
  private readonly directories = new Set<string>();

  /** All paths are below `root`. `owner`: when that is not us. */
  constructor(
    protected readonly root: string,
    private readonly owner: FileOwner | null,
  ) {}

  /** Makes a directory and its parents up to the root, unless they are there. */
  mkdir(relPath: string, mode = 0o700): void {
    if (this.directories.has(relPath)) return;
    if (relPath !== '.') this.mkdir(path.dirname(relPath));
    const dir = path.join(this.root, relPath);
    makeSubdirectory(dir, mode);
    this.own(dir);
    this.directories.add(relPath);
  }

  write(relPath: string, content: Buffer | string): void {
    this.mkdir(path.dirname(relPath));
    const file = path.join(this.root, relPath);
    writeFileSync(file, content, { mode: 0o600 });
    this.own(file);
  }

  private own(target: string): void {
    if (this.owner) chownSync(target, this.owner.uid, this.owner.gid);
  }
}

/** The account that gets the files, when PostgreSQL does not run as us. */

export interface FileOwner {
  readonly uid: number;
  readonly gid: number;
}

/**
 * Creates files whose blocks are all in storage: sparse, of full size, with an all-REMOTE map beside them
 * (see pagein/PROTOCOL.md). Synchronous: a data directory has some 1500 such files, before postgres runs.
 */
export class RemoteFiles {
  private readonly known = new Set<string>();

  /**
   * `mapsDir` must lie outside `dataDir`. `owner`: the account that postgres runs as, when that is not us;
   * applies to each file and directory made here.
   */
  constructor(
    private readonly dataDir: string,
    private readonly mapsDir: string,
    private readonly owner: FileOwner | null = null,
  ) {
    this.mkdir(mapsDir);
  }

  /**
   * Creates one fork of a relation, in segments of 1 GiB, or an SLRU segment. `relPath` is the first
   * segment's path in the data directory, and no segment may exist yet. A fork of zero blocks is an empty
   * local file. A map with stamps covers a whole segment, and so the blocks that are added later too.
   */
  create(relPath: string, nblocks: number, { hasStamps = false } = {}): void {
    let segno = 0;
    for (let left = nblocks; segno === 0 || left > 0; left -= RELSEG_SIZE, segno++) {
      const rel = segno === 0 ? relPath : `${relPath}.${segno}`;
      const blocks = Math.min(left, RELSEG_SIZE);
      this.sparse(path.join(this.dataDir, rel), blocks * BLCKSZ);
      const mapBytes = hasStamps ? mapBytesFor(blocks) : blocks;
      if (mapBytes > 0) this.sparse(path.join(this.mapsDir, rel), mapBytes);
    }
  }

  /** Creates a file with these pages, which storage does not have, and with their checksums. */
  createChanged(relPath: string, pages: Buffer): void {
    this.create(relPath, 0, { hasStamps: true });
    if (pages.length === 0) return;
    fs.writeFileSync(path.join(this.dataDir, relPath), pages);
    const fd = fs.openSync(path.join(this.mapsDir, relPath), 'r+');
    try {
      fs.writeFileSync(fd, Buffer.alloc(pages.length / BLCKSZ, CHANGED));
      for (let at = 0; at < pages.length; at += BLCKSZ)
        writeStamp(fd, at / BLCKSZ, pages.subarray(at, at + BLCKSZ), STAMP_FETCHED);
    } finally {
      fs.closeSync(fd);
    }
  }

  private sparse(file: string, size: number): void {
    this.mkdir(path.dirname(file));
    const fd = fs.openSync(file, 'wx', 0o600);
    try {
      if (size > 0) fs.ftruncateSync(fd, size);
      if (this.owner) fs.fchownSync(fd, this.owner.uid, this.owner.gid);
    } finally {
      fs.closeSync(fd);
    }
  }

  private mkdir(dir: string): void {
    if (this.known.has(dir)) return;
    if (!fs.existsSync(dir)) {
      // If the run's own directory has been removed, it must stay so.
      if (dir !== this.dataDir && dir !== this.mapsDir) this.mkdir(path.dirname(dir));
      fs.mkdirSync(dir, { mode: 0o700 });
      if (this.owner) fs.chownSync(dir, this.owner.uid, this.owner.gid);
    }
    this.known.add(dir);
  }
}

/** The view of the maps that the agent needs to read ahead of a scan. */
export interface RemoteMaps {
  /**
   * The first run of blocks in [first, first + count) that are still in storage only; null when there is
   * none.
   */
  remoteRun(relPath: string, first: number, count: number): { first: number; count: number } | null;
}

/** The maps of a data directory as they are on disk now. */
export class MapFiles implements RemoteMaps {
  /** `dataDir`: where the files are, if maps may be longer than they. */
  constructor(
    private readonly mapsDir: string,
    private readonly dataDir: string | null = null,
  ) {}

  remoteRun(relPath: string, first: number, count: number): { first: number; count: number } | null {
    const marks = this.read(relPath, first, count);
    const start = marks.indexOf(REMOTE);
    if (start < 0) return null;
    let end = start + 1;
    while (end < marks.length && marks[end] === REMOTE) end++;
    return { first: first + start, count: end - start };
  }

  /** Map bytes from `first` on; shorter at the map's end, empty when the file has no map (it is local). */
  private read(relPath: string, first: number, count: number): Buffer {
    const fd = unlessAbsentNow(() => fs.openSync(path.join(this.mapsDir, relPath), 'r'), null);
    if (fd === null) return Buffer.alloc(0);
    try {
      const marks = Buffer.allocUnsafe(Math.min(count, this.blocksFrom(relPath, first)));
      return marks.subarray(0, fs.readSync(fd, marks, 0, marks.length, first));
    } finally {
      fs.closeSync(fd);
    }
  }

  private blocksFrom(relPath: string, first: number): number {
    if (this.dataDir === null) return RELSEG_SIZE;
    const size = fs.statSync(path.join(this.dataDir, relPath), { throwIfNoEntry: false })?.size ?? 0;
    return Math.max(0, Math.ceil(size / BLCKSZ) - first);
  }
}

/** See preload/cache/marks.h. */
export const REMOTE = 0;
export const PRESENT = 2;
export const CHANGED = 3;

export function isOnDisk(mark: number): boolean {
  return mark !== REMOTE;
}

/**
 * Marks a block as present in its file. Use this only before postgres runs, since it ignores the map's locks.
 */
export function markPresent(mapsDir: string, relPath: string, block: number): void {
  const map = path.join(mapsDir, relPath);
  // A file without a map is local, and so are blocks beyond the map's end.
  if ((fs.statSync(map, { throwIfNoEntry: false })?.size ?? 0) <= block) return;
  const fd = fs.openSync(map, 'r+');
  try {
    fs.writeSync(fd, Buffer.of(PRESENT), 0, 1, block);
  } finally {
    fs.closeSync(fd);
  }
}
