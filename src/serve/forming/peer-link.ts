/**
 * Requests between the hosts of `aurora serve`, which have only the shared secret: JSON over HTTPS, with a key that is
 * derived from the secret in place of certificates. The handshake proves it both ways, and never sends it.
 */
import { scrypt } from 'node:crypto';
import { once } from 'node:events';
import type { IncomingMessage, RequestListener } from 'node:http';
import https from 'node:https';
import net from 'node:net';
import { promisify } from 'node:util';
import { DbError, errorMessage } from '../../base/errors.js';
import { textOf } from '../../base/stream-text.js';
import { listen } from '../../gateway/gateway.js';
import type { Endpoint } from '../../net/storage-client.js';

/** The only suite, so that no certificate can stand in for the key. TLS 1.3 would allow that. */
const TLS = { ciphers: 'ECDHE-PSK-CHACHA20-POLY1305', minVersion: 'TLSv1.2', maxVersion: 'TLSv1.2' } as const;
const IDENTITY = 'openaurora-peer';
const KEY_BYTES = 32;
const BODY_BYTES_MAX = 1024 * 1024;
const SILENT_MS = 30_000;
const HANDSHAKE_MS = 5000;
const CONNECTIONS_MAX = 256;

/** Answers a request; undefined if the path is unknown. */
export type PeerHandler = (path: string, query: URLSearchParams) => Promise<unknown>;

export class PeerLink {
  private derived: { readonly secret: string; readonly key: Promise<Buffer> } | null = null;

  constructor(private readonly secret: () => string) {}

  /** Returns the function that closes the port. Throws CLUSTER_PORT_IN_USE, GATEWAY_LISTEN. */
  async serve({ host, port }: Endpoint, handle: PeerHandler): Promise<() => void> {
    let key = await this.key();
    const answer: RequestListener = (request, response) => {
      const send = (status: number, body: unknown): void =>
        void response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body));
      const [path = '', query] = (request.url ?? '').split('?', 2);
      handle(path, new URLSearchParams(query)).then(
        (body) => (body === undefined ? send(404, { message: `there is no ${path}` }) : send(200, body)),
        (err: unknown) => send(503, { message: errorMessage(err) }),
      );
    };
    const secure = https.createServer(
      { ...TLS, pskCallback: () => key, handshakeTimeout: HANDSHAKE_MS },
      answer,
    );
    secure.setTimeout(SILENT_MS);
    const sockets = new Set<net.Socket>();
    // The handshake cannot wait for a new key, so that is derived before it begins.
    const server = net.createServer({ pauseOnConnect: true }, (socket) => {
      if (sockets.size >= CONNECTIONS_MAX) [...sockets][0]!.destroy();
      sockets.add(socket);
      socket.on('error', () => socket.destroy()).once('close', () => sockets.delete(socket));
      this.key().then(
        (now) => {
          key = now;
          if (!socket.destroyed) secure.emit('connection', socket);
        },
        (err: Error) => socket.destroy(err),
      );
    });
    await listen(server, host, port, '--peer-port');
    return () => {
      server.close();
      for (const socket of sockets) socket.destroy();
    };
  }

  /** Throws NET_CONNECT, with a message that follows the peer's name. */
  async ask<T>({ host, port }: Endpoint, path: string, timeoutMs: number, stop: AbortSignal): Promise<T> {
    const psk = await this.key();
    const request = https.get({
      ...TLS,
      ...{ pskCallback: () => ({ psk, identity: IDENTITY }) },
      checkServerIdentity: () => undefined,
      host,
      port,
      path,
      agent: false,
    });
    const giveUp = (): void =>
      void request.destroy(Object.assign(new Error('timed out'), { code: 'ETIMEDOUT' }));
    const timer = setTimeout(giveUp, stop.aborted ? 0 : timeoutMs);
    stop.addEventListener('abort', giveUp);
    request.on('error', () => undefined); // after the response has begun, reading it reports the failure
    try {
      const [response] = (await once(request, 'response')) as [IncomingMessage];
      const body = JSON.parse(await textOf(response, BODY_BYTES_MAX)) as unknown;
      if (response.statusCode === 200) return body as T;
      throw new Error((body as { message: string }).message);
    } catch (cause) {
      throw new DbError('NET_CONNECT', problemOf(cause), { cause });
    } finally {
      clearTimeout(timer);
      stop.removeEventListener('abort', giveUp);
    }
  }

  /** A slow hash, because a person may have chosen the secret. */
  private async key(): Promise<Buffer> {
    const secret = this.secret();
    if (this.derived?.secret !== secret)
      this.derived = { secret, key: promisify(scrypt)(secret, IDENTITY, KEY_BYTES) as Promise<Buffer> };
    return this.derived.key;
  }
}

/** Whether the cause of a failed request is the TLS alert for a wrong key. Node.js has no code for it in all versions. */
export function isOtherSecret(cause: unknown): boolean {
  return /bad record mac|decrypt error/i.test(errorMessage(cause));
}

function problemOf(err: unknown): string {
  const { code } = err as NodeJS.ErrnoException;
  const message = errorMessage(err);
  if (isOtherSecret(err)) return 'has another secret';
  if (code === 'ENOTFOUND' || code === 'EAI_AGAIN') return 'has no address';
  if (code === 'EPROTO') return 'is not the peer port of "aurora serve"';
  return code === undefined ? `answers: ${message}` : 'does not answer';
}
