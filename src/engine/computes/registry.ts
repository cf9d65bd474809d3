/** The registry of a volume's computes on a storage node: the newest heartbeat of each, and its age. */
import { DbError } from '../../base/errors.js';
import type { ComputeHeartbeat, KnownCompute } from './types.js';

/**
 * A replica that is silent for this long is forgotten; the primary is remembered until it has a successor.
 */
const FORGET_MS = 30_000;
/** Upper bound of remembered computes; more would mean a misconfiguration. */
const COMPUTES_MAX = 200;

/** The fields of a heartbeat that do not change with the WAL or with queries. */
const SIGNIFICANT_FIELDS = [
  'role',
  'state',
  'epoch',
  'failover',
  'checkpointAfter',
  'resigned',
  'successor',
] as const;

interface Known {
  readonly heartbeat: ComputeHeartbeat;
  readonly atMs: number;
  /** The connection that the heartbeat came over. */
  readonly via: unknown;
  connected: boolean;
}

/** One storage node's list of computes, in memory. All times are of one monotonic clock. */
export class ComputeRegistry {
  private readonly known = new Map<string, Known>();

  /** Returns whether the heartbeat reports a change that other computes act on. Throws NODE_BUSY. */
  heartbeat(heartbeat: ComputeHeartbeat, via: unknown, nowMs: number): boolean {
    this.forget(nowMs);
    if (this.known.size >= COMPUTES_MAX && !this.known.has(heartbeat.name))
      throw new DbError('NODE_BUSY', `${COMPUTES_MAX} computes are already registered`);
    const before = this.known.get(heartbeat.name)?.heartbeat;
    this.known.set(heartbeat.name, { heartbeat, atMs: nowMs, via, connected: true });
    return SIGNIFICANT_FIELDS.some((field) => before?.[field] !== heartbeat[field]);
  }

  /** Marks the computes of a closed connection as disconnected. */
  disconnected(via: unknown): void {
    for (const compute of this.known.values()) if (compute.via === via) compute.connected = false;
  }

  list(nowMs: number): KnownCompute[] {
    this.forget(nowMs);
    return [...this.known.values()].map(({ heartbeat, atMs, connected }) => ({
      ...heartbeat,
      ageMs: Math.round(nowMs - atMs),
      connected,
    }));
  }

  private forget(nowMs: number): void {
    let newest = -1;
    for (const { heartbeat } of this.known.values())
      if (heartbeat.role === 'primary') newest = Math.max(newest, heartbeat.epoch);
    for (const [name, { heartbeat, atMs }] of this.known) {
      if (nowMs - atMs <= FORGET_MS || (heartbeat.role === 'primary' && heartbeat.epoch === newest)) continue;
      this.known.delete(name);
    }
  }
}
