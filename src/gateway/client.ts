/** A client's connection from its first byte until it is handed on to a server, or refused. */
import type { Socket } from 'node:net';
import { errorResponse } from '../pgwire/frames.js';
import { PACKET_BYTES_MAX, parseOpening, type Opening, type Refusal } from '../pgwire/startup.js';

/** A client asks for at most two kinds of encryption before it starts its session. */
const OPENINGS_MAX = 3;

/** Buffers a client's first packets, and notices when it disconnects. */
export class Client {
  private received = Buffer.alloc(0);
  private readonly leaving = new AbortController();
  private onUpdate: () => void = () => undefined;

  constructor(readonly socket: Socket) {
    socket.on('data', this.onData).on('end', this.onLeft).on('close', this.onLeft);
  }

  /** Fires when the client has gone. */
  get left(): AbortSignal {
    return this.leaving.signal;
  }

  /**
   * Returns the next packet. Null: the client has gone, is too slow, or speaks another protocol; it gets no
   * answer.
   */
  async opening(timeoutMs: number): Promise<Opening | null> {
    return new Promise((resolve) => {
      const check = (): void => {
        const opening = parseOpening(this.received);
        if (opening === null && !this.left.aborted) return;
        clearTimeout(timer);
        this.onUpdate = () => undefined;
        resolve(opening === 'bad' ? null : opening);
      };
      const timer = setTimeout(() => {
        this.onUpdate = () => undefined;
        resolve(null);
      }, timeoutMs);
      this.onUpdate = check;
      check();
    });
  }

  /** Returns all bytes received so far. The socket is paused, and belongs to the caller from now on. */
  handOn(): Buffer {
    this.socket.off('data', this.onData).off('end', this.onLeft).off('close', this.onLeft);
    this.socket.pause();
    return this.received;
  }

  /** Declines a request for encryption, after which the client sends its next packet. */
  decline(request: Opening): void {
    this.received = this.received.subarray(request.packet.length);
    this.socket.write('N');
  }

  /**
   * Sends the reason why there is no session. A request for encryption is declined first, because only then
   * does the client read an error. It sends its startup packet in plain text then, but never a password.
   */
  async refuse({ sqlstate, message, hint }: Refusal, timeoutMs: number): Promise<void> {
    for (let i = 0; i < OPENINGS_MAX; i++) {
      const opening = await this.opening(timeoutMs);
      if (opening?.kind === 'startup') {
        this.socket.end(errorResponse('FATAL', sqlstate, message, hint));
        this.socket.setTimeout(timeoutMs, () => this.socket.destroy());
        return;
      }
      if (opening?.kind !== 'encryption') break;
      this.decline(opening);
    }
    this.socket.destroy();
  }

  private readonly onData = (chunk: Buffer): void => {
    this.received = Buffer.concat([this.received, chunk]);
    // No valid client sends more than this before it gets an answer.
    if (this.received.length > PACKET_BYTES_MAX) this.socket.pause();
    this.onUpdate();
  };

  private readonly onLeft = (): void => {
    this.leaving.abort();
    this.onUpdate();
  };
}
