/**
 * A compute as of a moment of a volume under load equals, row for row and catalog for catalog, PostgreSQL's
 * own recovery of the same WAL up to there; and writes of a scratch compute never reach the volume.
 */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import {
  startNamedPointInTime,
  startSessionPointInTime,
  type StartedPointInTime,
} from '../../src/cluster/point-in-time/start.js';
import { stopComputeNamed } from '../../src/cluster/computes/computes.js';
import { walFileName } from '../../src/engine/control/names.js';
import { lsn, parseLsn, type Lsn } from '../../src/engine/lsn.js';
import { openSourceCluster } from '../../src/storage/import/import.js';
import { createBank, runBank } from '../helpers/bank.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { difference, exactFingerprint, logicalFingerprint } from '../helpers/sql-fingerprint.js';
import { THOROUGH } from '../helpers/thorough.js';
import { printOnFailure } from '../helpers/fixture.js';

const SEGMENT = 16 * 1024 * 1024;
/** Duration of the transfers before the first moment. */
const LOAD_MS = 1000;
const SETTINGS = { max_prepared_transactions: '5', autovacuum: 'off' };

describe('point-in-time computes', function () {
  this.timeout(PATIENCE_MS * 6);
  let plain: PlainPostgres;
  let cluster: TestCluster;
  const clients = new Set<pg.Client>();

  before(async () => {
    plain = await startPlainPostgres({ settings: SETTINGS });
    await plain.sql('create table before_import as select generate_series(1, 1000) as a');
    await plain.stop();
    cluster = await TestCluster.create({ storageNodes: 1, pgdata: plain.dataDir, settings: SETTINGS });
    await cluster.start();
  });

  after(async () => {
    await Promise.allSettled([...clients].map((client) => client.end()));
    await cluster?.destroy();
    await plain?.destroy();
  });

  printOnFailure(() => cluster.logs(30));

  async function connect({
    host,
    port,
    user,
  }: Pick<StartedPointInTime, 'host' | 'port' | 'user'>): Promise<pg.Client> {
    const client = new pg.Client({ host, port, user, database: 'postgres' });
    client.on('error', () => clients.delete(client));
    await client.connect();
    clients.add(client);
    return client;
  }

  const wishes = (asOf: string) => ({
    root: cluster.layout.root,
    asOf,
    timeoutMs: PATIENCE_MS,
    expiresMs: 3_600_000,
  });

  /** The volume's WAL from where the import ended, as an archive that PostgreSQL can recover from. */
  async function archive(to: Lsn): Promise<string> {
    const { log: imported, control } = await openSourceCluster(plain.dataDir);
    const dir = path.join(plain.socketDir, 'archive');
    await fs.mkdir(dir, { recursive: true, mode: 0o755 });
    const { begin } = imported;
    const name = (at: number): string => walFileName(control.checkpoint.thisTimeLineId, lsn(at), SEGMENT);
    const pieces: Buffer[] = [];
    await cluster.withNode('1', async (node) => {
      for (let at = begin; at < to;) {
        const { bytes } = await node.readLog({ begin: at, end: to });
        pieces.push(bytes);
        at = lsn(at + bytes.length);
      }
    });
    const log = Buffer.concat(pieces);
    for (let at = 0; at < log.length; at += SEGMENT) {
      const segment = Buffer.alloc(SEGMENT);
      log.copy(segment, 0, at, at + SEGMENT);
      await fs.writeFile(path.join(dir, name(begin + at)), segment, { mode: 0o644 });
    }
    return dir;
  }

  it("equal PostgreSQL's recovery of the same WAL, under load", async () => {
    const primary = await cluster.client();
    await createBank(primary);
    const found: StartedPointInTime[] = [];
    const over = new AbortController();
    const load = runBank([await cluster.client(), await cluster.client()], 1, over.signal);
    await primary.query('create table ddl (id serial primary key, t text); create index on ddl (t)');
    await sleep(LOAD_MS);
    const here = async (): Promise<string> =>
      (await primary.query<{ at: string }>('select pg_current_wal_insert_lsn()::text as at')).rows[0]!.at;
    found.push(await startSessionPointInTime(wishes(await here())));
    await primary.query(`insert into ddl (t) select g::text from generate_series(1, 5000) g;
      begin; insert into ddl (t) values ('prepared'); prepare transaction 'p'`);
    found.push(await startSessionPointInTime(wishes(await here())));
    await primary.query(`alter table before_import add column more int default 7; truncate journal`);
    found.push(await startSessionPointInTime(wishes('now')));
    over.abort();
    await load;
    await primary.query(`rollback prepared 'p'`);
    await primary.query('drop table ddl');
    assert.deepEqual(
      found.map(({ past }) => past.preparedTransactions),
      [0, 1, 1],
    );

    const dir = await archive(parseLsn((await cluster.status()).volume.commitLsn!));
    // The last moment has the changes and the prepared transaction of the second.
    for (const one of THOROUGH ? found : [found[0]!, found[2]!]) {
      await using theirs = await startPlainPostgres({
        copyOf: plain.dataDir,
        signalFile: 'recovery.signal',
        settings: {
          ...SETTINGS,
          restore_command: `cp "${dir}/%f" "%p"`,
          recovery_target_lsn: one.past.lsn!,
          recovery_target_inclusive: 'off',
          recovery_target_action: 'promote',
        },
      });
      const [a, b] = [await connect(one), await theirs.client()];
      const names = ['here', 'recovered'] as const;
      for (const fingerprint of [exactFingerprint, logicalFingerprint])
        assert.equal(difference(await fingerprint(a), await fingerprint(b), names), '', one.past.lsn!);
      await assert.rejects(a.query('create table t ()'), /read-only transaction/);
      await a.end();
    }
  });

  it('accept writes that never reach the volume', async () => {
    const primary = await cluster.client();
    const before = await exactFingerprint(primary);
    const { rows } = await primary.query<{ at: string }>('select pg_current_wal_insert_lsn()::text as at');
    const asOf = rows[0]!.at;
    await cluster.stopPrimary();
    const volume = async (): Promise<unknown> =>
      (await cluster.status()).storage.map(({ id, scl, applied, commit, epoch }) => ({
        id,
        scl,
        applied,
        commit,
        epoch,
      }));
    await eventually('pages are made of all log', async () =>
      (await cluster.status()).storage.every(({ applied, scl }) => applied === scl),
    );
    const untouched = await volume();
    const started = await startNamedPointInTime({ ...wishes(asOf), name: 'clone', scratch: true });
    const clone = await connect(started);
    assert.equal(difference(await exactFingerprint(clone), before, ['clone', 'primary']), '');
    await clone.query(`create table mine as select g as id, md5(g::text) as t from generate_series(1, 50000) g;
      create index on mine (t); truncate account cascade; alter table before_import drop column a`);
    for (const alone of [`alter system set work_mem = '5MB'`, 'vacuum full mine', 'checkpoint'])
      await clone.query(alone);
    assert.equal((await clone.query('select count(*)::int as n from mine')).rows[0].n, 50_000);
    assert.equal((await clone.query('select count(*)::int as n from account')).rows[0].n, 0);
    await clone.end();
    assert.deepEqual(await volume(), untouched);
    await stopComputeNamed({
      root: cluster.layout.root,
      name: 'clone',
      mode: 'fast',
      timeoutMs: PATIENCE_MS,
    });
    await cluster.startPrimary(SETTINGS);
    const after = await exactFingerprint(await cluster.client());
    assert.equal(difference(after, before, ['after', 'before']), '');
    assert.ok(!(await fs.readdir(path.dirname(cluster.computeDir))).includes('clone'));
  });
});
