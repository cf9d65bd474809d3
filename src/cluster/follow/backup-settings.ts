/**
 * Rewrites the settings files in a base backup, so that they suit this host and lead nowhere near the source. The copy
 * may have taken hours, so whatever PostgreSQL rejects here is left out and named.
 */
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { settingValues, type PlacedValue } from '../../compute/files/named-files.js';
import { isWithin } from '../../compute/files/read-inside.js';
import { ALTERED_FILE } from '../../compute/files/volume-files.js';
import type { PgInstall } from '../../postgres/install.js';
import { LIBRARY_SETTINGS, librarySearch, listedLibraries, searchedAs } from '../../postgres/needs.js';
import {
  isTaken,
  leftOutLine,
  LOCAL_RULES,
  OF_ITS_HOST,
  OF_ITS_IDENTITY,
  settingLine,
  type RunningSettings,
} from '../../compute/settings/source-settings.js';
import { DbError, isDbError } from '../../base/errors.js';
import type { Major } from '../../engine/majors.js';
import { checkAdoptedSettings } from '../create/import-checks.js';
import { templateFor } from '../create/templates.js';
import { selfSigned } from '../tls/certificates.js';

const CERTIFICATE_FILE = 'self-signed.pem';

export interface SettingsOptions {
  readonly install: PgInstall;
  readonly major: Major;
  /** A directory that PostgreSQL's account can use. */
  readonly scratch: string;
  /** Null for a cluster: its files are complete, and its WAL brings them again, with its certificate. */
  readonly running: RunningSettings | null;
  readonly warn: (line: string) => void;
}

/** Throws IMPORT_SETTINGS, COMPUTE_CUSTOM_RMGR. */
export async function adaptSettings(dataDir: string, options: SettingsOptions): Promise<void> {
  const { running, warn } = options;
  const files = new BackupSettings(dataDir, options, new Map(await settingValues(dataDir)));
  if (!existsSync(files.path('postgresql.conf'))) {
    const hidden = running?.has('shared_preload_libraries')
      ? ''
      : ', and preloaded libraries and other settings that need pg_read_all_settings';
    warn(
      `warning: postgresql.conf is not in the source's data directory, so its custom settings (such as app.name) are missing here${hidden}`,
    );
  }
  if (!existsSync(files.path('pg_hba.conf')))
    await files.replaceRules("it is not in the source's data directory");
  if (!existsSync(files.path('pg_ident.conf'))) await files.write('pg_ident.conf', '');
  files.take(running ?? new Map());
  if (running) await files.replaceIdentity();
  await files.leaveOutLibraries();
  // Each round removes a setting or the access rules.
  for (let why = await files.failure(); why !== null; why = await files.failure()) await files.remove(why);
}

class BackupSettings {
  /** The source's values. */
  private readonly leftOut = new Map<string, string>();
  private hasOwnRules = false;

  constructor(
    private readonly dataDir: string,
    private readonly options: SettingsOptions,
    private readonly values: Map<string, PlacedValue>,
  ) {}

  path(name: string): string {
    return path.resolve(this.dataDir, name);
  }

  write(name: string, text: string): Promise<void> {
    return fs.writeFile(this.path(name), text, { mode: 0o600 });
  }

  /** The running values come first, because the files in the data directory need not be the ones in use. */
  take(running: RunningSettings): void {
    const { values } = this;
    for (const [name, { value, isDefault }] of running)
      if (isDefault) values.delete(name);
      else values.set(name, { value, where: values.get(name)?.where ?? '' });
    for (const [name, { value }] of values) if (!isTaken(name, value)) values.delete(name);
    const sized = [...values].filter(([name, { value }]) => OF_ITS_HOST.test(name) && value !== '128MB');
    this.leaveOut(
      sized.map(([name]) => name),
      'every branch would take that memory',
    );
  }

  /** Without any certificate, the source's "hostssl" rules would admit nobody. */
  async replaceIdentity(): Promise<void> {
    const { values } = this;
    for (const name of ['server.key', values.get('ssl_key_file')?.value ?? ''])
      if (name !== '' && isWithin(this.dataDir, this.path(name)))
        await fs.rm(this.path(name), { force: true });
    if (values.has('krb_server_keyfile')) this.leaveOut(['krb_server_keyfile'], "it has the source's keys");
    const certificate = values.get('ssl_cert_file')?.value ?? 'server.crt';
    for (const name of values.keys()) if (OF_ITS_IDENTITY.test(name)) values.delete(name);
    if (!/^(on|t|y|1)/i.test(values.get('ssl')?.value ?? '')) return;
    await this.write(CERTIFICATE_FILE, await selfSigned());
    for (const name of ['ssl_cert_file', 'ssl_key_file'])
      values.set(name, { value: CERTIFICATE_FILE, where: '' });
    this.leftOut.set('ssl_cert_file', certificate);
    this.options.warn(
      "note: the source's private key stays there, and main has a self-signed certificate: for clients that verify it, set ssl_cert_file and ssl_key_file",
    );
  }

  /** A trial start would not notice those that only a login loads. */
  async leaveOutLibraries(): Promise<void> {
    const { values, options } = this;
    for (const setting of LIBRARY_SETTINGS) {
      const placed = values.get(setting);
      if (!placed?.value) continue;
      const has = await librarySearch(options.install, values.get('dynamic_library_path')?.value);
      const all = listedLibraries(placed.value);
      const missing = all.filter((name) => !has(searchedAs(setting, name)));
      if (missing.length === 0) continue;
      options.warn(`warning: left out of ${setting}, because this host lacks them: ${missing.join(', ')}`);
      const kept = all
        .filter((name) => !missing.includes(name))
        .map((name) => (/^[\w$/.-]+$/.test(name) ? name : `"${name.replaceAll('"', '""')}"`));
      this.leftOut.set(setting, placed.value);
      values.set(setting, { ...placed, value: kept.join(', ') });
    }
  }

  /** Leaving out a single rule could let a later, weaker one match. The source's stay as comments. */
  async replaceRules(why: string): Promise<void> {
    const { major, warn } = this.options;
    const file = this.path('pg_hba.conf');
    const theirs = existsSync(file) ? (await fs.readFile(file, 'utf8')).replace(/^(?=[^#\n])/gm, '#') : '';
    await this.write(
      'pg_hba.conf',
      `${LOCAL_RULES}\n\n${theirs}\n${await templateFor(major, 'pg_hba.conf')}`,
    );
    this.hasOwnRules = true;
    warn(
      `warning: only clients on this host are admitted, because the source's pg_hba.conf cannot be used: ${why}`,
    );
  }

  /** Writes the files, and returns why PostgreSQL does not start with them. */
  async failure(without: readonly string[] = []): Promise<string | null> {
    const { install, major, scratch } = this.options;
    const lines = (isAltered: boolean): string =>
      [...this.values]
        .filter(
          ([name, { where }]) => where.startsWith(ALTERED_FILE) === isAltered && !without.includes(name),
        )
        .map(([name, { value }]) => `${settingLine(name, value)}\n`)
        .join('');
    const comments = [...this.leftOut].map((one) => `${leftOutLine(...one)}\n`).join('');
    const template = await templateFor(major, 'postgresql.conf');
    await this.write(
      'postgresql.conf',
      `${template}\n# The source's settings at the first copy.\n${lines(false)}${comments}`,
    );
    await this.write(ALTERED_FILE, lines(true));
    try {
      await checkAdoptedSettings(install, this.dataDir, scratch);
      return null;
    } catch (err) {
      if (!isDbError(err, 'IMPORT_SETTINGS')) throw err;
      return err.message.slice(err.message.indexOf(': ') + 2);
    }
  }

  /** Removes the cause of a failure. Throws IMPORT_SETTINGS if it finds none. */
  async remove(why: string): Promise<void> {
    const { values } = this;
    const named = [...why.matchAll(/parameter "([^"]+)"/g)].map(([, name]) => name!.toLowerCase());
    const culprits = [...new Set(named)].filter((name) => values.has(name));
    if (culprits.length > 0) return this.leaveOut(culprits, why);
    // Not every message names its setting. TLS stays on, or clients would continue in plain text.
    const unplaced = (text: string | null): string | undefined => text?.replace(/line \d+/g, '');
    const suspects = [...values.keys()].filter((name) => name !== 'ssl');
    const isOfRules = /^[^;]*, line \d+: /.test(why) && !/^postgresql\./.test(why);
    for (const name of isOfRules ? [] : suspects)
      if (unplaced(await this.failure([name])) !== unplaced(why)) return this.leaveOut([name], why);
    if (!this.hasOwnRules) return this.replaceRules(why);
    throw new DbError('IMPORT_SETTINGS', `PostgreSQL could not start with the source's settings: ${why}`, {
      hint: 'Install the libraries and files that they name on this host.',
    });
  }

  private leaveOut(names: readonly string[], why: string): void {
    const { values, leftOut } = this;
    const shown = names.map((name) => settingLine(name, values.get(name)!.value));
    if (names.length > 0) this.options.warn(`note: left out ${shown.join(', ')}: ${why}`);
    for (const name of names) {
      if (!leftOut.has(name)) leftOut.set(name, values.get(name)!.value);
      values.delete(name);
    }
    if (names.some((name) => name.startsWith('ssl_crl_')) && values.has('ssl_ca_file'))
      this.leaveOut(['ssl_ca_file'], 'it would admit revoked certificates');
  }
}
