/**
 * Checks an existing data directory before a cluster is created from it. The import itself makes further
 * checks.
 */
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { checkServerSettings } from '../../compute/settings/check.js';
import type { PgInstall } from '../../postgres/install.js';
import { PG_AUTHID } from '../../engine/copies/superuser.js';
import { DbError, isDbError } from '../../base/errors.js';
import { CatalogFiles } from './catalog-files.js';

const SETTINGS_FILES = ['postgresql.conf', 'pg_hba.conf', 'pg_ident.conf'];
/** The role that initdb made. */
const BOOTSTRAP_SUPERUSER = 10;

/**
 * Checks that PostgreSQL could start with only what the volume will store: the settings of `pgdata`, and the
 * files in it that they name. `directory` is a scratch directory. Throws IMPORT_SETTINGS,
 * COMPUTE_CUSTOM_RMGR.
 */
export async function checkAdoptedSettings(
  install: PgInstall,
  pgdata: string,
  directory: string,
): Promise<void> {
  for (const name of SETTINGS_FILES)
    if (!existsSync(path.join(pgdata, name)))
      throw settingsError(
        `${pgdata} has no ${name}`,
        'Copy it there; Debian keeps it in /etc/postgresql/18/NAME.',
      );
  const conf = await fs.readFile(path.join(pgdata, 'postgresql.conf'), 'utf8');
  const elsewhere = /^\s*(data_directory|hba_file|ident_file)\b/im.exec(conf)?.[1];
  if (elsewhere)
    throw settingsError(
      `postgresql.conf in ${pgdata} sets ${elsewhere}`,
      'The cluster sets these paths itself: remove the setting from the file.',
    );
  try {
    await checkServerSettings(install, pgdata, {}, directory);
  } catch (err) {
    if (!isDbError(err, 'COMPUTE_BAD_SETTINGS')) throw err;
    throw settingsError(
      `PostgreSQL could not start with the settings in ${pgdata}: ${err.message}`,
      'The volume keeps the settings files, and those in the same directory that they name: correct them there.',
    );
  }
}

/** Reads the name of the bootstrap superuser from pg_authid. Throws IMPORT_SUPERUSER when it is ambiguous. */
export async function superuserOf(pgdata: string): Promise<string> {
  const roles = await new CatalogFiles(pgdata).mappedRows('global', PG_AUTHID);
  const names = new Set(roles.filter(({ oid }) => oid === BOOTSTRAP_SUPERUSER).map(({ name }) => name));
  if (names.size === 1) return [...names][0]!;
  throw new DbError('IMPORT_SUPERUSER', `the superuser of ${pgdata} cannot be determined from its files`, {
    hint: 'Name the role that initdb made (its oid is 10) with -U.',
  });
}

function settingsError(message: string, hint: string): DbError {
  return new DbError('IMPORT_SETTINGS', message, { hint });
}
