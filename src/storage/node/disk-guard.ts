/**
 * Watches a storage node's free disk space, so that its volumes stop accepting WAL before the disk is full.
 */
import { statfs } from 'node:fs/promises';
import type { Logger } from 'pino';
import { errorMessage } from '../../base/errors.js';
import { shortBelow } from '../../engine/placement/disk-room.js';
import type { Pace } from '../../base/time/pace.js';
import type { DiskConfig } from '../config.js';
import type { Disk } from '../volume/disk.js';

/** Pause after the file system has refused a write, however much free space it reports. */
const REFUSED_MS = 3000;
/**
 * Number of intervals between checks in idle mode, while the disk has free space. Leaving idle mode triggers
 * a check at once.
 */
const IDLE_INTERVALS = 10;

/** A full node resumes only at this many reserves, or each freed block would start and stop it. */
export const RESUME_RESERVES = 1.25;

/**
 * History that was trimmed frees its pages only after garbage collection and a compaction, which needs room itself. So
 * that new WAL does not take that room, the reserve grows by this many times the WAL of such history, up to a limit.
 */
const UNCOLLECTED = { factor: 4, reservesMax: 2 };

interface Space {
  readonly dir: string;
  readonly freeBytes: number;
  readonly totalBytes: number;
  readonly lacksInodes: boolean;
}

/**
 * Tracks whether the node's disk is full: less than the reserve is free, or a write was refused for lack of
 * space. A full node accepts no WAL and writes no pages, so it acknowledges nothing; it continues reading,
 * voting, and removing history. If the WAL has a device of its own, the one with less free space counts.
 */
export class DiskGuard implements Disk {
  /** Null before the first check. */
  freeBytes: number | null = null;
  /** Times that the disk became full. */
  timesFull = 0;
  /** The WAL that the volumes have written since the node started. */
  writtenBytes = 0;
  /** Called after each measurement. */
  onChecked: () => void = () => undefined;
  /** The history that was trimmed for space, and whose pages are still there, in bytes of WAL. */
  uncollectedBytes: () => number = () => 0;
  /** What that history added to the reserve at the last check. */
  roomBytes = 0;
  private isFull = false;
  /** The latest measurement of each directory, the least free space first. */
  private spaces: Space[] = [];
  private refusal: string | null = null;
  private refusedAtMs = -Infinity;
  /** The first of the refusals that have followed each other closely. */
  private refusedSinceMs = -Infinity;
  private takenBytes = 0;
  private checking = false;
  private readonly listeners = new Set<() => void>();
  private readonly stopping = new AbortController();
  private running: Promise<void> = Promise.resolve();

  constructor(
    private readonly config: DiskConfig,
    private readonly dirs: readonly string[],
    private readonly pace: Pace,
    private readonly logger: Logger,
  ) {}

  get full(): boolean {
    return this.isFull;
  }

  get short(): boolean {
    const { reserveBytes } = this.config;
    return (
      this.isFull ||
      this.spaces.some(({ freeBytes, totalBytes }) => freeBytes < shortBelow({ totalBytes, reserveBytes }))
    );
  }

  /** The free space, or 0 while writes that have an inode are refused again and again: a quota does not show there. */
  get usableBytes(): number {
    const isRefused = this.isRefusedLately && this.refusedAtMs - this.refusedSinceMs >= 2 * REFUSED_MS;
    return isRefused && !this.lacksInodes ? 0 : (this.freeBytes ?? Infinity);
  }

  /** Whether a full disk still has part of its reserve. If writes fail although much space is free, a quota is exhausted, and its reserve is unknown. */
  get hasReserve(): boolean {
    const share = (this.freeBytes ?? 0) / this.config.reserveBytes;
    return share >= 1 / 4 && share < RESUME_RESERVES && !this.lacksInodes;
  }

  private get isRefusedLately(): boolean {
    return performance.now() - this.refusedAtMs < 2 * REFUSED_MS;
  }

  private get lacksInodes(): boolean {
    return this.spaces.some(({ lacksInodes }) => lacksInodes);
  }

  /** The disk of the node's own directory, which has the pages. Null before the first check. */
  get ofPages(): Space | null {
    return this.spaces.find(({ dir }) => dir === this.dirs[0]) ?? null;
  }

  /** The reason why the disk counts as full; null if it does not. */
  get problem(): string | null {
    if (!this.isFull) return null;
    const where = this.spaces.length > 1 ? ` in ${this.spaces[0]!.dir}` : '';
    const free =
      this.freeBytes === null
        ? ''
        : `${mib(this.freeBytes)} are free${where}, ${mib(this.config.reserveBytes)} are kept in reserve`;
    const room = this.roomBytes > 0 && `${mib(this.roomBytes)} more until old history is removed`;
    return [free, room, this.lacksInodes && 'no inodes are free', this.refusal].filter(Boolean).join('; ');
  }

  /** Resolves when it is known whether the disk is full. */
  async start(): Promise<void> {
    await this.check();
    this.running = this.run();
  }

  async stop(): Promise<void> {
    this.stopping.abort();
    await this.running;
  }

  onSpace(listener: () => void, until: AbortSignal): void {
    this.listeners.add(listener);
    until.addEventListener('abort', () => this.listeners.delete(listener), { once: true });
  }

  countWrite(bytes: number): void {
    this.writtenBytes += bytes;
    this.takenBytes += bytes;
    if (this.takenBytes < this.config.reserveBytes / 8 || this.checking) return;
    this.check().catch((err: unknown) => this.logger.error({ err }, `disk: ${errorMessage(err)}`));
  }

  refused(err: Error): void {
    this.refusal = err.message;
    if (!this.isRefusedLately) this.refusedSinceMs = performance.now();
    this.refusedAtMs = performance.now();
    this.become(true);
  }

  private async run(): Promise<void> {
    const { signal } = this.stopping;
    const { checkMs } = this.config;
    while (await this.pace.pause(checkMs, checkMs * (this.short ? 1 : IDLE_INTERVALS), signal))
      await this.check();
  }

  private async check(): Promise<void> {
    this.checking = true;
    this.takenBytes = 0;
    try {
      this.spaces = (await Promise.all(this.dirs.map(spaceOf))).sort((a, b) => a.freeBytes - b.freeBytes);
      const free = (this.freeBytes = this.spaces[0]!.freeBytes);
      const { reserveBytes } = this.config;
      this.roomBytes = Math.min(
        UNCOLLECTED.factor * this.uncollectedBytes(),
        UNCOLLECTED.reservesMax * reserveBytes,
      );
      if (free - this.roomBytes < reserveBytes) this.become(true);
      else if (
        free - this.roomBytes >= reserveBytes * RESUME_RESERVES &&
        performance.now() - this.refusedAtMs >= REFUSED_MS
      )
        this.become(false);
      this.onChecked();
    } catch (err) {
      this.logger.error(
        { err },
        `the free space of ${this.dirs.join(' and ')} cannot be measured: ${errorMessage(err)}`,
      );
    } finally {
      this.checking = false;
    }
  }

  private become(full: boolean): void {
    if (this.isFull === full) return;
    this.isFull = full;
    this.pace.markActive();
    if (full) {
      this.timesFull += 1;
      this.logger.error(
        { freeBytes: this.freeBytes, reserveBytes: this.config.reserveBytes },
        `disk full: ${this.problem}; this node accepts no WAL until space is freed, but still serves reads`,
      );
      return;
    }
    this.refusal = null;
    this.logger.warn({ freeBytes: this.freeBytes }, 'the disk has free space again: this node accepts WAL');
    for (const listener of this.listeners) listener();
  }
}

async function spaceOf(dir: string): Promise<Space> {
  const { bavail, blocks, frsize, files, ffree } = await statfs(dir);
  return {
    dir,
    freeBytes: bavail * frsize,
    totalBytes: blocks * frsize,
    lacksInodes: files > 0 && ffree === 0,
  };
}

function mib(bytes: number): string {
  return `${(bytes / 1024 / 1024).toFixed(0)} MiB`;
}
