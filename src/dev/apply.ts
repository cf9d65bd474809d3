/** Gives a running database the settings, the further databases and the destinations of aurora-dev.json. */
import { mkdirSync } from 'node:fs';
import path from 'node:path';
import pg from 'pg';
import { withSettingsClient } from '../cluster/branches/settings.js';
import { inSession } from '../cluster/computes/own-session.js';
import { changeSettings, type SettingChange } from '../cluster/computes/settings.js';
import { sql } from '../cluster/computes/wire-sql.js';
import { checkRestart } from '../cluster/daemons/restart-check.js';
import { defaultServer } from '../cluster/default-server.js';
import { ClusterManager } from '../cluster/manager/manager.js';
import { jsonOrNull } from '../base/absent-files.js';
import { DbError, isDbError, reworded } from '../base/errors.js';
import { replaceFileNow } from '../base/replace-file.js';
import { CHOICES_FILE, type Choices } from './choices.js';
import {
  appliedFile,
  appliedText,
  lacksChoices,
  lacksDestinations,
  lastApplied,
  type Found,
} from './database.js';
import { clusterOf, type Project, type Say } from './project.js';

/** The settings that came from the file. As a setting itself, this record follows the data into copies and back in time. */
const RECORD = 'aurora_dev.settings';

/** It may be repeated after a failure. Throws USAGE_SETTING, SQL_FAILED. */
export async function applyChoices(
  project: Project,
  found: Found,
  choices: Choices,
  say: Say,
): Promise<void> {
  const { key, entry, directory } = found;
  const { settings = {}, databases = [] } = choices;
  const file = appliedFile(project, key);
  mkdirSync(path.dirname(file), { recursive: true });
  // Without the key, "aurora branch allow" decides.
  const allow = choices.allow ?? (lastApplied(project, key)?.allow && []);
  if (allow && lacksDestinations(found, allow))
    await new ClusterManager(clusterOf(project)).branches.setDestinations(entry.name, allow);
  const record = await inSession(defaultServer(directory)!, null, async (wire) => {
    const present = (await sql(wire, 'select datname from pg_database')).flat();
    for (const name of databases.filter((one) => !present.includes(one)))
      await sql(wire, `create database ${pg.escapeIdentifier(name)} template template0`);
    return (await sql(wire, `select current_setting('${RECORD}', true)`))[0]![0];
  });
  const before = jsonOrNull<Record<string, unknown>>(record ?? '') ?? {};
  const differing = async (): Promise<string[]> => {
    const query = 'select lower(name), setting from pg_file_settings order by seqno';
    const stored = Object.fromEntries(
      await inSession(defaultServer(directory)!, null, (wire) => sql(wire, query)),
    );
    const plain = (value: unknown): string => String(value).replace(/[" ]/g, '');
    return Object.keys(settings).filter((name) => plain(stored[name]) !== plain(settings[name]));
  };
  const lost = choices.settings ? await differing() : [];
  const changes = Object.keys({ ...before, ...settings })
    .filter((name) => before[name] !== settings[name] || lost.includes(name))
    .map((name) => ({ name, value: settings[name]?.toString() ?? null }));
  if (changes.length === 0) return;
  const set = (record: object, ...more: SettingChange[]): Promise<{ restart: string[] }> =>
    withSettingsClient(defaultServer(directory)!, (client) =>
      changeSettings(client, [{ name: RECORD, value: JSON.stringify(record) }, ...more]),
    );
  // A start would silently do without a stored setting that makes it fail.
  const tried = changes.flatMap(({ name, value }) => (value === null ? [] : [[name, value] as const]));
  await checkRestart(directory, { settings: Object.fromEntries(tried) }).catch(withFileHint);
  const unsure = { ...before, ...Object.fromEntries(changes.map(({ name }) => [name, null])) };
  const { restart } = await set(unsure, ...changes).catch(withFileHint);
  if (restart.length > 0) {
    say(`note: restarting the database for ${restart.join(', ')}`);
    const { computes } = new ClusterManager(directory, { handleSignals: true });
    await computes.stop('primary', { warn: say });
    await computes.start('primary', { warn: say });
    // If it runs out of memory, for example, a start returns to the last value that worked.
    const [refused] = await differing();
    if (refused)
      withFileHint(new DbError('USAGE_SETTING', `PostgreSQL could not start with this "${refused}"`));
  }
  await set(settings);
}

function withFileHint(err: unknown): never {
  throw isDbError(err) ? reworded(err, err.message, { hint: `Correct "settings" in ${CHOICES_FILE}.` }) : err;
}

/** As applyChoices(), unless that has been done for this volume. */
export async function applyOnce(project: Project, found: Found, choices: Choices, say: Say): Promise<void> {
  if (!lacksChoices(project, found, choices)) return;
  await applyChoices(project, found, choices, say);
  replaceFileNow(appliedFile(project, found.key), appliedText(found, choices));
}
