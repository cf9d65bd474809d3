/** A connection of the storage protocol, for both of its ends: frames, keep-alive, and error reporting. */
import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { WebSocket, type RawData } from 'ws';
import { DbError, errorMessage, isDbError, type ErrorCode } from '../base/errors.js';
import { withDirectoryNames } from '../base/held-paths.js';
import { everyTick, type Cancel } from '../base/time/clock.js';
import { Failure, Pages, decodeFrame, encodeFrame, isFrameOf, type Frame, type Message } from './messages.js';
import { writePagesFrame } from './pages-frame.js';
import type { Pace } from '../base/time/pace.js';
import type { Of, Shape } from './wire.js';

interface ConnectionEvents {
  frame: [Frame];
  /** Emitted once, as the last event; the error is null after an orderly close by this side. */
  close: [DbError | null];
}

/** ws has no drain event; this is for bulk answers to slow readers only. */
const DRAIN_POLL_MS = 5;
/**
 * Interval between the checks of a paced connection in idle mode. Its pings keep routers from dropping it.
 */
const IDLE_MODE_MS = 30_000;

export interface KeepAlive {
  /** A ping is sent after this much silence. */
  pingMs: number;
  /** The connection is closed when the peer has sent nothing for this long. */
  deadMs: number;
}

/**
 * Frames over one WebSocket, the same on both sides. A frame that does not decode is answered with Failure
 * and ends the connection; a Failure with request id 0 from the peer is its reason for closing.
 */
export class Connection extends EventEmitter<ConnectionEvents> {
  private closedWith: DbError | null | undefined;
  /** Monotonic time: a jump of the wall clock says nothing about the peer. */
  private lastHeardMs = performance.now();
  private lastCheckMs = this.lastHeardMs;
  private stopChecking: Cancel | undefined;

  constructor(
    private readonly ws: WebSocket,
    readonly peerName: string,
    private readonly keepAlive?: KeepAlive,
    /** The socket of `ws`, at the server's end only. */
    private readonly serverSocket?: Socket,
  ) {
    super();
    ws.on('message', (data, isBinary) => this.receive(data, isBinary));
    ws.on('pong', () => this.heard());
    ws.on('ping', () => this.heard());
    ws.on('error', (err) => this.finish(transportError(err, this.peerName)));
    ws.on('close', (code, reason) =>
      this.finish(
        new DbError('NET_CLOSED', `${this.peerName} closed the connection (${code} ${reason.toString()})`),
      ),
    );
    if (keepAlive) this.stopChecking = everyTick(keepAlive.pingMs, () => this.checkAlive(keepAlive));
  }

  get isOpen(): boolean {
    return this.closedWith === undefined && this.ws.readyState === WebSocket.OPEN;
  }

  /** Time since the last bytes from the peer. */
  get silentMs(): number {
    return performance.now() - this.lastHeardMs;
  }

  /** Bytes accepted by send() that the kernel has not taken yet: the sign of a slow peer. */
  get bufferedAmount(): number {
    return this.ws.bufferedAmount;
  }

  /**
   * Slows the keep-alive down while `pace` is in idle mode. The caller must have another way to notice a
   * silent peer, and then marks the pace active.
   */
  slowDownWith(pace: Pace): void {
    const { keepAlive } = this;
    if (!keepAlive || this.closedWith !== undefined) return;
    this.stopChecking?.();
    this.stopChecking = pace.every(keepAlive.pingMs, IDLE_MODE_MS, () => this.checkAlive(keepAlive));
  }

  send<S extends Shape>(message: Message<S>, body: Of<S>, requestId = 0): void {
    this.sendEncoded(encodeFrame(message, body, requestId));
  }

  /** Like send() of Pages with at least one page, but without a copy where that is possible. */
  sendPages(bytes: Buffer, requestId: number): void {
    if (!this.serverSocket) this.send(Pages, { bytes }, requestId);
    else if (this.isOpen) writePagesFrame(this.serverSocket, bytes, requestId);
  }

  /**
   * Sends a frame made by encodeFrame; the same frame may go to several peers. Dropped when already closed.
   */
  sendEncoded(frame: Buffer): void {
    if (!this.isOpen) return;
    this.ws.send(frame, (err) => {
      if (err) this.finish(transportError(err, this.peerName));
    });
  }

  /** Resolves once no more than `limitBytes` wait to be taken by the kernel, or the connection has ended. */
  async drained(limitBytes: number): Promise<void> {
    while (this.isOpen && this.ws.bufferedAmount > limitBytes) await sleep(DRAIN_POLL_MS);
  }

  fail(err: unknown, requestId = 0): void {
    this.send(Failure, failureOf(err), requestId);
  }

  /** Closes the connection gracefully: frames already sent are still delivered. */
  close(reason: DbError | null = null): void {
    if (this.closedWith !== undefined) return;
    this.ws.close(1000);
    const cut = setTimeout(() => this.ws.terminate(), 1000);
    cut.unref();
    this.ws.once('close', () => clearTimeout(cut));
    this.finish(reason);
  }

  /** Closes the connection at once, dropping unsent frames. */
  destroy(reason: DbError | null = null): void {
    this.finish(reason);
    this.ws.terminate();
  }

  private heard(): void {
    this.lastHeardMs = performance.now();
  }

  /** Handles a message of the WebSocket, from ws or from a FrameReader. */
  receive(data: RawData, isBinary: boolean): void {
    if (this.closedWith !== undefined) return;
    this.heard();
    try {
      if (!isBinary)
        throw new DbError('WIRE_TEXT', 'received a text message, but the protocol has only binary frames');
      const frame = decoded(toBuffer(data));
      if (frame.requestId === 0 && isFrameOf(frame, Failure)) this.close(errorOf(frame.body));
      else this.emit('frame', frame);
    } catch (err) {
      // Fields that lie about their contents (RangeError, WIRE_*) are the peer's fault; any other error is
      // ours.
      if (!(err instanceof RangeError) && !(isDbError(err) && err.code.startsWith('WIRE_'))) throw err;
      const coded = isDbError(err) ? err : new DbError('WIRE_BAD_VALUE', err.message, { cause: err });
      const refusal = encodeFrame(Failure, failureOf(coded));
      // A peer reads only frames of its own version.
      if (coded.code === 'WIRE_VERSION') refusal[0] = toBuffer(data)[0]!;
      this.sendEncoded(refusal);
      this.close(coded);
    }
  }

  private finish(reason: DbError | null): void {
    if (this.closedWith !== undefined) return;
    this.closedWith = reason;
    this.stopChecking?.();
    this.emit('close', reason);
  }

  private checkAlive({ pingMs, deadMs }: KeepAlive): void {
    const now = performance.now();
    const isPingDue = now - this.lastHeardMs >= pingMs;
    // If this process was paused or in idle mode, the peer was not silent: its messages may be waiting to be
    // read.
    const missedMs = now - this.lastCheckMs - pingMs;
    if (missedMs > pingMs) this.lastHeardMs = Math.min(now, this.lastHeardMs + missedMs);
    this.lastCheckMs = now;
    const silentMs = now - this.lastHeardMs;
    if (silentMs > deadMs)
      this.destroy(
        new DbError('NET_DEAD', `${this.peerName} has been silent for ${Math.round(silentMs)} ms`),
      );
    else if (isPingDue && this.isOpen) this.ws.ping();
  }
}

/** Decodes a frame. Any coded error is the frame's fault, such as a position beyond all WAL (WAL_BAD_LSN). */
function decoded(bytes: Buffer): Frame {
  try {
    return decodeFrame(bytes);
  } catch (cause) {
    if (!isDbError(cause) || cause.code.startsWith('WIRE_')) throw cause;
    throw new DbError('WIRE_BAD_VALUE', cause.message, { cause });
  }
}

function toBuffer(data: RawData): Buffer {
  if (Buffer.isBuffer(data)) return data;
  return Array.isArray(data) ? Buffer.concat(data) : Buffer.from(data);
}

function transportError(err: Error, peerName: string): DbError {
  if ((err as NodeJS.ErrnoException).code === 'WS_ERR_UNSUPPORTED_MESSAGE_LENGTH')
    return new DbError('NET_FRAME_TOO_LONG', `${peerName} sent a frame beyond the size limit`);
  return new DbError('NET_FAILED', `connection to ${peerName}: ${err.message}`, { cause: err });
}

/** Returns the body of a Failure. An error without a code is a bug here, and goes out as NODE_INTERNAL. */
export function failureOf(err: unknown): { code: string; reaction: string; message: string; hint: string } {
  const message = errorMessage(err);
  if (isDbError(err))
    return { code: err.code, reaction: err.reaction, message, hint: withDirectoryNames(err.hint ?? '') };
  return { code: 'NODE_INTERNAL', reaction: 'retry', message, hint: '' };
}

const REACTIONS = ['retry', 'fence', 'corrupt', 'usage', 'bug'] as const;

export function errorOf(failure: { code: string; reaction: string; message: string; hint: string }): DbError {
  const reaction = REACTIONS.find((known) => known === failure.reaction) ?? 'retry';
  return new DbError(failure.code as ErrorCode, failure.message, {
    reaction,
    hint: failure.hint || undefined,
  });
}
