/**
 * Reads the extensions and unlogged relations of a data directory from its catalog files. An import leaves
 * the contents of unlogged relations behind: PostgreSQL keeps them over a clean stop, but every start of a
 * compute resets them.
 */
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { majorOf } from '../../engine/majors.js';
import { list, type SourceCluster } from '../../storage/import/import-source.js';
import { CatalogFiles, RELMAP_FILE } from './catalog-files.js';

const PG_CLASS = 1259;
const PG_DATABASE = 1262;
const PG_NAMESPACE = 2615;
const PG_EXTENSION = 3079;
/** The offsets of columns in a row of pg_class. */
const AT = { relnamespace: 68, relfilenode: 88 };
/** The adjacent columns relpersistence and relkind, for unlogged tables and sequences. */
const UNLOGGED_KINDS = ['ur', 'uS'];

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
  const { relpersistenceAt } = majorOf(source.control);
  const { dataDir, directories } = source;
  const catalogs = new CatalogFiles(dataDir);
  const found = new Set<string>();
  for (const database of await catalogs.mappedRows('global', PG_DATABASE)) {
    const dirs = directories.filter(({ dbOid }) => dbOid === database.oid).map(({ dir }) => dir);
    const filled = await filledFiles(dirs.map((dir) => path.join(dataDir, dir)));
    const home = dirs.find((dir) => existsSync(path.join(dataDir, dir, RELMAP_FILE)));
    if (filled.size === 0 || home === undefined) continue;
    const relations = await catalogs.mappedRows(home, PG_CLASS);
    const schemasFile = relations.find(({ oid }) => oid === PG_NAMESPACE)?.data.readUInt32LE(AT.relfilenode);
    const schemas = new Map(
      (await catalogs.rows(home, schemasFile ?? PG_NAMESPACE)).map(({ oid, name }) => [oid, name]),
    );
    for (const { name, data } of relations) {
      const kind = data.toString('latin1', relpersistenceAt, relpersistenceAt + 2);
      if (!UNLOGGED_KINDS.includes(kind) || !filled.has(data.readUInt32LE(AT.relfilenode))) continue;
      const schema = data.readUInt32LE(AT.relnamespace);
      found.add([database.name, schemas.get(schema) ?? String(schema), name].map(quoted).join('.'));
    }
  }
  return [...found].sort();
}

/** Finds the numbers of relations that have an init fork, and pages in their main fork. */
async function filledFiles(directories: readonly string[]): Promise<Set<number>> {
  const numbers = new Set<number>();
  for (const directory of directories) {
    const names = new Set((await list(directory)).map(({ name }) => name));
    for (const name of names)
      if (names.has(`${name}_init`) && (await fs.stat(path.join(directory, name))).size > 0)
        numbers.add(Number(name));
  }
  return numbers;
}

function quoted(name: string): string {
  return /^[a-z_][a-z0-9_]*$/.test(name) ? name : `"${name.replaceAll('"', '""')}"`;
}
