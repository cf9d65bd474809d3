/**
 * A restore gives the same rows as PostgreSQL's own recovery of the archived segments, at moments of a load during
 * which the primary was killed and a replica took over. `npm run soak -- backup` takes up to 50 moments. ON_BRANCH=1: of a
 * branch.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import type pg from 'pg';
import { openCatalog, restorable } from '../../src/archive/catalog.js';
import { configureBackup } from '../../src/cluster/backup/configure.js';
import { restoreCluster } from '../../src/cluster/create/from-backup/restore.js';
import { startCluster } from '../../src/cluster/daemons/start.js';
import { freePort } from '../../src/cluster/ports.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { parseMoment } from '../../src/engine/moment.js';
import { exportCluster } from '../../src/cluster/export/export.js';
import { createBank, runBank } from '../helpers/bank.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { Computes } from '../helpers/computes.js';
import { startPlainPostgres } from '../helpers/plain-postgres.js';
import { IS_SOAK, sample, SOAK_MS } from '../soak/budget.js';

const MOMENTS = IS_SOAK ? 50 : 2;
const ROWS = `select (select md5(string_agg(a::text, ',' order by id)) from account a) as accounts,
  (select md5(string_agg(j::text, ',' order by id)) from journal j) as journal, (select count(*)::int from journal) as n`;

describe("restores, compared with PostgreSQL's recovery,", function () {
  this.timeout(360_000 + SOAK_MS);
  let main: TestCluster;
  let cluster: TestCluster;
  let computes: Computes;
  let directory: string;
  let backups: string;
  const times: string[] = [];

  /** Half of the moments, each within a load. */
  async function loadWithMoments(connect: () => Promise<pg.Client>, firstId: number): Promise<void> {
    const over = new AbortController();
    const watcher = await connect();
    const clients = [await connect(), await connect()];
    const load = runBank(clients, firstId, over.signal);
    for (let i = 0; i < MOMENTS / 2; i++) {
      await sleep(100 + Math.random() * 200);
      times.push(String((await watcher.query('select clock_timestamp()::text as t')).rows[0].t));
    }
    await sleep(100);
    over.abort();
    assert.deepEqual((await load).errors, []);
    await Promise.all([watcher, ...clients].map((client) => client.end()));
  }

  before(async () => {
    main = await TestCluster.start({ storageNodes: 1, settings: { autovacuum: 'off' } });
    cluster = process.env['ON_BRANCH'] ? await main.branch('other') : main;
    computes = new Computes(cluster);
    await computes.add('r1', { failover: true });
    directory = main.root;
    await fs.mkdir(path.join(directory, 'backups'), { mode: 0o755 });
    backups = `file://${path.join(directory, 'backups')}`;
  });
  after(async () => {
    await computes?.close();
    await main?.destroy();
  });

  it('have the same rows at any moment, even after a failover', async () => {
    const client = await cluster.client();
    await createBank(client);
    await client.end();
    await configureBackup(cluster.layout.root, { to: backups, schedule: null });
    await eventually(
      'the first base',
      async () => (await restorable(await openCatalog(backups, null)).catch(() => []))[0],
    );
    const plain = path.join(directory, 'plain');
    await exportCluster({
      root: cluster.layout.root,
      dataDir: plain,
      moment: null,
      checksums: false,
      forRecovery: true,
      stop: new AbortController().signal,
      onPages: () => undefined,
      warn: () => undefined,
    });
    await loadWithMoments(() => cluster.client(), 1);
    await computes.kill('primary');
    await computes.is('r1', 'primary');
    await loadWithMoments(() => computes.client('r1'), 1_000_000);
    const last = await computes.client('r1');
    await last.query('insert into journal values (-1, 1, 2, 0); select pg_switch_wal()');
    const { rows } = await last
      .query('insert into journal values (-2, 1, 2, 0); select pg_current_wal_flush_lsn() as at')
      .then((all) => (all as unknown as pg.QueryResult[])[1]!);
    await last.end();
    const end = parseLsn(rows[0].at as string);
    await eventually('all of it is archived', async () => {
      const status = await cluster.status();
      return status.backup?.archivedLsn && parseLsn(status.backup.archivedLsn) >= end;
    });

    const { volumeId } = (await openCatalog(backups, null)).volume;
    const segments = path.join(directory, 'backups', volumeId, 'wals');
    // The account of a plain PostgreSQL may be another one.
    await promisify(execFile)('chmod', ['-R', 'a+rX', path.join(directory, 'backups')]);
    const fetch = `f=%f; zstdcat "${segments}/$(echo $f | cut -c1-16)/$f".* > "%p"`;
    for (const time of sample(times)) {
      const theirs = await startPlainPostgres({
        copyOf: plain,
        signalFile: 'recovery.signal',
        settings: { restore_command: fetch, recovery_target_time: time, recovery_target_action: 'promote' },
      });
      const copy = await TestCluster.place();
      try {
        const target = parseMoment(time, new Date());
        const catalog = await openCatalog(backups, null);
        const port = (copy.port = await freePort());
        await restoreCluster({ root: copy.layout.root, port, storageNodes: 1, catalog, target });
        copy.poll();
        await startCluster({ root: copy.layout.root, timeoutMs: PATIENCE_MS, wait: true, settings: {} });
        const ours = await copy.sql(ROWS);
        assert.deepEqual(ours, await theirs.sql(ROWS), time);
        assert.ok((ours[0]!['n'] as number) > 0);
      } finally {
        await copy.destroy();
        await theirs.destroy();
      }
    }
  });
});
