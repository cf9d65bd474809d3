/**
 * Where lines come from: a script file, standard input, a
 * string. Lines stay bytes until they are SQL, for COPY data.
 */
import fs from 'node:fs';
import type { Readable } from 'node:stream';
import { orAfter } from '../base/time/waiting.js';
import { encodeText } from '../pgwire/text/text.js';

const CHUNK = 65536;

export interface LineSource {
  /** The next line with its newline (if it has one), null at the end. */
  next(): Promise<Buffer | null>;
  /** Everything left, in pieces: COPY data. */
  rest(): AsyncIterable<Buffer>;
  close(): void;
}

abstract class BufferedLines implements LineSource {
  /** Bytes that were read and are not taken yet. */
  available: Buffer = Buffer.alloc(0);
  /** Nothing more will come. */
  isOver = false;
  private filling: Promise<boolean> | null = null;
  /**
   * `available` may lie in this one, which has spare capacity after it: a long line is not copied with each
   * piece.
   */
  private backing: Buffer = this.available;

  protected abstract read(): Promise<Buffer | null>;
  abstract close(): void;

  async next(): Promise<Buffer | null> {
    let searched = 0;
    for (;;) {
      const newline = this.available.indexOf(10, searched);
      if (newline >= 0) return this.take(newline + 1);
      searched = this.available.length;
      if (!(await this.fill())) return searched > 0 ? this.take(searched) : null;
    }
  }

  async *rest(): AsyncIterable<Buffer> {
    while (this.available.length > 0 || (await this.fill())) yield this.take(this.available.length);
  }

  /** Adds what can be read to what is available; false at the end of input. */
  fill(): Promise<boolean> {
    return (this.filling ??= this.add().finally(() => (this.filling = null)));
  }

  take(count: number): Buffer {
    const taken = this.available.subarray(0, count);
    this.available = this.available.subarray(count);
    return taken;
  }

  /** Drops the bytes that are not taken yet, as a terminal drops its buffer at ^C. */
  discard(): void {
    this.available = Buffer.alloc(0);
  }

  /** Puts back what was taken last. */
  unread(bytes: Buffer): void {
    this.available = Buffer.concat([bytes, this.available]);
  }

  private async add(): Promise<boolean> {
    const chunk = this.isOver ? null : await this.read();
    if (chunk === null) this.isOver = true;
    else this.available = this.available.length === 0 ? chunk : this.append(chunk);
    return chunk !== null;
  }

  private append(chunk: Buffer): Buffer {
    const { available } = this;
    const length = available.length + chunk.length;
    const start = available.buffer === this.backing.buffer ? available.byteOffset : Infinity;
    if (start + length > this.backing.length) {
      this.backing = Buffer.allocUnsafeSlow(2 * length);
      available.copy(this.backing);
      chunk.copy(this.backing, available.length);
      return this.backing.subarray(0, length);
    }
    chunk.copy(this.backing, start + available.length);
    return this.backing.subarray(start, start + length);
  }
}

/** Throws the system's error when the file cannot be opened or read. */
export class FileLines extends BufferedLines {
  private readonly fd: number;

  constructor(file: string) {
    super();
    this.fd = fs.openSync(encodeText(file), 'r');
  }

  protected read(): Promise<Buffer | null> {
    const chunk = Buffer.allocUnsafe(CHUNK);
    const count = fs.readSync(this.fd, chunk, 0, CHUNK, null);
    return Promise.resolve(count === 0 ? null : chunk.subarray(0, count));
  }

  close(): void {
    fs.closeSync(this.fd);
  }
}

/**
 * A stream that is read only on demand, so that a child process that shares it finds the rest. At a terminal it is the
 * one buffer of typed and pasted bytes, for the line editor, COPY and questions alike.
 */
export class StreamLines extends BufferedLines {
  private stopReading: () => void = () => undefined;

  constructor(private readonly stream: Readable) {
    super();
  }

  /** Waits up to `ms` for more bytes; false when none came. Bytes that come later are not lost. */
  fillWithin(ms: number): Promise<boolean> {
    return orAfter(this.fill(), ms, false);
  }

  /** Ends a pending read: the next bytes are for a child process, or for a later read. */
  release(): void {
    this.stopReading();
  }

  protected read(): Promise<Buffer | null> {
    const { stream } = this;
    return new Promise((resolve, reject) => {
      const settle = (): void => {
        stream.off('data', onData).off('end', onEnd).off('close', onEnd).off('error', onError);
        stream.pause();
      };
      const onData = (chunk: Buffer | string): void => {
        settle();
        resolve(Buffer.from(chunk as Buffer));
      };
      const onEnd = (): void => {
        settle();
        resolve(null);
      };
      const onError = (err: Error): void => {
        settle();
        reject(err);
      };
      if (stream.readableEnded || stream.destroyed) return resolve(null);
      this.stopReading = () => {
        settle();
        resolve(Buffer.alloc(0));
      };
      stream.on('data', onData).on('end', onEnd).on('close', onEnd).on('error', onError);
      stream.resume();
    });
  }

  close(): void {
    this.stream.pause();
  }
}
