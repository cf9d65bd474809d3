/**
 * The gateway: accepts clients on a port for writers and a port for readers, and forwards their bytes to the
 * right compute. It has no state, so any number of gateways may run.
 */
import { EventEmitter, once, setMaxListeners } from 'node:events';
import net from 'node:net';
import type { Server, Socket } from 'node:net';
import { DEFAULT_FAILOVER_TIMES } from '../engine/computes/policy.js';
import { DbError, errorMessage, isDbError } from '../engine/errors.js';
import {
  endOf,
  NOWHERE,
  onlyTo,
  pickReader,
  routingOf,
  type BalancingPolicy,
  type Purpose,
  type Routing,
  type Target,
} from './routing.js';
import { Client, type Refusal } from './client.js';
import { StorageNodes, type VolumeAccess } from './nodes.js';
import { connectTo, passOn, sendCancel, SOCKET_OPTIONS, within, type Session } from './session.js';
import { SilenceWatch } from './silence.js';
import { KeyFinder, keyOfCancel } from './startup.js';

export interface GatewayOptions {
  readonly access: VolumeAccess;
  /** Address to listen on. */
  readonly host: string;
  readonly port: number;
  readonly readPort: number;
  /** How long a client waits while there is no server for it. */
  readonly waitMs: number;
  /** Replicas that are further behind get no new sessions. */
  readonly lagMsMax: number;
  /** Maximum number of clients, waiting ones included. */
  readonly connectionsMax: number;
  /** The policy that chooses a reader for a client; default: the reader with the fewest sessions. */
  readonly balance?: BalancingPolicy | undefined;
  /** Prints a line for the operator. */
  readonly say: (line: string) => void;
}

/** Time limit for a client's first packet: PostgreSQL's own default (authentication_timeout). */
const OPENING_MS = 60_000;
const CONNECT_MS = 3000;
/** Pause before a server that could not be reached is tried again. */
const RETRY_MS = 100;
const CANCEL_MS = 5000;
/** Time that clients without a session get to disconnect when the gateway stops. */
const GOODBYE_MS = 1000;
/** Silence of the storage nodes is reported after this time. */
const BLIND_MS = 5000;
/** Number of clients beyond the limit that get an error message; further ones are just disconnected. */
const REFUSED_MAX = 100;

const TOO_MANY: Refusal = { sqlstate: '53300', message: 'sorry, too many clients already' };
const STOPPING: Refusal = { sqlstate: '57P03', message: 'the gateway is shutting down' };
const NO_SERVER: Readonly<Record<Purpose, Refusal>> = {
  write: { sqlstate: '57P03', message: 'the cluster has no primary at present' },
  read: { sqlstate: '57P03', message: 'the cluster has no server for reading at present' },
};

interface GatewayEvents {
  /** Servers have changed, or may have. */
  routing: [];
  /** A session has ended, or a client has gone. */
  left: [];
}

/** One running gateway. */
export class Gateway extends EventEmitter<GatewayEvents> {
  private readonly nodes: StorageNodes;
  private readonly servers: net.Server[] = [];
  private readonly clients = new Set<Socket>();
  private readonly sessions = new Set<Session>();
  /** Servers of the sessions whose keys were seen. */
  private readonly keys = new Map<string, Target>();
  /** Fires when new sessions are no longer accepted. */
  private readonly stopping = new AbortController();
  private readonly silence = new SilenceWatch(({ name, host }, waiting) => {
    for (const session of waiting) session.end();
    this.options.say(`${sessionsOf(waiting.length)} on ${name} ended: its host ${host} does not answer`);
  });
  private current: Routing = NOWHERE;
  /** The last time that a read quorum of storage nodes answered, and whether its absence was reported. */
  private answeredMs = performance.now();
  private isBlind = false;
  private lookupProblem = '';

  private constructor(private readonly options: GatewayOptions) {
    super();
    setMaxListeners(0, this, this.stopping.signal); // each client that waits listens
    this.nodes = new StorageNodes(options.access);
    this.nodes.on('update', () => {
      this.reroute();
      this.nodes
        .followBranch(this.clients.size > this.sessions.size)
        .catch((err: unknown) => this.reportLookup(errorMessage(err)));
    });
  }

  /**
   * Returns when it listens; the storage nodes may still be unknown. Throws CLUSTER_PORT_IN_USE,
   * GATEWAY_LISTEN.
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
    } catch (err) {
      for (const server of gateway.servers) server.close();
      gateway.silence.close();
      throw err;
    }
    gateway.nodes.open();
    return gateway;
  }

  get routing(): Routing {
    return this.current;
  }

  get ownNodeProblems(): string[] {
    return this.nodes.ownProblems;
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
      this.nodes.once('refused', reject);
    });
  }

  /** Stops accepting clients. Sessions continue until they end, `drainMs` have passed, or `hurry` fires. */
  async close(drainMs: number, hurry?: AbortSignal): Promise<void> {
    this.stopping.abort();
    for (const server of this.servers) server.close();
    if (this.sessions.size > 0)
      this.options.say(`${sessionsOf(this.sessions.size)} may continue for ${drainMs / 1000} s`);
    await within(drainMs, hurry ? [hurry] : [], (enough) => this.untilEmpty(this.sessions, enough));
    for (const session of this.sessions) session.end();
    // Waiting clients are getting their error message.
    await within(GOODBYE_MS, [], (enough) => this.untilEmpty(this.clients, enough));
    for (const client of this.clients) client.destroy();
    this.silence.close();
    await this.nodes.close();
  }

  private async untilEmpty(set: { readonly size: number }, enough: AbortSignal): Promise<void> {
    while (set.size > 0 && !enough.aborted) await this.next('left', enough);
  }

  /** Waits for an event, or until `signal` fires. */
  private async next(event: keyof GatewayEvents, signal: AbortSignal): Promise<void> {
    await once(this, event, { signal }).catch((err: unknown) => {
      if (!signal.aborted) throw err;
    });
  }

  private reportLookup(problem: string): void {
    if (problem !== this.lookupProblem) this.options.say(`could not look up the branch: ${problem}`);
    this.lookupProblem = problem;
  }

  /** Reports when too few storage nodes answer for routing, and when enough do again. */
  private checkNodes(): void {
    const { answering, readQuorum } = this.nodes;
    const now = performance.now();
    if (answering >= readQuorum) {
      if (this.isBlind) this.options.say('the storage nodes answer again');
      this.answeredMs = now;
      this.isBlind = false;
    } else if (!this.isBlind && now - this.answeredMs > BLIND_MS) {
      this.isBlind = true;
      const why = this.nodes.problem === null ? '' : ` (${this.nodes.problem})`;
      const places = this.current.writer === null ? 'clients wait' : 'clients go where they went before';
      this.options.say(`${answering} storage nodes answer, ${readQuorum} are needed${why}: ${places}`);
    }
  }

  /** Computes the routing again, and ends the sessions that must not continue. */
  private reroute(): void {
    this.checkNodes();
    const { lagMsMax, say } = this.options;
    const rules = { readQuorum: this.nodes.readQuorum, lagMsMax, times: DEFAULT_FAILOVER_TIMES };
    const before = this.current;
    const reports = this.nodes.reports();
    const isUnknown =
      reports.length >= rules.readQuorum && reports.every(({ view }) => view.computes.length === 0);
    const sleeper = isUnknown && before.writer === null ? this.options.access.sleeper?.() : null;
    this.current = sleeper ? onlyTo(sleeper) : routingOf(reports, rules, before);
    const { writer, readers } = this.current;
    const place = (target: Target | null): string =>
      target ? `${target.name} at ${target.host}:${target.port}` : 'no server';
    if (place(writer) !== place(before.writer)) say(`writers go to ${place(writer)}`);
    const places = (targets: readonly Target[]): string =>
      targets.map(place).sort().join(', ') || 'no server';
    if (places(readers) !== places(before.readers)) say(`readers go to ${places(readers)}`);
    const ended = new Map<string, number>();
    for (const session of this.sessions) {
      const reason = endOf({ purpose: session.purpose, server: session.server.name }, this.current);
      if (reason === null) continue;
      session.end();
      const what = `on ${session.server.name} ended: ${reason}`;
      ended.set(what, (ended.get(what) ?? 0) + 1);
    }
    for (const [what, count] of ended) say(`${sessionsOf(count)} ${what}`);
    this.emit('routing');
  }

  private accept(socket: Socket, purpose: Purpose): void {
    socket.on('error', () => socket.destroy()); // its client has gone; 'close' follows
    if (this.clients.size >= this.options.connectionsMax + REFUSED_MAX) {
      socket.destroy();
      return;
    }
    this.clients.add(socket);
    socket.once('close', () => {
      this.clients.delete(socket);
      this.emit('left');
    });
    this.serve(new Client(socket), purpose).catch((err: unknown) => {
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
    if (tooMany) return client.refuse(TOO_MANY, OPENING_MS);
    const found = await this.findServer(client, purpose);
    if (found === null) {
      await client.refuse(this.isStopping ? STOPPING : NO_SERVER[purpose], OPENING_MS);
      return;
    }
    await this.converse(client, purpose, found.server, found.socket);
  }

  /** Connects to the right server. Null: no server was available in time, or the client has gone. */
  private findServer(client: Client, purpose: Purpose): Promise<{ server: Target; socket: Socket } | null> {
    return within(this.options.waitMs, [client.left, this.stopping.signal], async (over) => {
      while (!over.aborted) {
        const server = this.choose(purpose);
        try {
          if (server) return { server, socket: await connectTo(server, CONNECT_MS, over) };
        } catch (err) {
          if (!isDbError(err, 'GATEWAY_CONNECT')) throw err;
          // The server has most likely just ended, and the storage nodes will soon report that.
        }
        await within(RETRY_MS, [over], (signal) => this.next('routing', signal));
      }
      return null;
    });
  }

  private choose(purpose: Purpose): Target | null {
    const { writer, readers } = this.current;
    if (purpose === 'write') return writer;
    const sessions = (name: string): number =>
      [...this.sessions].filter((s) => s.server.name === name).length;
    return pickReader(readers, sessions, this.options.balance);
  }

  private async converse(client: Client, purpose: Purpose, server: Target, socket: Socket): Promise<void> {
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
    };
    socket.on('data', findKey);
    this.sessions.add(session);
    try {
      const passing = passOn(client.socket, socket, client.handOn());
      this.silence.asked(session);
      client.socket.on('data', () => this.silence.asked(session));
      socket.on('data', () => this.silence.answered(session));
      await passing;
    } finally {
      this.silence.ended(session);
      this.sessions.delete(session);
      if (finder.key !== null) this.keys.delete(finder.key);
      this.emit('left');
    }
  }

  /**
   * Sends a cancel request to the server of its session. If the key was not seen, because the session is
   * encrypted or came through another gateway, it goes to every possible server: the others ignore an unknown
   * key.
   */
  private async cancel(client: Client, purpose: Purpose, request: Buffer): Promise<void> {
    const known = this.keys.get(keyOfCancel(request));
    const { writer, readers } = this.current;
    const inUse = [...this.sessions].filter((s) => s.purpose === purpose).map((s) => s.server);
    const possible = known ? [known] : purpose === 'write' && writer ? [writer] : [...readers, ...inUse];
    const servers = new Map(possible.map((server) => [server.name, server]));
    const sent = await Promise.allSettled(
      [...servers.values()].map((server) => sendCancel(server, request, CANCEL_MS)),
    );
    for (const { reason } of sent.filter((one) => one.status === 'rejected'))
      this.options.say(`a cancel request was not delivered: ${errorMessage(reason)}`);
    client.socket.destroySoon();
  }
}

function sessionsOf(count: number): string {
  return `${count} session${count === 1 ? '' : 's'}`;
}

/**
 * Listens on a port. `flag`: the option that chooses another one, for the hint. Throws CLUSTER_PORT_IN_USE,
 * GATEWAY_LISTEN.
 */
export async function listen(server: Server, host: string, port: number, flag: string): Promise<void> {
  await new Promise<void>((resolve, reject) => {
    server.once('error', (cause: NodeJS.ErrnoException) => {
      reject(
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
    });
    server.listen(port, host, () => resolve());
  });
}
