/**
 * Connections between a client and a server: connecting, forwarding bytes, cancel requests, and time limits
 * for these.
 */
import net from 'node:net';
import type { Socket } from 'node:net';
import { DbError } from '../base/errors.js';
import type { Purpose, Target } from './routing.js';

/** Idle time after which TCP probes whether a connection is alive; Node.js gives up 10 s later. */
const KEEP_ALIVE_MS = 5000;
/** Time that a client gets to close its half after the server has closed. */
const LINGER_MS = 5000;
/** Options of both sides' sockets: either may end its half first, and small packets do not wait. */
export const SOCKET_OPTIONS = {
  allowHalfOpen: true,
  noDelay: true,
  keepAlive: true,
  keepAliveInitialDelay: KEEP_ALIVE_MS,
} as const;

/** A client whose bytes are being forwarded. */
export interface Session {
  readonly purpose: Purpose;
  readonly server: Target;
  /** Ends both connections at once. */
  end(): void;
}

export function sessionsOf(count: number): string {
  return `${count} session${count === 1 ? '' : 's'}`;
}

/** Connects to a server. Throws GATEWAY_CONNECT: refused, not reached in time, or `signal` fired. */
export async function connectTo(
  { name, host, port }: Target,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<Socket> {
  const socket = net.connect({ host, port, ...SOCKET_OPTIONS });
  const failed = (why: string, cause?: Error): DbError =>
    new DbError('GATEWAY_CONNECT', `could not connect to ${name} at ${host}:${port}: ${why}`, {
      reaction: 'retry',
      ...(cause && { cause }),
    });
  let giveUp: () => void = () => undefined;
  let timer: NodeJS.Timeout | undefined;
  try {
    await new Promise<void>((resolve, reject) => {
      giveUp = () => reject(failed('no longer needed'));
      timer = setTimeout(() => reject(failed(`no answer within ${timeoutMs} ms`)), timeoutMs);
      socket.once('connect', resolve);
      // Later errors are followed by 'close', which is handled instead.
      socket.on('error', (cause) => reject(failed(cause.message, cause)));
      signal.addEventListener('abort', giveUp, { once: true });
      if (signal.aborted) giveUp();
    });
    return socket;
  } catch (err) {
    socket.destroy();
    throw err;
  } finally {
    clearTimeout(timer);
    signal.removeEventListener('abort', giveUp);
  }
}

/**
 * Forwards bytes in both directions until both sides have ended. `pipe` waits for the slower side, and
 * propagates a half-close. If one connection breaks, the other is closed too.
 */
export async function passOn(client: Socket, server: Socket, first: Buffer): Promise<void> {
  const closed = (socket: Socket, other: Socket): Promise<void> =>
    new Promise((resolve) => {
      const done = (): void => {
        // After an orderly close, bytes on their way to the other side still arrive.
        if (socket.readableEnded) other.destroySoon();
        else other.destroy();
        resolve();
      };
      if (socket.destroyed) done();
      else socket.once('close', done);
    });
  const ended = Promise.all([closed(client, server), closed(server, client)]);
  // A server that has closed its half is gone, and the client has all its bytes. An idle client might not
  // close for hours.
  client.once('finish', () => client.setTimeout(LINGER_MS, () => client.destroy()));
  if (first.length > 0) server.write(first);
  client.pipe(server);
  server.pipe(client);
  await ended;
}

/** Forwards a cancel request. Returns when the server has handled it, or cannot be reached. */
export async function sendCancel(server: Target, request: Buffer, timeoutMs: number): Promise<void> {
  const signal = AbortSignal.timeout(timeoutMs);
  const socket = await connectTo(server, timeoutMs, signal);
  await new Promise<void>((resolve) => {
    socket.once('close', () => resolve());
    socket.setTimeout(timeoutMs, () => socket.destroy());
    socket.resume();
    socket.write(request);
    socket.once('end', () => socket.end());
  });
}
