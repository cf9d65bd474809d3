/**
 * Where lines come from: a script file, standard input, a
 * string. Lines stay bytes until they are SQL, for COPY data.
 */
import fs from 'node:fs';
import type { Readable } from 'node:stream';
import { DbError } from '../base/errors.js';
import { orAfter } from '../base/time/waiting.js';
import { encodeText } from '../pgwire/text/text.js';

const CHUNK = 65536;
const ANSWER_MIB_MAX = 16;
/** The most that a line of SQL, or a statement, may have: about what a string can hold. Lines of COPY data have no limit. */
export const STATEMENT_BYTES_MAX = 500 * 1024 * 1024;

/** Whether what nextPart() has returned is the end of its line. */
export function endsLine(part: Buffer): boolean {
  return part.at(-1) === 10;
}

export interface LineSource {
  /** The next line with its newline (if it has one), null at the end. A long line comes in parts. */
  nextPart(): Promise<Buffer | null>;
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

  protected abstract read(): Promise<Buffer | null>;
  abstract close(): void;

  /** A whole line, as the answer to a prompt. Throws USAGE_ANSWER beyond the limit. */
  async next(): Promise<Buffer | null> {
    const parts: Buffer[] = [];
    let bytes = 0;
    for (let part = await this.nextPart(); part !== null; part = await this.nextPart()) {
      bytes += part.length;
      if (bytes > ANSWER_MIB_MAX * 1024 * 1024)
        throw new DbError('USAGE_ANSWER', `input line is longer than the limit of ${ANSWER_MIB_MAX} MiB`);
      parts.push(part);
      if (endsLine(part)) break;
    }
    return bytes === 0 ? null : Buffer.concat(parts);
  }

  async nextPart(): Promise<Buffer | null> {
    let searched = 0;
    for (;;) {
      const newline = this.available.indexOf(10, searched);
      if (newline >= 0) return this.take(newline + 1);
      searched = this.available.length;
      if (searched >= CHUNK || !(await this.fill())) return searched > 0 ? this.take(searched) : null;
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
    else this.available = this.available.length === 0 ? chunk : Buffer.concat([this.available, chunk]);
    return chunk !== null;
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
