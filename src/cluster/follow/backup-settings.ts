/** Rewrites the settings files in a base backup, so that they suit this host and lead nowhere near the source. */
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { quotedValue, settingValues } from '../../compute/files/named-files.js';
import { ALTERED_FILE } from '../../compute/files/volume-files.js';
import type { PgInstall } from '../../compute/postgres/install.js';
import { FIXED_SETTINGS, refusedSetting } from '../../compute/postgres/refused-settings.js';
import { STANDBY_VALUES } from '../../compute/postgres/settings.js';
import { limitSettings, readControlFile } from '../../compute/postgres/standby-limits.js';
import { DbError, isDbError } from '../../engine/errors.js';
import type { Major } from '../../engine/majors.js';
import { checkAdoptedSettings } from '../create/import-checks.js';
import { templateFor } from '../create/templates.js';

/** They name the source's files, peers or passwords. */
const OF_THE_SOURCE =
  /^(port|external_pid_file|archive_.*|primary_.*|recovery_.*|sync_replication_slots|synchronized_standby_slots)$/;
/** They are sized for the source's host, and every branch would take as much. */
const OF_ITS_HOST = /^(shared_buffers|huge_pages|huge_page_size)$/;

/** For a source that keeps its own rules outside its data directory, as on Debian. */
const ACCESS_RULES = `local   all,replication   all                peer
host    all,replication   all   samehost     scram-sha-256
`;

export interface SettingsOptions {
  readonly install: PgInstall;
  readonly major: Major;
  /** A directory that PostgreSQL's account can use. */
  readonly scratch: string;
  readonly warn: (line: string) => void;
}

/** Throws IMPORT_SETTINGS, COMPUTE_CUSTOM_RMGR. */
export async function adaptSettings(dataDir: string, options: SettingsOptions): Promise<void> {
  const { install, major, scratch, warn } = options;
  const file = (name: string): string => path.join(dataDir, name);
  const write = (name: string, text: string): Promise<void> =>
    fs.writeFile(file(name), text, { mode: 0o600 });
  const absent = ['postgresql.conf', 'pg_hba.conf'].filter((name) => !existsSync(file(name)));
  if (absent.length > 0)
    warn(`warning: not in the source's data directory, so the defaults apply here: ${absent.join(', ')}`);
  if (absent.includes('pg_hba.conf'))
    await write('pg_hba.conf', `${ACCESS_RULES}\n${await templateFor(major, 'pg_hba.conf')}`);
  if (!existsSync(file('pg_ident.conf'))) await write('pg_ident.conf', '');
  // Without the source's limits, a branch might have no space for its prepared transactions.
  const limits = absent.includes('postgresql.conf')
    ? limitSettings(readControlFile(dataDir)!.parameters)
    : {};
  const values = new Map(Object.entries(limits).map(([name, value]) => [name, { value, where: '' }]));
  for (const [name, placed] of await settingValues(dataDir)) {
    const isFixed = FIXED_SETTINGS.has(name) || name in STANDBY_VALUES || OF_THE_SOURCE.test(name);
    if (!isFixed && !refusedSetting({ name, value: placed.value })) values.set(name, placed);
  }
  const leaveOut = (names: readonly string[], why: string): void => {
    const shown = names.map((name) => `${name} = ${quotedValue(values.get(name)!.value)}`);
    if (names.length > 0) warn(`note: left out ${shown.join(', ')}: ${why}`);
    for (const name of names) values.delete(name);
  };
  const sized = [...values].filter(([name, { value }]) => OF_ITS_HOST.test(name) && value !== '128MB');
  leaveOut(
    sized.map(([name]) => name),
    'every branch would take that memory',
  );
  const lines = (isAltered: boolean): string =>
    [...values]
      .filter(([, { where }]) => where.startsWith(ALTERED_FILE) === isAltered)
      .map(([name, { value }]) => `${name} = ${quotedValue(value).replaceAll('\n', '\\n')}\n`)
      .join('');
  const template = await templateFor(major, 'postgresql.conf');
  // Each round removes a setting, or is the last.
  for (;;) {
    await write(
      'postgresql.conf',
      `${template}\n# The source's settings at the first copy.\n${lines(false)}`,
    );
    await write(ALTERED_FILE, lines(true));
    try {
      return await checkAdoptedSettings(install, dataDir, scratch);
    } catch (cause) {
      if (!isDbError(cause, 'IMPORT_SETTINGS')) throw cause;
      const why = cause.message.slice(cause.message.indexOf(': ') + 2);
      const named = [...why.matchAll(/parameter "([^"]+)"/g)].map(([, name]) => name!.toLowerCase());
      if (/certificate|private key/.test(why)) named.push('ssl');
      const culprits = [...new Set(named)].filter((name) => values.has(name));
      if (culprits.length === 0)
        throw new DbError(
          'IMPORT_SETTINGS',
          `PostgreSQL could not start with the source's settings: ${why}`,
          {
            reaction: 'usage',
            hint: 'Install the libraries and files that they name on this host.',
            cause,
          },
        );
      leaveOut(culprits, why);
    }
  }
}
