/** The leases that computes and tools hold on a storage node's history. */
import { DbError } from '../../../base/errors.js';
import { lsn, type Lsn } from '../../../engine/lsn.js';

/** A reader's claim on history: a compute's, or that of a long-running tool. */
export interface Lease {
  readonly name: string;
  /** The oldest LSN that its holder may read at. */
  readonly lsn: Lsn;
  /**
   * Set for a point-in-time reader. It needs pages but no WAL, has a known end, and is ended first when the
   * disk is nearly full.
   */
  readonly past?: PointInTimeClaim | undefined;
}

export interface PointInTimeClaim {
  /** A label for status output, such as "psql --as-of". */
  readonly purpose: string;
  /** The lease ends after this time, even if it is renewed. */
  readonly leftMs: number;
}

interface Held {
  readonly name: string;
  readonly lsn: Lsn;
  readonly renewedAtMs: number;
  readonly past: { readonly purpose: string; readonly endsAtMs: number } | null;
}

/** Upper bound on the leases held at once. */
const LEASES_MAX = 1000;
const NAME_LENGTH_MAX = 200;

/**
 * Leases on history: the horizon does not pass the lowest. They live in memory, so after a start nothing is
 * removed until all holders have had time to renew theirs. A holder that is dead or unreachable loses its
 * lease by expiry.
 */
export class Leases {
  private readonly held = new Map<string, Held>();

  /** `begunMs`: when the node started, by the same monotonic clock as all `nowMs`; -Infinity if no lease can have been lost. */
  constructor(
    readonly ttlMs: number,
    private begunMs: number,
  ) {}

  /**
   * Takes or renews a lease. It may move either way, but history that is gone already does not come back.
   * Throws USAGE_LEASE.
   */
  renew({ name, lsn: at, past }: Lease, nowMs: number): void {
    this.expire(nowMs);
    if (name === '' || name.length > NAME_LENGTH_MAX)
      throw new DbError('USAGE_LEASE', `a lease needs a name of 1 to ${NAME_LENGTH_MAX} characters`);
    if (past && (past.purpose.length > NAME_LENGTH_MAX || past.leftMs <= 0))
      throw new DbError(
        'USAGE_LEASE',
        `a point-in-time lease needs time left, and a purpose of at most ${NAME_LENGTH_MAX} characters`,
      );
    if (this.held.size >= LEASES_MAX && !this.held.has(name))
      throw new DbError('USAGE_LEASE', `there are ${LEASES_MAX} leases already`);
    const claim = past ? { purpose: past.purpose, endsAtMs: nowMs + past.leftMs } : null;
    this.held.set(name, { name, lsn: at, renewedAtMs: nowMs, past: claim });
  }

  release(name: string): void {
    this.held.delete(name);
  }

  /** Ends the point-in-time leases, and returns their names. */
  endPointInTime(): string[] {
    const ended = [...this.held.values()].filter(({ past }) => past !== null).map(({ name }) => name);
    for (const name of ended) this.held.delete(name);
    return ended;
  }

  /**
   * Returns the lowest LSN held; Infinity without leases. Returns 0 (nothing can be removed) until holders
   * have had time to come back after the start. `withLog`: counts only the leases that need WAL too.
   */
  lowest(nowMs: number, withLog = false): number {
    if (this.isWaiting(nowMs)) return lsn(0);
    this.expire(nowMs);
    const counted = [...this.held.values()].filter(({ past }) => !withLog || past === null);
    return Math.min(Infinity, ...counted.map((lease) => lease.lsn));
  }

  /** Whether holders may still come back to renew a lease that the start has lost. */
  isWaiting(nowMs: number): boolean {
    return nowMs - this.begunMs < this.ttlMs;
  }

  stopWaiting(): void {
    this.begunMs = -Infinity;
  }

  list(nowMs: number): (Lease & { ageMs: number })[] {
    this.expire(nowMs);
    return [...this.held.values()].map(({ name, lsn: at, renewedAtMs, past }) => ({
      name,
      lsn: at,
      ageMs: Math.round(nowMs - renewedAtMs),
      ...(past && { past: { purpose: past.purpose, leftMs: Math.round(past.endsAtMs - nowMs) } }),
    }));
  }

  private expire(nowMs: number): void {
    for (const { name, renewedAtMs, past } of this.held.values())
      if (nowMs - renewedAtMs > this.ttlMs || (past && nowMs > past.endsAtMs)) this.held.delete(name);
  }
}
