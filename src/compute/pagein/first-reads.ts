/**
 * Prefetches PostgreSQL's first reads. Its first sessions read catalogs block by block, with one request to
 * storage each. So every start records those blocks, and the next start fetches them all at once. This file
 * also chooses the files that a new database directory starts with.
 */
import { promises as fs, readFileSync } from 'node:fs';
import path from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import { unlessAbsent } from '../../base/absent-files.js';
import { DbError } from '../../base/errors.js';
import { BLCKSZ } from '../../engine/page/constants.js';
import { ForkCursor, PACKED_FORK, unpackForks } from '../../engine/pages/rows/packed-forks.js';
import type { RelationFork } from '../../engine/pages/types.js';
import { replaceFile } from '../../base/replace-file.js';
import { ForkNumber } from '../../engine/wal/types.js';
import { mayBeLate } from './files.js';

type Fetch = (path: string, first: number, count: number) => Promise<Buffer>;
type Read = readonly [path: string, first: number, count: number];

/** Reads are recorded for this long. Later ones are user data, or belong to another query. */
const FIRST_MS = 1000;
const BLOCKS_MAX = 512;
const READS_PER_TURN = 8;
/** Blocks that PostgreSQL has not requested by then are dropped. */
const WANTED_MS = 30_000;

const LIST_FILE = 'first-reads.json';

export interface FirstReadsOptions {
  /** How long after the first read further ones are recorded. */
  readonly recordMs?: number;
  /** Selects the files whose reads are recorded. Default: all. */
  readonly isRecorded?: (file: string) => boolean;
  /** Selects the files whose blocks are prefetched. Default: all. */
  readonly isFetched?: (file: string) => boolean;
  /** Keeps a longer list from an earlier run, since perhaps no client has connected this time. */
  readonly keepsLonger?: boolean;
}

/** Copies the list to the socket directory of another compute with the same databases. */
export async function copyFirstReads(from: string, to: string): Promise<void> {
  await unlessAbsent(fs.copyFile(path.join(from, LIST_FILE), path.join(to, LIST_FILE)), null);
}

export class FirstReads {
  /** Fetched ahead, each served once: a block that was read is in PostgreSQL's own file. */
  private readonly pages = new Map<string, Promise<Buffer | null>>();
  private readonly recorded: Read[] = [];
  private blocks = 0;
  private firstMs = Infinity;
  private timer: NodeJS.Timeout | undefined;
  private isOver = false;

  constructor(
    private readonly dir: string,
    private readonly fetch: Fetch,
    private readonly options: FirstReadsOptions = {},
  ) {}

  /** The files that were read the last time. */
  get files(): string[] {
    return [...new Set(this.lastTime().map(([file]) => file))];
  }

  /**
   * Fetches the listed blocks, and returns once all are requested. Never rejects: a block that fails is
   * fetched again when it is needed.
   */
  async begin(): Promise<void> {
    this.timer = setTimeout(() => this.pages.clear(), WANTED_MS);
    this.timer.unref();
    const reads = this.lastTime().filter(([file]) => this.options.isFetched?.(file) ?? true);
    for (const [i, [file, first, count]] of inRuns(reads).entries()) {
      // Let PostgreSQL be started in between.
      if (i % READS_PER_TURN === 0) await turn();
      if (this.isOver) return;
      const answer = this.fetch(file, first, count).catch(() => null);
      for (let i = 0; i < count; i++)
        this.pages.set(
          `${file} ${first + i}`,
          answer.then((bytes) => bytes?.subarray(i * BLCKSZ, (i + 1) * BLCKSZ) ?? null),
        );
    }
  }

  /** Returns these blocks as `fetch` would, or null if some were not prefetched: at once, if the first was not. */
  take(file: string, first: number, count: number): Promise<Buffer | null> | null {
    this.record(file, first, count);
    if (this.pages.size === 0) return null;
    return this.pages.has(`${file} ${first}`) ? this.takeHeld(file, first, count) : null;
  }

  private async takeHeld(file: string, first: number, count: number): Promise<Buffer | null> {
    const keys = Array.from({ length: count }, (_, i) => `${file} ${first + i}`);
    const ahead = keys.flatMap((key) => this.pages.get(key) ?? []);
    for (const key of keys) this.pages.delete(key);
    if (ahead.length < count) return null;
    const pages = (await Promise.all(ahead)).filter((page) => page !== null);
    return pages.length < count ? null : Buffer.concat(pages);
  }

  /** Nothing that was fetched ahead is served from now on. */
  clear(): void {
    this.isOver = true;
    clearTimeout(this.timer);
    this.pages.clear();
  }

  /** Saves the list for the next session. */
  async end(): Promise<void> {
    this.clear();
    const least = this.options.keepsLonger ? this.lastTime().length : 0;
    if (this.recorded.length <= least) return;
    const file = path.join(this.dir, LIST_FILE);
    // Two sessions may end at once.
    await replaceFile(file, JSON.stringify(this.recorded), { isDurable: false, isShared: true });
  }

  private record(file: string, first: number, count: number): void {
    const { recordMs = FIRST_MS, isRecorded } = this.options;
    const nowMs = performance.now();
    this.firstMs = Math.min(this.firstMs, nowMs);
    if (nowMs - this.firstMs > recordMs || this.blocks + count > BLOCKS_MAX) return;
    if (isRecorded && !isRecorded(file)) return;
    this.blocks += count;
    this.recorded.push([file, first, count]);
  }

  private lastTime(): readonly Read[] {
    let recorded: unknown;
    try {
      recorded = JSON.parse(readFileSync(path.join(this.dir, LIST_FILE), 'utf8'));
    } catch {
      return []; // no readable list, so the reads happen one by one
    }
    return Array.isArray(recorded) ? recorded.filter(isRead) : [];
  }
}

/** Joins neighbouring blocks into one request: most catalogs were read block after block. */
function inRuns(reads: readonly Read[]): readonly Read[] {
  const files = new Map<string, Set<number>>();
  for (const [file, first, count] of reads) {
    const blocks = files.get(file) ?? new Set();
    for (let i = 0; i < count; i++) blocks.add(first + i);
    files.set(file, blocks);
  }
  return [...files].flatMap(([file, blocks]) => {
    const runs: [string, number, number][] = [];
    for (const block of [...blocks].sort((a, b) => a - b)) {
      const last = runs.at(-1);
      if (last && last[1] + last[2] === block) last[2] += 1;
      else runs.push([file, block, 1]);
    }
    return runs;
  });
}

function isRead(value: unknown): value is Read {
  if (!Array.isArray(value)) return false;
  const [file, first, count] = value as unknown[];
  return typeof file === 'string' && isCount(first) && isCount(count) && count > 0 && count <= BLOCKS_MAX;
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

/** The longest time without yielding to the event loop, which must send this compute's heartbeats. */
const TURN_MS = 5;
/** The clock is read once in this many forks: most forks take less time than reading it. */
const FORKS_PER_CHECK = 64;

export interface FirstFiles {
  /** Packed forks in the order of the list: files that are made when they are first used. */
  readonly late: readonly Buffer[];
  /**
   * Forks whose files are made with the directory. They include all of unlogged relations.
   */
  readonly atOnce: readonly RelationFork[];
}

/**
 * Divides forks into those that a new directory gets immediately and those that are only listed (files.ts).
 * It makes a single pass, because there may be hundreds of thousands and a client is waiting. `packed` holds
 * all forks of one database in one tablespace, sorted. Without `hasUnlogged`, only the init fork of an
 * unlogged relation is used. Throws WIRE_BAD_VALUE.
 */
export async function firstFiles(packed: Buffer, hasUnlogged: boolean): Promise<FirstFiles> {
  const late: Buffer[] = [];
  const atOnce: RelationFork[] = [];
  let relNumber = -1;
  /** Where the relation begins among the packed forks, and among those at once. */
  let [relFrom, relAtOnce] = [0, 0];
  let lateFrom = 0;
  let [seen, since] = [0, performance.now()];
  const leaveOut = (from: number, to: number): void => {
    if (from > lateFrom) late.push(packed.subarray(lateFrom, from));
    lateFrom = to;
  };
  for (const fork = new ForkCursor(packed); fork.next();) {
    if (++seen % FORKS_PER_CHECK === 0 && performance.now() - since > TURN_MS) {
      await turn();
      since = performance.now();
    }
    if (fork.relNumber !== relNumber) {
      // The page-in library would not find all of them.
      if (fork.relNumber < relNumber)
        throw new DbError('WIRE_BAD_VALUE', 'a storage node lists relations out of order');
      ({ relNumber, offset: relFrom } = fork);
      relAtOnce = atOnce.length;
    }
    const isUnlogged = fork.fork === ForkNumber.init;
    if (!isUnlogged && mayBeLate(fork)) continue;
    // The init fork is a relation's last one.
    leaveOut(isUnlogged ? Math.max(relFrom, lateFrom) : fork.offset, fork.offset + PACKED_FORK);
    if (isUnlogged) atOnce.length = relAtOnce;
    if (isUnlogged && hasUnlogged) atOnce.push(...unpackForks(packed.subarray(relFrom, fork.offset)));
    atOnce.push(fork.copy());
  }
  leaveOut(packed.length, packed.length);
  return { late, atOnce };
}
