/** The files that hold a node's WAL: durable writes to the newest, reads from all, removal of the oldest. */
import path from 'node:path';
import { unlessAbsent } from '../../base/absent-files.js';
import { DbError, errorMessage } from '../../base/errors.js';
import type { Lsn } from '../lsn.js';
import type { EpochHistory } from '../quorum/types.js';
import {
  FRAME_OVERHEAD,
  FrameType,
  HEADER_AREA,
  encodeFileHeader,
  encodeLogFrame,
  encodeHistory,
  fileName,
  fileSalt,
} from './format.js';
import type { LogFs } from './fs.js';
import type { OpenEnd } from './permit.js';
import type { LogOwner, UnsettledTail } from './recover.js';
import type { Place } from './saved-index.js';
import { record, recordedStart, removeRecord } from './start-record.js';

/** writev takes at most 1024 buffers (IOV_MAX). */
const MAX_BUFFERS = 1024;
const MAX_READERS = 8;

/** One frame to be written. */
export interface FrameToWrite {
  readonly type: FrameType;
  readonly begin: Lsn;
  readonly pieces: readonly Buffer[];
  readonly length: number;
}

export interface FileLocation {
  readonly file: number;
  readonly offset: number;
}

/**
 * The files of one WAL directory. Appends frames to the newest, starts new ones, and reads from any. It deals
 * in offsets, not LSNs.
 *
 * After a failed fdatasync the kernel may have dropped the dirty pages and marked them clean, so a second
 * fdatasync that succeeds proves nothing. Such a file is abandoned: a new one is started, whose header says
 * where the old one ends, and the frames are written there again. A process that starts later cannot know of
 * the failure, because the kernel reports it only once. So it rewrites the bytes that may not be on disk
 * (settle()).
 */
export class LogFiles {
  /** Ends files before they have their usual size. */
  smallerBytes = Infinity;
  private fd: number | null = null;
  /** All files, oldest first, each with the end of the WAL when it was created (null if unknown). */
  private readonly begun: { readonly sequence: number; readonly startLsn: Lsn | null }[];
  private mustRoll: boolean;
  private recording: Promise<unknown> = Promise.resolve();
  private readonly lost = new Set<number>();
  private readers = new Map<number, number>();
  /** The most recently requested salt, which is nearly always that of the newest file. */
  private salted: { readonly sequence: number; readonly salt: number } | null = null;

  /**
   * `sequence` and `offset`: the newest file and where its good frames end (0, 0 before the first file).
   * `files`: as recovery found them.
   */
  constructor(
    private readonly fs: LogFs,
    private readonly dir: string,
    private readonly owner: LogOwner,
    private readonly usualBytes: number,
    private sequence: number,
    private offset: number,
    /** Called when a file has been closed permanently, with its final offset. */
    private readonly onEnded: (place: Place) => void,
    files: readonly { readonly sequence: number; readonly startLsn: Lsn | null }[] = [],
    /** The newest file that has frames. */
    public lastUsed = 0,
    /** See start-record.ts. */
    public recorded: Lsn | null = null,
  ) {
    this.begun = [...files];
    // A file from before a restart is never appended to: its tail may hold a torn write, which the next
    // file's header excludes permanently.
    this.mustRoll = true;
  }

  private get fileBytes(): number {
    return Math.min(this.usualBytes, this.smallerBytes);
  }

  /** The position after the last frame that is written and synced. */
  get place(): Place {
    return { sequence: this.sequence, offset: this.offset };
  }

  /** The newest file, if frames can be appended to it directly; null if write() must be called first. */
  get open(): Omit<OpenEnd, 'end'> | null {
    const { sequence, offset, fileBytes: limit } = this;
    if (this.mustRoll || offset === HEADER_AREA || offset >= limit) return null;
    return { file: this.pathOf(sequence), salt: this.saltOf(sequence), offset, limit };
  }

  /** Counts a frame that an appender has made durable at the end of the newest file. */
  grown(frameBytes: number): void {
    this.offset += frameBytes;
  }

  /** Ends the newest file where its known frames end: the next write starts a new one. */
  endFile(): void {
    this.mustRoll = true;
  }

  /** The files as recovery would find them. */
  get found(): readonly { readonly sequence: number; readonly startLsn: Lsn | null }[] {
    return this.begun;
  }

  pathOf(sequence: number): string {
    return path.join(this.dir, fileName(sequence));
  }

  saltOf(sequence: number): number {
    if (this.salted?.sequence !== sequence)
      this.salted = { sequence, salt: fileSalt(this.owner.volumeId, this.owner.nodeId, sequence) };
    return this.salted.salt;
  }

  /** Records where the WAL should begin. Durable on return. Throws the file system's errors. */
  recordStart(at: Lsn): Promise<void> {
    const done = this.recording.then(async () => {
      if (at === this.recorded) return;
      this.recorded = null; // after a failure the disk may have either
      await record(this.fs, this.dir, 'start', at);
      this.recorded = at;
    });
    this.recording = done.catch(() => undefined); // the caller gets the error
    return done;
  }

  /** Removes the record of an unreadable end. Durable on return. Throws the file system's errors. */
  forgetUnread(): Promise<void> {
    return removeRecord(this.fs, this.dir, 'unread');
  }

  /** Returns the files that have vanished since the last call. The newest then gets no more frames. */
  async missing(): Promise<number[]> {
    const known = this.begun.map(({ sequence }) => sequence).filter((one) => !this.lost.has(one));
    const names = await unlessAbsent(this.fs.list(this.dir), []);
    if (recordedStart(names) === null) this.recorded = null;
    const present = new Set(names);
    const missing = known.filter((sequence) => !present.has(fileName(sequence)));
    // A write to the newest may be in progress, so the next call returns that one again.
    for (const sequence of missing)
      if (sequence === this.sequence) this.endFile();
      else this.lost.add(sequence);
    return missing;
  }

  /**
   * Writes frames, makes them durable, and returns their positions. `stand` is the state of the WAL before
   * them, which is needed for the header if a new file is started, and its first LSN with them. Throws LOG_WRITE_FAILED; nothing is
   * acknowledged then, and the call can be repeated with the same frames.
   */
  async write(
    frames: readonly FrameToWrite[],
    stand: { start: Lsn; end: Lsn; history: EpochHistory; unreadAt?: Lsn | undefined },
  ): Promise<FileLocation[]> {
    try {
      if (stand.start !== this.recorded) await this.recordStart(stand.start);
      // The next file's header excludes the unreadable bytes, so the next start would not find them again.
      if (this.mustRoll && stand.unreadAt !== undefined)
        await record(this.fs, this.dir, 'unread', stand.unreadAt);
      if (this.mustRoll || this.fd === null || this.offset >= this.fileBytes) await this.roll(stand.end);
      const fd = this.fd!;
      const salt = this.saltOf(this.sequence);
      const places: FileLocation[] = [];
      const buffers: Buffer[] = [];
      let at = this.offset;
      if (at === HEADER_AREA) {
        // The file is durable, and nothing in it is acknowledged yet.
        await record(this.fs, this.dir, 'last', this.sequence);
        const payload = encodeHistory(stand.end, stand.history);
        const frame = encodeLogFrame(FrameType.history, stand.end, [payload], salt, at);
        buffers.push(...frame, ...frame);
        at += 2 * (FRAME_OVERHEAD + payload.length);
      }
      for (const frame of frames) {
        places.push({ file: this.sequence, offset: at });
        for (const buffer of encodeLogFrame(frame.type, frame.begin, frame.pieces, salt, this.offset)) {
          buffers.push(buffer);
          at += buffer.length;
        }
      }
      await this.writeDurably(fd, buffers, this.offset);
      this.offset = at;
      this.lastUsed = this.sequence;
      return places;
    } catch (err) {
      throw new DbError('LOG_WRITE_FAILED', `cannot write WAL in ${this.dir}: ${errorMessage(err)}`, {
        reaction: 'retry',
        cause: err,
        hint: 'Nothing was acknowledged. Free some space or replace the disk; the node then resumes automatically.',
      });
    }
  }

  /**
   * Makes durable the bytes that an earlier process may have left unsynced in the newest file: `tail`, as it
   * was read and checked. A sync alone is not enough. If an earlier sync failed, these bytes may be in memory
   * only, in pages that count as clean; rewriting them in place makes them dirty again. File names need no
   * such care: file systems write them through a journal, and stop when that fails. Throws LOG_WRITE_FAILED.
   */
  async settle(tail: UnsettledTail): Promise<void> {
    if (this.sequence === 0) return;
    const file = this.pathOf(this.sequence);
    try {
      const fd = await this.fs.open(file, 'r+');
      try {
        if (tail.bytes.length > 0) await this.writeAll(fd, [tail.bytes], tail.offset);
        await this.fs.datasync(fd);
      } finally {
        this.fs.close(fd);
      }
      await this.fs.syncDir(this.dir);
    } catch (err) {
      throw new DbError('LOG_WRITE_FAILED', `cannot write the end of ${file} again: ${errorMessage(err)}`, {
        reaction: 'retry',
        cause: err,
        hint: 'Free some space or replace the disk, and start the node again.',
      });
    }
  }

  /**
   * The newest file that was created when the WAL ended at or before `at`. If it becomes the first file, the
   * WAL still holds everything from `at` on. A file whose first write is missing does not count, because it
   * lacks the epoch history.
   */
  firstFor(at: Lsn): { sequence: number; startLsn: Lsn } | null {
    for (const { sequence, startLsn } of [...this.begun].reverse())
      if (sequence <= this.lastUsed && startLsn !== null && startLsn <= at) return { sequence, startLsn };
    return null;
  }

  hasOlderThan(sequence: number): boolean {
    return this.begun.length > 1 && this.begun[0]!.sequence < sequence;
  }

  /**
   * Removes all files older than `first`, and returns their number. They are removed oldest first, each
   * durably before the next, so a crash never leaves a gap. Throws the file system's errors; the next call
   * then removes the rest.
   */
  async dropBefore(first: number): Promise<number> {
    let dropped = 0;
    while (this.begun.length > 1 && this.begun[0]!.sequence < first) {
      const { sequence } = this.begun[0]!;
      const fd = this.readers.get(sequence);
      if (fd !== undefined) this.fs.close(fd);
      this.readers.delete(sequence);
      await unlessAbsent(this.fs.unlink(this.pathOf(sequence)), null);
      await this.fs.syncDir(this.dir);
      this.lost.delete(this.begun.shift()!.sequence);
      dropped++;
    }
    return dropped;
  }

  /** Bytes [from, to) of a file; shorter when the file is. */
  readSync(sequence: number, from: number, to: number): Buffer {
    const buf = Buffer.allocUnsafe(to - from);
    return buf.subarray(0, this.fs.readSync(this.reader(sequence), buf, from));
  }

  /** If the bytes fit into `scratch`, the result is a view of it. */
  async read(sequence: number, from: number, to: number, scratch?: Buffer): Promise<Buffer> {
    const buf =
      scratch && scratch.length >= to - from ? scratch.subarray(0, to - from) : Buffer.allocUnsafe(to - from);
    const fd = await this.fs.open(this.pathOf(sequence), 'r');
    try {
      return buf.subarray(0, await this.fs.read(fd, buf, from));
    } finally {
      this.fs.close(fd);
    }
  }

  close(): void {
    if (this.fd !== null) this.fs.close(this.fd);
    this.fd = null;
    for (const fd of this.readers.values()) this.fs.close(fd);
    this.readers.clear();
  }

  private async writeDurably(fd: number, buffers: Buffer[], position: number): Promise<void> {
    try {
      await this.writeAll(fd, buffers, position);
    } catch (err) {
      // Out of space: the bytes were not synced and are written again at the same place. Any other error: do
      // not trust the file.
      if (!isOutOfSpace(err)) this.mustRoll = true;
      throw err;
    }
    try {
      await this.fs.datasync(fd);
    } catch (err) {
      this.mustRoll = true;
      throw err;
    }
  }

  private async writeAll(fd: number, buffers: Buffer[], position: number): Promise<void> {
    let at = position;
    let first = 0;
    while (first < buffers.length) {
      let written = await this.fs.writev(fd, buffers.slice(first, first + MAX_BUFFERS), at);
      at += written;
      while (first < buffers.length && written >= buffers[first]!.length) written -= buffers[first++]!.length;
      if (written > 0) buffers[first] = buffers[first]!.subarray(written);
    }
  }

  /**
   * Starts the next file. Its header and its name are durable before any frame goes there, so a file without
   * a header never held one.
   */
  private async roll(startLsn: Lsn): Promise<void> {
    const sequence = this.sequence + 1;
    const file = this.pathOf(sequence);
    const header = encodeFileHeader({ ...this.owner, sequence, startLsn, prevEnd: this.offset });
    const fd = await this.openNew(file);
    try {
      await this.writeAll(fd, [header], 0);
      await this.fs.datasync(fd);
      await this.fs.syncDir(this.dir);
    } catch (err) {
      this.fs.close(fd);
      throw err;
    }
    if (this.fd !== null) this.fs.close(this.fd);
    const ended = this.place;
    this.fd = fd;
    this.sequence = sequence;
    this.begun.push({ sequence, startLsn });
    this.offset = HEADER_AREA;
    this.mustRoll = false;
    if (ended.sequence > 0) this.onEnded(ended);
  }

  private async openNew(file: string): Promise<number> {
    try {
      return await this.fs.open(file, 'wx+');
    } catch (err) {
      if ((err as NodeJS.ErrnoException).code !== 'EEXIST') throw err;
      await this.fs.unlink(file); // left by an attempt that failed before the file was used
      return this.fs.open(file, 'wx+');
    }
  }

  private reader(sequence: number): number {
    const known = this.readers.get(sequence);
    if (known !== undefined) return known;
    const fd = this.fs.openSync(this.pathOf(sequence));
    this.readers.set(sequence, fd);
    const [oldest] = this.readers.keys();
    if (this.readers.size > MAX_READERS && oldest !== undefined) {
      this.fs.close(this.readers.get(oldest)!);
      this.readers.delete(oldest);
    }
    return fd;
  }
}

function isOutOfSpace(err: unknown): boolean {
  const { code } = err as NodeJS.ErrnoException;
  return code === 'ENOSPC' || code === 'EDQUOT';
}
