/** Names the tables of the files that changes.ts has counted, by the catalogs of that time, and puts changes into words. */
import {
  commitTest,
  currentRows,
  isCurrent,
  mappedCatalog,
  nameAt,
  rowsOf,
  tuplesOf,
  type CatalogSource,
} from '../engine/copies/catalog.js';
import { CLASS_AT, quoted } from '../engine/copies/unlogged.js';
import { majorOf, type OfMajorVersion } from '../engine/majors.js';

const [PG_TYPE, PG_CLASS, PG_DATABASE, PG_NAMESPACE, FIRST_USER_OID] = [1247, 1259, 1262, 2615, 16_384];
/**
 * The catalogs that describe a temporary table, each with the offset of the column that names a row's schema or object.
 * After the first three: pg_constraint, pg_attrdef, pg_attribute, pg_index, pg_sequence and pg_depend.
 */
const OWNER_AT = new Map([[PG_NAMESPACE, 0], [PG_CLASS, 68], [PG_TYPE, 68], [2606, 68], [2604, 4], [1249, 0], [2610, 0], [2224, 0], [2608, 4]]); // prettier-ignore
/** The catalogs whose changes are not called "schema". */
const SHARED = [[1260, 'roles'], [1261, 'roles'], [PG_DATABASE, 'databases']] as const; // prettier-ignore
const CATALOGS: Readonly<Record<number, string>> = { 2613: 'large objects', 2995: 'large objects' };
export const UNLOGGED = 'perhaps unlogged tables';

export interface Rows {
  inserted: number;
  updated: number;
  deleted: number;
}

export interface Tally {
  /** By `DATABASE/FILE`, in numbers. */
  readonly files: Map<string, Rows>;
  readonly others: Set<string>;
  hasSequences?: boolean;
  isComplete: boolean;
}

export interface TableChange extends Readonly<Rows> {
  /** It lacks the schema "public", and the database of the URL. */
  readonly name: string;
  /** Such as "created", "dropped", "truncated" or "renamed from NAME". */
  readonly events: readonly string[];
}

export interface Changes {
  readonly tables: readonly TableChange[];
  /** Such as "schema", "roles", "settings" or "sequences". */
  readonly others: readonly string[];
  /** False: the counts are lower limits, and more may have changed. */
  readonly isComplete: boolean;
}

export const NO_CHANGES: Changes = { tables: [], others: [], isComplete: true };
export const REPLACED: Changes = { ...NO_CHANGES, others: ['all data replaced'] };
const NO_ROWS: Rows = { inserted: 0, updated: 0, deleted: 0 };

export const isAny = ({ tables, others, isComplete }: Changes): boolean =>
  tables.length + others.length > 0 || !isComplete;

export const withoutUnlogged = (changes: Changes): Changes => ({
  ...changes,
  others: changes.others.filter((one) => one !== UNLOGGED),
});

interface Snapshot {
  readonly catalogs: CatalogSource;
  readonly state: OfMajorVersion;
  /** Names its unlogged relations. */
  emptied(): Promise<string[]>;
}

interface Relation {
  readonly name: string;
  readonly file: number;
  readonly isTable: boolean;
  readonly isUnlogged?: boolean;
  /** Its row of pg_class, without what TRUNCATE and VACUUM change. */
  readonly definition: string;
}

/** By their OIDs, without the temporary ones. */
async function relationsIn({ catalogs, state }: Snapshot, dbOid: number): Promise<Map<number, Relation>> {
  if (!catalogs.relmaps.some((map) => map.dbOid === dbOid)) return new Map();
  const classes = mappedCatalog(catalogs.relmaps, dbOid, PG_CLASS);
  const rows = await rowsOf(catalogs, classes);
  const fileOf = (row: Buffer): number => row.readUInt32LE(CLASS_AT.relfilenode);
  const schemas = await rowsOf(catalogs, { ...classes, relNumber: fileOf(rows.get(PG_NAMESPACE)!) });
  const at = majorOf(state).relpersistenceAt;
  const relationOf = (oid: number, row: Buffer): Relation => {
    // The files of some catalogs are named only in the relation map.
    const isMapped = OWNER_AT.has(oid) && fileOf(row) === 0;
    const file = isMapped ? mappedCatalog(catalogs.relmaps, dbOid, oid).relNumber : fileOf(row) || oid;
    if (oid < FIRST_USER_OID) return { name: '', file, isTable: false, definition: '' };
    const parts = [schemas.get(row.readUInt32LE(CLASS_AT.relnamespace)) ?? [], row].flat();
    const name = parts.map((one) => quoted(nameAt(one, CLASS_AT.relname))).join('.');
    return {
      name: name.replace(/^public\./, ''),
      file,
      isTable: /[pu][rm]/.test(row.toString('latin1', at, at + 2)),
      isUnlogged: row.toString('latin1', at, at + 1) === 'u',
      definition: [[0, CLASS_AT.relfilenode], [at, at + 14], [at + 26]]
        .map((range) => row.toString('latin1', ...(range as [number, number?])))
        .join(),
    };
  };
  const lasting = [...rows].filter(([, row]) => row.toString('latin1', at, at + 1) !== 't');
  return new Map(lasting.map(([oid, row]) => [oid, relationOf(oid, row)]));
}

/** Lists the versions of the rows in the catalogs of OWNER_AT, except those of temporary objects. */
async function lastingVersions(
  { catalogs }: Snapshot,
  dbOid: number,
  relations: Map<number, Relation>,
): Promise<string> {
  const [temporary, versions, isCommitted] = [new Set<number>(), [] as string[], commitTest(catalogs)];
  const classes = mappedCatalog(catalogs.relmaps, dbOid, PG_CLASS);
  for (const [oid, at] of OWNER_AT)
    for (const tuple of (await catalogs.pages({ ...classes, relNumber: relations.get(oid)!.file })).flatMap(
      tuplesOf,
    )) {
      const { data, xmin } = tuple;
      const isSchema = oid === PG_NAMESPACE && /^pg_(toast_)?temp_/.test(nameAt(data, CLASS_AT.relname));
      if (!(await isCurrent(tuple, isCommitted))) continue;
      if (isSchema || temporary.has(data.readUInt32LE(at))) temporary.add(data.readUInt32LE(0));
      else versions.push(`${oid} ${xmin}`);
    }
  return versions.join();
}

/** `snapshot` reads the volume as of the tally's start, or its end. */
export async function named(
  { files, others: found, hasSequences, isComplete }: Tally,
  ownDatabase: string,
  snapshot: (isEnd: boolean) => Promise<Snapshot>,
): Promise<Changes> {
  const [tables, others] = [[] as TableChange[], new Set(found)];
  if (files.size + others.size === 0 && isComplete) return NO_CHANGES;
  const last = await snapshot(true);
  const databases = await currentRows(last.catalogs, PG_DATABASE);
  let first: Snapshot | undefined;
  let isCounted = isComplete;
  const changed = [...files.keys()].map((file) => file.split('/').map(Number) as [number, number]);
  // Shared catalogs have the OID 0.
  for (const [, file] of changed.filter(([dbOid]) => dbOid === 0))
    others.add(
      SHARED.find(([oid]) => mappedCatalog(last.catalogs.relmaps, 0, oid).relNumber === file)?.[1] ??
        'schema',
    );
  for (const [dbOid, row] of databases) {
    const database = nameAt(row, CLASS_AT.relname);
    const own = changed.flatMap(([oid, file]) => (oid === dbOid ? file : []));
    if (own.length === 0 && (isComplete || database !== ownDatabase)) continue;
    const after = await relationsIn(last, dbOid);
    const oids = new Map([...after].map(([oid, { file }]) => [file, oid]));
    const catalogs = own.map((file) => oids.get(file) ?? file).filter((oid) => oid < FIRST_USER_OID);
    const isAsBefore = catalogs.length === 0 && isComplete;
    const before = isAsBefore ? after : await relationsIn((first ??= await snapshot(false)), dbOid);
    const all = [...new Set([...before.keys(), ...after.keys()])];
    const isRedefined = all.some((oid) => before.get(oid)?.definition !== after.get(oid)?.definition);
    const isTemporary =
      !isRedefined &&
      catalogs.includes(PG_TYPE) &&
      catalogs.every((oid) => OWNER_AT.has(oid)) &&
      (await lastingVersions(first!, dbOid, before)) === (await lastingVersions(last, dbOid, after));
    // What else such a transaction has changed is hidden by its rows in the catalogs.
    const kinds = isTemporary
      ? [UNLOGGED, ...(hasSequences && own.length === catalogs.length ? ['sequences'] : [])]
      : catalogs.flatMap((oid) => (oid === PG_CLASS ? [] : (CATALOGS[oid] ?? 'schema')));
    if (isRedefined) kinds.push('schema');
    // A table that gets a new file twice has one in between, which no catalog names any more.
    const known = new Set([...all, ...oids.keys(), ...before.values().map(({ file }) => file)]);
    const hasStrays = own.some((file) => !known.has(file));
    const prefix = database === ownDatabase ? '' : `${quoted(database)}.`;
    const count = tables.length;
    for (const oid of all) {
      const [old, now] = [before.get(oid), after.get(oid)];
      if (!(now ?? old)!.isTable) continue;
      const hasNewFile = now !== undefined && now.file !== (old?.file ?? oid);
      // A rewrite inserts the rows that the table had. Unlike TRUNCATE, it changes other catalogs than pg_class.
      const isRewritten = hasNewFile && (kinds.includes('schema') || !isComplete);
      const inFile = (file?: number | false): Rows => files.get(`${dbOid}/${file}`) ?? NO_ROWS;
      const [earlier, later] = [inFile(hasNewFile && (old?.file ?? oid)), inFile(now?.file)];
      const rows = {
        inserted: earlier.inserted + (isRewritten ? 0 : later.inserted),
        updated: earlier.updated + later.updated,
        deleted: earlier.deleted + later.deleted,
      };
      if (hasNewFile && (hasStrays || (isRewritten && later.inserted > 0))) isCounted = false;
      if (old && hasNewFile && now.isUnlogged) kinds.push(UNLOGGED);
      const events = [
        !now && 'dropped',
        !old && 'created',
        old && now && old.name !== now.name && `renamed from ${old.name}`,
        hasNewFile && (isRewritten ? 'truncated or rewritten' : 'truncated'),
      ].filter((event) => typeof event === 'string');
      if (events.length > 0 || later !== NO_ROWS)
        tables.push({ name: prefix + (now ?? old)!.name, events, ...rows });
    }
    // Such as a restarted sequence, or a table that was created and dropped again.
    const isExplained = isTemporary ? own.length === catalogs.length : kinds.length > 0;
    if (own.length > 0 && tables.length === count && !isExplained) kinds.push('schema');
    for (const kind of kinds) others.add(kind);
  }
  if (others.has(UNLOGGED) && (await last.emptied()).length === 0) others.delete(UNLOGGED);
  return { tables, others: [...others], isComplete: isCounted };
}

export function sumOf(all: readonly Changes[]): Changes {
  const byName = Map.groupBy(
    all.flatMap((one) => one.tables),
    ({ name }) => name,
  );
  const tables = [...byName].map(([name, parts]): TableChange => {
    const sum = (kind: keyof Rows): number => parts.reduce((count, part) => count + part[kind], 0);
    const events = [...new Set(parts.flatMap((part) => part.events))];
    return { name, events, inserted: sum('inserted'), updated: sum('updated'), deleted: sum('deleted') };
  });
  const others = [...new Set(all.flatMap((one) => one.others))];
  return { tables, others, isComplete: all.every((one) => one.isComplete) };
}

/** The tables that have lost most come first, because only `tablesMax` of them are named. */
export function changesText({ tables, others, isComplete }: Changes, tablesMax = Infinity): string {
  const harm = ({ events, updated, deleted }: TableChange): number =>
    events.includes('created') ? -1 : events.length > 0 ? Number.MAX_SAFE_INTEGER : updated + deleted;
  const lines = tables
    .toSorted((a, b) => harm(b) - harm(a) || a.name.localeCompare(b.name))
    .map((table) => {
      const counts = (['inserted', 'updated', 'deleted'] as const)
        .filter((kind) => table[kind] > 0)
        .map((kind) => `${isComplete ? '' : 'at least '}${table[kind].toLocaleString('en-US')} ${kind}`);
      return `${table.name}: ${[...table.events, ...counts].join(', ') || 'no row'}`;
    });
  const rest = lines.splice(tablesMax).length;
  const parts = [...others, ...lines, ...(rest > 0 ? [`${rest} more table${rest > 1 ? 's' : ''}`] : [])];
  if (parts.length === 0) return isComplete ? 'nothing' : 'unknown';
  return [...parts, ...(isComplete ? [] : ['perhaps more'])].join('; ');
}
