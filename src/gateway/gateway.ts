/**
 * The gateway: accepts clients on a port for writers and a port for readers, and forwards their bytes to the
 * right compute. It has no state, so any number of gateways may run.
 */
import { EventEmitter, once, setMaxListeners } from 'node:events';
import net from 'node:net';
import type { Server, Socket } from 'node:net';
import { DbError, errorMessage } from '../base/errors.js';
import { listenOn } from '../net/listen.js';
import { within } from '../base/time/waiting.js';
import { announce, type Announcement } from './announcement.js';
import { namingsInHost, namingsInStartup, type KnownBranch, type Startup } from './branch-choice.js';
import { BranchRoutes, type BranchSource } from './branch-routes.js';
import type { CertificateSource, GatewayCertificate } from './certificate.js';
import { Client } from './client.js';
import { greet } from './encryption.js';
import { beginLogin } from './md5-login.js';
import type { StorageNodes, VolumeAccess } from './nodes.js';
import { originOf, type Origin } from './origin.js';
import { reach } from './reach.js';
import { Route, type RouteOptions } from './route.js';
import type { Purpose, Routing, Target } from './routing.js';
import { ServerCertificate } from './server-certificate.js';
import { passOn, sendCancel, sessionsOf, SOCKET_OPTIONS, type Session } from './session.js';
import type { SqlOptions, SqlServer } from './sql/server.js';
import { causeOfFailure, isUnmet, UnmetRules, type GatewayRefusal, type LoginError } from './unmet-rules.js';
import { forwardingKey } from '../pgwire/forwarding.js';
import { FOLLOWING_REFUSAL } from '../engine/computes/types.js';
import { ASLEEP_STATE } from '../pgwire/ping.js';
import { KeyFinder, keyOfCancel, type Refusal } from '../pgwire/startup.js';

/** The options of a gateway that serves all branches. */
export interface AllBranches {
  readonly source: BranchSource;
  /** Null: clients are shown that of main's PostgreSQL, if it has one. */
  readonly certificate: GatewayCertificate | null;
  /** Host names below this one name branches; null: none do. */
  readonly domain: string | null;
  /** Absent: there is no port for SQL over HTTP and WebSocket. */
  readonly sql?: SqlOptions | undefined;
  /** Absent: the URLs that the cluster hands out do not lead to this gateway. */
  readonly announce?: Pick<Announcement, 'advertise'> & { readonly runDir: string };
}

export interface GatewayOptions extends RouteOptions {
  readonly access: VolumeAccess;
  /** Address to listen on. */
  readonly host: string;
  readonly port: number;
  readonly readPort: number;
  /** How long a client waits while there is no server for it. */
  readonly waitMs: number;
  /** Maximum number of clients, waiting ones included. */
  readonly connectionsMax: number;
  /** Absent: all clients go to the volume of `access`. With it, that volume is main. */
  readonly branches?: AllBranches | undefined;
}

/** Time limit for a client's first packet: PostgreSQL's own default (authentication_timeout). */
const OPENING_MS = 60_000;
/** Pause before a server that could not be reached is tried again. */
const RETRY_MS = 100;
const CANCEL_MS = 5000;
/** Time that clients without a session get to disconnect when the gateway stops. */
const GOODBYE_MS = 1000;
/** Number of clients beyond the limit that get an error message; further ones are just disconnected. */
const REFUSED_MAX = 100;

const TOO_MANY: Refusal = { sqlstate: '53300', message: 'sorry, too many clients already' };
const STOPPING: Refusal = { sqlstate: '57P03', message: 'the gateway is shutting down' };
const NO_SERVER: Readonly<Record<Purpose, Refusal>> = {
  write: { sqlstate: '57P03', message: 'the cluster has no primary at present' },
  read: { sqlstate: '57P03', message: 'the cluster has no server for reading at present' },
};

const MALFORMED: Refusal = { sqlstate: '08P01', message: 'invalid startup packet layout' };

/** With this SQLSTATE, a client that has a list of hosts tries the next. */
function following(source: string): Refusal {
  const hint = 'Write to that server, or connect to the port for readers.';
  return { sqlstate: '57P03', message: `${FOLLOWING_REFUSAL} ${source}`, hint };
}

function noServerOf({ name, isMain }: KnownBranch, purpose: Purpose): Refusal {
  if (isMain) return NO_SERVER[purpose];
  return {
    sqlstate: '57P03',
    message: `branch "${name}" has no ${purpose === 'write' ? 'primary' : 'server for reading'} at present`,
    hint: 'A gateway wakes a branch that is asleep, but does not start one that is stopped.',
  };
}

/** A route, with its server for a client if it has one. */
interface Picked {
  readonly route: Route;
  readonly server: Target | null;
}

interface Connected extends Picked {
  readonly server: Target;
  readonly socket: Socket;
  readonly origin: Origin;
}

interface GatewayEvents {
  /** A session has ended, or a client has gone. */
  left: [];
  /** A client has connected to the port for this purpose. */
  accepted: [Purpose];
  /** A client's bytes are passed on to a server from now on. */
  routed: [Purpose];
  /** A client gets no session. */
  refused: [Refusal];
  /** A client has waited for this many seconds, with or without success, because there was no server for it. */
  waited: [Purpose, number];
  /** A client was disconnected because of an error in the gateway. */
  dropped: [];
  /** The list of reasons has changed for which the gateway could not honour a server's rules. */
  unmet: [GatewayRefusal[]];
}

/** One running gateway. */
export class Gateway extends EventEmitter<GatewayEvents> {
  private readonly route: Route;
  private readonly branchRoutes: BranchRoutes | null;
  private readonly certificates: CertificateSource;
  private readonly unmet: UnmetRules;
  private readonly key: string;
  private readonly servers: net.Server[] = [];
  private sqlServer: SqlServer | null = null;
  private readonly clients = new Set<Socket>();
  private readonly sessions = new Set<Session>();
  private waiting = 0;
  /** Servers of the sessions whose keys were seen. */
  private readonly keys = new Map<string, Target>();
  /** Fires when new sessions are no longer accepted. */
  private readonly stopping = new AbortController();

  private constructor(private readonly options: GatewayOptions) {
    super();
    setMaxListeners(0, this.stopping.signal); // each client that waits listens
    this.route = new Route(options.access, options);
    this.branchRoutes = options.branches
      ? new BranchRoutes(options.branches.source, this.route, options)
      : null;
    this.certificates =
      options.branches?.certificate ?? new ServerCertificate(() => this.certificateFiles(), options.say);
    this.unmet = new UnmetRules(options.say, (all) => this.emit('unmet', all));
    this.key = forwardingKey(options.access.secret);
  }

  /**
   * Returns when it listens; the storage nodes may still be unknown. Throws CLUSTER_PORT_IN_USE,
   * GATEWAY_LISTEN, USAGE_TLS_REQUIRED.
   */
  static async start(options: GatewayOptions): Promise<Gateway> {
    const gateway = new Gateway(options);
    try {
      for (const [purpose, port, flag] of [
        ['write', options.port, '--port'],
        ['read', options.readPort, '--read-port'],
      ] as const) {
        const server = net.createServer(SOCKET_OPTIONS, (socket) => gateway.accept(socket, purpose));
        await listen(server, options.host, port, flag);
        gateway.servers.push(server);
      }
      if (options.branches?.sql) await gateway.serveSql(options.branches, options.branches.sql);
    } catch (err) {
      for (const server of gateway.servers) server.close();
      await gateway.closeRoutes();
      throw err;
    }
    gateway.route.open();
    gateway.announce();
    return gateway;
  }

  get routing(): Routing {
    return this.route.routing;
  }

  /** Those of main, or of the only branch that it serves. */
  get nodes(): Pick<StorageNodes, 'ownProblems' | 'answering' | 'readQuorum'> {
    return this.route.nodes;
  }

  /** The HTTP server of the SQL port; null without one. */
  get sqlListener(): Server | null {
    return this.sqlServer?.listener ?? null;
  }

  /** Number of clients that are waiting for a server. */
  get waitingCount(): number {
    return this.waiting;
  }

  get isStopping(): boolean {
    return this.stopping.signal.aborted;
  }

  /** Numbers of open sessions, by purpose. */
  get sessionCounts(): Readonly<Record<Purpose, number>> {
    const count = (purpose: Purpose): number =>
      [...this.sessions].filter((s) => s.purpose === purpose).length;
    return { write: count('write'), read: count('read') };
  }

  /**
   * Resolves when `signal` fires. Rejects when every storage node refuses us (NET_AUTH, NET_TLS_* and
   * others).
   */
  async untilStopped(signal: AbortSignal): Promise<void> {
    if (signal.aborted) return;
    await new Promise<void>((resolve, reject) => {
      signal.addEventListener('abort', () => resolve(), { once: true });
      this.route.nodes.once('refused', reject);
    });
  }

  /** Stops accepting clients. Sessions continue until they end, `drainMs` have passed, or `hurry` fires. */
  async close(drainMs: number, hurry?: AbortSignal): Promise<void> {
    this.stopping.abort();
    for (const server of this.servers) server.close();
    const sqlClosed = this.sqlServer?.close(drainMs, hurry);
    if (this.sessions.size > 0)
      this.options.say(`${sessionsOf(this.sessions.size)} may continue for ${drainMs / 1000} s`);
    await within(drainMs, hurry ? [hurry] : [], (enough) => this.untilEmpty(this.sessions, enough));
    for (const session of this.sessions) session.end();
    // Waiting clients are getting their error message.
    await within(GOODBYE_MS, [], (enough) => this.untilEmpty(this.clients, enough));
    for (const client of this.clients) client.destroy();
    await sqlClosed;
    await this.closeRoutes();
  }

  private certificateFiles(): string[] {
    const { writer, readers } = this.routing;
    const names = writer && [writer, ...readers].map(({ name }) => name);
    return this.options.branches?.source.certificates(names) ?? [];
  }

  /** The announcement lasts while new sessions are accepted. */
  private announce(): void {
    const { host, branches, say } = this.options;
    if (!branches?.announce) return;
    const { runDir, advertise } = branches.announce;
    const listen = { host, port: (this.servers[0]!.address() as net.AddressInfo).port };
    try {
      const hasSqlPort = branches.sql !== undefined;
      const withdraw = announce(runDir, {
        listen,
        advertise,
        domain: branches.domain,
        hasSqlPort,
      });
      this.stopping.signal.addEventListener('abort', withdraw);
    } catch (err) {
      say(`the URLs of branches do not lead to this gateway: ${errorMessage(err)}`);
    }
  }

  private async serveSql({ certificate, domain }: AllBranches, sql: SqlOptions): Promise<void> {
    const { SqlServer } = await import('./sql/server.js'); // it loads the HTTP framework
    const { host, waitMs, connectionsMax, say } = this.options;
    const routes = this.branchRoutes!;
    const server = await SqlServer.create(
      { ...sql, host, waitMs, connectionsMax, say, certificate, certificates: this.certificates, domain },
      {
        routes,
        onFailure: (origin, socket, error) => this.explainFailure(origin, socket, error),
        connect: async (branch, origin, left) =>
          (await this.findServer(left, 'write', origin, async () => {
            const now = await routes.findAgain(branch);
            return 'sqlstate' in now ? now : routes.pick(now, 'write');
          })) ?? noServerOf(branch, 'write'),
      },
    );
    await listen(server.listener, host, sql.port, '--sql-port');
    this.sqlServer = server;
  }

  private async closeRoutes(): Promise<void> {
    await Promise.all([this.route.close(), this.branchRoutes?.close()]);
  }

  private async untilEmpty(set: { readonly size: number }, enough: AbortSignal): Promise<void> {
    while (set.size > 0 && !enough.aborted) await next(this, 'left', enough);
  }

  private accept(socket: Socket, purpose: Purpose): void {
    socket.on('error', () => socket.destroy()); // its client has gone; 'close' follows
    this.emit('accepted', purpose);
    if (this.clients.size >= this.options.connectionsMax + REFUSED_MAX) {
      this.emit('refused', TOO_MANY);
      socket.destroy();
      return;
    }
    this.clients.add(socket);
    socket.once('close', () => {
      this.clients.delete(socket);
      this.emit('left');
    });
    const client = new Client(socket);
    const serving = this.branchRoutes
      ? this.serveByName(client, purpose, this.branchRoutes)
      : this.serve(client, purpose);
    serving.catch((err: unknown) => {
      this.emit('dropped');
      this.options.say(`a client was dropped: ${errorMessage(err)}`);
      socket.destroy();
    });
  }

  private async serve(client: Client, purpose: Purpose): Promise<void> {
    const tooMany = this.clients.size > this.options.connectionsMax;
    const opening = await client.opening(OPENING_MS);
    if (opening === null) {
      client.socket.destroy();
      return;
    }
    // A cancel request is accepted even over the limit, because it may free a connection.
    if (opening.kind === 'cancel') return this.cancel(client, purpose, opening.packet);
    if (tooMany) return this.refuse(client, TOO_MANY);
    const { route } = this;
    const origin = originOf(client.socket, null);
    if (origin === null) return void client.socket.destroy();
    const found = await this.findServer(
      client.left,
      purpose,
      { ...origin, packet: opening.packet },
      async () => ({
        route,
        server: route.choose(purpose),
      }),
    );
    if (found === null || 'sqlstate' in found) return this.refuse(client, found ?? NO_SERVER[purpose]);
    await this.converse(client, purpose, found, client.handOn());
  }

  /** Serves a client of a gateway for all branches. */
  private async serveByName(accepted: Client, purpose: Purpose, routes: BranchRoutes): Promise<void> {
    const { domain } = this.options.branches!;
    const tooMany = this.clients.size > this.options.connectionsMax;
    const greeted = await greet(accepted, this.certificates, OPENING_MS);
    if (greeted === null) {
      accepted.socket.destroy();
      return;
    }
    const { client, opening, certificate, serverName, wasDeclined } = greeted;
    if (opening.kind === 'cancel') return this.cancel(client, purpose, opening.packet);
    if (tooMany) return this.refuse(client, TOO_MANY);
    const startup = namingsInStartup(opening.packet);
    if (startup === null) return this.refuse(client, MALFORMED);
    const named = await routes.find([...namingsInHost(serverName, domain), ...startup.namings]);
    if ('sqlstate' in named) return this.refuse(client, named);
    const peer = originOf(client.socket, certificate);
    if (peer === null) return void client.socket.destroy();
    const origin = { ...peer, wasDeclined, packet: opening.packet };
    const found = await this.findServer(client.left, purpose, origin, async (isFirst) => {
      const branch = isFirst ? named : await routes.findAgain(named);
      return 'sqlstate' in branch ? branch : routes.pick(branch, purpose);
    });
    if (found === null || 'sqlstate' in found)
      return this.refuse(client, found ?? noServerOf(named, purpose));
    const rest = client.handOn().subarray(opening.packet.length);
    await this.converse(client, purpose, found, rest, startup);
  }

  private refuse(client: Client, refusal: Refusal): Promise<void> {
    // A sleeping compute's answer to a health check has the form of an error.
    if (!client.left.aborted && refusal.sqlstate !== ASLEEP_STATE) this.emit('refused', refusal);
    return client.refuse(refusal, OPENING_MS);
  }

  /**
   * Connects to the server that `pick` names, which is asked before each attempt.
   * Null: no server was available in time, or the client has gone.
   */
  private findServer(
    left: AbortSignal,
    purpose: Purpose,
    origin: Origin,
    pick: (isFirst: boolean) => Promise<Picked | Refusal>,
  ): Promise<Connected | Refusal | null> {
    const ends = [left, this.stopping.signal];
    const noted = (refusal: Refusal): Refusal => {
      if (isUnmet(refusal)) this.unmet.note(refusal, origin.address);
      return refusal;
    };
    return within(this.options.waitMs, ends, async (over) => {
      for (let isFirst = true; !over.aborted; isFirst = false) {
        const picked = await pick(isFirst);
        if ('sqlstate' in picked) return picked;
        const { route, server } = picked;
        const { source } = route.routing;
        if (purpose === 'write' && source !== undefined) return following(source);
        route.waiting++;
        try {
          const socket = server && (await reach({ route, server, purpose, origin, key: this.key }, ends));
          if (socket) return 'sqlstate' in socket ? noted(socket) : { route, server, socket, origin };
          await this.waitForRouting(route, purpose, over);
        } finally {
          route.waiting--;
        }
      }
      return this.isStopping ? STOPPING : null;
    });
  }

  /** Reports it if the gateway is the reason why a server has refused a login. */
  private explainFailure({ address, tls }: Origin, toServer: Socket, error: LoginError): void {
    const cause = causeOfFailure(error, { client: tls !== null, server: 'encrypted' in toServer });
    if (cause) this.unmet.note(cause, address);
  }

  private async waitForRouting(route: Route, purpose: Purpose, over: AbortSignal): Promise<void> {
    const begunMs = performance.now();
    this.waiting++;
    try {
      await within(RETRY_MS, [over], (signal) => next(route, 'routing', signal));
    } finally {
      this.waiting--;
      this.emit('waited', purpose, (performance.now() - begunMs) / 1000);
    }
  }

  /** `first`: the client's bytes so far, after `startup` if the gateway has read that. */
  private async converse(
    client: Client,
    purpose: Purpose,
    found: Connected,
    first: Buffer,
    startup?: Startup,
  ): Promise<void> {
    const { route, server, socket, origin } = found;
    const session: Session = {
      purpose,
      server,
      end: () => {
        client.socket.destroy();
        socket.destroy();
      },
    };
    const finder = new KeyFinder();
    const findKey = (chunk: Buffer): void => {
      if (!finder.push(chunk)) return;
      socket.off('data', findKey);
      if (finder.key !== null) this.keys.set(finder.key, server);
      const [code, routine, message] = ['C', 'R', 'M'].map((field) => finder.error?.get(field));
      this.explainFailure(origin, socket, { code, routine, message });
    };
    for (const sessions of [this.sessions, route.sessions]) sessions.add(session);
    this.emit('routed', purpose);
    try {
      route.silence.asked(session);
      if (startup) socket.write(startup.packet);
      const begun = startup?.renamedRole
        ? await beginLogin(client.socket, socket, startup.renamedRole, first)
        : { toClient: Buffer.alloc(0), toServer: first };
      if (begun === null) {
        socket.destroy();
        return client.socket.destroySoon();
      }
      socket.on('data', findKey);
      if (begun.toClient.length > 0) {
        findKey(begun.toClient);
        client.socket.write(begun.toClient);
        route.silence.answered(session);
      }
      const passing = passOn(client.socket, socket, begun.toServer);
      client.socket.on('data', () => route.silence.asked(session));
      socket.on('data', () => route.silence.answered(session));
      await passing;
    } finally {
      route.silence.ended(session);
      for (const sessions of [this.sessions, route.sessions]) sessions.delete(session);
      if (finder.key !== null) this.keys.delete(finder.key);
      this.emit('left');
    }
  }

  /**
   * Sends a cancel request to the server of its session. If the key was not seen, because the session is
   * encrypted or came through another gateway, it goes to every possible server: the others ignore an unknown
   * key. A gateway for all branches drops it instead, because the request names no branch.
   */
  private async cancel(client: Client, purpose: Purpose, request: Buffer): Promise<void> {
    const known = this.keys.get(keyOfCancel(request));
    const { writer, readers } = this.route.routing;
    const inUse = [...this.sessions].filter((s) => s.purpose === purpose).map((s) => s.server);
    const guessed = purpose === 'write' && writer ? [writer] : [...readers, ...inUse];
    const possible = known ? [known] : this.branchRoutes ? [] : guessed;
    const servers = new Map(possible.map((server) => [server.name, server]));
    const sent = await Promise.allSettled(
      [...servers.values()].map((server) => sendCancel(server, request, CANCEL_MS)),
    );
    for (const { reason } of sent.filter((one) => one.status === 'rejected'))
      this.options.say(`a cancel request was not delivered: ${errorMessage(reason)}`);
    client.socket.destroySoon();
  }
}

/** Waits for an event, or until `signal` fires. */
async function next(emitter: Gateway | Route, event: 'left' | 'routing', signal: AbortSignal): Promise<void> {
  await once(emitter, event, { signal }).catch((err: unknown) => {
    if (!signal.aborted) throw err;
  });
}

/**
 * Listens on a port. `flag`: the option that chooses another one, for the hint. Throws CLUSTER_PORT_IN_USE,
 * GATEWAY_LISTEN.
 */
export async function listen(server: Server, host: string, port: number, flag: string): Promise<void> {
  await listenOn(server, { port, host }, (cause) =>
    cause.code === 'EADDRINUSE'
      ? new DbError('CLUSTER_PORT_IN_USE', `port ${port} on ${host} is already in use`, {
          hint: `Choose another port with ${flag}.`,
          cause,
        })
      : new DbError('GATEWAY_LISTEN', `could not listen on ${host} port ${port}: ${cause.message}`, {
          reaction: 'usage',
          cause,
        }),
  );
}
