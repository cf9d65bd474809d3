/**
 * Invitations to new hosts, left by `aurora token create`: sealed for the holder of the token, in memory
 * only, each given out once. A restarted node has none, but the token's other nodes do.
 */
import { DbError } from '../../engine/errors.js';

const INVITATIONS_MAX = 64;
const TTL_MS_MAX = 7 * 24 * 3_600_000;

export class Invitations {
  private readonly offered = new Map<string, { readonly sealed: Buffer; readonly untilMs: number }>();

  constructor(private readonly now: () => number = () => performance.now()) {}

  /** Whether a host without a certificate has a reason to connect. */
  get isOpen(): boolean {
    this.forgetOld();
    return this.offered.size > 0;
  }

  /** Throws USAGE_INVITATIONS. */
  offer(id: string, ttlMs: number, sealed: Buffer): void {
    this.forgetOld();
    this.offered.delete(id);
    if (ttlMs === 0) return;
    if (this.offered.size >= INVITATIONS_MAX)
      throw new DbError('USAGE_INVITATIONS', `there are ${INVITATIONS_MAX} unused tokens`, {
        hint: 'Use them, or wait until they expire.',
      });
    this.offered.set(id, { sealed: Buffer.from(sealed), untilMs: this.now() + Math.min(ttlMs, TTL_MS_MAX) });
  }

  /** Returns the invitation and removes it; null if it is unknown, used or expired. */
  take(id: string): Buffer | null {
    this.forgetOld();
    const found = this.offered.get(id);
    this.offered.delete(id);
    return found?.sealed ?? null;
  }

  private forgetOld(): void {
    const now = this.now();
    for (const [id, { untilMs }] of this.offered) if (untilMs <= now) this.offered.delete(id);
  }
}
