// WAL gathers on the storage nodes before they ingest it, and nobody who needs the newest state notices.
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { parseLsn } from '../../src/engine/lsn.js';
import { mustRun } from '../commands/cli.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { Computes, PATIENCE_MS } from '../helpers/computes.js';
import { startPlainPostgres } from '../helpers/plain-postgres.js';
import { metric } from '../helpers/prometheus.js';
import { withStorageSettings } from '../helpers/storage-settings.js';
import { thorough } from '../helpers/thorough.js';

describe('WAL that gathers', function () {
  this.timeout(PATIENCE_MS * 2);
  let cluster: TestCluster;

  describe('under steady commits', () => {
    const LOAD_MS = 5000;
    /** The shortest time that a node lets WAL gather while it keeps growing. */
    const GATHER_MS = 1500;
    /** A busy machine may hold up the client, and a node takes twice this time for a pause of the WAL. */
    const STALL_MS = 25;

    before(async () => {
      // However quick the machine is, no batch becomes full.
      cluster = await withStorageSettings({ ingest: { batchBytes: 1 << 26 } }, () =>
        TestCluster.start({ storageNodes: 1, settings: { autovacuum: 'off' } }),
      );
    });
    after(() => cluster?.destroy());

    async function batches(): Promise<number> {
      const { host, port } = cluster.storageNodes[0]!;
      const page = await (await fetch(`http://${host}:${port}/metrics`)).text();
      return metric(page, 'aurora_storage_ingest_batches_total\\S*');
    }

    it('is written in few batches, although images are due', async () => {
      const client = await cluster.client();
      await client.query(`create table hot with (fillfactor = 10) as select g as id, '' as v from generate_series(1, 2000) g;
        alter table hot alter v set storage plain; create index on hot (id)`);
      const update = `update hot set v = repeat(md5(random()::text), 20) where id = (select (random() * 1999)::int + 1)`;
      for (let i = 0; i < 200; i++) await client.query(update); // fetches the catalogs that it needs
      const before = await batches();
      const begun = performance.now();
      let stalls = 0;
      for (let now = begun; now - begun < LOAD_MS; now = performance.now()) {
        await client.query(update);
        if (performance.now() - now > STALL_MS) stalls++;
      }
      const written = (await batches()) - before;
      const intended = Math.ceil((performance.now() - begun) / GATHER_MS) + stalls + 1;
      assert.ok(written > 0 && written <= intended, `${written} batches, where ${intended} are intended`);
    });
  });

  describe('until somebody waits for it', () => {
    let computes: Computes;

    before(async () => {
      cluster = await withStorageSettings({ ingest: { lingerMs: 600_000 } }, () =>
        TestCluster.start({ hasTemplates: true }),
      );
      computes = new Computes(cluster);
      await cluster.sql('create table marks (name text)');
    });
    after(async () => {
      await computes?.close();
      await cluster?.destroy();
    });

    /** Commits a row, and checks that all nodes know of the commit and none has ingested it. */
    async function mark(name: string): Promise<void> {
      const [row] = await cluster.sql(
        `insert into marks values ('${name}') returning pg_current_wal_insert_lsn() as at`,
      );
      const at = parseLsn(String(row!['at']));
      for (const { id } of cluster.storageNodes)
        await cluster.withNode(id, async (node) => {
          await eventually('the node knows of the commit', async () => (await node.status()).commitLsn > at);
          assert.ok((await node.status()).appliedLsn < at);
        });
    }
    const marked = (name: string): string => `select count(*)::int as n from marks where name = '${name}'`;

    it("is in a new replica's pg_hba.conf", async () => {
      await cluster.sql('create role dismissed login; checkpoint');
      const file = path.join(cluster.computeDir, 'pgdata', 'pg_hba.conf');
      await fs.writeFile(file, `local all dismissed reject\n${await fs.readFile(file, 'utf8')}`);
      await mustRun(['reload', '-D', cluster.layout.root]);
      await mark('replica');
      await computes.add('r1');
      const replica = await computes.client('r1');
      const { rows } = await replica.query(
        `select user_name from pg_hba_file_rules where auth_method = 'reject'`,
      );
      assert.deepEqual(rows, [{ user_name: ['dismissed'] }]);
    });

    it('is in a new branch', async () => {
      await mark('branch');
      assert.deepEqual(await (await cluster.branch('b')).sql(marked('branch')), [{ n: 1 }]);
    });

    it('is in an export', async () => {
      await mark('export');
      const dir = path.join(cluster.root, 'exported');
      await mustRun(['export', '-D', dir, '--cluster', cluster.layout.root]);
      await using plain = await startPlainPostgres({ copyOf: dir });
      assert.deepEqual(await plain.sql(marked('export')), [{ n: 1 }]);
    });

    thorough('is ingested before it is archived, so that the backups know its settings files', async () => {
      const run = async (...args: string[]): Promise<void> => {
        await mustRun(['backup', ...args, '-D', cluster.layout.root]);
      };
      const backups = path.join(cluster.root, 'backups');
      await fs.mkdir(backups);
      await run('configure', '--to', `file://${backups}`, '--schedule', 'never');
      await run('start', '--wait');
      const [row] = await cluster.sql(
        `insert into marks values ('archive') returning pg_current_wal_insert_lsn() as at`,
      );
      const at = parseLsn(String(row!['at']));
      const statuses = await eventually('the commit is archived', async () => {
        const all = await Promise.all(
          cluster.storageNodes.map(({ id }) => cluster.withNode(id, (node) => node.status())),
        );
        return all.some(({ backup }) => (backup?.archivedLsn ?? 0) >= at) && all;
      });
      assert.ok(statuses.some(({ appliedLsn }) => appliedLsn >= at));
    });
  });
});
