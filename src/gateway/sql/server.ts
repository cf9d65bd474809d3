/**
 * The gateway's port for Neon's serverless driver: SQL over HTTP on /sql, and PostgreSQL's protocol over
 * WebSocket on /v2. Every refusal of a query has status 400 and a SQLSTATE. The driver reads no other answer,
 * and no proxy repeats a request because of it.
 */
import { EventEmitter, once } from 'node:events';
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type https from 'node:https';
import type { Socket } from 'node:net';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import type pg from 'pg';
import { WebSocketServer } from 'ws';
import { DbError, errorMessage } from '../../base/errors.js';
import { ValueCounter } from '../../base/json-values.js';
import { fastify } from '../../net/framework.js';
import { within } from '../../base/time/waiting.js';
import { isLoopback } from '../../net/security/tls.js';
import type { Refusal } from '../../pgwire/startup.js';
import type { GatewayCertificate } from '../certificate.js';
import { SOCKET_OPTIONS } from '../session.js';
import { assertNoToken, credentialsInHeaders, credentialsOf } from './credentials.js';
import { CLIENT_GONE, errorAsJson, forClient, malformed, refused, unsupported } from './errors.js';
import { MemoryBudget, type Reservation } from './limits.js';
import { Logins, type Caller, type LoginOptions, type Servers } from './logins.js';
import { offerTls } from './optional-tls.js';
import { REQUEST_HEADERS, VALUES_MAX, workOf } from './request.js';
import { runWork } from './results.js';
import type { ServerSession } from './server-session.js';
import { SessionLimit } from './session-limit.js';
import { Tunnel } from './tunnel.js';

export interface SqlOptions {
  readonly port: number;
  /** Any address may be served without TLS, as in a container whose port is published on loopback. */
  readonly isPlainAllowed?: boolean;
  /** Web pages of other origins are refused. */
  readonly origins: readonly string[];
  /** The most sessions on one branch for HTTP requests. */
  readonly poolSize: number;
  /** The largest request, result and WebSocket message. */
  readonly bytesMax: number;
}

interface ServerOptions extends SqlOptions, LoginOptions {
  /** The gateway's own. With it the port speaks only TLS. */
  readonly certificate: GatewayCertificate | null;
  readonly host: string;
  readonly domain: string | null;
  /** The most requests and WebSockets at once. */
  readonly connectionsMax: number;
}

/** For the TLS handshake, and for a request's headers. */
const HEADERS_MS = 10_000;
/** For receiving a whole request, and for sending an answer. The query's own time is not limited. */
const TRANSFER_MS = 30_000;
/** Number of connections beyond the limit that get an error message; further ones are just closed. */
const REFUSED_MAX = 100;
/** Time that waiting requests get for their error message when the gateway stops. */
const GOODBYE_MS = 1000;
const JSON_TYPE = 'application/json; charset=utf-8';

const TOO_MANY: Refusal = { sqlstate: '53300', message: 'sorry, too many clients already' };
const STOPPING: Refusal = { sqlstate: '57P03', message: 'the gateway is shutting down' };
const NO_ROUTE = 'the available paths are POST /sql, and /v2 for a WebSocket';
const NO_ORIGIN = "this origin is not listed in the gateway's --sql-origin";

export class SqlServer extends EventEmitter<{ left: [] }> {
  private readonly app: FastifyInstance;
  private readonly origins: ReadonlySet<string>;
  private readonly logins: Logins;
  private readonly limit: SessionLimit;
  private readonly memory: MemoryBudget;
  /** The limit of a message is the tunnel's, which can explain it to the client. */
  private readonly webSockets = new WebSocketServer({ noServer: true, clientTracking: false, maxPayload: 0 });
  private readonly tunnelSessions = new Map<string, ServerSession>();
  private readonly sockets = new Set<Socket>();
  /** Number of open requests and WebSockets. */
  private clients = 0;
  private isStopping = false;

  private constructor(
    private readonly options: ServerOptions,
    servers: Servers,
  ) {
    super();
    this.origins = new Set(options.origins.map(originOf));
    this.logins = new Logins(servers, options);
    this.limit = new SessionLimit(options.poolSize, options.waitMs);
    this.memory = new MemoryBudget(options.bytesMax);
    this.app = this.createApp();
  }

  /** Throws USAGE_TLS_REQUIRED, USAGE_GATEWAY. */
  static async create(options: ServerOptions, servers: Servers): Promise<SqlServer> {
    if (options.certificate === null && !options.isPlainAllowed && !isLoopback(options.host))
      throw new DbError(
        'USAGE_TLS_REQUIRED',
        `${options.host} is not a loopback address, and clients send their passwords to --sql-port`,
        { hint: 'Give --ssl-cert and --ssl-key, or listen on 127.0.0.1 behind a proxy that has TLS.' },
      );
    const server = new SqlServer(options, servers);
    await server.app.ready();
    return server;
  }

  /** It does not listen yet. */
  get listener(): Server {
    return this.app.server;
  }

  /** Stops accepting clients. Those that it has continue until `drainMs` have passed, or `hurry` fires. */
  async close(drainMs: number, hurry?: AbortSignal): Promise<void> {
    this.isStopping = true;
    this.listener.close();
    await within(Math.max(drainMs, GOODBYE_MS), hurry ? [hurry] : [], async (enough) => {
      const over = once(enough, 'abort');
      while (this.clients > 0 && !enough.aborted) await Promise.race([once(this, 'left'), over]);
    });
    for (const socket of this.sockets) socket.destroy();
  }

  private createApp(): FastifyInstance {
    const { certificate, connectionsMax } = this.options;
    const { noDelay, keepAlive, keepAliveInitialDelay } = SOCKET_OPTIONS;
    const common = { noDelay, keepAlive, keepAliveInitialDelay, connectionsCheckingInterval: 1000 };
    let shown = certificate?.current;
    const app = fastify({
      ...(shown
        ? { https: { ...common, ...shown.options, handshakeTimeout: HEADERS_MS } }
        : { http: common }),
      requestTimeout: TRANSFER_MS,
      keepAliveTimeout: TRANSFER_MS,
    } as object) as unknown as FastifyInstance;
    const { server } = app;
    server.headersTimeout = HEADERS_MS;
    server.maxConnections = connectionsMax + REFUSED_MAX;
    if (!certificate) offerTls(server, this.options.certificates, HEADERS_MS);
    server.prependListener('connection', (socket: Socket) => {
      this.sockets.add(socket);
      socket.once('close', () => this.sockets.delete(socket));
      const current = certificate?.current;
      if (current && current !== shown) (server as https.Server).setSecureContext(current.options);
      shown = current;
    });
    server.on('upgrade', (request, socket, head) => this.upgrade(request, socket as Socket, head));

    // The driver names no content type. The handler reads the body itself, within the memory that is left.
    app.removeAllContentTypeParsers();
    app.addContentTypeParser('*', (_request, _body, done) => done(null));
    app.addHook('onRequest', async ({ headers: { origin } }, reply) => {
      reply.type(JSON_TYPE).header('cache-control', 'no-store');
      if (origin === undefined) return;
      if (this.origins.has(origin)) reply.header('access-control-allow-origin', origin);
      else await reply.code(403).send({ message: NO_ORIGIN });
    });
    app.setNotFoundHandler((_, reply) => reply.code(404).send({ message: NO_ROUTE }));
    app.setErrorHandler((cause: Error & { statusCode?: number }, _, reply) => {
      const err = (cause.statusCode ?? 500) < 500 ? malformed(cause.message) : this.explain(cause);
      return reply.code(400).type(JSON_TYPE).send(errorAsJson(err));
    });
    app.options('/sql', (_, reply) =>
      reply
        .code(204)
        .header('access-control-allow-methods', 'POST')
        .header('access-control-allow-headers', REQUEST_HEADERS.join(', '))
        .header('access-control-max-age', 600)
        .send(),
    );
    app.post('/sql', (request, reply) => this.query(request, reply));
    return app;
  }

  private async query({ raw, headers, url }: FastifyRequest, reply: FastifyReply): Promise<Buffer> {
    const refusal = this.refusalOfClient();
    if (refusal) {
      reply.header('connection', 'close');
      throw refused(refusal);
    }
    const left = this.track(raw.socket, reply.raw);
    const [received, result] = [this.memory.reserve('request'), this.memory.reserve('result')];
    left.addEventListener('abort', () => result.release());
    try {
      if (headers['neon-request-id']) reply.header('neon-request-id', headers['neon-request-id']);
      if (/\?./.test(url)) throw unsupported('the path /sql has no parameters');
      const credentials = credentialsInHeaders(headers, this.options.domain);
      const work = workOf(headers, await readBody(raw, received, left));
      const caller = await this.logins.identify(credentials, raw.socket, left);
      const { session, endTurn } = await withinConnectTimeout(caller, (one) => this.openSession(one));
      const abandon = (): void => void session.leave(refused(CLIENT_GONE));
      left.addEventListener('abort', abandon);
      try {
        if (left.aborted) throw refused(CLIENT_GONE);
        return await runWork(session, work, result);
      } finally {
        left.removeEventListener('abort', abandon);
        // The client's next request must not meet this session.
        await session.quit();
        endTurn();
      }
    } finally {
      received.release();
      if (!left.aborted) {
        const timer = setTimeout(() => raw.socket.destroy(), TRANSFER_MS);
        left.addEventListener('abort', () => clearTimeout(timer));
      }
    }
  }

  private async openSession(caller: Caller): Promise<{ session: ServerSession; endTurn: () => void }> {
    const endTurn = await this.limit.takeTurn(caller);
    try {
      return { session: await this.logins.open(caller, endTurn), endTurn };
    } catch (err) {
      endTurn();
      throw err;
    }
  }

  private upgrade(request: IncomingMessage, socket: Socket, head: Buffer): void {
    socket.on('error', () => socket.destroy()); // its client has gone
    const { origin, host = '' } = request.headers;
    const [path = '', search] = (request.url ?? '').split('?', 2);
    if (origin !== undefined && !this.origins.has(origin)) return decline(socket, '403 Forbidden', NO_ORIGIN);
    // Recipes for Neon's older tunnel have /v1.
    if (!/^\/v[12]$/.test(path)) return decline(socket, '404 Not Found', NO_ROUTE);
    // With a fixed wsProxy, the driver sends its connection string's host as "address". It is only a name here.
    const parameters = new URLSearchParams(search);
    const named = (parameters.get('address') ?? host).replace(/:\d+$/, '');
    const refusal = this.refusalOfClient();
    this.webSockets.handleUpgrade(request, socket, head, (ws) => {
      if (!refusal) this.track(socket);
      const tunnel = new Tunnel(ws, socket, this.memory.reserve('request'), {
        sessions: this.tunnelSessions,
        explain: (err) => this.explain(err),
        logIn: async (startup, password, left) => {
          if (refusal) throw refused(refusal);
          assertNoToken(request.headers);
          if ([...parameters.keys()].some((name, i) => name !== 'address' || i > 0))
            throw unsupported(`the path ${path} has only the parameter "address"`);
          const credentials = credentialsOf(startup, password, named, this.options.domain);
          return this.logins.open(await this.logins.identify(credentials, socket, left));
        },
      });
      void tunnel.serve();
    });
  }

  private refusalOfClient(): Refusal | null {
    return this.isStopping ? STOPPING : this.clients >= this.options.connectionsMax ? TOO_MANY : null;
  }

  /** Counts a client until it has its answer or has gone. The signal fires then. */
  private track(socket: Socket, response?: ServerResponse): AbortSignal {
    const leaving = new AbortController();
    const onLeft = (): void => {
      if (leaving.signal.aborted) return;
      socket.off('close', onLeft);
      this.clients--;
      leaving.abort(CLIENT_GONE);
      this.emit('left');
    };
    this.clients++;
    // A response that waits behind another on its connection is not told when that closes.
    socket.setMaxListeners(0).once('close', onLeft);
    response?.once('close', onLeft);
    if (socket.destroyed) onLeft();
    return leaving.signal;
  }

  private explain(err: unknown): pg.DatabaseError {
    return forClient(err, () => this.options.say(`a client of the SQL port failed: ${errorMessage(err)}`));
  }
}

/** Runs `open` for a caller that counts as gone when its connect_timeout is over. */
function withinConnectTimeout<T>(caller: Caller, open: (caller: Caller) => Promise<T>): Promise<T> {
  const { timeoutMs } = caller.credentials;
  if (timeoutMs === undefined) return open(caller);
  const late = {
    sqlstate: '57P03',
    message: `no session within the connect_timeout of ${timeoutMs / 1000} s`,
  };
  return within(timeoutMs, [caller.left], (left) =>
    open({ ...caller, left }).catch((err: unknown) => Promise.reject(left.aborted ? refused(late) : err)),
  );
}

/** Throws USAGE_GATEWAY. */
function originOf(text: string): string {
  const url = URL.canParse(text) ? new URL(text) : null;
  if (url && url.href === `${url.origin}/` && !text.includes('*')) return url.origin;
  throw new DbError('USAGE_GATEWAY', `--sql-origin "${text}" is not an origin`, {
    hint: 'Give a scheme, a host and perhaps a port, such as https://app.example.org or http://localhost:3000.',
  });
}

function decline(socket: Socket, status: string, message: string): void {
  socket.write(`HTTP/1.1 ${status}\r\nconnection: close\r\ncontent-type: ${JSON_TYPE}\r\n\r\n`);
  socket.write(JSON.stringify({ message }));
  socket.destroySoon();
}

/** After a refusal the rest is read and dropped, because a client that is still sending would miss the answer. */
function readBody(request: IncomingMessage, memory: Reservation, left: AbortSignal): Promise<string> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    const values = new ValueCounter();
    let bytes = 0;
    const fail = (refusal: Refusal): void => {
      request.off('data', onData).off('end', onEnd).resume();
      chunks.length = 0;
      reject(refused(refusal));
    };
    const onData = (chunk: Buffer): void => {
      bytes += chunk.length;
      values.push(chunk);
      const refusal = memory.hold(bytes, chunks.push(chunk));
      if (refusal) fail(refusal);
      else if (values.count > VALUES_MAX)
        fail({ sqlstate: '54000', message: `the request has more than ${VALUES_MAX} values` });
    };
    const onGone = (): void => fail(CLIENT_GONE);
    const onEnd = (): void => {
      left.removeEventListener('abort', onGone);
      resolve(Buffer.concat(chunks.splice(0)).toString());
    };
    request.on('data', onData).on('end', onEnd);
    left.addEventListener('abort', onGone);
    if (left.aborted) onGone();
  });
}
