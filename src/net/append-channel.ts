/**
 * An append channel is a writer's second connection to a storage node's port, which carries appends and their
 * acknowledgements and nothing else. The node's log thread serves it (storage/volume/log/README.md).
 * Little-endian, as messages.ts.
 *
 *   preface  writer: CHANNEL_MAGIC (8), the ticket's id (16)
 *   go       node: one byte, once its log thread has the socket. With TLS a handshake follows, by the ticket's key
 *   append   writer: u64 epoch, u64 begin, u64 commit LSN, u32 length, the bytes
 *   ack      node: u64 epoch, u64 durable end, u64 applied LSN, u64 generation, u32 disk generation
 *
 * The ticket comes from OpenChannel on an authenticated session, is valid for one connection, and ends with
 * that session. Every other answer to an append, and every answer of the node's main thread, is sent on the
 * session.
 */
import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { DbError } from '../base/errors.js';
import { readLsn, writeLsn, type Lsn } from '../engine/lsn.js';
import type { DelayLine } from '../base/time/delay-line.js';
import { writeNow } from './write-now.js';

/** No HTTP request and no TLS handshake begins with its first byte. */
export const CHANNEL_MAGIC = Buffer.from('\x01AURLANE', 'latin1');
export const TICKET_ID_BYTES = 16;
export const TICKET_KEY_BYTES = 32;
export const GO = Buffer.of(1);
/** OpenSSL ties a pre-shared key to SHA-256. */
export const CHANNEL_TLS = { minVersion: 'TLSv1.3', ciphers: 'TLS_AES_128_GCM_SHA256' } as const;

const APPEND_HEAD = 28;
const ACK_BYTES = 36;
const OPEN_MS = 5000;

export interface ChannelTicket {
  readonly id: Buffer;
  /** Empty if the session has no TLS. */
  readonly key: Buffer;
}

export interface AppendHead {
  readonly epoch: number;
  readonly begin: Lsn;
  readonly commitLsn: Lsn;
}

/** The part of an acknowledgement that only the node's main thread changes. */
export interface Standing {
  readonly epoch: number;
  readonly generation: number;
  readonly life: number;
}

export interface ChannelAck extends Standing {
  readonly kind: 'accepted';
  readonly learner: null;
  readonly scl: Lsn;
  readonly appliedLsn: Lsn;
}

export function encodeChannelAppend(
  { epoch, begin, commitLsn }: AppendHead,
  pieces: readonly Buffer[],
): Buffer {
  let length = 0;
  for (const piece of pieces) length += piece.length;
  const frame = Buffer.allocUnsafe(APPEND_HEAD + length);
  writeLsn(frame, epoch, 0);
  writeLsn(frame, begin, 8);
  writeLsn(frame, commitLsn, 16);
  let at = frame.writeUInt32LE(length, 24);
  for (const piece of pieces) {
    frame.set(piece, at);
    at += piece.length;
  }
  return frame;
}

/** Makes an acknowledgement whose positions setChannelAck() fills in. */
export function newChannelAck({ epoch, generation, life }: Standing): Buffer {
  const ack = Buffer.alloc(ACK_BYTES);
  writeLsn(ack, epoch, 0);
  writeLsn(ack, generation, 24);
  ack.writeUInt32LE(life, 32);
  return ack;
}

export function setChannelAck(ack: Buffer, scl: Lsn, appliedLsn: Lsn): void {
  writeLsn(ack, scl, 8);
  writeLsn(ack, appliedLsn, 16);
}

/**
 * Splits the byte stream of a channel into appends. WAL is itself a byte stream, so each fragment that
 * arrives is a valid append.
 */
export class ChannelReader {
  private readonly head = Buffer.alloc(APPEND_HEAD);
  private headBytes = 0;
  private readonly next = { epoch: 0, begin: 0 as Lsn, commitLsn: 0 as Lsn };
  private left = 0;

  /** The arguments of `onAppend` are valid during the call only. */
  constructor(private readonly onAppend: (head: AppendHead, bytes: Buffer) => void) {}

  /** Consumes the first `length` bytes of `chunk`. Throws WAL_BAD_LSN. */
  push(chunk: Buffer, length: number): void {
    const { head, next } = this;
    for (let at = 0; at < length;) {
      if (this.left > 0) {
        const count = Math.min(this.left, length - at);
        if (!Number.isSafeInteger(next.begin + count))
          throw new DbError('WAL_BAD_LSN', 'an append beyond 2^53');
        this.onAppend(next, chunk.subarray(at, (at += count)));
        next.begin = (next.begin + count) as Lsn;
        this.left -= count;
        continue;
      }
      while (this.headBytes < APPEND_HEAD && at < length) head[this.headBytes++] = chunk[at++]!;
      if (this.headBytes < APPEND_HEAD) return;
      this.headBytes = 0;
      next.epoch = readLsn(head, 0);
      next.begin = readLsn(head, 8);
      next.commitLsn = readLsn(head, 16);
      this.left = head.readUInt32LE(24);
    }
  }
}

export interface ChannelHandlers {
  onAck(ack: ChannelAck): void;
  /** Called once, unless the channel is closed from this side. */
  onClose(reason: DbError): void;
}

/** The writer's end of an append channel. */
export class AppendChannel {
  private socket!: Socket;
  private handlers: ChannelHandlers | null = null;
  private readonly ack = Buffer.alloc(ACK_BYTES);
  private ackBytes = 0;

  private constructor(private readonly delay: DelayLine | null) {}

  /** `delay`: see DialOptions. Throws NET_CONNECT. */
  static async open(
    { host, port }: { host: string; port: number },
    ticket: ChannelTicket,
    handlers: ChannelHandlers,
    delay: DelayLine | null = null,
  ): Promise<AppendChannel> {
    const channel = new AppendChannel(delay);
    let proceed = (): void => undefined;
    const callback = (length: number, chunk: Uint8Array): boolean => {
      if (channel.handlers) channel.receive(chunk, length);
      else proceed();
      return true;
    };
    const onread = { buffer: Buffer.allocUnsafe(64 * ACK_BYTES), callback };
    const plain = (channel.socket = connect({ host, port, noDelay: true, onread }));
    const late = setTimeout(
      () => channel.socket.destroy(new Error(`no answer within ${OPEN_MS} ms`)),
      OPEN_MS,
    );
    const step = (): Promise<void> =>
      new Promise((resolve, reject) => {
        proceed = resolve;
        channel.socket.on('error', reject).on('close', () => reject(new Error('the node closed it')));
      });
    try {
      plain.write(Buffer.concat([CHANNEL_MAGIC, ticket.id]));
      await step();
      if (ticket.key.length > 0) {
        const pskCallback = (): { psk: Buffer; identity: string } => ({ psk: ticket.key, identity: 'lane' });
        const secure = connectTls({ ...CHANNEL_TLS, socket: plain, pskCallback }, () => proceed());
        channel.socket = secure.on('data', (chunk: Buffer) => channel.receive(chunk, chunk.length));
        await step();
        // A "reused" session was authenticated by the key. Any other relies on a certificate, which proves
        // nothing here.
        if (!secure.isSessionReused()) throw new Error('the other side does not have the key');
      }
    } catch (cause) {
      channel.close();
      throw new DbError(
        'NET_CONNECT',
        `could not open an append channel to ${host}:${port}: ${(cause as Error).message}`,
        { cause },
      );
    } finally {
      clearTimeout(late);
    }
    channel.handlers = handlers;
    channel.socket.on('close', () =>
      channel.fail(new DbError('NET_CLOSED', `the append channel to ${host}:${port} ended`)),
    );
    return channel;
  }

  /** Sends a frame of encodeChannelAppend; the same one can go to several nodes. */
  send(frame: Buffer): void {
    if (this.delay) this.delay.after(() => this.socket.write(frame), frame.length);
    else writeNow(this.socket, frame);
  }

  /** Closes the channel, dropping unsent appends. Idempotent. */
  close(): void {
    this.handlers = null;
    this.socket.destroy();
  }

  private receive(chunk: Uint8Array, length: number): void {
    const { ack } = this;
    for (let at = 0; at < length;) {
      ack[this.ackBytes++] = chunk[at++]!;
      if (this.ackBytes < ACK_BYTES) continue;
      this.ackBytes = 0;
      let answer: ChannelAck;
      try {
        answer = {
          kind: 'accepted',
          epoch: readLsn(ack, 0),
          scl: readLsn(ack, 8),
          learner: null,
          appliedLsn: readLsn(ack, 16),
          generation: readLsn(ack, 24),
          life: ack.readUInt32LE(32),
        };
      } catch (cause) {
        return this.fail(
          new DbError('NET_PROTOCOL', 'an invalid acknowledgement on an append channel', { cause }),
        );
      }
      if (this.delay) this.delay.after(() => this.handlers?.onAck(answer), ACK_BYTES);
      else this.handlers?.onAck(answer);
    }
  }

  private fail(reason: DbError): void {
    const { handlers } = this;
    this.close();
    handlers?.onClose(reason);
  }
}
