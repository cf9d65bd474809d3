/** Counts the attempts that have had trouble, and says when a table that was left out is tried again. */
import { backoffMs } from '../../base/backoff.js';
import { mayLeaveOut, type Trouble } from '../../engine/copies/table-positions.js';

/** Copies that fail take at most one part in so many of the time, since the stream waits for them. */
const SHARE = 10;
/** A copy that fails sooner is simply tried with each change of the schema. */
const CHEAP_MS = 2000;
const PAUSE_MS_MIN = 1000;
const PAUSE_MS_MAX = 300_000;

export class Retries {
  /** When to try again although the source's catalogs have not changed, by performance.now(). */
  dueMs = Infinity;
  private count = 0;
  private sinceMs: number | null = null;
  private readonly postponed = new Map<number, { trouble: Trouble; untilMs: number }>();

  /** Counts an attempt. Returns whether main may be declared consistent. `named`: what it has left out so far. */
  accepts(troubles: readonly Trouble[], named: readonly Trouble[]): boolean {
    const now = performance.now();
    this.count = troubles.length > 0 ? this.count + 1 : 0;
    this.sinceMs ??= now;
    this.dueMs = this.count > 0 ? now + backoffMs(this.count, PAUSE_MS_MIN, PAUSE_MS_MAX) : Infinity;
    if (!mayLeaveOut(troubles, { count: this.count, elapsedMs: now - this.sinceMs, named })) return false;
    this.sinceMs = null;
    return true;
  }

  /** The table is left out after a copy of this duration. */
  postpone(oid: number, trouble: Trouble, tookMs: number): void {
    if (tookMs > CHEAP_MS)
      this.postponed.set(oid, { trouble, untilMs: performance.now() + (SHARE - 1) * tookMs });
  }

  /** Null if the table may be copied now. */
  troubleOf(oid: number): Trouble | null {
    for (const [one, { untilMs }] of this.postponed)
      if (untilMs <= performance.now()) this.postponed.delete(one);
    return this.postponed.get(oid)?.trouble ?? null;
  }

  /** A command wants all tables now. */
  hurry(): void {
    this.postponed.clear();
  }
}
