/**
 * The rule of logical following: which tables keep their rows, which part of the stream each of them gets, and when main
 * is a consistent copy. Invariant: each commit of the source reaches each table that has a position exactly once, by its
 * copy or by the stream. A table without a position is copied again, or named as left out.
 */
import { lsn, type Lsn } from '../lsn.js';

/** So many attempts are made before a table that keeps changing is left out. */
const ATTEMPTS = 3;
/** For this long, a branch of an earlier state is better than one that lacks a table. */
const PATIENCE_MS = 30_000;

/** What the source's catalogs say about the rows of a table. */
export interface TableVersion {
  readonly oid: number;
  /** A digest of its name, columns, key and publication. */
  readonly shape: string;
  /** A digest of the composite and enum types that its values hold. Absent from the positions of earlier releases. */
  readonly types?: string;
  /** A digest of the transactions that have last altered its columns. */
  readonly alteredBy: string;
  readonly filenode: number;
}

export interface TablePosition extends TableVersion {
  /** Its copy has the transactions that commit before this LSN, and the stream brings the others. Null: it is not streamed. */
  readonly since: Lsn | null;
  /** verified: compared in full since the copy; doubtful: main is not consistent until they have been compared. */
  readonly rows: 'copied' | 'verified' | 'doubtful';
}

/**
 * Returns the positions that still hold. ALTER COLUMN ... USING can change all rows and leave the shape as it was, but
 * it both alters a column and writes a new file. GRANT and SET STORAGE do only the first, TRUNCATE and CLUSTER the second.
 */
export function continuing(tables: readonly TablePosition[], seen: readonly TableVersion[]): TablePosition[] {
  const versions = new Map(seen.map((version) => [version.oid, version]));
  return tables.flatMap((table) => {
    const now = versions.get(table.oid);
    if (now?.shape !== table.shape) return [];
    const { alteredBy, filenode, types } = now;
    if ((table.types ?? types) !== types) return [];
    const mayBeRewritten = alteredBy !== table.alteredBy && filenode !== table.filenode;
    return mayBeRewritten ? [] : { ...table, alteredBy, filenode, ...(types && { types }) };
  });
}

/** The position of a table that has been copied in the snapshot of `since`. */
export function copiedAt(
  { oid, shape, types, alteredBy, filenode }: TableVersion,
  since: Lsn | null,
): TablePosition {
  return { oid, shape, ...(types && { types }), alteredBy, filenode, since, rows: 'copied' };
}

/** A part of the stream in which the same tables get their changes. */
export interface Range {
  readonly tables: readonly number[];
  /** It has the transactions that commit before this LSN. */
  readonly until: Lsn;
  /** Further tables are streamed from there on. */
  readonly endsAtCopy: boolean;
}

/** The range that begins at the stream's `position`. It ends at `limit`, or at the next table's copy. */
export function nextRange(tables: readonly TablePosition[], position: Lsn, limit: Lsn): Range {
  const range = { tables: [] as number[], until: limit, endsAtCopy: false };
  for (const { oid, since } of tables) {
    if (since === null) continue;
    if (since <= position) range.tables.push(oid);
    else if (since <= range.until) [range.until, range.endsAtCopy] = [since, true];
  }
  return range;
}

/**
 * The stream's position once the source has sent all that commits before `reported`. It sends nothing of other tables
 * than the range's, so its report says nothing about what lies beyond `until`.
 */
export const advanced = (position: Lsn, reported: Lsn, until: Lsn): Lsn =>
  lsn(Math.max(position, Math.min(reported, until)));

/** The stream cannot go back, so a snapshot that it has passed is of no use for a copy. */
export const mayCopyAt = (position: Lsn, snapshot: Lsn): boolean => position <= snapshot;

/** Why main lacks an object of the source, or may have it in another state. */
export interface Trouble {
  /** Its kind and name, such as "table public.orders". */
  readonly object: string;
  readonly reason: string;
  /** lasting: another attempt would fail too; busy: the source is changing it; dropped: the source has dropped it since. */
  readonly kind: 'lasting' | 'busy' | 'dropped';
}

/** The attempts to bring main to a snapshot of the source. */
export interface Attempts {
  /** How many in a row have had trouble, including the present one. */
  readonly count: number;
  /** The time since main was last consistent. */
  readonly elapsedMs: number;
  /** What it had left out then. */
  readonly named: readonly Trouble[];
}

/** Whether main is declared consistent apart from these objects. Otherwise another attempt follows. */
export function mayLeaveOut(troubles: readonly Trouble[], { count, elapsedMs, named }: Attempts): boolean {
  const known = new Set(named.map(({ object }) => object));
  return troubles.every(
    ({ object, kind }) =>
      kind === 'lasting' ||
      known.has(object) ||
      (count >= ATTEMPTS && (kind === 'dropped' || elapsedMs >= PATIENCE_MS)),
  );
}
