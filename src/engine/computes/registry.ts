/** The registry of a volume's computes on a storage node: the newest heartbeat of each, and its age. */
import { DbError } from '../errors.js';
import type { ComputeHeartbeat, KnownCompute } from './types.js';

/**
 * A replica that is silent for this long is forgotten; the primary is remembered until it has a successor.
 */
const FORGET_MS = 30_000;
/** Upper bound of remembered computes; more would mean a misconfiguration. */
const COMPUTES_MAX = 200;

/** The fields of a heartbeat that do not change with the WAL or with queries. */
const NEWS = ['role', 'state', 'epoch', 'failover', 'checkpointAfter', 'resigned', 'successor'] as const;

interface Known {
  readonly beat: ComputeHeartbeat;
  readonly atMs: number;
  /** The connection that the heartbeat came over. */
  readonly via: unknown;
  connected: boolean;
}

/** One storage node's list of computes, in memory. All times are of one monotonic clock. */
export class ComputeRegistry {
  private readonly known = new Map<string, Known>();

  /** Returns whether the heartbeat reports a change that other computes act on. Throws NODE_BUSY. */
  beat(beat: ComputeHeartbeat, via: unknown, nowMs: number): boolean {
    this.forget(nowMs);
    if (this.known.size >= COMPUTES_MAX && !this.known.has(beat.name))
      throw new DbError('NODE_BUSY', `${COMPUTES_MAX} computes are already registered`);
    const before = this.known.get(beat.name)?.beat;
    this.known.set(beat.name, { beat, atMs: nowMs, via, connected: true });
    return NEWS.some((field) => before?.[field] !== beat[field]);
  }

  /** Marks the computes of a closed connection as disconnected. */
  disconnected(via: unknown): void {
    for (const compute of this.known.values()) if (compute.via === via) compute.connected = false;
  }

  list(nowMs: number): KnownCompute[] {
    this.forget(nowMs);
    return [...this.known.values()].map(({ beat, atMs, connected }) => ({
      ...beat,
      ageMs: Math.round(nowMs - atMs),
      connected,
    }));
  }

  private forget(nowMs: number): void {
    let newest = -1;
    for (const { beat } of this.known.values())
      if (beat.role === 'primary') newest = Math.max(newest, beat.epoch);
    for (const [name, { beat, atMs }] of this.known) {
      if (nowMs - atMs <= FORGET_MS || (beat.role === 'primary' && beat.epoch === newest)) continue;
      this.known.delete(name);
    }
  }
}
