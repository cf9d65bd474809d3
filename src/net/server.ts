/**
 * The port of a storage node: accepts connections, authenticates the clients, and hands over their sessions.
 */
import {
  createServer as createHttpServer,
  type IncomingMessage,
  type Server as HttpServer,
  type ServerResponse,
} from 'node:http';
import { createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { createServer as createTlsServer, type Server as TlsServer, type TLSSocket } from 'node:tls';
import { WebSocketServer, type WebSocket } from 'ws';
import { DbError, errorMessage } from '../base/errors.js';
import {
  NONCE_BYTES,
  handshakeMac,
  isName,
  isRole,
  newNonce,
  sameMac,
  type Handshake,
} from './security/auth.js';
import { Connection, type KeepAlive } from './connection.js';
import { CHANNEL_MAGIC, TICKET_ID_BYTES } from './append-channel.js';
import { listenOn } from './listen.js';
import * as m from './messages.js';
import type { Role } from './node-status.js';
import { UnauthenticatedConnections, remoteOf, type Stranger } from './security/unauthenticated.js';
import { channelOf, identitiesOf, identityError, type TlsCredentials } from './security/tls.js';

/** An authenticated connection as the server sees it. */
export interface Session {
  readonly connection: Connection;
  readonly volumeId: string;
  readonly role: Role;
  readonly clientId: string;
  readonly remote: string;
}

export interface FrameServerOptions {
  host: string;
  /** 0 = any free port. */
  port: number;
  secret: Buffer;
  nodeId: string;
  /** If set, only TLS is accepted, and only from clients with a certificate of the cluster. */
  tls?: TlsCredentials | null;
  /** HTTP on the same port (metrics, health). */
  onHttp(request: IncomingMessage, response: ServerResponse): void;
  /**
   * With TLS and while there are invitations, clients without a certificate get HTTP, and nothing else.
   * Absent: they are refused.
   */
  hasInvitations?(): boolean;
  onGuest?(request: IncomingMessage, response: ServerResponse): void;
  /**
   * Hands over an authenticated session. The client may send once this has returned or resolved, which can
   * take as long as opening a volume. Throws NET_WRONG_VOLUME for a volume that is not served here.
   */
  onSession(session: Session): Promise<void> | void;
  /**
   * Takes over the socket of an append channel (append-channel.ts). False, or absent: there is no such
   * ticket.
   */
  onChannel?(ticketId: Buffer, socket: Socket): boolean;
  /** Called once for each connection that was refused or failed before it became a session. */
  onRefused(remote: string, err: DbError): void;
  /** The files of a renewed certificate are not usable; the old one stays. */
  onTlsProblem?(err: unknown): void;
  /** From the first packet to the end of the handshake. */
  handshakeTimeoutMs?: number;
  keepAlive?: KeepAlive;
}

const DEFAULT_KEEP_ALIVE: KeepAlive = { pingMs: 2000, deadMs: 15_000 };
const HANDSHAKE_TIMEOUT_MS = 5000;
/** The oldest unauthenticated connection is closed to admit a new one. */
const UNAUTHENTICATED_MAX = 256;
/** First byte of every TLS connection: a handshake record. No HTTP request begins with it. */
const TLS_HANDSHAKE = 0x16;

/**
 * The listening end: WebSocket and HTTP on one port, within TLS when there is a certificate. Nothing reaches
 * `onSession` before it has proved the cluster secret, and nothing is parsed as HTTP before its certificate
 * was checked, except for guests.
 */
export class FrameServer {
  private readonly listener: Server;
  private readonly http: HttpServer;
  private readonly tls: TlsServer | null = null;
  private tlsGeneration = 0;
  private readonly wss = new WebSocketServer({
    noServer: true,
    perMessageDeflate: false,
    maxPayload: m.FRAME_BYTES_MAX,
  });
  private readonly sockets = new Set<Socket>();
  private readonly unauthenticated: UnauthenticatedConnections;
  /** UnauthenticatedConnections by the socket that HTTP is spoken on: the TLS one where there is TLS. */
  private readonly strangerOf = new WeakMap<Duplex, Stranger>();
  /** TLS connections without a certificate, let in because there are invitations. */
  private readonly guests = new WeakSet<Duplex>();
  private draining = false;

  constructor(private readonly options: FrameServerOptions) {
    const limits = {
      max: UNAUTHENTICATED_MAX,
      timeoutMs: options.handshakeTimeoutMs ?? HANDSHAKE_TIMEOUT_MS,
    };
    this.unauthenticated = new UnauthenticatedConnections(limits, (remote, err) =>
      options.onRefused(remote, err),
    );
    this.listener = createServer({ noDelay: true }, (socket) => this.accept(socket));
    this.http = createHttpServer((request, response) => {
      response.setHeader('connection', 'close'); // one scrape per connection: an idle one would count as unauthenticated
      if (this.guests.has(request.socket)) options.onGuest?.(request, response);
      else options.onHttp(request, response);
    });
    this.http.on('upgrade', (request, socket, head) => this.upgrade(request, socket, head));
    this.http.on('clientError', (err: NodeJS.ErrnoException & { rawPacket?: Buffer }, socket) => {
      const coded =
        err.rawPacket?.[0] === TLS_HANDSHAKE
          ? new DbError('NET_TLS_NOT_SPOKEN', 'a TLS connection, but this node has no certificate')
          : new DbError('NET_BAD_HTTP', err.message, { cause: err });
      this.strangerOf.get(socket)?.refuse(coded);
      if (socket.writable) answer(socket, 400, coded.code, 'not a request');
      else socket.destroy();
    });
    this.wss.on('wsClientError', (err, socket) => {
      this.strangerOf.get(socket)?.refuse(new DbError('NET_BAD_HTTP', err.message, { cause: err }));
      answer(socket, 400, 'NET_BAD_HTTP', 'not a WebSocket');
    });
    if (options.tls) this.tls = this.tlsServer(options.tls);
  }

  /** Resolves with the port. Throws NET_PORT_IN_USE, NET_LISTEN. */
  async listen(): Promise<number> {
    const { host, port } = this.options;
    await listenOn(this.listener, { port, host }, (err) =>
      err.code === 'EADDRINUSE'
        ? new DbError('NET_PORT_IN_USE', `port ${port} on ${host} is already in use`, {
            reaction: 'usage',
            hint: 'Stop the program that holds it or choose another port.',
          })
        : new DbError('NET_LISTEN', `cannot listen on ${host}:${port}: ${err.message}`, {
            reaction: 'usage',
            cause: err,
          }),
    );
    return (this.listener.address() as AddressInfo).port;
  }

  /** Stops accepting; connections stay until closeAll(). */
  drain(): void {
    if (!this.draining) this.listener.close();
    this.draining = true;
  }

  /** Closes all remaining connections. */
  async closeAll(): Promise<void> {
    this.drain();
    for (const client of this.wss.clients) client.terminate();
    // Not the listener's 'close': that may be over while its last sockets are still closing.
    await Promise.all(
      [...this.sockets].map((socket) => new Promise((resolve) => socket.once('close', resolve).destroy())),
    );
  }

  private accept(socket: Socket): void {
    this.sockets.add(socket);
    socket.on('close', () => this.sockets.delete(socket));
    socket.on('error', () => socket.destroy()); // the layers above get the error themselves
    const stranger = this.unauthenticated.admit(socket);
    socket.once('data', (bytes: Buffer) => {
      if (bytes[0] === CHANNEL_MAGIC[0]) return this.acceptChannel(socket, stranger, bytes);
      if (this.tls) return this.acceptTls(socket, stranger, this.tls, bytes);
      socket.pause().unshift(bytes);
      this.speakHttp(socket, stranger);
      socket.resume();
    });
  }

  /** A preface is one small write, so it arrives in one piece. */
  private acceptChannel(socket: Socket, stranger: Stranger, preface: Buffer): void {
    const id = preface.subarray(CHANNEL_MAGIC.length);
    const isWhole =
      id.length === TICKET_ID_BYTES && CHANNEL_MAGIC.equals(preface.subarray(0, CHANNEL_MAGIC.length));
    if (isWhole && !this.draining && this.options.onChannel?.(id, socket)) stranger.settle();
    else stranger.cut(new DbError('NET_AUTH', 'an append channel without a valid ticket'));
  }

  private speakHttp(socket: Socket, stranger: Stranger): void {
    this.strangerOf.set(socket, stranger);
    this.http.emit('connection', socket);
  }

  /** Checks the first byte, so that a plain-text client gets a plain-text refusal. */
  private acceptTls(socket: Socket, stranger: Stranger, tls: TlsServer, bytes: Buffer): void {
    if (bytes[0] !== TLS_HANDSHAKE) {
      stranger.refuse(new DbError('NET_TLS_REQUIRED', 'plain text where only TLS is spoken'));
      answer(socket, 426, 'NET_TLS_REQUIRED', 'only TLS is spoken here');
      return;
    }
    socket.pause().unshift(bytes);
    this.renewed(tls);
    tls.emit('connection', socket);
  }

  private tlsServer(credentials: TlsCredentials): TlsServer {
    const { options } = this;
    // Certificates are checked below rather than by the library, which would close the connection without
    // telling either side why.
    const server = createTlsServer({
      ...credentials.context,
      requestCert: true,
      rejectUnauthorized: false,
      handshakeTimeout: options.handshakeTimeoutMs ?? HANDSHAKE_TIMEOUT_MS,
    });
    server.on('tlsClientError', (err, socket) => {
      this.unauthenticated
        .at(remoteOf(socket))
        ?.refuse(new DbError('NET_TLS_FAILED', `TLS: ${err.message}`, { cause: err }));
      socket.destroy();
    });
    server.on('secureConnection', (socket) => {
      const stranger = this.unauthenticated.at(remoteOf(socket));
      if (!stranger) return void socket.destroy(); // gone meanwhile
      socket.on('error', () => socket.destroy());
      const isGuest = hasNoCertificate(socket) && options.onGuest && options.hasInvitations?.();
      if (isGuest) this.guests.add(socket);
      const refusal = isGuest ? null : memberError(socket);
      if (refusal === null) return this.speakHttp(socket, stranger);
      stranger.refuse(refusal);
      answer(socket, 403, refusal.code, refusal.message);
    });
    return server;
  }

  /** A certificate that was renewed on disk is used from here on. */
  private renewed(server: TlsServer): void {
    const credentials = this.options.tls!;
    try {
      credentials.refresh();
      if (credentials.generation === this.tlsGeneration) return;
      this.tlsGeneration = credentials.generation;
      server.setSecureContext(credentials.context);
    } catch (err) {
      this.options.onTlsProblem?.(err);
    }
  }

  private upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    const stranger = this.strangerOf.get(socket);
    if (stranger && this.guests.has(socket)) {
      stranger.refuse(new DbError('NET_TLS_CERTIFICATE', 'a guest may only ask for its invitation'));
      answer(socket, 403, 'NET_TLS_CERTIFICATE', 'the client has no certificate');
      return;
    }
    if (!stranger || this.draining) {
      stranger?.refuse(new DbError('NET_BUSY', 'the node is stopping'));
      answer(socket, 503, 'NET_BUSY', 'the node is stopping');
      return;
    }
    this.wss.handleUpgrade(request, socket, head, (ws) => {
      this.handshake(ws, socket as Socket, stranger).catch((err: unknown) => {
        stranger.refuse(
          err instanceof DbError ? err : new DbError('NET_PROTOCOL', errorMessage(err), { cause: err }),
        );
      });
    });
  }

  private async handshake(ws: WebSocket, socket: Socket, stranger: Stranger): Promise<void> {
    const { options } = this;
    const { remote } = stranger;
    const connection = new Connection(ws, remote, options.keepAlive ?? DEFAULT_KEEP_ALIVE, socket);
    const limit = m.HANDSHAKE_BYTES_MAX + socket.bytesRead;
    const meter = (): void => {
      // The frame limit is for authenticated peers. Until then a client gets a few kilobytes of memory, not
      // megabytes.
      if (socket.bytesRead > limit)
        connection.destroy(new DbError('NET_FRAME_TOO_LONG', 'too many bytes before authentication'));
    };
    socket.on('data', meter);
    const closed = new Promise<never>((_, reject) =>
      connection.once('close', (err) =>
        reject(err ?? new DbError('NET_CLOSED', 'closed during the handshake')),
      ),
    );
    closed.catch(() => undefined); // raced below
    const next = (): Promise<m.Frame> =>
      Promise.race([new Promise<m.Frame>((resolve) => connection.once('frame', resolve)), closed]);
    try {
      const hello = await next();
      if (!m.isFrameOf(hello, m.Hello)) throw unexpected(hello);
      const about = this.checkedHello(
        hello.body,
        this.tls ? channelOf(socket as TLSSocket) : Buffer.alloc(0),
      );
      connection.send(m.Challenge, { nodeId: options.nodeId, nonce: about.nodeNonce });
      const proof = await next();
      if (!m.isFrameOf(proof, m.Authenticate)) throw unexpected(proof);
      if (!sameMac(proof.body.mac, handshakeMac(options.secret, 'client', about)))
        throw new DbError('NET_AUTH', 'authentication failed: wrong cluster secret', { reaction: 'usage' });
      if (this.tls) requireIdentity(socket as TLSSocket, about);
      stranger.settle();
      // The session listens before the client may speak.
      const { volumeId, role, clientId } = about;
      await Promise.race([options.onSession({ connection, volumeId, role, clientId, remote }), closed]);
      connection.send(m.Welcome, { mac: handshakeMac(options.secret, 'node', about) });
    } catch (err) {
      connection.fail(err);
      connection.close(err instanceof DbError ? err : null);
      throw err;
    } finally {
      socket.off('data', meter);
    }
  }

  private checkedHello(hello: m.BodyOf<typeof m.Hello>, channel: Buffer): Handshake {
    const { volumeId, role, clientId, nodeId: wantedId, nonce } = hello;
    const { nodeId } = this.options;
    if (!isRole(role) || nonce.length !== NONCE_BYTES || ![volumeId, clientId, wantedId].every(isName))
      throw new DbError('NET_PROTOCOL', 'malformed Hello');
    // Checked before any proof: a proof meant for another node must not be made here. The node's id is no
    // secret, since Challenge has it.
    if (wantedId !== '' && wantedId !== nodeId)
      throw new DbError('NET_WRONG_NODE', `this is node ${nodeId}, not ${wantedId}`);
    return {
      volumeId,
      role,
      clientId,
      wantedId,
      nodeId,
      clientNonce: Buffer.from(nonce),
      nodeNonce: newNonce(),
      channel,
    };
  }
}

/** Without a certificate Node.js returns an empty object, although the type promises one. */
function hasNoCertificate(socket: TLSSocket): boolean {
  return Object.keys(socket.getPeerCertificate() ?? {}).length === 0;
}

/** Null when the certificate is one of the cluster's. */
function memberError(socket: TLSSocket): DbError | null {
  const certificate = socket.getPeerCertificate();
  if (!socket.authorized) {
    // Typed as an error, it is OpenSSL's name for the reason.
    const reason = hasNoCertificate(socket) ? 'there is none' : String(socket.authorizationError);
    return new DbError('NET_TLS_CERTIFICATE', `the client's certificate is not valid here: ${reason}`);
  }
  return identitiesOf(certificate).length > 0
    ? null
    : new DbError('NET_TLS_IDENTITY', "the client's certificate names no member of this cluster");
}

/**
 * A node's certificate is valid for that node only, a compute's for that compute; tools have the least
 * rights, and any certificate will do.
 */
function requireIdentity(socket: TLSSocket, { role, clientId }: Handshake): void {
  if (role === 'tool') return;
  const kind = role === 'peer' ? 'node' : 'compute';
  const err = identityError(socket.getPeerCertificate(), `${kind}:${clientId}`, `${kind} ${clientId}`);
  if (err) throw err;
}

export function wrongVolume(volumeId: string): DbError {
  return new DbError('NET_WRONG_VOLUME', `this node belongs to a volume other than ${volumeId}`, {
    reaction: 'usage',
  });
}

function unexpected(frame: m.Frame): DbError {
  return new DbError('NET_PROTOCOL', `unexpected ${frame.message.name} before authentication`);
}

const REASONS: Readonly<Record<number, string>> = {
  400: 'Bad Request',
  403: 'Forbidden',
  426: 'Upgrade Required',
  503: 'Service Unavailable',
};

/** Refuses a connection with an HTTP status and ends it; dial.ts reads the code from the header. */
function answer(socket: Duplex, status: number, code: string, message: string): void {
  const body = `${JSON.stringify({ error: { code, message } })}\n`;
  const head = `HTTP/1.1 ${status} ${REASONS[status]}\r\nConnection: close\r\nContent-Type: application/json\r\nX-Aurora-Code: ${code}\r\nContent-Length: ${Buffer.byteLength(body)}\r\n\r\n`;
  socket.end(head + body, () => socket.destroy());
}
