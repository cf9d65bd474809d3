/**
 * Invitations to new hosts, left by `aurora token create`: sealed for the holder of the token, in memory
 * only, each handed over once. A restarted node has none, but the token's other nodes do (guests.ts).
 */
import { DbError } from '../../base/errors.js';
import type { PeerConfig } from '../config.js';

const INVITATIONS_MAX = 64;
const TTL_MS_MAX = 7 * 24 * 3_600_000;

/** An offer whose id ends with this lists the nodes that are about to get the invitation. */
export const HOLDERS_SUFFIX = '/holders';

export type Holder = Readonly<PeerConfig>;

interface Offered {
  /** Null while only its holders are known. */
  readonly sealed: Buffer | null;
  readonly holders: readonly Holder[];
  readonly untilMs: number;
}

export class Invitations {
  private readonly offered = new Map<string, Offered>();

  constructor(private readonly now: () => number = () => performance.now()) {}

  /** Whether a host without a certificate has a reason to connect. */
  get isOpen(): boolean {
    this.forgetOld();
    return this.offered.size > 0;
  }

  /** Throws USAGE_INVITATIONS. */
  offer(name: string, ttlMs: number, bytes: Buffer): void {
    const isList = name.endsWith(HOLDERS_SUFFIX);
    const id = isList ? name.slice(0, -HOLDERS_SUFFIX.length) : name;
    const holders = isList ? parseHolders(bytes) : this.holdersOf(id);
    const before = this.offered.get(id);
    this.forgetOld();
    this.offered.delete(id);
    if (this.offered.size >= INVITATIONS_MAX)
      throw new DbError('USAGE_INVITATIONS', `there are ${INVITATIONS_MAX} unused tokens`, {
        hint: 'Use them, or wait until they expire.',
      });
    const untilMs = before?.untilMs ?? this.now() + Math.min(ttlMs, TTL_MS_MAX);
    this.offered.set(id, { sealed: isList ? null : Buffer.from(bytes), holders, untilMs });
  }

  holdersOf(id: string): readonly Holder[] {
    return this.offered.get(id)?.holders ?? [];
  }

  /** Returns the invitation and removes it; null if it is unknown, used or expired. */
  take(id: string): Buffer | null {
    this.forgetOld();
    const sealed = this.offered.get(id)?.sealed ?? null;
    if (sealed) this.offered.delete(id);
    return sealed;
  }

  private forgetOld(): void {
    const now = this.now();
    for (const [id, { untilMs }] of this.offered) if (untilMs <= now) this.offered.delete(id);
  }
}

/** Lines of ID HOST PORT. Throws USAGE_INVITATIONS. */
function parseHolders(bytes: Buffer): Holder[] {
  return bytes
    .toString()
    .split('\n')
    .map((line) => {
      const [, id, host, port] = /^(\S+) ([\w.:%-]+) (\d{1,5})$/.exec(line) ?? [];
      if (id && host && Number(port) <= 65_535) return { id, host, port: Number(port) };
      throw new DbError('USAGE_INVITATIONS', 'the list of the holders of an invitation is invalid');
    });
}

export function holdersText(holders: readonly Holder[]): Buffer {
  return Buffer.from(holders.map(({ id, host, port }) => `${id} ${host} ${port}`).join('\n'));
}
