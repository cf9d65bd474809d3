/**
 * Backups in trouble: the storage node that makes them dies, or the store is unreachable for long. Clients notice
 * nothing, status reports it, and afterwards the backups can be restored.
 */
import assert from 'node:assert/strict';
import { readdirSync, rmSync } from 'node:fs';
import path from 'node:path';
import { openCatalog, restorable } from '../../src/archive/catalog.js';
import { GAPS } from '../../src/archive/format/names.js';
import { configureBackup } from '../../src/cluster/backup/configure.js';
import { restoreCluster } from '../../src/cluster/create/from-backup/restore.js';
import { startCluster } from '../../src/cluster/daemons/start.js';
import { stopStorageNodes } from '../../src/cluster/members/nodes.js';
import { freePort } from '../../src/cluster/ports.js';
import type { BackupReport } from '../../src/cluster/status/backup.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { freeze } from '../helpers/freeze.js';
import { S3Server } from '../helpers/s3-server.js';
import { withStorageSettings } from '../helpers/storage-settings.js';
import { thorough } from '../helpers/thorough.js';

const MIB = 1024 * 1024;
/** WAL is dropped as soon as no lease, peer or archive needs it. */
const SETTINGS = {
  logFileBytes: 4 * MIB,
  retention: { timeMs: 1000, bytes: 16 * MIB, leaseMs: 2000, peerMs: 2000 },
  vacuum: { intervalMs: 500 },
};

describe('when backups run into trouble,', function () {
  this.timeout(500_000);
  let cluster: TestCluster;
  let copy: TestCluster | null = null;
  let server: S3Server;

  before(async () => {
    server = await S3Server.start();
    Object.assign(process.env, server.environment);
    cluster = await withStorageSettings(SETTINGS, () => TestCluster.start());
    await cluster.sql('create table item (id int, filler text)');
    await configureBackup(cluster.layout.root, {
      to: `s3://${server.bucket}/x`,
      schedule: null,
      maxLagBytes: 64 * MIB,
    });
    await eventually('the first base', async () => (await backup()).base);
  });
  after(async () => {
    for (const name of Object.keys(server?.environment ?? {})) delete process.env[name];
    await copy?.destroy();
    await cluster?.destroy();
    await server?.close();
  });

  const backup = async (): Promise<BackupReport> => (await cluster.status()).backup!;
  const end = async (): Promise<number> =>
    parseLsn(String((await cluster.sql('select pg_current_wal_flush_lsn() as at'))[0]!['at']));
  const archived = (what: string, upTo: number): Promise<unknown> =>
    eventually(what, async () => parseLsn((await backup()).archivedLsn ?? '0/0') >= upTo);

  it('another storage node continues when the one that makes them dies', async () => {
    const { node } = await backup();
    assert.equal(node, '1');
    await cluster.killStorage('1');
    await cluster.sql('insert into item select i from generate_series(1, 1000) i');
    await archived('another node archives', await end());
    assert.notEqual((await backup()).node, '1');
    await withStorageSettings(SETTINGS, () => cluster.startStorage('1'));
    await eventually('the first one makes them again', async () => {
      const { node, archivedLsn } = await backup();
      return node === '1' && archivedLsn !== null;
    });
  });

  const gaps = (): string[] => server.keys.filter((key) => key.includes(`/${GAPS}`));

  /** Begins a WAL segment, and takes its beginning from the first nodes once it is archived. */
  async function loseWal(nodes = 1, beforeStop?: () => Promise<void>): Promise<void> {
    await cluster.sql('select pg_switch_wal()');
    for (let i = 0; i < 10; i++)
      await cluster.sql(`select pg_logical_emit_message(true, 'filler', repeat('x', ${MIB}))`);
    const before = await end();
    await archived('the beginning of the segment is archived', before);
    await beforeStop?.();
    const losers = cluster.storageNodes.slice(0, nodes);
    for (const { id, dir } of losers) {
      // A kill would lose unflushed pages too, which the remaining WAL cannot bring back.
      await stopStorageNodes({ root: cluster.layout.root, id, timeoutMs: PATIENCE_MS });
      const log = path.join(dir, 'log');
      const files = readdirSync(log).filter((name) => name.endsWith('.log'));
      for (const name of files.sort().slice(0, -1)) rmSync(path.join(log, name));
    }
    for (const { id } of losers) await withStorageSettings(SETTINGS, () => cluster.startStorage(id));
  }

  it('a node that has lost WAL fetches it again, and records no gap', async () => {
    await loseWal();
    await cluster.sql('insert into item select i from generate_series(1, 1000) i');
    const committed = await end();
    await archived('the new commit is archived', committed);
    const all = await restorable(await openCatalog(`s3://${server.bucket}/x`, null));
    assert.ok(all.at(-1)!.end >= committed, 'it can be restored');
    assert.deepEqual(gaps(), []);

    await eventually('the first one makes them again', async () => (await backup()).node === '1');
    await eventually('nothing is missing', async () => (await cluster.status()).shortfalls === undefined);
    assert.ok((await cluster.withNode('1', (node) => node.status())).catchUp.healedBytes >= 4 * MIB);
  });

  thorough('such a node writes again after its repair, although it has failed to read that WAL', async () => {
    const peers = ['2', '3'].map((id) => cluster.storagePid(id)!);
    try {
      // Node 1 starts with a commit that is not archived, and without a peer that could repair it.
      await loseWal(1, async () => {
        await cluster.sql('insert into item values (0)');
        const committed = await end();
        await eventually('node 1 knows of the commit', () =>
          cluster.withNode('1', async (node) => (await node.status()).commitLsn >= committed),
        );
        for (const pid of peers) freeze(pid);
        server.faults = [{ kind: 'full', on: (method) => method === 'PUT' }];
      });
      server.faults = [];
      await eventually('it has failed', () =>
        cluster.withNode('1', async (node) => /damaged/.test((await node.status()).backup?.problem ?? '')),
      );
    } finally {
      for (const pid of peers) process.kill(pid, 'SIGCONT');
    }
    await archived('the commit is archived', await end());
    await eventually('the first one makes them again', async () => {
      const { node, problem } = await backup();
      return node === '1' && problem === null;
    });
  });

  thorough('such a node records no gap, although the store refuses all WAL for a while', async () => {
    await loseWal();
    server.faults = [{ kind: 'full', on: (method, key) => method === 'PUT' && !key.includes(`/${GAPS}`) }];
    await cluster.sql('select pg_switch_wal()');
    await cluster.sql('insert into item values (0)');
    const problem = (): Promise<string> =>
      cluster.withNode('1', async (node) => (await node.status()).backup?.problem ?? '');
    await eventually(
      'node 1 has its turn',
      async () => gaps().length > 0 || (await problem()) !== '',
      200_000,
    );
    assert.deepEqual(gaps(), []);
    server.faults = [];
    const committed = await end();
    await archived('the others continue', committed);
    const [oldest] = await restorable(await openCatalog(`s3://${server.bucket}/x`, null));
    assert.deepEqual([oldest!.end >= committed, gaps()], [true, []]);
  });

  thorough(
    'an unreachable store blocks no commit and fills no disk, and a new base backup follows the gap',
    async () => {
      // The store stays away until all commits have returned.
      server.faults = [{ kind: 'away' }];
      for (let i = 0; i < 36; i++) {
        // Mostly WAL that changes no pages: only its amount matters here.
        await cluster.sql(`insert into item values (${i}, 'while it is away');
        select pg_logical_emit_message(true, 'filler', repeat(md5('${i}'), 85000))`);
      }
      const {
        problem,
        archivedLsn,
        base: known,
      } = await eventually('status tells', async () => {
        const report = await backup();
        return report.problem !== null && report;
      });
      assert.ok(known, 'the base that there is');
      assert.match(problem!, /cannot be reached/);
      const reached = parseLsn(archivedLsn!);
      await eventually('log goes although it is not archived', async () =>
        cluster.withNode('1', async (node) => (await node.status()).logStart > reached),
      );
      server.faults = [];
      const { base } = await eventually(
        'a new base, and no problem',
        async () => {
          const report = await backup();
          return report.problem === null && parseLsn(report.base?.lsn ?? '0/0') > reached && report;
        },
        3 * PATIENCE_MS,
      );
      await archived('all is archived', await end());
      const rows = await cluster.sql('select count(*)::int as n from item');
      const catalog = await openCatalog(`s3://${server.bucket}/x`, null);
      const all = await restorable(catalog);
      assert.equal(all.at(-1)!.base.id, base!.id);
      assert.ok(all[0]!.end < all.at(-1)!.base.lsn, 'the gap is known');
      copy = await TestCluster.place();
      const root = copy.layout.root;
      copy.port = await freePort();
      await restoreCluster({ root, port: copy.port, storageNodes: 1, catalog, target: { kind: 'latest' } });
      copy.poll();
      await startCluster({ root, timeoutMs: PATIENCE_MS, wait: true, settings: {} });
      assert.deepEqual(await copy.sql('select count(*)::int as n from item'), rows);
      await copy.amcheck();
    },
  );

  thorough(
    'the status says so if no node has the WAL, and a base backup follows in the next segment',
    async () => {
      const before = gaps();
      await loseWal(3);
      await eventually('status tells', async () => /waits for/.test((await backup()).problem ?? ''));
      assert.deepEqual(gaps(), before);
      await eventually('status names the way out', async () =>
        (await cluster.status()).shortfalls?.some((line) =>
          line.endsWith('aurora export --branch main -D NEW_DIRECTORY'),
        ),
      );
      const lost = await end();
      await cluster.sql('select pg_switch_wal()');
      await cluster.sql('insert into item values (0)');
      await eventually('a new base, and no problem', async () => {
        const { problem, base } = await backup();
        return problem === null && parseLsn(base?.lsn ?? '0/0') > lost;
      });
    },
  );
});
