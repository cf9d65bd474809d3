/**
 * The page agent's part in reading the pool. When PostgreSQL misses a block, it asks a storage node for the names of
 * that region's pages, and leaves them in the NameFile. This class decides when that is worth it, which
 * affects only speed.
 */
import fs from 'node:fs';
import path from 'node:path';
import type { Logger } from 'pino';
import { DbError, errorMessage } from '../../base/errors.js';
import { orAfter } from '../../base/time/waiting.js';
import type { Lsn } from '../../engine/lsn.js';
import { BLCKSZ } from '../../engine/page/constants.js';
import { PoolCheck } from '../../engine/pages/pool/check.js';
import { REGION_BLOCKS } from '../../engine/pages/pool/names.js';
import { PoolFile } from '../../engine/pages/pool/pool-file.js';
import { isPoolable } from '../../engine/pages/pooled-pages.js';
import type { RelFileLocator } from '../../engine/wal/types.js';
import type { NamedRegion } from '../../net/storage-client.js';
import { reachableBy } from '../../postgres/account.js';
import type { FileOwner } from './files.js';
import { NameFile, RECORDS } from './name-file.js';
import { parseDataPath } from './page-path.js';
import type { RemotePools } from './remote-pools.js';
import { LatelyAsked } from '../../engine/policies/lately-asked.js';

/** A reader waits this long for names, if they are likely to spare it a request. They are still used if they come later. */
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
/** With this share in the pool, the next region's names are worth waiting for. */
const WARM_SHARE = 0.25;
/** With less of a whole region in the pool, its names cost a node more than they save random reads. */
const USEFUL_SHARE = 1 / 16;
/** After an answer that is of no use, no other region is asked for until so many blocks have been missed. */
const QUIET_BLOCKS = 128;
/** That number doubles with each further such answer, up to this many times. */
const QUIET_DOUBLINGS = 3;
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
  readonly names: NameFile;
  /** The era of `names` that the next three fields describe. */
  private era = 0;
  private readonly files = new Map<string, NamedFile>();
  private regionCount = 0;
  private keepsHits = false;
  private readonly pausedUntilMs = new Map<string, number>();
  private readonly checked = PoolCheck.fromEnvironment();
  private passed: LatelyAsked | null = null;
  /** The pool on this host that the library can open. */
  private localId: Buffer | null = null;
  private hasPool = false;
  private isInUse = false;
  private hasWarned = false;
  /** The pool had much of the last region, so the next region's first miss is worth a question, and the wait. */
  private isWarm = false;
  /** Blocks to be missed before the next question. */
  private quiet = 0;
  private uselessInRow = 0;

  /** Call it before PostgreSQL starts. Throws the file system's errors. */
  constructor(private readonly options: PoolNamesOptions) {
    this.names = new NameFile(options.mapsDir, options.owner);
    if (this.checked) this.names.set('isChecked');
    if (options.remote) options.remote.onConnected = (nodeId) => this.askSoon(nodeId);
  }

  /** Tells it that the disk is short of space, so that hits are no longer written there. */
  spareDisk(): void {
    this.names.set('isDiskShort');
    this.followNames();
    if (this.keepsHits) this.names.forget();
  }

  /**
   * Tells it of a miss. Returns null if the blocks are to be fetched at once. Otherwise resolves to whether the
   * library should look in the pool again. Never rejects.
   */
  missed(file: string, first: number, isScan: boolean): Promise<boolean> | null {
    const contents = parseDataPath(file);
    if (contents.kind !== 'relation' || !isPoolable(contents.rel, contents.fork)) return null;
    if (this.regionCount >= RECORDS) this.names.forget();
    this.followNames();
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
    if (region.asking) return this.isWarm ? region.asking : null;
    if (--region.left > 0 || this.quiet > 0) return null;
    region.left = region.gap = Math.min(region.gap * GAP_MIN, GAP_MAX);
    const asked = region;
    const answer = this.ask(file, contents.rel, contents.firstBlock, first, isScan).catch((err: unknown) => {
      this.options.log.debug({ err: errorMessage(err) }, 'could not get the names of pages');
      return false;
    });
    region.asking = orAfter(answer, WAIT_MS, false).finally(() => (asked.asking = null));
    return this.isWarm ? region.asking : null;
  }

  /** Counts blocks that the agent has served. */
  served(file: string, count: number): void {
    if (!this.hasPool || !this.files.has(file)) return;
    this.misses += count;
    this.quiet -= count;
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
      this.fail(`the pool has a wrong ${what}`);
    }
    this.checked?.count('hits', stored.length / BLCKSZ);
  }

  /** Records the library's check of a write that it was about to drop. Throws COMPUTE_AGENT_REQUEST unless `isRight`. */
  checkDropped(file: string, block: number, isRight: boolean): void {
    if (!isRight)
      this.fail(`dropping the write of block ${block} of ${file} for ${this.options.mapsDir} would lose it`);
    this.checked?.count('droppedWrites', 1);
  }

  private fail(difference: string): never {
    this.checked?.differs(difference);
    throw new DbError('COMPUTE_AGENT_REQUEST', difference);
  }

  /** Starts afresh if the names have been forgotten. */
  private followNames(): void {
    if (this.era === this.names.era) return;
    this.era = this.names.era;
    this.files.clear();
    this.regionCount = 0;
    this.keepsHits = false;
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
        const source = answer && (await this.sourceOf(answer, nodeId));
        if (era !== this.names.era) {
          pauseMs = 0;
          return false;
        }
        pauseMs = source !== null ? 0 : options.remote?.isWanted(nodeId) ? FAILED_MS : NO_POOL_MS;
        if (answer && source !== null)
          return this.take(answer, source, { era, file, rel, segmentStart, first, isScan });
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
    this.quiet = 0;
    for (const { regions } of this.files.values())
      for (const region of regions.values()) region.left = region.gap = 1;
  }

  /** The number by which the library finds the answer's pool: 0 for this host's. Null if it is out of reach. */
  private async sourceOf(answer: NamedRegion, nodeId: string): Promise<number | null> {
    const { remote } = this.options;
    if (!remote?.isAlways && (this.localId?.equals(answer.poolId) || (await this.openToLibrary(answer))))
      return 0;
    return remote?.sourceOf(nodeId, answer.isServed, this.localId !== null) ?? null;
  }

  /** False if that pool is not on this host, or not this account's. */
  private async openToLibrary({ path: file, poolId }: NamedRegion): Promise<boolean> {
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
        if (!(await this.isInReach(file, owner))) return false;
      }
      this.names.setPath(file);
      this.localId = Buffer.from(poolId);
      return true;
    } finally {
      fs.closeSync(fd);
    }
  }

  private async isInReach(file: string, owner: FileOwner): Promise<boolean> {
    if (await reachableBy(owner, file)) return true;
    if (!this.hasWarned)
      this.options.log.warn(
        `PostgreSQL cannot read the page pool, because its account cannot pass through "${path.dirname(file)}" or a directory above it; give them mode 0711`,
      );
    this.hasWarned = true;
    return false;
  }

  /** Gives the library the names, unless that would slow a scan. Returns whether the missed block is in the pool. */
  private take(
    answer: NamedRegion,
    source: number,
    miss: {
      era: number;
      file: string;
      rel: RelFileLocator;
      segmentStart: number;
      first: number;
      isScan: boolean;
    },
  ): boolean {
    const { file, first, isScan } = miss;
    const number = Math.floor(first / REGION_BLOCKS);
    const named = this.files.get(file)!;
    const region = named.regions.get(number)!;
    const isSparse = answer.pooled < answer.blocks * DENSE_SHARE;
    const isShared = answer.inherited > answer.blocks / 2;
    named.isShared = isShared && source === 0;
    const isUseless = answer.pooled === 0 && answer.inherited === 0 && source === 0;
    if (!this.isInUse && !isUseless) this.names.set('isInUse');
    this.isInUse ||= !isUseless;
    this.hasPool = true;
    const doublings = Math.min(this.uselessInRow, QUIET_DOUBLINGS);
    // A small relation says little about the others.
    const quiet =
      answer.blocks < REGION_BLOCKS ? Math.min(QUIET_BLOCKS, answer.blocks) : QUIET_BLOCKS << doublings;
    const isAlmostEmpty = answer.blocks === REGION_BLOCKS && answer.pooled < REGION_BLOCKS * USEFUL_SHARE;
    const pauses = isUseless || (isAlmostEmpty && !isScan && source === 0);
    this.quiet = pauses ? quiet : 0;
    this.uselessInRow = pauses ? this.uselessInRow + 1 : 0;
    this.isWarm = answer.pooled > 0 && (isScan ? !isSparse : answer.pooled >= answer.blocks * WARM_SHARE);
    if (isUseless || (isScan && isSparse)) return false;
    // The volume's own pages also go to the disk, which a warm start keeps.
    const keeps = !named.isShared && this.options.keeps(file, number * REGION_BLOCKS, answer.blocks);
    if (!this.names.add({ ...miss, region: number, source, keepsHits: keeps, answer })) return false;
    this.keepsHits ||= keeps;
    region.isSparse = isSparse;
    // With these names the library also finds pages that come into the pool later.
    if (source === 0) region.left = region.gap = Math.max(region.gap, GAP_NAMED);
    return answer.isPooled;
  }

  /** Otherwise the scan would find the pages that were read ahead in the pool, and the agent would lose track of it. */
  private removeSparse(file: string, { regions }: NamedFile): void {
    for (const [number, region] of regions) {
      if (!region.isSparse) continue;
      region.isSparse = false;
      region.left = 1;
      try {
        this.names.remove(file, number);
      } catch (err) {
        this.options.log.debug({ err: errorMessage(err) }, 'could not remove the names of pages');
      }
    }
  }
}
