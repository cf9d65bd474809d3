/**
 * The rule for dead B-tree entries in docs/architecture/changes-without-wal.md. Servers take turns as the primary. Each
 * leaves marked posting lists, adds rows to those of the others, and must find the rows that the others have added.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import type pg from 'pg';
import { promote } from '../../src/cluster/computes/promote.js';
import { exportCluster } from '../../src/cluster/export/export.js';
import { freePort } from '../../src/cluster/ports.js';
import { giveTo } from '../../src/postgres/install.js';
import { PRIMARY } from '../../lab/servers/cluster-driver.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { caughtUp, Computes } from '../helpers/computes.js';
import { startPlainPostgres, type PlainOptions, type PlainPostgres } from '../helpers/plain-postgres.js';
import { printOnFailure } from '../helpers/fixture.js';

type Server = Pick<TestCluster, 'sql'>;

const ROWS = 600;
const SETTINGS = { autovacuum: 'off', hot_standby_feedback: 'off', allow_in_place_tablespaces: 'on' };
const BY_INDEX = 'set enable_seqscan = off; set enable_bitmapscan = off';
/** The second index gets its marks logged, in the images of a move to another tablespace. */
const CONDITIONS = { marked: 'state = 0', moved: 'state + 1 = 1' };
const urlOf = (port: number): string => `postgresql://postgres@127.0.0.1:${port}/postgres`;
const onClient = (client: pg.Client): Server => ({
  sql: async (text) => [await client.query(text)].flat().at(-1)!.rows as Record<string, unknown>[],
});

/** Tables of jobs, one for each turn, and the jobs that are open in them. */
class Queues {
  private readonly open: number[][] = [];

  static async prepare(server: Server): Promise<void> {
    await server.sql('create extension amcheck; create extension pageinspect');
    await server.sql("create tablespace other location ''");
  }

  /** The check comes second, because its scans would give this server the marks too. */
  async takeTurn(server: Server): Promise<void> {
    await this.reopen(server);
    await this.check(server);
    await this.leaveMarks(server);
  }

  /** A new row version stays on its page, so its index entry goes into the middle of a posting list. */
  async reopen(server: Server): Promise<void> {
    for (const [n, ids] of this.open.entries()) {
      const more = [0, 200, 400].map((id) => id + 50 + ids.length);
      await server.sql(`update job_${n} set state = 0 where id in (${more.join()})`);
      this.open[n] = [...ids, ...more].sort((a, b) => a - b);
    }
  }

  async leaveMarks(server: Server): Promise<void> {
    const job = `job_${this.open.length}`;
    await server.sql(`create table ${job} (id int, state int) with (fillfactor = 30);
      insert into ${job} select generate_series(1, ${ROWS}), 0;
      create index ${job}_marked on ${job} (state); create index ${job}_moved on ${job} ((state + 1))`);
    await server.sql(`update ${job} set state = 1`);
    for (const [index, where] of Object.entries(CONDITIONS))
      await eventually(`${job}_${index} has marks`, async () => {
        const dead = await server.sql(`${BY_INDEX}; select id from ${job} where ${where};
          select from bt_page_items('${job}_${index}', 1) where dead and tids is not null`);
        return dead.length > 0;
      });
    await server.sql(`alter index ${job}_moved set tablespace other`);
    await server.sql('checkpoint');
    this.open.push([]);
  }

  async check(server: Server): Promise<void> {
    for (const [n, ids] of this.open.entries())
      for (const [index, where] of Object.entries(CONDITIONS)) {
        const name = `job_${n}_${index}`;
        const rows = await server.sql(`${BY_INDEX}; select id from job_${n} where ${where} order by id`);
        assert.deepEqual({ [name]: rows.map(({ id }) => id) }, { [name]: ids });
        await server.sql(`select bt_index_parent_check('${name}', true)`);
      }
  }
}

describe('no index loses a row to a mark on a dead entry', function () {
  this.timeout(PATIENCE_MS * 5);
  let owned: { destroy(): Promise<void> }[] = [];
  let clusters: TestCluster[] = [];

  async function plain(options: PlainOptions = {}): Promise<PlainPostgres> {
    const settings = {
      ...SETTINGS,
      wal_keep_size: '128MB',
      listen_addresses: '127.0.0.1',
      ...options.settings,
    };
    const initdbArgs = ['--wal-segsize=1'];
    const server = await startPlainPostgres({ initdbArgs, port: await freePort(), ...options, settings });
    owned.push(server);
    return server;
  }

  /** The settings are stored, so that the clusters which follow this server get them too. */
  async function production(options: PlainOptions = {}): Promise<PlainPostgres> {
    const server = await plain(options);
    for (const [name, value] of Object.entries({ ...SETTINGS, wal_keep_size: '128MB' }))
      await server.sql(`alter system set ${name} = '${value}'`);
    await Queues.prepare(server);
    return server;
  }

  function own(cluster: TestCluster): TestCluster {
    owned.push(cluster);
    clusters.push(cluster);
    return cluster;
  }

  async function follower(url: string, sourceSecret?: string): Promise<TestCluster> {
    const cluster = own(await TestCluster.place());
    const shape = { port: await freePort(), computeName: PRIMARY, storageNodes: 1 };
    await cluster.manager.follow.start(url, { ...shape, checkpoint: 'fast', sourceSecret });
    cluster.poll();
    return cluster;
  }

  /** Makes a stopped server a standby of the one on this port. */
  async function standBy(server: PlainPostgres, port: number): Promise<void> {
    const at = (name: string): string => path.join(server.dataDir, name);
    await fs.appendFile(at('postgresql.auto.conf'), `primary_conninfo = '${urlOf(port)}'\n`);
    await fs.writeFile(at('standby.signal'), '');
    await giveTo(server.install, at('standby.signal'));
    await server.start(/ready to accept read-only connections/);
  }

  async function arrives(from: Server, at: Server): Promise<void> {
    const [row] = await from.sql("select pg_logical_emit_message(false, 'mark', '', true)::text as lsn");
    const query = `select from pg_last_wal_replay_lsn() at where at >= '${String(row!['lsn'])}'`;
    await eventually('the WAL is replayed', async () => (await at.sql(query).catch(() => []))[0]);
  }

  async function switchOverTwice(cluster: TestCluster, queues: Queues): Promise<void> {
    await using computes = new Computes(cluster);
    await computes.add('second', { settings: SETTINGS });
    const there = ['second', PRIMARY] as const;
    const back = [PRIMARY, 'second'] as const;
    for (const [name, former] of [there, back, there, back]) {
      await promote({ root: cluster.layout.root, name, force: false, timeoutMs: PATIENCE_MS });
      await computes.is(former, 'replica');
      const client = await computes.client(name);
      await queues.takeTurn(onClient(client));
      await caughtUp(client, await computes.client(former));
    }
  }

  printOnFailure(async () => (await Promise.all(clusters.map((cluster) => cluster.logs()))).join('\n'));
  afterEach(async () => {
    await Promise.all(owned.map((one) => one.destroy()));
    [owned, clusters] = [[], []];
  });

  it('between a plain server and the cluster that has copied it', async () => {
    const queues = new Queues();
    const old = await production();
    await queues.takeTurn(old);
    const cluster = await follower(urlOf(old.port));
    for (const round of [1, 2]) {
      if (round > 1) await cluster.manager.follow.start(urlOf(old.port), { rewinds: true });
      await queues.takeTurn(old);
      await old.stop();
      await cluster.manager.follow.promote({ createsSlot: true });
      assert.deepEqual(await cluster.sql('show full_page_writes'), [{ full_page_writes: 'on' }]);
      await standBy(old, cluster.port);
      await queues.takeTurn(cluster);
      await arrives(cluster, old);
      await cluster.stop();
      await old.sql('select pg_promote()');
      await queues.takeTurn(old);
    }
  });

  it('between two clusters, their replicas, and a standby from a base backup', async () => {
    const queues = new Queues();
    const old = await production();
    await queues.takeTurn(old);
    const east = await follower(urlOf(old.port));
    await old.stop();
    await east.manager.follow.promote();
    await queues.leaveMarks(east);
    const west = await follower(urlOf(east.port), east.layout.secret);
    const copyOf = path.join(east.root, 'backup');
    const options = ['-d', urlOf(east.port), '-D', copyOf, '-N', '-c', 'fast'];
    await promisify(execFile)(path.join(old.install.bindir, 'pg_basebackup'), options);
    const settings = { primary_conninfo: urlOf(east.port) };
    const standby = await plain({ copyOf, signalFile: 'standby.signal', settings });
    const there = [east, west] as const;
    const back = [west, east] as const;
    for (const [from, to] of [there, back, there, back]) {
      const { lsn } = await from.manager.follow.demote(urlOf(to.port));
      await to.manager.follow.promote({ after: lsn });
      await queues.takeTurn(to);
      await arrives(to, from);
    }
    await arrives(east, standby);
    await standby.sql('select pg_promote()');
    await queues.check(standby);
  });

  it('between the computes of a cluster that was imported', async () => {
    const queues = new Queues();
    const old = await production();
    await queues.takeTurn(old);
    await old.stop();
    const cluster = own(
      await TestCluster.start({ pgdata: old.dataDir, storageNodes: 1, settings: SETTINGS }),
    );
    await switchOverTwice(cluster, queues);
    await cluster.stop('immediate');
    await cluster.start();
    await queues.check(cluster);
  });

  it('when a source without full-page images has lost the marks that were copied', async () => {
    const queues = new Queues();
    const settings = { full_page_writes: 'off' };
    const first = await production({ settings });
    await first.stop();
    const second = await plain({
      copyOf: first.dataDir,
      signalFile: 'standby.signal',
      settings: { ...settings, primary_conninfo: urlOf(first.port), wal_retrieve_retry_interval: '100ms' },
    });
    await first.start();
    await queues.leaveMarks(first);
    const cluster = await follower(
      `postgresql://postgres@127.0.0.1:${first.port},127.0.0.1:${second.port}/postgres`,
    );
    await arrives(first, second);
    await first.stop();
    await second.sql('select pg_promote()');
    await second.sql('checkpoint');
    await queues.reopen(second);
    // It leaves each reopened job as the only row of its entry, which is then no posting list.
    await second.sql('vacuum (index_cleanup on) job_0');
    await arrives(second, cluster);

    await queues.check(await cluster.branch('preview'));
    await second.stop();
    await cluster.manager.follow.promote();
    await queues.check(cluster);
    const dataDir = path.join(cluster.root, 'exported');
    const stop = AbortSignal.timeout(PATIENCE_MS);
    const how = { moment: null, checksums: false, forRecovery: false, onPages: () => undefined };
    await exportCluster({ root: cluster.layout.root, dataDir, stop, warn: assert.fail, ...how });
    await queues.check(await plain({ copyOf: dataDir }));
  });

  it("and PostgreSQL's own check of the WAL accepts what a primary logs for that", async () => {
    const queues = new Queues();
    const settings = { ...SETTINGS, wal_consistency_checking: 'btree,generic' };
    const cluster = own(await TestCluster.start({ storageNodes: 1, settings }));
    await Queues.prepare(cluster);
    await queues.leaveMarks(cluster);
    await cluster.stop('immediate');
    await cluster.start();
    const computes = new Computes(cluster);
    try {
      await computes.add('reader');
      // This marks another entry of the page, on the primary alone.
      await cluster.sql('begin; insert into job_0 values (0, 5); rollback');
      await cluster.sql(`${BY_INDEX}; select id from job_0 where state = 5`);
      await queues.reopen(cluster);
      await cluster.sql(`create unlogged table scratch as select generate_series(1, ${ROWS}) id, 0 state;
        create index on scratch (state); delete from scratch where id = 7`);
      await cluster.sql('vacuum (index_cleanup on) scratch');
      await cluster.sql('insert into scratch values (7, 0)');
      await arrives(cluster, onClient(await computes.client('reader')));
    } finally {
      await computes.close();
    }
    await queues.check(cluster);
  });
});
