/**
 * Templates and copies are changed, copied and dropped in a seeded random order, here and on plain PostgreSQL, between
 * crashes, restarts and branches. The history is so short that garbage collection writes the copies that last. Few
 * databases are read on the way, because a read creates the files that a copy would otherwise lack.
 */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import type pg from 'pg';
import { freePort } from '../../src/cluster/ports.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { random } from '../chaos/random.js';
import { IS_LONG, seedsOf } from '../engine/pages/oracle.js';
import { mustRun } from '../commands/cli.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { caughtUp, Computes } from '../helpers/computes.js';
import { printOnFailure } from '../helpers/fixture.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { assertSamePages } from '../helpers/same-pages.js';
import { SHORT_HISTORY } from '../helpers/short-history.js';
import { withEnvironment, withStorageSettings } from '../helpers/storage-settings.js';
import { OLD, UPGRADE } from '../helpers/upgrade.js';

const STEPS = IS_LONG ? 200 : 70;
const DATABASES_MAX = 7;
const TABLES = ['a', 'b', 'u'] as const;
const tableOf = (name: string): string =>
  `create ${name === 'u' ? 'unlogged' : ''} table ${name} (id serial primary key, n int, t text); create index on ${name} (n)`;
const CHANGES: readonly ((table: string, n: number) => string)[] = [
  (table, n) =>
    `insert into ${table} (n, t) select g, repeat(md5(g::text), 9) from generate_series(1, ${9 * n}) g`,
  (table, n) => `insert into ${table} (n, t) values (${n}, 'one')`,
  (table, n) =>
    `insert into ${table} (n, t) select ${n}, string_agg(md5(g::text), '') from generate_series(1, 999) g`,
  (table, n) => `update ${table} set n = n + ${n} where id % 7 = ${n % 7}`,
  (table, n) => `delete from ${table} where id > ${3 * n}`,
  (table, n) => `begin; update ${table} set n = ${n}; rollback`,
  (table) => `truncate ${table}`,
  (table) => `vacuum ${table}`,
  (table) => `vacuum (full) ${table}`,
  (table) => `drop table ${table}; ${tableOf(table)}`,
  () => 'vacuum (freeze)',
  () => 'vacuum (full) pg_class',
];
/** The count by the index relies on the visibility map. */
const contentsOf = (tables: readonly string[]): string =>
  `set enable_seqscan = off; set enable_bitmapscan = off; set jit = off; set max_parallel_workers_per_gather = 0; ${tables
    .map(
      (
        table,
      ) => `select count(*), md5(string_agg(r::text, '' order by id)), (select count(n) from ${table} where n > 0)
        from ${table} r`,
    )
    .join(' union all ')}`;
const [ALL, LOGGED] = [contentsOf(TABLES), contentsOf(['a', 'b'])];
/** A crash skips a number of values that depends on the checkpoints. */
const SET_SEQUENCES = TABLES.map(
  (table) => `select setval('${table}_id_seq', (select coalesce(max(id), 1) from ${table}))`,
).join(';');

for (const seed of seedsOf('0', '0-2'))
  describe(`e2e: copies of databases, compared with plain PostgreSQL's (SEED=${seed})`, function () {
    this.timeout(900_000);
    const isSpread = seed % 3 === 2;
    const settings = {
      AURORA_STORAGE_SETTINGS: JSON.stringify({
        ...SHORT_HISTORY,
        retention: { timeMs: 3000, leaseMs: 3000 },
      }),
      // Every other history evicts blocks.
      ...(seed % 2 === 1 && { AURORA_COMPUTE_SETTINGS: JSON.stringify({ cacheBytes: 16 << 20 }) }),
    };
    const configured = <T>(start: () => Promise<T>): Promise<T> => withEnvironment(settings, start);
    const done: string[] = [];
    let cluster: TestCluster;
    let plain: PlainPostgres;
    let computes: Computes;

    before(async () => {
      const options = {
        hasTemplates: true,
        ...(isSpread ? { storageNodes: 4, copies: 3 } : { storageNodes: 1 }),
      };
      [cluster, plain] = await Promise.all([
        configured(() => TestCluster.start(options)),
        startPlainPostgres(),
      ]);
      computes = new Computes(cluster);
    });
    after(async () => {
      await computes?.close();
      await Promise.all([cluster?.destroy(), plain?.destroy()]);
    });
    printOnFailure(async () => `${done.join('\n')}\n${await cluster?.logs()}`);

    it('answer the same, and pass amcheck', async () => {
      const chance = random(seed);
      const pick = (n: number): number => Math.floor(chance() * n);
      const anyOf = <T>(all: readonly T[]): T => all[pick(all.length)]!;
      const databases = new Set(['d0']);
      const crashed = new Set<string>();
      const branches: { branch: TestCluster; database: string; expected: unknown }[] = [];
      const both = async (sql: string, database = 'postgres'): Promise<void> => {
        done.push(`${database}: ${sql.slice(0, 80)}`);
        await Promise.all([cluster.sql(sql, database), plain.sql(sql, database)]);
      };
      const compare = async (database: string): Promise<void> =>
        assert.deepEqual(await cluster.sql(ALL, database), await plain.sql(ALL, database), database);
      const compareReplica = async (database: string): Promise<void> => {
        const [primary, reader] = [await cluster.client(), await computes.client('reader')];
        await caughtUp(primary, reader);
        const client = await computes.client('reader', database);
        const results = (await client.query(LOGGED)) as unknown as pg.QueryResult[];
        await Promise.all([primary, reader, client].map((one) => one.end()));
        assert.deepEqual(
          results.at(-1)!.rows,
          await plain.sql(LOGGED, database),
          `${database} on the replica`,
        );
      };
      const crash = async (losesDisk: boolean): Promise<void> => {
        done.push(`the compute crashes${losesDisk ? ', and loses its disk' : ''}`);
        await Promise.all([cluster.killCompute(), plain.stop('immediate')]);
        if (losesDisk) await cluster.eraseCompute();
        await Promise.all([configured(() => cluster.start()), plain.start()]);
        for (const database of databases) crashed.add(database);
      };
      const drop = async (database: string): Promise<void> => {
        const expected = await plain.sql(LOGGED, database);
        const [row] = await cluster.sql('select pg_current_wal_flush_lsn()::text at');
        await both(`drop database ${database}`);
        databases.delete(database);
        if (branches.length >= (IS_LONG ? 2 : 1) || pick(2) === 0) return;
        done.push('a branch begins before that');
        const moment = { kind: 'lsn', lsn: parseLsn(row!['at'] as string) } as const;
        branches.push({ branch: await cluster.branch(`before-${database}`, moment), database, expected });
      };

      await both('create database d0');
      await both(`create extension amcheck; ${TABLES.map(tableOf).join(';')}`, 'd0');
      for (const table of TABLES) await both(CHANGES[0]!(table, 200), 'd0');
      await configured(() => computes.add('reader'));
      for (let step = 1; step <= STEPS; step++) {
        const database = anyOf([...databases]);
        const dice = pick(100);
        if (dice < 50) {
          if (crashed.delete(database)) await both(SET_SEQUENCES, database);
          await both(anyOf(CHANGES)(anyOf(TABLES), 1 + pick(200)), database);
        } else if (dice < 72 && databases.size < DATABASES_MAX) {
          await both(`create database d${step} template ${database}`);
          databases.add(`d${step}`);
          if (crashed.has(database)) crashed.add(`d${step}`);
        } else if (dice < 82) {
          if (databases.size > 1) await drop(database);
        } else if (dice < 90) await compare(database);
        else if (dice < 95) await compareReplica(database);
        else if (dice < 97) await crash(pick(2) === 0);
        else if (dice < 99) {
          done.push('the primary restarts');
          await cluster.stopPrimary();
          await configured(() => cluster.startPrimary({}));
        } else {
          const { id } = anyOf(cluster.storageNodes);
          done.push(`${id} crashes`);
          await cluster.killStorage(id);
          await configured(() => cluster.startStorage(id));
        }
      }

      for (const database of databases) {
        await compare(database);
        await compareReplica(database);
      }
      await crash(true);
      for (const database of databases) {
        await compare(database);
        await cluster.amcheck(database);
      }
      for (const { branch, database, expected } of branches) {
        assert.deepEqual(await branch.sql(LOGGED, database), expected, `${database} in a branch`);
        await branch.amcheck(database);
      }
    });
  });

for (const seed of seedsOf('0', '0-1'))
  describe(`e2e: copies of databases that storage has not written yet (SEED=${seed})`, function () {
    this.timeout(900_000);
    const chance = random(seed);
    const anyOf = <T>(all: readonly T[]): T => all[Math.floor(chance() * all.length)]!;
    const databases = new Set(['d0']);
    const others: TestCluster[] = [];
    let cluster: TestCluster;
    let plain: PlainPostgres;
    let steps = 0;

    const aurora = (...args: string[]): Promise<unknown> => mustRun([...args, '-D', cluster.layout.root]);
    const both = (sql: string, database = 'postgres'): Promise<unknown> =>
      Promise.all([cluster.sql(sql, database), plain.sql(sql, database)]);

    /** It ends with a new copy whose template has changed since. */
    async function history(): Promise<void> {
      for (const dice of [...Array.from({ length: 10 }, chance), 0.5]) {
        const database = anyOf([...databases]);
        if (dice < 0.2 && databases.size > 2) {
          await both(`drop database ${database}`);
          databases.delete(database);
          continue;
        }
        if (dice === 0.5 || dice > 0.8) {
          await both(`create database d${++steps} template ${database}`);
          databases.add(`d${steps}`);
        }
        await both(anyOf(CHANGES)(anyOf(TABLES), 1 + Math.floor(chance() * 200)), database);
      }
    }

    async function assertSame(server: TestCluster, contents = LOGGED): Promise<void> {
      for (const database of databases) {
        assert.deepEqual(await server.sql(contents, database), await plain.sql(contents, database), database);
        await server.amcheck(database);
      }
    }

    /** Starts the cluster that this command creates. */
    async function made(...args: string[]): Promise<TestCluster> {
      const other = await TestCluster.place();
      others.push(other);
      other.port = await freePort();
      await mustRun([...args, '--storage-nodes=1', '-D', other.layout.root, '-p', String(other.port)]);
      other.poll();
      if (args[0] === 'restore') await other.start();
      return other;
    }

    before(async () => {
      const options = { hasTemplates: true, storageNodes: 3, postgresMajor: OLD };
      const scrub = { intervalMs: 2000, pagesIntervalMs: 200, dutyPercent: 20 };
      cluster = await withStorageSettings({ scrub }, () => TestCluster.start(options));
      plain = await startPlainPostgres();
      await both('create database d0');
      await both(`create extension amcheck; ${TABLES.map(tableOf).join(';')}`, 'd0');
      for (const table of TABLES) await both(CHANGES[0]!(table, 200), 'd0');
    });
    beforeEach(history);
    afterEach(() => Promise.all(others.splice(0).map((other) => other.destroy())));
    after(() => Promise.all([cluster?.destroy(), plain?.destroy()]));
    printOnFailure(() => cluster?.logs());

    it('are the same on all nodes, as the scrub finds too, and on one that is rebuilt', async () => {
      const scrubOf = (id: string) => cluster.withNode(id, async (node) => (await node.status()).scrub);
      const { passes } = await scrubOf('1');
      await eventually('a whole pass has run', async () => (await scrubOf('1')).passes > passes + 1, 300_000);
      const { pagesDiffering, findings } = await scrubOf('1');
      assert.deepEqual([pagesDiffering, findings], [0, []]);
      for (const { id } of cluster.storageNodes) {
        await cluster.killStorage(id);
        if (id === '3') await fs.rm(path.join(cluster.storageNodes[2]!.dir, 'pages'), { recursive: true });
        await cluster.startStorage(id);
      }
      await eventually('node 3 is rebuilt', async () => {
        const { voter, rebuild } = (await cluster.status()).storage[2]!;
        return voter === true && rebuild === null;
      });
      await assertSamePages(cluster);
      await assertSame(cluster, ALL);
    });

    it('are in a base backup, and in the WAL after it, also for an instant restore', async () => {
      const url = `file://${cluster.root}/backups`;
      await fs.mkdir(new URL(url));
      await aurora('backup', 'configure', '--to', url);
      await aurora('backup', 'start', '--wait');
      await history();
      // A stop archives all WAL.
      await cluster.stop();
      await cluster.start();
      const from = `${url}/${(await cluster.status()).volume.id}`;
      for (const how of [[], ['--instant']]) await assertSame(await made('restore', from, ...how));
      await aurora('backup', 'configure', '--off');
    });

    it('reach a cluster that follows this one', async () => {
      const url = `postgresql://${cluster.superuser}@127.0.0.1:${cluster.port}/postgres`;
      const follower = await made(
        'follow',
        'start',
        url,
        '-c',
        'fast',
        '--source-secret',
        cluster.layout.secret,
      );
      await history();
      await caughtUp(await cluster.client(), await follower.client());
      await mustRun(['follow', 'promote', '--force', '-D', follower.layout.root]);
      await assertSame(follower);
    });

    it('survive an upgrade', async () => {
      await cluster.sql(
        'select pg_drop_replication_slot(slot_name) from pg_replication_slots where not active',
      );
      await aurora(...UPGRADE);
      await assertSame(cluster, ALL);
    });
  });
