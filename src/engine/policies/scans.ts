/** Recognizes sequential scans among the reads of files, and decides how far to read ahead of each. */

/** Blocks [first, end) of a file. */
export interface BlockRange {
  readonly first: number;
  readonly end: number;
}

/** Blocks to read ahead, in fetches of up to `fetchBlocks`. */
export interface Advance extends BlockRange {
  readonly fetchBlocks: number;
}

export interface ScanLimits {
  /** Largest distance, in blocks, that one scan is read ahead of. */
  readonly windowMax: number;
  /** The sum of the distances of all scans that are read ahead of by more than SHORT_WINDOW. */
  readonly windowsMax: number;
}

interface Scan {
  /** The block after its furthest request. */
  next: number;
  /** The first block that was not asked for in advance. */
  ahead: number;
  /** The blocks that it has read, less a share of those that it has skipped. */
  credit: number;
  /** The time of its last request. */
  atMs: number;
}

/**
 * Up to this many blocks, a scan's window is twice its credit, so that a short scan waits for few round trips.
 * Beyond, it is half, which bounds what is fetched in vain when a long scan stops.
 */
const SHORT_WINDOW = 128;
/**
 * Skipping this many blocks cancels the credit for reading one. A request costs about as much as that many more
 * pages in it, so a reader that skips more is served better block by block.
 */
const SKIPS_PER_CREDIT = 8;
/** A scan that has paused for this long may have ended, and gets the short window. */
const IDLE_MS = 1000;
/** A window is divided into this many fetches, so that several nodes work on it, unless they would be tiny. */
const FETCHES_PER_WINDOW = 4;
const FETCH_BLOCKS_MIN = 32;
const SCANS_PER_FILE = 16;
/** A file counts once for each direction. */
const FILES_MAX = 2048;

export class Scans {
  /** Most recently used last. */
  private readonly files = new Map<string, Scan[]>();
  private newest: Scan[] | undefined;
  /** Scans that want more than the short window. */
  private readonly long = new Set<Scan>();

  constructor(private readonly limits: ScanLimits) {}

  /** Whether a read of these blocks would continue where an earlier one ended. */
  continues(path: string, first: number, count: number, nowMs: number): boolean {
    const file = this.files.get(path);
    return file !== undefined && this.scanAt(file, first, count, nowMs) !== undefined;
  }

  /** Whether a block is within the window of a scan that is being read ahead of. */
  covers(path: string, block: number, nowMs: number): boolean {
    return this.files.get(path)?.some((scan) => this.reaches(scan, block, nowMs)) ?? false;
  }

  /** Records a read, and returns the blocks to read ahead now, in fetches of at most `fetchBlocksMax`. */
  recordRead(
    path: string,
    first: number,
    count: number,
    nowMs: number,
    fetchBlocksMax: number,
  ): Advance | null {
    const end = first + count;
    const file = this.stateOf(path);
    const scan = this.scanAt(file, first, count, nowMs);
    if (!scan) {
      addScan(file, { next: end, ahead: end, credit: 0, atMs: nowMs });
      return null;
    }
    const skipped = Math.max(0, first - scan.next);
    const credit = creditOf(scan, nowMs) + count - Math.floor(skipped / SKIPS_PER_CREDIT);
    scan.credit = Math.max(0, Math.min(credit, 2 * this.limits.windowMax));
    scan.atMs = nowMs;
    if (end <= scan.next) return null;
    scan.next = end;
    return this.advance(scan, nowMs, fetchBlocksMax);
  }

  /** What was read ahead is lost, and that may happen again soon: all scans go back to the short window. */
  restart(): void {
    for (const scans of this.files.values())
      for (const scan of scans) {
        scan.ahead = scan.next;
        scan.credit = Math.min(scan.credit, SHORT_WINDOW / 2);
      }
  }

  private advance(scan: Scan, nowMs: number, fetchBlocksMax: number): Advance | null {
    let window = this.windowOf(scan, nowMs);
    if (window > SHORT_WINDOW) window = Math.min(window, this.share(scan, nowMs));
    const part = Math.floor(window / FETCHES_PER_WINDOW);
    const fetchBlocks = Math.min(fetchBlocksMax, Math.max(FETCH_BLOCKS_MIN, part));
    const first = Math.max(scan.ahead, scan.next);
    let count = scan.next + window - first;
    if (count <= 0 || count < Math.min(window / 2, fetchBlocks)) return null;
    if (count > fetchBlocks) count -= count % fetchBlocks;
    scan.ahead = first + count;
    return { first, end: scan.ahead, fetchBlocks };
  }

  /** Long scans share the memory, or each would push out the blocks that the others are about to read. */
  private share(scan: Scan, nowMs: number): number {
    this.long.add(scan);
    for (const other of this.long) if (nowMs - other.atMs > IDLE_MS) this.long.delete(other);
    return Math.max(SHORT_WINDOW, Math.floor(this.limits.windowsMax / this.long.size));
  }

  private windowOf(scan: Scan, nowMs: number): number {
    const credit = creditOf(scan, nowMs);
    return Math.min(this.limits.windowMax, Math.max(Math.min(2 * credit, SHORT_WINDOW), credit >> 1));
  }

  /** Parallel workers and I/O workers share a scan, so its requests arrive out of order. */
  private scanAt(scans: readonly Scan[], first: number, count: number, nowMs: number): Scan | undefined {
    for (const scan of scans)
      if (Math.abs(first - scan.next) < count || this.reaches(scan, first, nowMs)) return scan;
    return undefined;
  }

  private reaches(scan: Scan, block: number, nowMs: number): boolean {
    return scan.credit > 0 && Math.abs(block - scan.next) <= this.windowOf(scan, nowMs);
  }

  private stateOf(path: string): Scan[] {
    const known = this.files.get(path);
    if (known && known === this.newest) return known;
    this.newest = known ?? [];
    this.files.delete(path);
    this.files.set(path, this.newest);
    if (this.files.size > FILES_MAX) this.files.delete(this.files.keys().next().value!);
    return this.newest;
  }
}

function creditOf({ credit, atMs }: Scan, nowMs: number): number {
  return nowMs - atMs > IDLE_MS ? Math.min(credit, SHORT_WINDOW / 2) : credit;
}

/** Replaces the oldest single read first, or many of them would hide a scan that runs in between. */
function addScan(scans: Scan[], scan: Scan): void {
  if (scans.length < SCANS_PER_FILE) return void scans.push(scan);
  let victim = 0;
  for (let i = 1; i < scans.length; i++) if (isLessUseful(scans[i]!, scans[victim]!, scan.atMs)) victim = i;
  scans[victim] = scan;
}

function isLessUseful(a: Scan, b: Scan, nowMs: number): boolean {
  const isRunning = isRunningAt(a, nowMs);
  return isRunning === isRunningAt(b, nowMs) ? a.atMs < b.atMs : !isRunning;
}

function isRunningAt({ credit, atMs }: Scan, nowMs: number): boolean {
  return credit > 0 && nowMs - atMs <= IDLE_MS;
}
