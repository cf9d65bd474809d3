/**
 * The routes of a gateway to branches other than main. A route keeps its volume open on the storage nodes, so
 * it exists only while clients use it. It belongs to one volume: after a reset, the name leads to a new route.
 */
import { errorMessage } from '../base/errors.js';
import { chooseBranch, isOwnServer, type KnownBranch, type Naming } from './branch-choice.js';
import type { VolumeAccess } from './nodes.js';
import { Route, type RouteOptions } from './route.js';
import type { Purpose, Target } from './routing.js';
import type { Refusal } from '../pgwire/startup.js';

/** A route is closed after one to two times this without a client. */
const IDLE_MS = 15_000;

/**
 * How recent a list of branches must be. recent: a moment old, for a client that keeps waiting. here: with all
 * changes that were made on this host. everywhere: with those of other hosts too.
 */
export type Freshness = 'recent' | 'here' | 'everywhere';

/** The cluster's directory, as far as a gateway needs it. */
export interface BranchSource {
  /** The branch of clients that name none. Absent: they are refused. */
  readonly defaultName?: string | undefined;
  list(freshness: Freshness): Promise<readonly KnownBranch[]>;
  access(branch: KnownBranch): VolumeAccess;
  /** The files that may have the certificate of these computes of main; null: of all on this host. */
  certificates(computes: readonly string[] | null): string[];
  /** The ports of the branch's computes on this host. */
  ports(branch: KnownBranch): number[];
}

export class BranchRoutes {
  private readonly routes = new Map<string, { readonly route: Route; usedMs: number }>();
  private readonly timer = setInterval(() => this.closeIdle(), IDLE_MS).unref();
  private isClosed = false;

  constructor(
    private readonly source: BranchSource,
    private readonly main: Route,
    private readonly options: RouteOptions,
  ) {}

  /** Finds the branch that a new client names. */
  async find(namings: readonly Naming[]): Promise<KnownBranch | Refusal> {
    if (namings.length === 0) {
      const text = this.source.defaultName;
      return text === undefined ? chooseBranch([], namings) : this.find([{ by: 'name', text }]);
    }
    const found = chooseBranch(await this.source.list('here'), namings);
    return 'sqlstate' in found ? chooseBranch(await this.source.list('everywhere'), namings) : found;
  }

  /** Finds the branch again for a client that waits. It may have another name and volume by now. */
  async findAgain({ label, name }: KnownBranch): Promise<KnownBranch | Refusal> {
    const found = (await this.source.list('recent')).find((branch) => branch.label === label);
    return found ?? chooseBranch([], [{ by: 'name', text: name }]);
  }

  /** Returns the branch's route, and the server for a new session if there is one. */
  pick(branch: KnownBranch, purpose: Purpose): { route: Route; server: Target | null } {
    const route = branch.isMain ? this.main : this.routeOf(branch);
    const server = route.choose(purpose);
    const isOwn = server && isOwnServer(branch, route.routing, server, () => this.source.ports(branch));
    return { route, server: isOwn ? server : null };
  }

  async close(): Promise<void> {
    this.isClosed = true;
    clearInterval(this.timer);
    await Promise.all([...this.routes.values()].map(({ route }) => route.close()));
  }

  private routeOf(branch: KnownBranch): Route {
    const known = this.routes.get(branch.volumeId);
    const say = (line: string): void => this.options.say(`branch "${branch.name}": ${line}`);
    const route = known?.route ?? new Route(this.source.access(branch), { ...this.options, say });
    this.routes.set(branch.volumeId, { route, usedMs: performance.now() });
    if (!known && !this.isClosed) route.open();
    return route;
  }

  private closeIdle(): void {
    const now = performance.now();
    for (const [volumeId, entry] of this.routes) {
      if (entry.route.isInUse) entry.usedMs = now;
      if (now - entry.usedMs < IDLE_MS) continue;
      this.routes.delete(volumeId);
      entry.route.close().catch((err: unknown) => this.options.say(errorMessage(err)));
    }
  }
}
