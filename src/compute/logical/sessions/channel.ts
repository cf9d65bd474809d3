/** The messages of PostgreSQL's protocol on one socket, as bytes. They are read at the pace of their consumer. */
import { once } from 'node:events';
import type net from 'node:net';
import type { DbError } from '../../../engine/errors.js';
import { HEAD_BYTES } from '../../../pgwire/frames.js';
import { backend, FrontendReader } from '../../../pgwire/replication.js';

/** The socket is paused while this much is unread. */
const UNREAD_BYTES_MAX = 256 * 1024;
export const COPY_DATA = 0x64;

export class Channel {
  private bytes: Buffer = Buffer.alloc(0);
  private at = 0;
  private chunks: Buffer[] = [];
  private queued = 0;
  private failure: DbError | null = null;
  private wake: (() => void) | null = null;

  /** `lost` makes the error for the end of the connection. */
  constructor(
    private readonly socket: net.Socket,
    private readonly lost: (why: string) => DbError,
  ) {
    socket.removeAllListeners('data').on('data', (chunk: Buffer) => {
      this.chunks.push(chunk);
      this.queued += chunk.length;
      if (this.queued > UNREAD_BYTES_MAX && !this.wake) socket.pause();
      this.wake?.();
    });
    socket.on('error', (err) => this.close(lost(err.message)));
    socket.on('close', () => this.close());
  }

  /** The next message with its header; null if it has not arrived in full. */
  take(): Buffer | null {
    if (!this.has(HEAD_BYTES)) return null;
    const size = 1 + this.bytes.readInt32BE(this.at + 1);
    if (size < HEAD_BYTES) throw this.lost('a message has an impossible length');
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
    const { socket } = this;
    if (!this.failure && !socket.write(bytes))
      await new Promise<void>((resolve) => {
        const done = (): void => {
          socket.off('drain', done).off('close', done);
          resolve();
        };
        socket.on('drain', done).on('close', done);
      });
    if (this.failure) throw this.failure;
  }

  /** Safe to repeat; the first reason stays. */
  close(reason: DbError = this.lost('the connection was closed')): void {
    this.failure ??= reason;
    this.socket.destroy();
    this.wake?.();
  }

  /** Whether so many bytes are there. They are joined only then, so that a long message is copied once. */
  private has(count: number): boolean {
    const rest = this.bytes.length - this.at;
    if (rest >= count) return true;
    if (rest + this.queued < count) return false;
    this.bytes = Buffer.concat([this.bytes.subarray(this.at), ...this.chunks]);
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
