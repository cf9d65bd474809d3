/** Limits on connections that have not authenticated yet: how many there may be, and for how long. */
import type { Socket } from 'node:net';
import { DbError } from '../../base/errors.js';

export interface StrangerLimits {
  /** Maximum number of connections. The oldest is closed to admit a new one. */
  max: number;
  /** Time from the first packet to the end of authentication. */
  timeoutMs: number;
}

/** A connection that has not authenticated. If it ends before it has, the reason is reported once. */
export class Stranger {
  private told = false;
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly socket: Socket,
    readonly remote: string,
    limits: StrangerLimits,
    private readonly onRefused: (remote: string, err: DbError) => void,
    private readonly onKnown: () => void,
  ) {
    this.timer = setTimeout(
      () => this.cut(new DbError('NET_TIMEOUT', 'did not authenticate in time')),
      limits.timeoutMs,
    );
  }

  /** Reports the reason; the caller closes the connection. */
  refuse(err: DbError): void {
    if (this.told) return;
    this.told = true;
    this.onRefused(this.remote, err);
  }

  cut(err: DbError): void {
    this.refuse(err);
    this.socket.destroy();
  }

  /** Lifts the limits: the connection has authenticated, or has gone. */
  settle(): void {
    clearTimeout(this.timer);
    this.onKnown();
  }
}

/**
 * All connections of a server that have not authenticated: garbage, slow and hostile ones are bounded here.
 */
export class UnauthenticatedConnections {
  /** By remote address and port, the longest waiting first. */
  private readonly waiting = new Map<string, Stranger>();

  constructor(
    private readonly limits: StrangerLimits,
    private readonly onRefused: (remote: string, err: DbError) => void,
  ) {}

  admit(socket: Socket): Stranger {
    const remote = remoteOf(socket);
    for (const [, eldest] of this.waiting) {
      if (this.waiting.size < this.limits.max) break;
      eldest.cut(new DbError('NET_BUSY', `more than ${this.limits.max} connections wait to authenticate`));
      eldest.settle();
    }
    const stranger: Stranger = new Stranger(socket, remote, this.limits, this.onRefused, () => {
      if (this.waiting.get(remote) === stranger) this.waiting.delete(remote);
    });
    this.waiting.set(remote, stranger);
    socket.once('close', () => stranger.settle());
    return stranger;
  }

  /** Finds the connection behind a TLS socket, by its remote address. */
  at(remote: string): Stranger | undefined {
    return this.waiting.get(remote);
  }
}

export function remoteOf(socket: Socket): string {
  return `${socket.remoteAddress ?? '?'}:${socket.remotePort ?? 0}`;
}
