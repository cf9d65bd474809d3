/**
 * Detects that a primary is isolated. While it cannot reach the storage nodes, another compute may replace
 * it.
 */
import { FRESH_MS } from '../../engine/computes/policy.js';
import { DbError } from '../../base/errors.js';
import type { Cancel } from '../../base/time/clock.js';
import { knownQuorum, type RunContext } from '../run/context.js';
import type { Beacon } from './beacon.js';

const CHECK_MS = 500;
/**
 * The interval in idle mode, which a compute enters only while all nodes answer and no replica can take over.
 */
const IDLE_MS = 60_000;

/** The error code that ends the run of a primary that was isolated for too long. */
export const ALONE = 'QUORUM_ALONE';

/**
 * Calls `onAlone` once, when no read quorum of storage nodes has been reached for `failover.aloneMs`. Until
 * then commits wait, and resume when the nodes are back. They wait indefinitely if no other compute can have
 * taken over: when no replica is allowed to, or when the nodes' hosts answer that no node is running there,
 * since such nodes take part in no election.
 */
export class IsolationWatch {
  private readonly stopChecks: Cancel;
  private aloneMs = 0;
  private checkedMs: number;
  private hasSuccessors = false;

  constructor(
    private readonly context: Pick<RunContext, 'config' | 'links'>,
    private readonly beacon: Pick<Beacon, 'reports' | 'computes' | 'on' | 'off'>,
    private readonly onAlone: (reason: DbError) => void,
    /** Milliseconds of a monotonic clock. */
    private readonly now: () => number = () => performance.now(),
  ) {
    this.checkedMs = now();
    this.stopChecks = context.links.pace.every(CHECK_MS, IDLE_MS, () => this.check());
    beacon.on('update', this.onUpdate);
  }

  close(): void {
    this.stopChecks();
    this.beacon.off('update', this.onUpdate);
  }

  check(): void {
    // Time during which this process was suspended says nothing about the network.
    this.aloneMs += Math.min(this.now() - this.checkedMs, 2 * CHECK_MS);
    this.checkedMs = this.now();
    const { config, links } = this.context;
    const { voters, readQuorum } = knownQuorum(this.context);
    const answering = this.beacon.reports().filter(({ sinceMs }) => sinceMs <= FRESH_MS);
    const heard = new Set(answering.map(({ nodeId }) => nodeId));
    const reached = voters.filter((id) => heard.has(id) || links.isDown(id)).length;
    if (reached >= readQuorum) this.aloneMs = 0;
    const { aloneMs: timeoutMs } = config.failover;
    // The last answers were fresh until now.
    if (timeoutMs === 0 || FRESH_MS + this.aloneMs < timeoutMs || !this.hasSuccessors) return;
    this.close();
    this.onAlone(
      new DbError(
        ALONE,
        `${reached} of ${voters.length} storage nodes were reached in the last ${timeoutMs / 1000} s, ${readQuorum} are needed: another compute may be the primary by now, so all sessions are ended`,
        { hint: 'Check the network between this host and the storage nodes.' },
      ),
    );
  }

  private readonly onUpdate = (): void => {
    this.hasSuccessors = this.beacon.computes().some((c) => c.role === 'replica' && c.failover);
  };
}
