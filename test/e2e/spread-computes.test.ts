/**
 * The computes of a spread cluster, with caches so small that most reads go to storage: replicas, failover, the
 * gateway, slots, sleep, a point in time and an export, while groups move and page nodes are dead or hang.
 */
import assert from 'node:assert/strict';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { controlRequest } from '../../src/cluster/daemons/control-client.js';
import { controlSocketPath, type ComputeStatus } from '../../src/compute/control/status.js';
import { namedNodes } from '../../src/engine/placement/placement.js';
import { mustRun } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { caughtUp, Computes } from '../helpers/computes.js';
import { freeze } from '../helpers/freeze.js';
import { GatewayProcess } from '../helpers/gateway-process.js';
import { startPlainPostgres } from '../helpers/plain-postgres.js';
import { settled } from '../helpers/spread.js';
import { difference, exactFingerprint } from '../helpers/sql-fingerprint.js';
import { withEnvironment } from '../helpers/storage-settings.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { printOnFailure } from '../helpers/fixture.js';

/** One block each, so the table has a stripe in every group. */
const ROWS = 520;
const SETTINGS = { shared_buffers: '1MB', wal_level: 'logical', autovacuum: 'off' };
/** So many daemons can starve a primary, which must not be taken for dead. */
const failover = { enabled: true, silentMs: 60_000, cutOffMs: 8000, aloneMs: 0 };
const TINY_CACHE = { AURORA_COMPUTE_SETTINGS: JSON.stringify({ cacheBytes: 1024 * 1024, failover }) };
/** Transfers keep the sum of the balances at 0. */
const AUDIT = `select count(*)::int as rows, sum(balance)::int as sum, bool_and(rtrim(filler) = md5(id::text)) as ok from account`;
const DIGEST = `select md5(string_agg(id || ' ' || balance, ',' order by id)) as digest from account`;
/** The load pauses this many times as long as it has worked, to leave a slow machine to the moves. */
const REST = 3;

describe('e2e: the computes of a spread cluster', function () {
  this.timeout(600_000);
  useColdStarts();
  let cluster: TestCluster;
  let computes: Computes;
  let gateway: GatewayProcess | undefined;
  let transfers = 0;
  /** An LSN before any move, and the table's digest then. */
  let past: { lsn: string; digest: string };

  before(async () => {
    await withEnvironment(TINY_CACHE, async () => {
      cluster = await TestCluster.start({ storageNodes: 6, copies: 3, settings: SETTINGS });
      computes = new Computes(cluster);
      await cluster.sql(`create table account (id int primary key, balance int, filler char(1000)) with (fillfactor = 10);
        insert into account select g, 0, md5(g::text) from generate_series(1, ${ROWS}) g`);
      await cluster.sql(`select pg_create_logical_replication_slot('feed', 'test_decoding')`);
      await cluster.sql('checkpoint');
      await computes.add('r1', { failover: true, settings: SETTINGS });
    });
    const client = await computes.client('primary');
    await transfer(client);
    past = (await client.query(`select pg_current_wal_flush_lsn()::text as lsn, (${DIGEST})`)).rows[0];
    await client.end();
  });
  after(async () => {
    if (transfers === 0) console.error(await cluster?.logs(15));
    await gateway?.stop();
    await computes?.close();
    await cluster?.destroy();
  });
  printOnFailure(
    () => gateway?.output,
    () => cluster?.logs(15),
  );
  afterEach(() => computes?.close());

  function command(...args: string[]): Promise<string> {
    const env = { ...TINY_CACHE, AURORA_HOME: cluster.layout.root, AURORA_RESTART: 'off' };
    return mustRun(args, { env });
  }

  function statusOf(name: string): Promise<ComputeStatus> {
    return controlRequest(controlSocketPath(cluster.socketDir, name), 'GET', '/status', PATIENCE_MS);
  }

  /** Changes ten rows, in as many groups. */
  async function transfer(client: pg.Client): Promise<void> {
    await client.query(
      `update account set balance = balance + case when id <= ${ROWS / 2} then 1 else -1 end
       where id = any (array(select 1 + $1::int + i * ${ROWS / 10} from generate_series(0, 9) i))`,
      [(7 * transfers) % (ROWS / 10)],
    );
    transfers++;
  }

  async function audit(client: pg.Client): Promise<void> {
    assert.deepEqual((await client.query(AUDIT)).rows, [{ rows: ROWS, sum: 0, ok: true }]);
  }

  /** Writes on one compute and reads on all of them while `work` runs, and once more. No query may fail. */
  async function underLoad(
    primary: string,
    replicas: string[],
    work: () => Promise<unknown> = () => Promise.resolve(),
  ): Promise<void> {
    const writer = await computes.client(primary);
    const readers = await Promise.all(replicas.map((name) => computes.client(name)));
    let isOver = false;
    const load = async (): Promise<void> => {
      for (let isLast = false; !isLast;) {
        isLast = isOver;
        const begunMs = performance.now();
        await transfer(writer);
        await Promise.all([writer, ...readers].map(audit));
        if (!isOver) await sleep(REST * (performance.now() - begunMs));
      }
    };
    await Promise.all([work().finally(() => (isOver = true)), load()]);
    for (const reader of readers) {
      await caughtUp(writer, reader);
      assert.deepEqual((await reader.query(DIGEST)).rows, (await writer.query(DIGEST)).rows);
    }
  }

  /** Runs `work` while two of the three holders of many groups are away: one is dead, and one hangs. */
  async function withoutTwo(work: () => Promise<void>): Promise<void> {
    const hanging = cluster.storagePid('5')!;
    await cluster.killStorage('4');
    freeze(hanging);
    await work().finally(() => process.kill(hanging, 'SIGCONT'));
    await cluster.startStorage('4');
  }

  it('commit while all holders of a group are dead, and read it when one is back', async () => {
    const { placement } = await settled(cluster);
    const away = ['4', '5', '6'];
    const groups = Array.from({ length: placement.striping.groups }, (_, group) =>
      namedNodes(placement, group),
    );
    assert.ok(groups.some((names) => names.join() === away.join()));
    const [reader, writer] = [await computes.client('primary'), await computes.client('primary')];
    const commit = (): Promise<unknown> => writer.query(`select pg_logical_emit_message(true, 'test', 'x')`);
    const errors = async (): Promise<number> => (await statusOf('primary')).pages.errors;
    await commit();
    await audit(reader);
    const before = await errors();
    for (const id of away) await cluster.killStorage(id);
    const waiting = audit(reader);
    await eventually('a read waits', async () => (await errors()) > before);
    await commit();
    await cluster.startStorage('6');
    await waiting;
    for (const id of ['4', '5']) await cluster.startStorage(id);
  });

  it('fail over behind a gateway and switch back while two holders are away, and keep their slot', async () => {
    gateway = await GatewayProcess.start(cluster.layout.root, '--drain', '0');
    const { write, read } = gateway.ports;
    const through = async (port: number, use: (client: pg.Client) => Promise<void>): Promise<void> => {
      const client = new pg.Client({
        host: '127.0.0.1',
        port,
        user: cluster.superuser,
        database: 'postgres',
      });
      await client.connect();
      await use(client).finally(() => client.end());
    };
    await withoutTwo(async () => {
      await through(write, transfer);
      await through(read, audit);
      await computes.kill('primary');
      await computes.is('r1', 'primary');
      await eventually(
        'the gateway follows',
        async () => (await gateway!.health()).body.writer?.name === 'r1',
      );
      await through(write, transfer);
      await withEnvironment(TINY_CACHE, () => cluster.startPrimary(SETTINGS));
      await computes.is('primary', 'replica');
      await command('promote', 'primary');
      await computes.is('r1', 'replica');
      await underLoad('primary', ['r1']);
      const [changes] = await cluster.sql(
        `select count(*)::int as n from pg_logical_slot_get_changes('feed', null, null) where data like 'table public.account: UPDATE%'`,
      );
      assert.equal(changes!['n'], 10 * transfers);
    });
    await gateway.stop();
  });

  it('sleep and wake while two holders are away', async () => {
    await cluster.sql(`select pg_drop_replication_slot('feed')`);
    await withoutTwo(async () => {
      await command('compute', 'suspend', 'primary');
      assert.equal(cluster.postgresPid(), null);
      await underLoad('primary', ['r1']);
    });
  });

  it('answer every query while a node is drained, and read from all others', async () => {
    await cluster.sql('checkpoint');
    await underLoad('primary', ['r1'], () => command('storage', 'remove', '6'));
    for (const name of ['primary', 'r1']) {
      const { storage } = await statusOf(name);
      for (const { id, reads } of storage) assert.ok(id === '6' || reads > 0, `${name} and node ${id}`);
    }
    await command('replica', 'remove', 'r1');
  });

  it('show a time before that move, and are exported, while one holder is dead and one is new', async () => {
    await cluster.killStorage('4');
    const then = await command('psql', '-At', '-c', DIGEST, '--as-of', past.lsn, 'postgres');
    assert.equal(then.trim(), past.digest);
    const exported = path.join(cluster.root, 'exported');
    await command('export', '-D', exported, '--cluster', cluster.layout.root);
    await cluster.startStorage('4');
    await using plain = await startPlainPostgres({ copyOf: exported });
    const ours = await exactFingerprint(await computes.client('primary'));
    const theirs = await exactFingerprint(await plain.client());
    assert.equal(difference(ours, theirs, ['in the cluster', 'exported']), '');
  });

  it('follow a vote that passes to a page node', async () => {
    await underLoad('primary', [], () => command('storage', 'vote', '5', '--from', '1'));
    await cluster.killStorage('2');
    await underLoad('primary', []);
    await cluster.startStorage('2');
    await command('storage', 'vote', '1', '--from', '5');
  });

  it('start a replica although groups have left all their holders since the last checkpoint', async () => {
    await underLoad('primary', [], async () => {
      for (const id of ['4', '5']) await command('storage', 'remove', id);
    });
    await computes.add('r2', { settings: SETTINGS });
    await underLoad('primary', ['r2']);
  });
});
