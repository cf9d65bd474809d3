/**
 * The page agent's part in reading the pool. When PostgreSQL misses a block, it asks a storage node for the names of
 * that region's pages, and leaves them in a file for the page-in library (PROTOCOL.md). Names are valid for as long
 * as blocks that were read ahead are.
 */
import fs from 'node:fs';
import path from 'node:path';
import type { Logger } from 'pino';
import { DbError, errorMessage } from '../../engine/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import { BLCKSZ } from '../../engine/page/constants.js';
import { differenceReporter } from '../../engine/pages/pool/check.js';
import { PACKED_NAMES_BYTES, REGION_BLOCKS } from '../../engine/pages/pool/names.js';
import { PoolFile } from '../../engine/pages/pool/pool-file.js';
import { isPoolable } from '../../engine/pages/pooled-pages.js';
import { crc32c } from '../../engine/wal/crc32c.js';
import type { RelFileLocator } from '../../engine/wal/types.js';
import type { NamedRegion } from '../../net/storage-client.js';
import type { FileOwner } from './files.js';
import { parseDataPath } from './page-path.js';
import type { RemotePools } from './remote-pools.js';
import { LatelyAsked } from './sweeper.js';

const HITS_AT = 0;
const PATH_AT = 8;
const IN_USE_AT = 8190;
const SHORT_AT = 8191;
const RECORDS_AT = 8192;
const RECORDS = 8192;
const NAMES_AT = 128;
const RECORD_BYTES = NAMES_AT + PACKED_NAMES_BYTES;
const REL_AT = 44;
const KEEPS_HITS = 1;
const CHECKS_HITS = 2;
/** A reader waits this long for names. They are still used if they come later. */
const WAIT_MS = 500;
/** A node whose pool is out of reach, or that has failed to answer, is not asked for so long. */
const NO_POOL_MS = 60_000;
const FAILED_MS = 1000;
/** A region is asked for again after so many misses, in case the pool has been filled or replaced. */
const GAP_MIN = 4;
const GAP_NAMED = 64;
const GAP_MAX = 256;
/** A scan is quicker with read-ahead unless the pool has this share of a region. */
const DENSE_SHARE = 0.75;
const PASSED_BLOCKS = 2 ** 20;

/** A storage node that names pages. */
export interface Namer {
  readonly nodeId: string;
  /** Null: it has no pool. */
  name(rel: RelFileLocator, blkno: number, lsn: Lsn): Promise<NamedRegion | null>;
}

export interface PoolNamesOptions {
  readonly mapsDir: string;
  readonly owner: FileOwner | null;
  /** The nodes that can be asked about a block, the best first. */
  readonly namers: (rel: RelFileLocator, blkno: number) => readonly Namer[];
  /** The LSN at which the file's absent blocks are read; null if that is not known yet. */
  readonly lsnOf: (file: string) => Lsn | null;
  /** Whether the disk has room for these blocks. */
  readonly keeps: (file: string, first: number, count: number) => boolean;
  readonly remote?: Pick<RemotePools, 'isAlways' | 'sourceOf' | 'isWanted' | 'onConnected'>;
  readonly log: Logger;
}

interface Region {
  /** Misses until the next question, and between the last two. */
  left: number;
  gap: number;
  /** The library has its names, although most of its pages are not in the pool. */
  isSparse: boolean;
  /** Resolves to whether the library has got its names. */
  asking: Promise<boolean> | null;
}

interface NamedFile {
  readonly regions: Map<number, Region>;
  /** Most of its pages are an ancestor's, which other branches read too. */
  isShared: boolean;
}

export class PoolNames {
  /** Blocks that could have come from a pool, and came from the agent. */
  misses = 0;
  private fd: number | null;
  private readonly files = new Map<string, NamedFile>();
  private regionCount = 0;
  private readonly pausedUntilMs = new Map<string, number>();
  private readonly onDifference = differenceReporter();
  private passed: LatelyAsked | null = null;
  /** The pool on this host that the library can open. */
  private localId: Buffer | null = null;
  private hasPool = false;
  private knownHits = 0;
  /** Counts the calls of forget(). */
  private era = 0;
  private hasRecords = false;
  private keepsHits = false;
  /** The last question has turned a miss into a hit, so the next region's first miss is worth one. */
  private isWarm = false;

  /** Call it before PostgreSQL starts. Throws the file system's errors. */
  constructor(private readonly options: PoolNamesOptions) {
    const file = path.join(options.mapsDir, 'pool');
    fs.writeFileSync(file, Buffer.alloc(RECORDS_AT), { mode: 0o600 });
    if (options.owner) fs.chownSync(file, options.owner.uid, options.owner.gid);
    this.fd = fs.openSync(file, 'r+');
    if (options.remote) options.remote.onConnected = (nodeId) => this.askSoon(nodeId);
  }

  /** Blocks that PostgreSQL has read from a pool. */
  get hits(): number {
    const count = Buffer.alloc(8);
    if (this.fd !== null) fs.readSync(this.fd, count, 0, count.length, HITS_AT);
    return (this.knownHits = Math.max(this.knownHits, Number(count.readBigUInt64LE(0))));
  }

  close(): void {
    if (this.fd === null) return;
    void this.hits;
    fs.closeSync(this.fd);
    this.fd = null;
  }

  /** Removes all names. If it throws, no changed block may be evicted. */
  forget(): void {
    this.era++;
    this.files.clear();
    this.regionCount = 0;
    if (this.hasRecords && this.fd !== null) fs.ftruncateSync(this.fd, RECORDS_AT);
    this.hasRecords = this.keepsHits = false;
  }

  /** Tells it that the disk is short of space, so that hits are no longer written there. */
  spareDisk(): void {
    if (this.fd !== null) fs.writeSync(this.fd, Buffer.of(1), 0, 1, SHORT_AT);
    if (this.keepsHits) this.forget();
  }

  /**
   * Tells it of a miss. Returns null if the blocks are to be fetched at once. Otherwise resolves to whether the
   * library should look in the pool again. Never rejects.
   */
  missed(file: string, first: number, isScan: boolean): Promise<boolean> | null {
    const contents = parseDataPath(file);
    if (contents.kind !== 'relation' || !isPoolable(contents.rel, contents.fork)) return null;
    if (this.regionCount >= RECORDS) this.forget();
    const named = this.files.get(file) ?? { regions: new Map<number, Region>(), isShared: false };
    this.files.set(file, named);
    const number = Math.floor(first / REGION_BLOCKS);
    let region = named.regions.get(number);
    if (!region) {
      region = { left: this.isWarm || isScan ? 1 : 2, gap: 1, isSparse: false, asking: null };
      named.regions.set(number, region);
      this.regionCount++;
    }
    if (isScan && region.isSparse) this.removeSparse(file, named);
    if (region.asking || --region.left > 0) return region.asking;
    region.left = region.gap = Math.min(region.gap * GAP_MIN, GAP_MAX);
    const asked = region;
    const answer = this.ask(file, contents.rel, contents.firstBlock, first, isScan).catch((err: unknown) => {
      this.options.log.debug({ err: errorMessage(err) }, 'could not get the names of pages');
      return false;
    });
    return (region.asking = within(answer, WAIT_MS).finally(() => (asked.asking = null)));
  }

  /** Counts blocks that the agent has served. */
  served(file: string, count: number): void {
    if (this.hasPool && this.files.has(file)) this.misses += count;
  }

  /**
   * Whether blocks that a scan has fetched need not go to the disk: they are in the pool now, where all branches find
   * them. If they are fetched again, the pool is too small.
   */
  passes(file: string, first: number, count: number): boolean {
    if (!this.files.get(file)?.isShared) return false;
    return !(this.passed ??= new LatelyAsked(PASSED_BLOCKS)).observe(file, first, count);
  }

  /** Compares pages from the pool with storage's. Throws COMPUTE_AGENT_REQUEST if they differ. */
  check(file: string, first: number, pooled: Buffer, stored: Buffer): void {
    for (let at = 0; at < stored.length; at += BLCKSZ) {
      if (pooled.compare(stored, at, at + BLCKSZ, at, at + BLCKSZ) === 0) continue;
      const what = `block ${first + at / BLCKSZ} of ${file} for ${this.options.mapsDir}`;
      this.onDifference?.(what);
      throw new DbError('COMPUTE_AGENT_REQUEST', `the pool has a wrong ${what}`);
    }
  }

  private async ask(
    file: string,
    rel: RelFileLocator,
    segmentStart: number,
    first: number,
    isScan: boolean,
  ): Promise<boolean> {
    const { era, options, pausedUntilMs } = this;
    const lsn = options.lsnOf(file);
    if (lsn === null) return false;
    for (const namer of options.namers(rel, segmentStart + first)) {
      const { nodeId } = namer;
      if (performance.now() < (pausedUntilMs.get(nodeId) ?? 0)) continue;
      // A node that hangs delays one reader, and is then passed over.
      const slow = setTimeout(() => pausedUntilMs.set(nodeId, Infinity), WAIT_MS);
      let pauseMs = FAILED_MS;
      try {
        const answer = await namer.name(rel, segmentStart + first, lsn);
        if (era !== this.era) pauseMs = 0;
        if (era !== this.era || this.fd === null) return false;
        const source = answer && this.sourceOf(answer, nodeId);
        pauseMs = source !== null ? 0 : options.remote?.isWanted(nodeId) ? FAILED_MS : NO_POOL_MS;
        if (answer && source !== null)
          return this.take(answer, source, { file, rel, segmentStart, first, isScan });
      } catch (err) {
        options.log.debug({ err: errorMessage(err), nodeId }, 'a storage node did not name pages');
      } finally {
        clearTimeout(slow);
        pausedUntilMs.set(nodeId, performance.now() + pauseMs);
      }
    }
    return false;
  }

  /** Each region's next miss asks for names, and may ask this node. */
  private askSoon(nodeId: string): void {
    this.pausedUntilMs.delete(nodeId);
    for (const { regions } of this.files.values())
      for (const region of regions.values()) region.left = region.gap = 1;
  }

  /** The number by which the library finds the answer's pool: 0 for this host's. Null if it is out of reach. */
  private sourceOf(answer: NamedRegion, nodeId: string): number | null {
    const { remote } = this.options;
    if (!remote?.isAlways && (this.localId?.equals(answer.poolId) || this.openToLibrary(answer))) return 0;
    return remote?.sourceOf(nodeId, answer.isServed, this.localId !== null) ?? null;
  }

  /** False if that pool is not on this host, or not this account's. */
  private openToLibrary({ path: file, poolId }: NamedRegion): boolean {
    let fd: number;
    try {
      fd = fs.openSync(file, fs.constants.O_RDONLY | fs.constants.O_NOFOLLOW | fs.constants.O_NONBLOCK);
    } catch {
      return false;
    }
    try {
      if (!PoolFile.header(fd)?.id.equals(poolId)) return false;
      const { owner } = this.options;
      if (owner) {
        fs.fchownSync(fd, -1, owner.gid);
        fs.fchmodSync(fd, 0o640);
      }
      fs.writeSync(this.fd!, `${file}\0`, PATH_AT);
      this.localId = Buffer.from(poolId);
      return true;
    } finally {
      fs.closeSync(fd);
    }
  }

  /** Gives the library the names, unless that would slow a scan. Returns whether the missed block is in the pool. */
  private take(
    answer: NamedRegion,
    source: number,
    miss: { file: string; rel: RelFileLocator; segmentStart: number; first: number; isScan: boolean },
  ): boolean {
    const { file, rel, first, isScan } = miss;
    const number = Math.floor(first / REGION_BLOCKS);
    const named = this.files.get(file)!;
    const region = named.regions.get(number)!;
    const isSparse = answer.pooled < answer.blocks * DENSE_SHARE;
    const isShared = answer.inherited > answer.blocks / 2;
    named.isShared = isShared && source === 0;
    if (!this.hasPool) fs.writeSync(this.fd!, Buffer.of(1), 0, 1, IN_USE_AT);
    this.hasPool = true;
    this.isWarm = answer.isPooled && !(isScan && isSparse);
    if ((isScan && isSparse) || answer.names.length !== PACKED_NAMES_BYTES) return false;
    // The volume's own pages also go to the disk, which a warm start keeps.
    const keeps = !named.isShared && this.options.keeps(file, number * REGION_BLOCKS, answer.blocks);
    const record = Buffer.alloc(RECORD_BYTES);
    record.writeUInt32LE(source, 4);
    answer.poolId.copy(record, 8, 0, 8);
    const flags = (keeps ? KEEPS_HITS : 0) | (this.onDifference ? CHECKS_HITS : 0);
    const firstBlock = miss.segmentStart + number * REGION_BLOCKS;
    const words = [answer.sets, flags, rel.spcOid, rel.dbOid, rel.relNumber, firstBlock, number];
    words.forEach((word, i) => record.writeUInt32LE(word, 16 + 4 * i));
    record.write(file, REL_AT, NAMES_AT - REL_AT - 1, 'latin1');
    answer.names.copy(record, NAMES_AT);
    record.writeUInt32LE(crc32c(record.subarray(4)), 0);
    this.hasRecords = true;
    this.keepsHits ||= keeps;
    region.isSparse = isSparse;
    // With these names the library also finds pages that come into the pool later.
    if (source === 0) region.left = region.gap = Math.max(region.gap, GAP_NAMED);
    fs.writeSync(this.fd!, record, 0, RECORD_BYTES, recordAt(file, number));
    return answer.isPooled;
  }

  /** Otherwise the scan would find the pages that were read ahead in the pool, and the agent would lose track of it. */
  private removeSparse(file: string, { regions }: NamedFile): void {
    for (const [number, region] of regions) {
      if (!region.isSparse) continue;
      region.isSparse = false;
      region.left = 1;
      try {
        fs.writeSync(this.fd!, Buffer.alloc(NAMES_AT), 0, NAMES_AT, recordAt(file, number));
      } catch (err) {
        this.options.log.debug({ err: errorMessage(err) }, 'could not remove the names of pages');
      }
    }
  }
}

function recordAt(file: string, region: number): number {
  return RECORDS_AT + ((crc32c(Buffer.from(file, 'latin1')) + region) % RECORDS) * RECORD_BYTES;
}

/** Resolves to false if `answer` takes longer. */
function within(answer: Promise<boolean>, ms: number): Promise<boolean> {
  return new Promise((resolve) => {
    const timer = setTimeout(() => resolve(false), ms);
    void answer.then(resolve).finally(() => clearTimeout(timer));
  });
}
