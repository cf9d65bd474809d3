/**
 * Since the minor releases of November 2026, each new column has a version, and a composite value must carry that of its type.
 * An earlier release writes values without one, which the later ones then refuse to read.
 */
import type { Query } from './needs.js';

/** The first minor release with versions, for each major version that has earlier ones. */
const FIRST_MINOR: Readonly<Record<number, number>> = { 17: 12, 18: 7 };
/** How the catalog pg_attribute stores one. */
export const VERSION_OPTION = 'pg_attver=';
const NAMES_SHOWN = 5;

const IS_VERSIONED = `attrelid >= 16384 and strpos(attoptions::text, '${VERSION_OPTION}') > 0`;
export const HAS_VERSIONS = `select exists (select from pg_attribute where ${IS_VERSIONED}) as so`;

const VERSIONED_COLUMNS = `with recursive versioned (oid) as (
    select reltype from pg_attribute join pg_class on oid = attrelid where ${IS_VERSIONED}
    union select whole from (select typarray, oid from pg_type where typarray <> 0
        union all select oid, typbasetype from pg_type where typtype = 'd'
        union all select unnest(array[rngtypid, rngmultitypid]), rngsubtype from pg_range
        union all select reltype, atttypid from pg_attribute join pg_class on oid = attrelid where atttypid >= 16384
      ) parts (whole, part) join versioned on part = versioned.oid)
  select format('%I.%I.%I.%I', current_database(), nspname, relname, attname) as name
  from pg_attribute join pg_class c on c.oid = attrelid join pg_namespace n on n.oid = relnamespace
  where relkind in ('r', 'p', 'm') and relpersistence <> 't' and atttypid >= 16384 and atttypid in (table versioned) order by 1`;

/** Null if this release, such as "18.6", knows versions; otherwise the first of its major version that does. */
export function firstWithVersions(version: string): string | null {
  const [major = 0, minor = 0] = version.split('.').map((part) => Number.parseInt(part, 10));
  const first = FIRST_MINOR[major] ?? 0;
  return minor < first ? `${major}.${first}` : null;
}

/** The stored columns of one database that hold values of a type with a version, as database.schema.table.column. */
export async function versionedColumns(query: Query): Promise<string[]> {
  return (await query<{ name: string }>(VERSIONED_COLUMNS)).map(({ name }) => name);
}

/** Why this host's release must not write to a database that has these columns; nothing if it may. */
export function versionObstacles(version: string, columns: readonly string[]): string[] {
  const needed = firstWithVersions(version);
  if (needed === null || columns.length === 0) return [];
  const more = columns.length > NAMES_SHOWN ? ` and ${columns.length - NAMES_SHOWN} more` : '';
  return [
    `the composite types of ${columns.slice(0, NAMES_SHOWN).join(', ')}${more} come from a later minor release, which could not read the values that PostgreSQL ${version} would write: install ${needed} or later on this host`,
  ];
}
