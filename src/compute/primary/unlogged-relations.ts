/**
 * Stores the contents of unlogged relations at a clean stop. Their blocks that differ from storage's are those that the
 * maps mark as changed, because such a block is never evicted. They go into the WAL as messages for storage
 * (engine/pages/effects/blocks.ts), and engine/copies/unlogged-file.ts says when they may be used.
 */
import fs from 'node:fs';
import path from 'node:path';
import { unlessAbsent, unlessAbsentNow } from '../../base/absent-files.js';
import type { StoredUnlogged } from '../../engine/copies/unlogged-file.js';
import { DbError, errorMessage } from '../../base/errors.js';
import type { OfMajorVersion } from '../../engine/majors.js';
import { BLCKSZ, RELSEG_SIZE } from '../../engine/page/constants.js';
import {
  BLOCKS_PER_MESSAGE,
  encodeBlocksMessage,
  type UnloggedBlock,
} from '../../engine/pages/effects/blocks.js';
import type { DatabaseEntry } from '../../engine/pages/types.js';
import {
  databaseDir,
  DEFAULT_TABLESPACE,
  relationPath,
  segmentPath,
} from '../../engine/wal/relation-path.js';
import { ForkNumber, type RelFileLocator } from '../../engine/wal/types.js';
import type { RunDirs } from '../dirs.js';
import { CHANGED, PRESENT, REMOTE } from '../pagein/files.js';
import { readVerified } from '../pagein/stamps.js';

const FORKS = [ForkNumber.main, ForkNumber.fsm, ForkNumber.vm];
const INIT_FILE = /^(\d+)_init$/;
/** Messages that other threads compress while the next ones are read. */
const MESSAGES_AHEAD = 3;

/** How far a stop has come. The total is 0 until PostgreSQL has written its buffers. */
export interface UnloggedProgress {
  readonly storedBytes: number;
  readonly totalBytes: number;
}

interface Segment {
  readonly file: string;
  readonly firstBlock: number;
  /** Numbers within the file. */
  readonly changed: readonly number[];
}

interface Fork {
  readonly rel: RelFileLocator;
  readonly fork: number;
  readonly nblocks: number;
  readonly segments: readonly Segment[];
}

export class UnloggedRelations {
  progress: UnloggedProgress = { storedBytes: 0, totalBytes: 0 };
  /** Whether messages() has reached its end. */
  isRead = false;
  /** The directories of which the messages leave nothing out. */
  readonly places: DatabaseEntry[] = [];
  /** Why the relations of some databases were not stored. */
  readonly failures: string[] = [];

  /** `stored`: what the run began with. */
  constructor(
    private readonly dirs: Pick<RunDirs, 'data' | 'maps'>,
    private readonly of: OfMajorVersion,
    private readonly stored: StoredUnlogged | null,
  ) {}

  /** Whether an end without a clean stop would empty any relation. */
  async exist(): Promise<boolean> {
    return this.stored !== null || (await this.find()).length > 0;
  }

  /** Yields the payloads of `aurora.blocks` messages. PostgreSQL must have shut down cleanly. */
  async *messages(secret: Buffer): AsyncGenerator<Buffer> {
    const unused = (this.stored?.places ?? []).filter(
      ({ spcOid, dbOid }) => !fs.existsSync(path.join(this.dirs.data, databaseDir(spcOid, dbOid, this.of))),
    );
    const relations = await this.find();
    const failed = new Set<number>();
    // A table must agree with its indexes, which may be in other tablespaces. So a database is stored whole or not at all.
    const fail = ({ dbOid }: DatabaseEntry, err: unknown): void => {
      failed.add(dbOid);
      this.failures.push(errorMessage(err));
    };
    const forks: Fork[] = [];
    for (const rel of relations)
      for (const fork of FORKS)
        await this.measure(rel, fork).then(
          (found) => forks.push(found),
          (err: unknown) => fail(rel, err),
        );
    const blocks = forks
      .flatMap(({ segments }) => segments)
      .reduce((n, { changed }) => n + changed.length, 0);
    this.progress = { storedBytes: 0, totalBytes: blocks * BLCKSZ };

    const ahead: Promise<Buffer>[] = [];
    let entries: UnloggedBlock[] = [];
    for (const fork of forks) {
      try {
        for (const entry of failed.has(fork.rel.dbOid) ? [] : this.entriesOf(fork)) {
          if (entries.push(entry) < BLOCKS_PER_MESSAGE) continue;
          ahead.push(encodeBlocksMessage(secret, entries));
          entries = [];
          if (ahead.length > MESSAGES_AHEAD) yield await ahead.shift()!;
        }
      } catch (err) {
        fail(fork.rel, err);
      }
    }
    if (entries.length > 0) ahead.push(encodeBlocksMessage(secret, entries));
    for (const message of ahead) yield await message;
    const all = new Map([...unused, ...relations].map((place) => [`${place.spcOid}/${place.dbOid}`, place]));
    this.places.push(...[...all.values()].filter(({ dbOid }) => !failed.has(dbOid)));
    this.isRead = true;
  }

  /** A database gets its directory at its first use, so one without has not changed. */
  private async find(): Promise<RelFileLocator[]> {
    const list = (directory: string): Promise<string[]> =>
      unlessAbsent(fs.promises.readdir(path.join(this.dirs.data, directory)), []);
    const oidsIn = async (directory: string): Promise<number[]> =>
      (await list(directory)).filter((name) => /^\d+$/.test(name)).map(Number);
    const found: RelFileLocator[] = [];
    for (const spcOid of [DEFAULT_TABLESPACE, ...(await oidsIn('pg_tblspc'))])
      for (const dbOid of await oidsIn(path.dirname(databaseDir(spcOid, 1, this.of))))
        for (const name of await list(databaseDir(spcOid, dbOid, this.of))) {
          const [, number] = INIT_FILE.exec(name) ?? [];
          if (number) found.push({ spcOid, dbOid, relNumber: Number(number) });
        }
    return found;
  }

  /** As for PostgreSQL, a fork ends with its first segment that is not full. */
  private async measure(rel: RelFileLocator, fork: number): Promise<Fork> {
    const segments: Segment[] = [];
    let nblocks = 0;
    while (nblocks === segments.length * RELSEG_SIZE) {
      const file = segmentPath(relationPath(rel, fork, this.of), segments.length);
      const stat = fs.promises.stat(path.join(this.dirs.data, file));
      const isNeeded = fork === ForkNumber.main && nblocks === 0;
      const size = (await (isNeeded ? stat : unlessAbsent(stat, null)))?.size ?? 0;
      const count = Math.floor(size / BLCKSZ);
      segments.push({ file, firstBlock: nblocks, changed: count === 0 ? [] : this.changedIn(file, count) });
      nblocks += count;
    }
    return { rel, fork, nblocks, segments };
  }

  /** A file without a map is local, and so are blocks beyond the map's end. */
  private changedIn(file: string, count: number): number[] {
    const marks = Buffer.alloc(count, CHANGED);
    const fd = unlessAbsentNow(() => fs.openSync(path.join(this.dirs.maps, file), 'r'), null);
    try {
      if (fd !== null) fs.readSync(fd, marks, 0, count, 0);
    } finally {
      if (fd !== null) fs.closeSync(fd);
    }
    return [...marks.keys()].filter((block) => marks[block] !== REMOTE && marks[block] !== PRESENT);
  }

  private *entriesOf({ rel, fork, nblocks, segments }: Fork): Generator<UnloggedBlock> {
    yield { rel, fork, blkno: nblocks, page: null };
    for (const { file, firstBlock, changed } of segments) {
      if (changed.length === 0) continue;
      const data = fs.openSync(path.join(this.dirs.data, file), 'r');
      let map: number | null = null;
      try {
        // Free space maps have no checksums.
        if (fork !== ForkNumber.fsm) map = fs.openSync(path.join(this.dirs.maps, file), 'r');
        for (const block of changed) {
          const page = map === null ? readBlock(data, block) : readVerified(data, map, block);
          if (!page) throw new DbError('COMPUTE_BLOCK_DAMAGED', `block ${block} of ${file} is damaged`);
          this.progress = { ...this.progress, storedBytes: this.progress.storedBytes + BLCKSZ };
          yield { rel, fork, blkno: firstBlock + block, page };
        }
      } finally {
        fs.closeSync(data);
        if (map !== null) fs.closeSync(map);
      }
    }
  }
}

function readBlock(fd: number, block: number): Buffer {
  const page = Buffer.alloc(BLCKSZ);
  fs.readSync(fd, page, 0, BLCKSZ, block * BLCKSZ);
  return page;
}
