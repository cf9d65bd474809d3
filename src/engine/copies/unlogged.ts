/** Names the unlogged relations of a volume or data directory from the pages of its catalogs. */
import { majorOf, type OfMajorVersion } from '../majors.js';
import { printable } from '../../base/printable.js';
import { hasContents, type StoredUnlogged } from './unlogged-file.js';
import type { RelationFork } from '../pages/types.js';
import { ForkNumber, type RelFileLocator } from '../wal/types.js';
import { currentRows, mappedCatalog, nameAt, rowsOf, type CatalogSource } from './catalog.js';

const PG_CLASS = 1259;
const PG_DATABASE = 1262;
const PG_NAMESPACE = 2615;
/** The offsets of columns in a row of pg_class. */
export const CLASS_AT = { relname: 4, relnamespace: 68, reltype: 72, relfilenode: 88 };
/** The adjacent columns relpersistence and relkind, for unlogged tables and sequences. */
const UNLOGGED_KINDS = ['ur', 'uS'];
const NAMES_MAX = 10;
export const EMPTIED_NOTE = 'note: as in PostgreSQL, unlogged tables and sequences are empty';

/** Lists the unlogged tables and sequences among these files, as database.schema.name. */
export async function unloggedNames(
  catalogs: CatalogSource,
  files: readonly RelFileLocator[],
  of: OfMajorVersion,
): Promise<string[]> {
  if (files.length === 0) return [];
  const { relpersistenceAt } = majorOf(of);
  const names: string[] = [];
  for (const [dbOid, database] of await currentRows(catalogs, PG_DATABASE)) {
    const numbers = new Set(files.filter((file) => file.dbOid === dbOid).map((file) => file.relNumber));
    if (numbers.size === 0) continue;
    const classes = mappedCatalog(catalogs.relmaps, dbOid, PG_CLASS);
    const relations = await rowsOf(catalogs, classes);
    const relNumber = relations.get(PG_NAMESPACE)!.readUInt32LE(CLASS_AT.relfilenode);
    const schemas = await rowsOf(catalogs, { ...classes, relNumber });
    for (const row of relations.values()) {
      const kind = row.toString('latin1', relpersistenceAt, relpersistenceAt + 2);
      const schema = schemas.get(row.readUInt32LE(CLASS_AT.relnamespace));
      if (schema && UNLOGGED_KINDS.includes(kind) && numbers.has(row.readUInt32LE(CLASS_AT.relfilenode)))
        names.push([database, schema, row].map((one) => quoted(nameAt(one, CLASS_AT.relname))).join('.'));
    }
  }
  return names.sort();
}

/** Names the unlogged relations among `forks` that are empty, given what is `stored`. */
export function emptiedNames(
  catalogs: CatalogSource,
  forks: readonly RelationFork[],
  stored: StoredUnlogged | null,
  of: OfMajorVersion,
): Promise<string[]> {
  const inits = forks.filter((one) => one.fork === ForkNumber.init && !hasContents(stored, one));
  return unloggedNames(catalogs, inits, of);
}

/** The line about the relations that `where` has without their contents; none without any. */
export function emptiedNotice(names: readonly string[], where: string): string[] {
  if (names.length === 0) return [];
  const more = names.length > NAMES_MAX ? `, and ${names.length - NAMES_MAX} more` : '';
  const shown = names
    .slice(0, NAMES_MAX)
    .map((name) => printable(name))
    .join(', ');
  return [`${EMPTIED_NOTE} ${where}: ${shown}${more}`];
}

export function quoted(name: string): string {
  return /^[a-z_][a-z0-9_]*$/.test(name) ? name : `"${name.replaceAll('"', '""')}"`;
}
