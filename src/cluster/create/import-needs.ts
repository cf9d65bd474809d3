/** Checks whether this host has what the server of a data directory needs, from its catalog files and settings. */
import { settingValues } from '../../compute/files/named-files.js';
import type { PgInstall } from '../../postgres/install.js';
import { LIBC_LOCALE } from '../../postgres/inventory.js';
import {
  checkNeeds,
  needsOfRoleSetting,
  needsOfSetting,
  type Findings,
  type Need,
} from '../../postgres/needs.js';
import { PG_AUTHID, roleAmong, superuserObstacles } from '../../engine/copies/superuser.js';
import { CatalogFiles, type NamedRow } from './catalog-files.js';

const PG_DATABASE = 1262;
const PG_DB_ROLE_SETTING = 2964;
/** Offsets in a row of pg_database, and of pg_db_role_setting. Columns of variable length begin at the last of each. */
const AT = { datlocprovider: 76, datconnlimit: 80, datcollate: 96, setdatabase: 0, setrole: 4, setconfig: 8 };
const INVALID_DATABASE = -2;
/** Between the header of a text[] and its first element. */
const ARRAY_FIELDS_BYTES = 20;

/** Throws as checkNeeds(). */
export async function checkDirectoryNeeds(
  install: PgInstall,
  pgdata: string,
  superuser: string,
): Promise<Findings> {
  const catalogs = new CatalogFiles(pgdata);
  const roles = await catalogs.mappedRows('global', PG_AUTHID);
  const databases = await catalogs.mappedRows('global', PG_DATABASE);
  const values = await settingValues(pgdata);
  const needs = [
    ...databases.flatMap(localesOf),
    ...[...values].flatMap(([name, { value }]) => needsOfSetting(name, value)),
  ];
  const unread: string[] = [];
  for (const { data } of await catalogs.mappedRows('global', PG_DB_ROLE_SETTING, AT.setconfig + 1)) {
    const nameIn = (rows: NamedRow[], at: number): string | null =>
      rows.find(({ oid }) => oid === data.readUInt32LE(at))?.name ?? null;
    const [role, database] = [nameIn(roles, AT.setrole), nameIn(databases, AT.setdatabase)];
    const settings = textsOf(data.subarray(AT.setconfig));
    if (settings)
      needs.push(...settings.flatMap((setting) => needsOfRoleSetting({ role, database, setting })));
    else
      unread.push(`the settings of "${role ?? database ?? 'ALL'}" are too long to be checked in the files`);
  }
  const found = await checkNeeds(install, needs, values.get('dynamic_library_path')?.value);
  const role = roleAmong(
    roles.map(({ data }) => data),
    superuser,
  );
  return {
    obstacles: [...superuserObstacles(superuser, role), ...found.obstacles],
    orders: found.orders,
    warnings: [...found.warnings, ...unread],
  };
}

function localesOf({ name, data }: NamedRow): Need[] {
  if (data.readInt32LE(AT.datconnlimit) === INVALID_DATABASE) return [];
  const texts: string[] = [];
  // Short values have a header of one byte, and are not aligned.
  for (let at = AT.datcollate; at < data.length && data[at]! > 1 && data[at]! & 1; at += data[at]! >> 1)
    texts.push(data.toString('utf8', at + 1, at + (data[at]! >> 1)));
  const [collate = '', ctype = '', ...rest] = texts;
  // Each of the later columns may be null, and only datcollversion looks like this.
  const version = name === 'template0' ? null : (rest.find((text) => /^\d[\d.]*$/.test(text)) ?? null);
  const provider = data.toString('latin1', AT.datlocprovider, AT.datlocprovider + 1);
  const need = { kind: 'locale', user: `database "${name}"` } as const;
  return [
    { ...need, name: LIBC_LOCALE + collate, version: provider === 'c' ? version : null },
    { ...need, name: LIBC_LOCALE + ctype },
    ...(provider === 'i' && rest[0] !== undefined ? [{ ...need, name: rest[0], version }] : []),
  ];
}

/** The elements of a row's last column, a text[]; null if it is compressed or stored elsewhere. */
function textsOf(column: Buffer): string[] | null {
  const header = column[0]!;
  if (header === 1 || (header & 3) === 2) return null;
  const texts: string[] = [];
  for (let at = (header & 1 ? 1 : 4) + ARRAY_FIELDS_BYTES; at + 4 <= column.length;) {
    const length = Math.max(4, column.readUInt32LE(at) >>> 2);
    texts.push(column.toString('utf8', at + 4, at + length));
    at += Math.ceil(length / 4) * 4;
  }
  return texts;
}
