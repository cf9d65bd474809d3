/** A connection that adds a delay to messages in both directions. */
import type { RawData, WebSocket } from 'ws';
import type { DbError } from '../base/errors.js';
import { Connection, type KeepAlive } from './connection.js';
import type { DelayLine } from '../base/time/delay-line.js';

/** For experiments. The other end does not need to know about it. */
export class DistantConnection extends Connection {
  /** The number and total size of the outgoing frames that are being delayed. */
  private readonly leaving: Buffer[] = [];
  private leavingBytes = 0;

  constructor(
    ws: WebSocket,
    peerName: string,
    keepAlive: KeepAlive,
    /** The one-way delay. Connections may share a delay line. */
    readonly delay: DelayLine,
  ) {
    super(ws, peerName, keepAlive);
  }

  override get bufferedAmount(): number {
    return super.bufferedAmount + this.leavingBytes;
  }

  override sendEncoded(frame: Buffer): void {
    if (!this.isOpen) return;
    this.leaving.push(frame);
    this.leavingBytes += frame.length;
    this.delay.after(() => this.sendNext(), frame.length);
  }

  /** Frames already sent are still delivered, as they would be without a delay. */
  override close(reason: DbError | null = null): void {
    while (this.leaving.length > 0) this.sendNext();
    super.close(reason);
  }

  override receive(data: RawData, isBinary: boolean): void {
    this.delay.after(() => super.receive(data, isBinary), (data as Buffer).length);
  }

  private sendNext(): void {
    const frame = this.leaving.shift();
    if (frame === undefined) return; // it left early, before the end
    this.leavingBytes -= frame.length;
    super.sendEncoded(frame);
  }
}
