/** Main's history: which volume was main from when, and why. A cluster keeps it, and so do its backups. Pure. */

export type MainReason = 'creation' | 'restore' | 'undo-restore' | 'upgrade' | 'undo-upgrade' | 'rewind';

/** It lasts until the next one begins. */
export interface Period<Reason> {
  /** Null: not known, because an earlier release has kept no record. */
  readonly volumeId: string | null;
  /** ISO 8601. */
  readonly since: string;
  /** The end of the volume's WAL at that time. Releases up to 0.7 do not record it. */
  readonly lsn?: string | undefined;
  /** Why the volume became main; null: not known. */
  readonly reason: Reason | null;
  /** Its major version of PostgreSQL; null: not known. */
  readonly postgresMajor: number | null;
}

export type MainPeriod = Period<MainReason>;

/** The period of a time, in microseconds since 1970. An imported or restored volume also has times before the first. */
export function periodAt(history: readonly MainPeriod[], micros: bigint): MainPeriod {
  return history.findLast(({ since }) => BigInt(Date.parse(since)) * 1000n <= micros) ?? history[0]!;
}

/** The warning for a time that belongs to one volume by main's history, and to a later one by its commits. */
export function overlapWarning(earlierId: string | null): string {
  return `a clock was wrong when main changed: that time occurs twice, and the later main is used; the earlier one is volume ${earlierId ?? 'unknown'}`;
}

/** Of several copies of one history, the longest is the newest. Copies that are malformed are ignored. */
export function newestHistory(copies: readonly unknown[]): readonly MainPeriod[] {
  return copies.filter(isHistory).reduce((a, b) => (b.length > a.length ? b : a), []);
}

function isHistory(value: unknown): value is readonly MainPeriod[] {
  const isPeriod = (one: Partial<MainPeriod> | null): boolean =>
    typeof one?.since === 'string' &&
    !Number.isNaN(Date.parse(one.since)) &&
    (one.volumeId === null || typeof one.volumeId === 'string');
  return Array.isArray(value) && value.every(isPeriod);
}
