/**
 * Takes all privileges on relations and functions of main away, and finds those that must be set. It writes the catalogs,
 * because REVOKE leaves some that were passed on, and cannot bring back the defaults.
 */
import type { Entry } from './archive.js';
import { keyOf, removal } from './definitions.js';
import { literal } from '../sessions/session.js';

const CATALOGS = {
  pg_class: { column: 'relacl', owner: 'relowner', privilege: 'SELECT' },
  pg_proc: { column: 'proacl', owner: 'proowner', privilege: 'EXECUTE' },
};
export type Catalog = keyof typeof CATALOGS;
const BOOTSTRAP_SUPERUSER = 10;

/** Null for the kinds of objects whose privileges are never withheld. */
export function catalogOf({ kind }: Entry): Catalog | null {
  if (/^(?:(?:FOREIGN )?TABLE|(?:MATERIALIZED )?VIEW|SEQUENCE)$/.test(kind)) return 'pg_class';
  return /^(?:FUNCTION|PROCEDURE|AGGREGATE)$/.test(kind) ? 'pg_proc' : null;
}

function replacing(catalog: Catalog, where: string, list: string): string {
  const ofColumns = `, columns as (update pg_attribute set attacl = null
    where attrelid in (select oid from changed) and attacl is not null)`;
  return `with changed as (update ${catalog} set ${CATALOGS[catalog].column} = ${list} where ${where} returning tableoid, oid)
    ${catalog === 'pg_class' ? ofColumns : ''}
    delete from pg_shdepend where dbid = (select oid from pg_database where datname = current_database())
      and (classid, objid) in (table changed) and deptype = 'a'`;
}

/** Gives these objects the default privileges, from which a dump begins. */
export const resetting = (catalog: Catalog, where: string): string => replacing(catalog, where, 'null');

/** Not even the owners can use these objects afterwards. PostgreSQL cannot read an empty list, so it names a superuser. */
export function withholding(catalog: Catalog, where: string): string {
  const { column, owner, privilege } = CATALOGS[catalog];
  const list = `array[makeaclitem(${BOOTSTRAP_SUPERUSER}, ${owner}, '${privilege}', false)]`;
  return replacing(catalog, `(${where}) and ${column} is distinct from ${list}`, list);
}

/** For the transaction that creates or replaces an object. Otherwise PUBLIC could run a function, and an owner read a table. */
export function withholdingNew(entry: Entry): string {
  const schema = `(select oid from pg_namespace where nspname = ${literal(entry.schema)})`;
  const catalog = entry.kind === 'EXTENSION' ? 'pg_proc' : catalogOf(entry);
  if (catalog === null) return '';
  return catalog === 'pg_class'
    ? withholding(catalog, `relname = ${literal(entry.name)} and relnamespace = ${schema}`)
    : withholding(catalog, 'oid >= 16384 and age(xmin) <= 0');
}

/** The privileges on one object and its columns, which are replaced together. */
export interface PrivilegeChange<T extends Entry> {
  /** Main's entry, if it is a relation or function that is dumped itself, and not as a part of an extension. */
  readonly object: Entry | null;
  readonly present: readonly Entry[];
  readonly wanted: readonly T[];
  /** Statements that give the object the privileges from which a dump begins. */
  readonly reset: string;
}

/** In the order of the source's dump, so that a grantor has its schema first. What main lacks is not listed. */
export function privilegeChanges<T extends Entry>(
  wanted: readonly T[],
  present: readonly Entry[],
): PrivilegeChange<T>[] {
  const [there, here] = [byObject(wanted), byObject(present)];
  const objects = new Map(present.filter(catalogOf).map((entry) => [keyOf(entry), entry]));
  const dumped = new Set(wanted.filter(catalogOf).map(keyOf));
  return [...new Set([...there.keys(), ...here.keys()])].flatMap((key) => {
    const [object = null, found = []] = [objects.get(key), here.get(key)];
    if (object === null && dumped.has(key)) return [];
    const reset = object
      ? resetting(catalogOf(object)!, `oid = ${object.oid}`)
      : found.flatMap(removal).join(';');
    return { object, present: found, wanted: there.get(key) ?? [], reset };
  });
}

function byObject<T extends Entry>(entries: readonly T[]): Map<string, T[]> {
  const objects = new Map(entries.filter(catalogOf).map((entry) => [entry.id, entry]));
  const groups = new Map<string, T[]>();
  for (const entry of entries) {
    if (entry.kind !== 'ACL') continue;
    const key = keyOf(entry.needs.flatMap((id) => objects.get(id) ?? [])[0] ?? entry);
    groups.set(key, [...(groups.get(key) ?? []), entry]);
  }
  return groups;
}
