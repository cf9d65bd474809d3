/** The messages of PostgreSQL's protocol on one socket, as bytes. They are read at the pace of their consumer. */
import { once } from 'node:events';
import type net from 'node:net';
import { DbError } from '../base/errors.js';
import { drained } from './drained.js';
import { dataRow, HEAD_BYTES } from './frames.js';
import { backend, FrontendReader } from './replication.js';

/** The socket is paused while this much is unread. */
const UNREAD_BYTES_MAX = 256 * 1024;
export const COPY_DATA = 0x64;

export type Row = (string | null)[];
export const typeOf = (frame: Buffer): string => String.fromCharCode(frame[0]!);

export class Channel {
  /** Why the connection has ended. */
  failure: DbError | null = null;
  private bytes: Buffer = Buffer.alloc(0);
  private at = 0;
  private chunks: Buffer[] = [];
  private queued = 0;

  private wake: (() => void) | null = null;

  /** `lost` makes the error for the end of the connection. */
  constructor(
    private readonly socket: net.Socket,
    private readonly lost: (why: string) => DbError,
    private readonly messageBytesMax = Infinity,
  ) {
    socket.removeAllListeners('data').on('data', (chunk: Buffer) => this.receive(chunk));
    socket.on('error', (err) => this.close(lost(err.message)));
    socket.on('close', () => this.close());
  }

  /** Takes bytes that the socket has read, and keeps the buffer. */
  receive(chunk: Buffer): void {
    this.chunks.push(chunk);
    this.queued += chunk.length;
    if (this.queued > UNREAD_BYTES_MAX && !this.wake) this.socket.pause();
    this.wake?.();
  }

  /** The next message with its header; null if it has not arrived in full. */
  take(): Buffer | null {
    if (!this.has(HEAD_BYTES)) return null;
    const size = 1 + this.bytes.readInt32BE(this.at + 1);
    if (size < HEAD_BYTES || size > this.messageBytesMax) {
      this.garbled(`a message of impossible length ${size - 1}`);
      return null;
    }
    return this.has(size) ? this.bytes.subarray(this.at, (this.at += size)) : null;
  }

  /** Like next(), but a CopyData message comes with all that follow it directly. Rows are passed on without a look. */
  async nextRun(): Promise<Buffer> {
    const first = await this.next();
    if (first[0] !== COPY_DATA) return first;
    const { bytes } = this;
    const begin = this.at - first.length;
    while (this.at + HEAD_BYTES <= bytes.length && bytes[this.at] === COPY_DATA) {
      const end = this.at + 1 + bytes.readUInt32BE(this.at + 1);
      if (end > bytes.length) break;
      this.at = end;
    }
    return bytes.subarray(begin, this.at);
  }

  async next(): Promise<Buffer> {
    for (;;) {
      const message = this.take();
      if (message) return message;
      await this.more();
    }
  }

  /**
   * Reads up to a message of type `last`, and returns the rows before it. A statement that fails is read to its end,
   * and then its `errorOf` is thrown. `seen` gets each message that is neither a row nor an error.
   */
  async answer(
    last: string,
    errorOf: (response: Buffer) => DbError,
    seen: (type: string, body: Buffer) => void,
  ): Promise<Row[]> {
    const rows: Row[] = [];
    let error: DbError | null = null;
    for (;;) {
      const frame: Buffer =
        this.take() ?? (await this.next().catch((err: unknown) => Promise.reject(error ?? (err as Error))));
      const [type, body] = [typeOf(frame), frame.subarray(HEAD_BYTES)];
      if (type === 'D') {
        const row = dataRow(body);
        if (!row) throw this.garbled('a row that is cut short');
        rows.push(row);
      } else if (type === 'E') error ??= errorOf(frame);
      else seen(type, body);
      if (error && (type === 'Z' || type === last)) throw error;
      if (type === last) return rows;
    }
  }

  /** Calls `consume` now, after each read of the socket, and at its end, until more() is called. */
  listen(consume: () => void): void {
    this.wake = consume;
    consume();
  }

  /** Waits for further bytes. Throws why the connection has ended. */
  async more(): Promise<void> {
    if (this.failure) throw this.failure;
    this.socket.resume();
    await new Promise<void>((resolve) => (this.wake = resolve));
    this.wake = null;
  }

  /** For short messages. A failure shows at the next read. */
  post(bytes: Buffer): void {
    if (!this.failure) this.socket.write(bytes);
  }

  /** Returns when more may be written. Throws why the connection has ended. */
  async write(bytes: Buffer): Promise<void> {
    if (!this.failure && !this.socket.write(bytes)) await drained(this.socket);
    if (this.failure) throw this.failure;
  }

  /** Safe to repeat; the first reason stays. */
  close(reason: DbError = this.lost('the connection was closed')): void {
    this.failure ??= reason;
    this.socket.destroy();
    this.wake?.();
  }

  /** Ends the connection for bytes that are not PostgreSQL's protocol, since nothing after them can be understood. */
  garbled(what: string): DbError {
    const reason = new DbError('NET_PG_PROTOCOL', `PostgreSQL sent ${what}`);
    this.close(reason);
    return reason;
  }

  /** Whether so many bytes are there. They are joined only then, so that a long message is copied once. */
  private has(count: number): boolean {
    const rest = this.bytes.length - this.at;
    if (rest >= count) return true;
    if (rest + this.queued < count) return false;
    this.bytes =
      rest === 0 && this.chunks.length === 1
        ? this.chunks[0]!
        : Buffer.concat([this.bytes.subarray(this.at), ...this.chunks]);
    [this.at, this.chunks, this.queued] = [0, [], 0];
    return true;
  }
}

/** Answers the startup packet of a client on a private socket, as a server with these parameters. */
export async function acceptClient(
  socket: net.Socket,
  parameters: Readonly<Record<string, string>>,
  lost: (why: string) => DbError,
): Promise<Channel> {
  socket.on('error', () => socket.destroy());
  const reader = new FrontendReader();
  while (reader.startup() === null) reader.push(((await once(socket, 'data')) as [Buffer])[0]);
  const channel = new Channel(socket, lost);
  channel.post(backend.welcome(parameters));
  return channel;
}
