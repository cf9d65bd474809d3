/** Names what initdb has taken from its environment in silence, and what is hard to change later. */
import { settingValues } from '../../compute/files/named-files.js';
import { CatalogFiles } from './catalog-files.js';

const PG_DATABASE = 1262;
/** The offset of the column "encoding" in a row of pg_database. */
const ENCODING_AT = 72;
const SQL_ASCII = 0;

export const SQL_ASCII_HARM =
  'Text is not checked, and length(), upper() and ILIKE are wrong for characters beyond ASCII.';

export async function initdbWarnings(pgdata: string): Promise<string[]> {
  const warnings: string[] = [];
  const databases = await new CatalogFiles(pgdata).mappedRows('global', PG_DATABASE);
  if (databases.some(({ data }) => data.readInt32LE(ENCODING_AT) === SQL_ASCII))
    warnings.push(
      `the databases get the encoding SQL_ASCII. ${SQL_ASCII_HARM} For UTF-8, make the cluster with: --locale C.UTF-8`,
    );
  const asked = process.env['TZ'];
  const zone = (await settingValues(pgdata)).get('timezone')?.value;
  if (asked && !asked.startsWith(':') && zone?.toLowerCase() !== asked.toLowerCase())
    warnings.push(`PostgreSQL does not use TZ=${asked}: the time zone is ${zone ?? 'GMT'}`);
  return warnings;
}
