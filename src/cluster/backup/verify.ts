/**
 * Verifies backups, either by reading every object that a restore would read, or by a trial restore that
 * PostgreSQL checks.
 */
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import type pg from 'pg';
import { aboutEarlier, earlierMains } from '../../archive/earlier-mains.js';
import { ArchivedLog } from '../../archive/log/log-archive.js';
import { assertComplete, isEmptied } from '../../archive/base/completeness.js';
import { logBegin, readPacks } from '../../archive/base/page-index.js';
import type { Catalog } from '../../archive/catalog.js';
import { fetchAhead } from '../../archive/stores/ahead.js';
import { logGone, requireBase, surveyBackups, type Restorable, type Survey } from '../../archive/survey.js';
import { sessionOptions, SUPERUSER_SESSION_SETTINGS } from '../../postgres/session-settings.js';
import { inSomeDatabase, openDatabase } from '../../postgres/some-database.js';
import { DbError, isDbError, reworded } from '../../base/errors.js';
import { restoreCluster, type RestoredCluster } from '../create/from-backup/restore.js';
import { startCluster } from '../daemons/start.js';
import { stopCluster } from '../daemons/stop.js';
import { assertNotCancelled, type Operation } from '../operation/operation.js';
import { Cluster } from '../records/cluster.js';
import { freePort } from '../ports.js';

export interface VerifyOptions extends Partial<Pick<Operation, 'meter'>> {
  /** Cancels it between two base backups. */
  readonly signal?: AbortSignal;
  /** The id of a base backup. Default: the newest. */
  readonly base?: string;
  /** All base backups, also those of main's earlier volumes. */
  readonly all?: boolean;
}

export interface Verified {
  readonly base: string;
  /** The volume whose base backup it is. */
  readonly volumeId: string;
  readonly objects: number;
  readonly bytes: number;
}

/**
 * Reads all objects of a base backup, and the WAL after it. Throws BACKUP_DAMAGED or BACKUP_NO_OBJECT at the
 * first bad one, or if blocks are missing.
 */
async function verifyBase(
  { store, volume }: Catalog,
  { base, end }: Restorable,
  onProgress: (done: number, total: number) => void = () => undefined,
): Promise<Verified> {
  const written = [base.rows, ...base.index, base.packs, ...(await readPacks(store, base))];
  const segments = Math.ceil((end - logBegin(base)) / volume.segmentSize);
  const total = written.length + segments;
  let objects = 0;
  let bytes = 0;
  const note = (length: number): void => {
    objects += 1;
    bytes += length;
    onProgress(Math.min(objects, total), total);
  };
  const checked = fetchAhead(written, (object) => store.read(object.name, object).then(() => object));
  for await (const object of checked) note(object.bytes);
  await assertComplete(store, volume, base);
  const log = await ArchivedLog.open(store, volume, logBegin(base));
  for await (const { length } of log.stream(logBegin(base), end)) note(length);
  return { base: base.id, volumeId: volume.volumeId, objects, bytes };
}

const START_MS = 600_000;
const STOP_MS = 60_000;
/** Checks all B-tree indexes, including that they contain every row, and all heaps. */
const INDEXES = `select count(*)::int as n from (select bt_index_check(c.oid, true) from pg_class c
  join pg_index i on i.indexrelid = c.oid where c.relam = 403 and c.relkind = 'i' and c.relpersistence = 'p'
  and i.indisvalid and i.indisready) checked`;
/** The extension may already be installed in the database, in any schema. */
const USE_AMCHECK = `select set_config('search_path', 'pg_catalog, ' || extnamespace::regnamespace, false)
  from pg_extension where extname = 'amcheck'`;
const HEAPS = `select c.oid::regclass::text as relation, v.msg from pg_class c, lateral verify_heapam(c.oid) v
  where c.relkind in ('r', 't', 'm') and c.relpersistence = 'p' limit 1`;

export interface TriedRestore {
  readonly base: string;
  readonly lsn: string;
  readonly databases: number;
  readonly indexes: number;
}

/**
 * Restores everything into a temporary directory, and lets PostgreSQL check its tables there: the only real
 * proof of a backup. It makes a single node, also of a spread cluster, so each page is stored once. Throws BACKUP_DAMAGED, and what restoreCluster() throws.
 */
export async function tryRestore(
  catalog: Catalog,
  { runAs, progress }: { runAs?: string | undefined; progress: (line: string) => void },
): Promise<TriedRestore> {
  const directory = await fs.mkdtemp(path.join(os.tmpdir(), 'aurora-verify-'));
  await fs.chmod(directory, 0o711);
  const root = path.join(directory, 'cluster');
  let made: RestoredCluster | null = null;
  try {
    const port = await freePort();
    made = await restoreCluster({
      root,
      port,
      storageNodes: 1,
      catalog,
      target: { kind: 'latest' },
      isTrial: true,
      runAs,
      progress,
      warn: (line) => progress(`${line}; TMPDIR chooses another directory`),
    });
    if (made.notice.length > 0) progress('its subscriptions and pg_cron jobs are disabled for this trial');
    progress('starting PostgreSQL on it');
    // Unencrypted backups lack private keys, and the checks use a socket.
    await startCluster({ root, timeoutMs: START_MS, settings: { ssl: 'off' }, isTrial: true });
    progress('checking all tables and B-tree indexes');
    return { base: made.base, lsn: made.lsn, ...(await checkAll(root)) };
  } finally {
    if (made) await stopCluster({ root, mode: 'immediate', timeoutMs: STOP_MS });
    await fs.rm(directory, { recursive: true, force: true });
  }
}

async function checkAll(root: string): Promise<{ databases: number; indexes: number }> {
  const { volume, computes } = Cluster.read(root);
  const server = { host: volume.socketDir, port: computes[0]!.port, user: volume.superuser };
  const names = await withClient(server, null, async (client) => {
    const { rows } = await client.query<{ name: string }>(
      'select datname as name from pg_database where datallowconn order by 1',
    );
    return rows.map(({ name }) => name);
  });
  let indexes = 0;
  for (const database of names)
    indexes += await withClient(server, database, async (client) => {
      await client.query('create extension if not exists amcheck');
      await client.query(USE_AMCHECK);
      const { rows: wrong } = await client.query<{ relation: string; msg: string }>(HEAPS);
      if (wrong[0])
        throw new DbError(
          'BACKUP_DAMAGED',
          `table ${wrong[0].relation} of database ${database}: ${wrong[0].msg}`,
          { reaction: 'corrupt' },
        );
      return (await client.query<{ n: number }>(INDEXES)).rows[0]!.n;
    });
  return { databases: names.length, indexes };
}

/** `database`: null for any. */
async function withClient<T>(
  server: pg.ClientConfig,
  database: string | null,
  use: (client: pg.Client) => Promise<T>,
): Promise<T> {
  const { default: driver } = await import('pg');
  const connect = async (name: string): Promise<pg.Client> => {
    const client = new driver.Client({
      ...server,
      database: name,
      options: sessionOptions(SUPERUSER_SESSION_SETTINGS),
    });
    await client.connect();
    return client;
  };
  const client = await (database === null
    ? inSomeDatabase(connect, () => openDatabase(server))
    : connect(database));
  try {
    return await use(client);
  } finally {
    await client.end();
  }
}

/** `passphrase`: for earlier volumes with another key. Throws BACKUP_NONE, BACKUP_DAMAGED, BACKUP_LOG_GONE, BACKUP_KEY. */
export async function verifyBackups(
  catalog: Catalog,
  passphrase: string | null,
  options: VerifyOptions,
): Promise<Verified[]> {
  const own = await verifyVolume(catalog, await surveyBackups(catalog.store, catalog.volume), options);
  const earlier: Verified[] = [];
  for (const one of options.all && !options.base ? await earlierMains(catalog, passphrase) : [])
    try {
      if ('error' in one) throw one.error;
      earlier.push(...(await verifyVolume(one.catalog, one.survey, options, { skipsEmptied: true })));
    } catch (err) {
      if (!isDbError(err) || options.signal?.aborted) throw err;
      // The usual hints are about a volume that can get a new base backup.
      const hint =
        err.code === 'BACKUP_KEY' ? err.hint : `See what it can restore with: aurora backup list ${one.url}`;
      throw reworded(err, aboutEarlier(one, err.message), { reaction: err.reaction, hint });
    }
  return [...earlier, ...own];
}

async function verifyVolume(
  catalog: Catalog,
  survey: Survey,
  { base, all = false, meter, signal }: VerifyOptions,
  { skipsEmptied = false } = {},
): Promise<Verified[]> {
  const ids = base ? [base] : survey.ids.slice(all ? 0 : -1);
  const chosen = ids.map((id) => requireBase(survey, id));
  const newest = chosen.at(-1);
  if (!newest)
    throw new DbError('BACKUP_NONE', 'no base backup is complete yet', {
      hint: 'List the base backups with: aurora backup list',
    });
  if (!base && newest.end < survey.knownEnd) throw logGone(newest, survey.knownEnd);
  const verified: Verified[] = [];
  try {
    for (const one of chosen) {
      assertNotCancelled(signal);
      const report = (done: number, total: number): void =>
        meter?.report({ what: `verifying ${one.base.id}`, done, total, unit: 'objects' });
      try {
        verified.push(await verifyBase(catalog, one, report));
      } catch (err) {
        if (!skipsEmptied || !isEmptied(err)) throw err;
      }
    }
  } finally {
    meter?.end();
  }
  return verified;
}
