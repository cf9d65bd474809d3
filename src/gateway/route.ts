/** A gateway's route to one volume: where its computes are, and the sessions on them. */
import { EventEmitter, setMaxListeners } from 'node:events';
import { DEFAULT_FAILOVER_TIMES } from '../engine/computes/policy.js';
import { errorMessage } from '../base/errors.js';
import { StorageNodes, type VolumeAccess } from './nodes.js';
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
import { sessionsOf, type Session } from './session.js';
import { SilenceWatch } from './silence.js';

export interface RouteOptions {
  /** Replicas that are further behind get no new sessions. */
  readonly lagMsMax: number;
  /** The policy that chooses a reader for a client; default: the reader with the fewest sessions. */
  readonly balance?: BalancingPolicy | undefined;
  /** Prints a line for the operator. */
  readonly say: (line: string) => void;
}

/** Silence of the storage nodes is reported after this time. */
const BLIND_MS = 5000;

interface RouteEvents {
  /** Servers have changed, or may have. */
  routing: [];
}

export class Route extends EventEmitter<RouteEvents> {
  readonly nodes: StorageNodes;
  readonly sessions = new Set<Session>();
  /** Number of clients that are waiting for a server, or connecting to one. */
  waiting = 0;
  readonly silence = new SilenceWatch(({ name, host }, waiting) => {
    for (const session of waiting) session.end();
    this.options.say(`${sessionsOf(waiting.length)} on ${name} ended: its host ${host} does not answer`);
  });
  private current: Routing = NOWHERE;
  /** The last time that a read quorum of storage nodes answered, and whether its absence was reported. */
  private answeredMs = performance.now();
  private isBlind = false;
  private lookupProblem = '';

  constructor(
    private readonly access: VolumeAccess,
    private readonly options: RouteOptions,
  ) {
    super();
    setMaxListeners(0, this); // each client that waits listens
    this.nodes = new StorageNodes(access);
    this.nodes.on('update', () => {
      this.reroute();
      this.nodes.syncBranch(this.waiting > 0).catch((err: unknown) => this.reportLookup(errorMessage(err)));
    });
  }

  get routing(): Routing {
    return this.current;
  }

  get isInUse(): boolean {
    return this.waiting + this.sessions.size > 0;
  }

  open(): void {
    this.nodes.open();
  }

  async close(): Promise<void> {
    this.silence.close();
    await this.nodes.close();
  }

  /** Returns the server for a new session; null while there is none. */
  choose(purpose: Purpose): Target | null {
    if (this.nodes.hasBecomeMain) return null;
    const { writer, readers } = this.current;
    if (purpose === 'write') return writer;
    const sessions = (name: string): number =>
      [...this.sessions].filter((s) => s.server.name === name).length;
    return pickReader(readers, sessions, this.options.balance) ?? writer;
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
    const sleeper = isUnknown && before.writer === null ? this.access.sleeper?.() : null;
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
}
