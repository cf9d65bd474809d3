/** Reads the extensions, unlogged relations and composite columns of a data directory from its catalog files. */
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { firstWithVersions, VERSION_OPTION, versionObstacles } from '../../postgres/type-versions.js';
import { majorOf, type Major } from '../../engine/majors.js';
import { list, type SourceCluster } from '../../storage/import/import-source.js';
import { CLASS_AT as AT, quoted, unloggedNames } from '../../engine/copies/unlogged.js';
import type { RelFileLocator } from '../../engine/wal/types.js';
import { CatalogFiles, catalogsIn, RELMAP_FILE } from './catalog-files.js';

const PG_TYPE = 1247;
const PG_ATTRIBUTE = 1249;
const PG_CLASS = 1259;
const PG_DATABASE = 1262;
const PG_NAMESPACE = 2615;
const PG_EXTENSION = 3079;
const PG_RANGE = 3541;
const FIRST_NORMAL_OID = 16384;
/** The offsets of columns in rows of pg_attribute, pg_type and pg_range. */
const TYPE_AT = { atttypid: 68, typelem: 92, typbasetype: 132, rngsubtype: 4, rngmultitypid: 8 };

type Source = Pick<SourceCluster, 'dataDir' | 'directories'>;

/** Lists the extensions of all databases; a name may repeat. */
export async function extensionsIn({ dataDir, directories }: Source): Promise<string[]> {
  const catalogs = new CatalogFiles(dataDir);
  const found: string[] = [];
  for (const { dir, dbOid } of directories) {
    if (dbOid === 0 || !existsSync(path.join(dataDir, dir, RELMAP_FILE))) continue;
    const catalog = (await catalogs.mappedRows(dir, PG_CLASS)).find(({ oid }) => oid === PG_EXTENSION);
    const rows = await catalogs.rows(dir, catalog?.data.readUInt32LE(AT.relfilenode) ?? PG_EXTENSION);
    found.push(...rows.map(({ name }) => name));
  }
  return found;
}

/** Lists unlogged sequences, and unlogged tables that have pages, as database.schema.name. */
export async function unloggedRelations(source: Source & Pick<SourceCluster, 'control'>): Promise<string[]> {
  const filled: RelFileLocator[] = [];
  for (const { dir, spcOid, dbOid } of source.directories) {
    const directory = path.join(source.dataDir, dir);
    const names = new Set((await list(directory)).map(({ name }) => name));
    for (const name of names)
      if (names.has(`${name}_init`) && (await fs.stat(path.join(directory, name))).size > 0)
        filled.push({ spcOid, dbOid, relNumber: Number(name) });
  }
  return unloggedNames(await catalogsIn(source), filled, source.control);
}

/** Says why PostgreSQL of this version must not run the data. */
export async function versionObstaclesIn(
  source: Source & Pick<SourceCluster, 'control'>,
  version: string,
): Promise<string[]> {
  if (firstWithVersions(version) === null) return [];
  const { dataDir, directories } = source;
  const catalogs = new CatalogFiles(dataDir);
  const found: string[] = [];
  for (const database of await catalogs.mappedRows('global', PG_DATABASE)) {
    const home = directories.find(
      ({ dir, dbOid }) => dbOid === database.oid && existsSync(path.join(dataDir, dir, RELMAP_FILE)),
    );
    for (const names of home ? await versionedIn(catalogs, home.dir, majorOf(source.control)) : [])
      found.push([database.name, ...names].map(quoted).join('.'));
  }
  return versionObstacles(version, [...new Set(found)].sort());
}

/** As versionedColumns(), with the schema, table and name of each. */
async function versionedIn(
  catalogs: CatalogFiles,
  dir: string,
  { relpersistenceAt }: Major,
): Promise<string[][]> {
  // The first column of pg_attribute is the relation's oid.
  const columns = (await catalogs.mappedRows(dir, PG_ATTRIBUTE)).filter(({ oid }) => oid >= FIRST_NORMAL_OID);
  const withVersion = columns.filter(({ data }) => data.includes(VERSION_OPTION));
  if (withVersion.length === 0) return [];
  const relations = new Map((await catalogs.mappedRows(dir, PG_CLASS)).map((row) => [row.oid, row]));
  const ofRelation = (oid: number, at: number): number => relations.get(oid)?.data.readUInt32LE(at) ?? 0;
  const wholes = new Map<number, number[]>();
  const holds = (whole: number, part: number): void => {
    if (whole !== 0 && part !== 0) (wholes.get(part) ?? wholes.set(part, []).get(part)!).push(whole);
  };
  for (const { oid, data } of columns)
    holds(ofRelation(oid, AT.reltype), data.readUInt32LE(TYPE_AT.atttypid));
  for (const { oid, data } of await catalogs.mappedRows(dir, PG_TYPE))
    for (const at of [TYPE_AT.typelem, TYPE_AT.typbasetype]) holds(oid, data.readUInt32LE(at));
  for (const { oid, data } of await catalogs.rows(
    dir,
    ofRelation(PG_RANGE, AT.relfilenode),
    TYPE_AT.rngmultitypid + 4,
  ))
    for (const whole of [oid, data.readUInt32LE(TYPE_AT.rngmultitypid)])
      holds(whole, data.readUInt32LE(TYPE_AT.rngsubtype));
  const versioned = new Set(
    withVersion.map(({ oid }) => ofRelation(oid, AT.reltype)).filter((type) => type !== 0),
  );
  for (const type of versioned) for (const whole of wholes.get(type) ?? []) versioned.add(whole);
  const schemas = new Map(
    (await catalogs.rows(dir, ofRelation(PG_NAMESPACE, AT.relfilenode))).map(({ oid, name }) => [oid, name]),
  );
  return columns.flatMap(({ oid, name, data }) => {
    const table = relations.get(oid);
    const kind = table?.data.toString('latin1', relpersistenceAt, relpersistenceAt + 2) ?? '';
    if (!/^[pu][rpm]$/.test(kind) || !versioned.has(data.readUInt32LE(TYPE_AT.atttypid))) return [];
    return [[schemas.get(ofRelation(oid, AT.relnamespace)) ?? '', table!.name, name]];
  });
}
