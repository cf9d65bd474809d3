/**
 * Checks before a promotion that the primary will start and admit logins. The source has gained databases, roles and
 * extensions since the first copy, and is stopped by now, so storage and our own standby are asked.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { inParallel } from '../../base/time/in-parallel.js';
import type { Copy } from '../../engine/copies/inherited.js';
import { storedRole, superuserObstacles } from '../../engine/copies/superuser.js';
import { DbError, errorMessage } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import { saysSomething } from '../files/named-files.js';
import { catalogsAt } from '../nodes/catalogs.js';
import { anyApplied } from '../nodes/waits.js';
import { LIBC_LOCALE } from '../../postgres/inventory.js';
import {
  collationLocales,
  databaseLocales,
  librarySearch,
  localesAmong,
  needsOfSetting,
  refuseFor,
  roleNeeds,
  unmetNeeds,
  type Findings,
  type Query,
  type UsedLocale,
} from '../../postgres/needs.js';
import { VolumeSessions } from '../postgres/sessions.js';
import { sqlstateOf } from '../../postgres/some-database.js';
import { firstWithVersions, versionedColumns, versionObstacles } from '../../postgres/type-versions.js';
import type { Source } from '../replication/source.js';
import type { RunContext } from '../run/context.js';
import { readContents } from '../run/data-dir.js';
import { MAIN_FILE } from '../settings/flattened.js';
import { keptParameters } from '../settings/kept-parameters.js';
import { readLocalFiles, withLocalFiles } from '../settings/local-files.js';
import {
  isTaken,
  leftOutOf,
  LOCAL_RULES,
  OF_ITS_HOST,
  OF_ITS_IDENTITY,
  runningSettings,
  settingLine,
} from '../settings/source-settings.js';
import type { FollowingRun } from './run.js';

const WAIT_MS = 30_000;
/** After a disaster nobody wants to wait for advice. */
const FORCED_WAIT_MS = 2000;
const POLL_MS = 20;
const SESSIONS_AT_ONCE = 2;
const NO_SUCH_DATABASE = '3D000';
const INVALID_VALUE = '22023';

const UNSEEN =
  "note: the replication role cannot see these, so compare them yourself: the source's pg_hba.conf and pg_ident.conf, and custom settings (such as app.name) that main lacks";

type Values = ReadonlyMap<string, string>;

/**
 * Returns lines for the user. `purpose`: forced makes warnings of the obstacles that can be removed afterwards;
 * rehearsal also asks the source, which still runs. Throws FOLLOW_OBSTACLE, NODE_*.
 */
export async function checkPromotion(
  context: RunContext,
  run: FollowingRun,
  purpose: 'promotion' | 'forced' | 'rehearsal',
): Promise<string[]> {
  const { config, links, reader, secret } = context;
  const isForced = purpose === 'forced';
  const end = run.epoch.writer.commitLsn;
  await anyApplied(links, end, WAIT_MS);
  const { frame } = await readContents(context, end);
  const role = await storedRole(catalogsAt(reader, frame), config.superuser);
  if (!(isForced && role?.isSuperuser))
    assertNone(superuserObstacles(config.superuser, role), 'Correct it on the source, and try again.');

  const state = await reader.read('the control state', (node) => node.controlState({ lsn: end }));
  const local = await readLocalFiles(config.followDir);
  const { values, notice } = await keptParameters(state, { files: frame.files, local }, secret);
  const { source } = run.follower;
  const lost = source?.isCluster ? [] : stillLeftOut(withLocalFiles(frame.files, local), values);
  const changed =
    purpose === 'rehearsal' && source && !source.isCluster ? await changesOn(source, values) : [];

  const { obstacles, orders, warnings } = await replayed(run, end, isForced ? FORCED_WAIT_MS : WAIT_MS)
    .then(() => askStandby(context, values))
    .catch((err: unknown) => ({
      obstacles: [`its locales, libraries and extensions could not be checked: ${errorMessage(err)}`],
      orders: [],
      warnings: [],
    }));
  if (!isForced)
    assertNone(
      obstacles,
      'Correct it here or on the source, and try again. To promote regardless, give --force; with --after, that loses no transaction.',
    );
  return [
    ...(role?.canLogIn ? [] : [`warning: superuser "${config.superuser}" had NOLOGIN, and can log in here`]),
    ...[...obstacles, ...warnings].map((text) => `warning: ${text}`),
    ...orders.map((text) => `warning: ${text}: REINDEX the indexes that use it`),
    ...notice,
    ...lost,
    ...changed,
  ];
}

function assertNone(obstacles: readonly string[], advice: string): void {
  refuseFor(
    obstacles,
    'FOLLOW_OBSTACLE',
    'main would not work after a promotion',
    `Main still follows. ${advice}`,
  );
}

function stillLeftOut(files: Copy['files'], values: Values): string[] {
  const textOf = (file: string): string => files.find(({ name }) => name === file)?.content.toString() ?? '';
  const lost = [...leftOutOf(textOf(MAIN_FILE))]
    .filter(([name, value]) => values.get(name) !== value)
    .map((one) => settingLine(...one));
  const rules = textOf('pg_hba.conf').split('\n').filter(saysSomething).join('\n');
  return [
    ...(lost.length === 0 ? [] : [`note: the first copy left out the source's ${lost.join(', ')}`]),
    ...(rules === LOCAL_RULES
      ? ["warning: pg_hba.conf is not the source's, and admits only clients on this host"]
      : []),
  ];
}

/** The WAL of a plain PostgreSQL does not carry its settings. */
async function changesOn(source: Source, values: Values): Promise<string[]> {
  try {
    const custom = [...values.keys()].filter((name) => name.includes('.'));
    const others = [...(await runningSettings(source, custom))].filter(
      ([name, { value, isDefault, isSeen }]) => {
        if (!isTaken(name, value) || OF_ITS_HOST.test(name) || OF_ITS_IDENTITY.test(name)) return false;
        const ours = values.get(name);
        if (ours === undefined) return !isDefault;
        return ours.toLowerCase() !== value.toLowerCase() && (isSeen || !isDefault);
      },
    );
    const shown = others.map(([name, { value }]) => settingLine(name, value));
    const differ = `warning: the source has other settings, which "aurora config set" can adopt: ${shown.join(', ')}`;
    return [...(shown.length === 0 ? [] : [differ]), UNSEEN];
  } catch (err) {
    return [`warning: the source's settings could not be compared: ${errorMessage(err).split('\n')[0]}`];
  }
}

async function replayed(run: FollowingRun, end: Lsn, waitMs: number): Promise<void> {
  for (const deadline = performance.now() + waitMs; ; await sleep(POLL_MS)) {
    const at = run.replica?.progress.replayed;
    if (at !== undefined && at >= end) return;
    if (run.stall) throw new DbError('COMPUTE_NOT_READY', `${run.stall.message}. ${run.stall.hint}`);
    if (performance.now() < deadline) continue;
    throw new DbError(
      'COMPUTE_NOT_READY',
      at === undefined
        ? `PostgreSQL is not running (${run.problem ?? 'it is starting'})`
        : `PostgreSQL has replayed the WAL up to ${formatLsn(at)}, and not to ${formatLsn(end)}`,
    );
  }
}

/** Logs in to every database. Throws as VolumeSessions.run(). */
async function askStandby({ config, install, log }: RunContext, values: Values): Promise<Findings> {
  const sessions = new VolumeSessions({ ...config, log });
  const inDatabase =
    (database?: string): Query =>
    <Row>(sql: string) =>
      sessions.run(sql, database) as Promise<Row[]>;
  const names = async (query: Query, sql: string): Promise<string[]> =>
    (await query<{ name: string }>(sql)).map(({ name }) => name);
  try {
    const shared = inDatabase();
    const used = await databaseLocales(shared);
    const available = await names(shared, 'select name from pg_available_extensions');
    const databases = await names(
      shared,
      'select datname as name from pg_database where datallowconn and datconnlimit <> -2 order by 1',
    );
    const [obstacles, warnings]: [string[], string[]] = [[], []];
    const versioned: string[] = [];
    await inParallel(databases, SESSIONS_AT_ONCE, () => async (database) => {
      try {
        used.push(...(await collationLocales(inDatabase(database), database)));
        if (firstWithVersions(install.version))
          versioned.push(...(await versionedColumns(inDatabase(database))));
        for (const name of await names(inDatabase(database), 'select extname as name from pg_extension'))
          if (!available.includes(name))
            obstacles.push(`this host lacks extension ${name}, for database "${database}": install it`);
      } catch (err) {
        // It was dropped meanwhile, or its name is not UTF-8.
        if (sqlstateOf(err) === NO_SUCH_DATABASE) warnings.push(`database "${database}" was not checked`);
        else obstacles.push(`database "${database}" cannot be used: ${errorMessage(err)}`);
      }
    });
    const needs = [
      ...used,
      ...(await roleNeeds(shared)),
      ...[...values].flatMap((one) => needsOfSetting(...one)),
    ];
    const found = unmetNeeds(needs, {
      collations: await collationsOf(shared, localesAmong(needs), used),
      hasLibrary: await librarySearch(install, values.get('dynamic_library_path')),
    });
    return {
      obstacles: [...found.obstacles, ...obstacles, ...versionObstacles(install.version, versioned.sort())],
      orders: found.orders,
      warnings: [...found.warnings, ...warnings],
    };
  } finally {
    await sessions.close();
  }
}

/** As in Inventory, which would take seconds while the application waits. */
async function collationsOf(
  query: Query,
  locales: readonly string[],
  used: readonly UsedLocale[],
): Promise<Record<string, string>> {
  const collations: Record<string, string> = {};
  for (const locale of locales) {
    const version = used.find(({ name, actual }) => name === locale && actual !== null)?.actual ?? '';
    // The C library reports its version also for a locale that it lacks.
    const exists = locale.startsWith(LIBC_LOCALE)
      ? await query(`set lc_time = ${pg.escapeLiteral(locale.slice(LIBC_LOCALE.length))}`).then(
          () => true,
          (err: Error) => (sqlstateOf(err) === INVALID_VALUE ? false : Promise.reject(err)),
        )
      : version !== '';
    if (exists) collations[locale] = version;
  }
  return collations;
}
