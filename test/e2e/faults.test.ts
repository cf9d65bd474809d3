/**
 * Faults of single parts while clients work: a storage node killed (no client notices), two killed (commits wait,
 * nothing is lost), a node that comes back (catches up, then serves pages), an old primary that wakes up after a
 * new one took over (commits nothing).
 */
import { strict as assert } from 'node:assert';
import type pg from 'pg';
import { controlRequest } from '../../src/cluster/daemons/control-client.js';
import { endDaemon, startDaemon } from '../../src/cluster/daemons/daemon-process.js';
import { controlSocketPath, type ComputeStatus } from '../../src/compute/control/status.js';
import { ReplicationClient } from '../../src/compute/replication/client.js';
import { freePort } from '../../src/cluster/ports.js';
import { promises as fs, readFileSync } from 'node:fs';
import path from 'node:path';
import { StorageClient } from '../../src/net/storage-client.js';
import { loadSecret } from '../../src/net/security/secret.js';
import { lsn, parseLsn } from '../../src/engine/lsn.js';
import { auditBank, createBank, runBank, type BankResult } from '../helpers/bank.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { startPlainPostgres } from '../helpers/plain-postgres.js';
import { freeze, hasSignalPending } from '../helpers/freeze.js';
import { gone, isAlive } from '../../src/base/daemon/pid-file.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { printOnFailure } from '../helpers/fixture.js';

const CLIENTS = 8;
const SHARED_BUFFERS = 512;
const SEGMENT_BYTES = 16 * 1024 * 1024;

describe('e2e: under faults,', function () {
  this.timeout(300_000);
  useColdStarts();
  let cluster: TestCluster;
  const acknowledged = new Set<number>();
  const unknown = new Set<number>();
  let firstId = 1_000_000;

  before(async () => {
    cluster = await TestCluster.start({
      settings: {
        max_prepared_transactions: '10',
        wal_retrieve_retry_interval: '100ms',
        // So that readers must evict changed pages themselves.
        shared_buffers: String(SHARED_BUFFERS),
        bgwriter_lru_maxpages: '0',
      },
    });
    await createBank(await cluster.client());
  });
  after(async () => cluster?.destroy());
  printOnFailure(() => cluster?.logs());

  function note(result: BankResult): void {
    for (const id of result.acknowledged) acknowledged.add(id);
    for (const id of result.unknown) unknown.add(id);
  }

  async function startLoad(): Promise<{ stop(): Promise<BankResult>; clients: pg.Client[] }> {
    const clients = await Promise.all(Array.from({ length: CLIENTS }, () => cluster.client()));
    const abort = new AbortController();
    firstId += 1_000_000;
    const running = runBank(clients, firstId, abort.signal);
    return {
      clients,
      async stop() {
        abort.abort();
        const result = await running;
        note(result);
        return result;
      },
    };
  }

  const journalRows = async (client: pg.Client): Promise<number> =>
    (await client.query('select count(*)::int as n from journal')).rows[0].n as number;

  /** Waits until load has committed `n` more transfers. */
  async function progress(client: pg.Client, n: number): Promise<void> {
    const before = await journalRows(client);
    await eventually(`${n} more transfers`, async () => (await journalRows(client)) >= before + n);
  }

  it('no client sees an error when one of three storage nodes is killed under load', async () => {
    const watcher = await cluster.client();
    const load = await startLoad();
    await progress(watcher, 100);
    await eventually('all nodes take the log on their log threads', async () => {
      const pages = cluster.storageNodes.map(async ({ host, port }) =>
        (await fetch(`http://${host}:${port}/metrics`)).text(),
      );
      return (await Promise.all(pages)).every((page) => /log_thread_syncs_total\S* [1-9]/.test(page));
    });
    await cluster.killStorage('2');
    await progress(watcher, 300);
    const result = await load.stop();
    assert.deepEqual(result.errors, []);
    await auditBank(watcher, acknowledged, unknown);
  });

  it('the node that was away catches up from its peers and then serves pages', async () => {
    await cluster.startStorage('2');
    const target = parseLsn((await cluster.status()).volume.commitLsn!);
    await eventually('node 2 has applied all', async () => {
      const node = (await cluster.status()).storage.find((n) => n.id === '2')!;
      return node.voter && node.applied !== null && parseLsn(node.applied) >= target;
    });
    const info = (
      await cluster.sql(
        `select oid::int as rel, (select oid::int from pg_database where datname = current_database()) as db from pg_class where relname = 'journal'`,
      )
    )[0]!;
    const pages: Buffer[] = [];
    for (const node of cluster.storageNodes) {
      using client = await StorageClient.connect(node, {
        secret: loadSecret(cluster.layout.secret),
        volumeId: (await cluster.status()).volume.id,
        role: 'tool',
        clientId: 'test',
      });
      pages.push(
        await client.getPages({
          spcOid: 1663,
          dbOid: info['db'] as number,
          relNumber: info['rel'] as number,
          fork: 0,
          blkno: 0,
          count: 4,
          lsn: target,
        }),
      );
    }
    assert.ok(pages[0]!.some((byte) => byte !== 0));
    assert.ok(
      pages[0]!.equals(pages[1]!) && pages[0]!.equals(pages[2]!),
      'every node must give the same bytes at one LSN',
    );
  });

  it('commits wait and cached reads continue with two of three nodes killed, until one returns', async () => {
    const watcher = await cluster.client();
    const load = await startLoad();
    await progress(watcher, 100);
    await cluster.killStorage('1');
    await cluster.killStorage('3');
    await eventually(
      'the compute sees that it has no quorum',
      async () => (await cluster.status()).computes[0]!.state === 'stalled',
    );
    const writer = await cluster.client();
    let committed = false;
    const pending = writer.query(`insert into journal values (5, 1, 1, 0)`).then(() => (committed = true));
    const before = await journalRows(watcher);
    for (let i = 0; i < 20; i++) assert.ok((await journalRows(watcher)) >= before);
    assert.equal(committed, false, 'a commit was acknowledged without a write quorum');
    await cluster.startStorage('1');
    await pending;
    acknowledged.add(5);
    await progress(watcher, 100);
    const result = await load.stop();
    assert.deepEqual(result.errors, []);
    await auditBank(watcher, acknowledged, unknown);
    await cluster.startStorage('3');
  });

  it('readers continue without a write quorum, on more data than the shared buffers hold', async () => {
    const rows = 3 * SHARED_BUFFERS;
    const [reader, writer] = [await cluster.client(), await cluster.client()];
    // Each row has a page. The reader uses the index, because a sequential scan would reuse a few buffers.
    await writer.query(`create table wide (id int primary key, n int, filler char(1000)) with (fillfactor = 10);
      insert into wide select i, 1, '' from generate_series(1, ${rows}) i`);
    await reader.query('set enable_seqscan = off; set enable_bitmapscan = off');
    const sum = 'select sum(n)::int from wide where id > 0';
    await cluster.killStorage('1');
    await cluster.killStorage('3');
    // PostgreSQL must flush this WAL before it evicts these pages, and no quorum can have it.
    await writer.query('begin; update wide set n = 2 where id <= 20');
    let committed = false;
    const pending = writer.query('commit').then(() => (committed = true));
    await eventually('the commit waits', async () => {
      const waiting = await reader.query(`select from pg_stat_activity where wait_event = 'SyncRep'`);
      return waiting.rowCount === 1;
    });
    const { Plan } = (await reader.query(`explain (analyze, buffers, format json) ${sum}`)).rows[0][
      'QUERY PLAN'
    ][0];
    assert.ok(
      Plan['Shared Read Blocks'] > SHARED_BUFFERS && Plan['Shared Written Blocks'] > 0,
      JSON.stringify(Plan),
    );
    assert.deepEqual([(await reader.query(sum)).rows, committed], [[{ sum: rows }], false]);
    await cluster.startStorage('1');
    await pending;
    assert.deepEqual((await reader.query(sum)).rows, [{ sum: rows + 20 }]);
    await cluster.startStorage('3');
  });

  it('a timeout ends a statement after COMMIT PREPARED has failed in a savepoint', async () => {
    const session = await cluster.client();
    await assert.rejects(session.query(`begin; savepoint a; commit prepared 'none'`), { code: '25001' });
    await session.query(`rollback to a; set local statement_timeout = '50ms'`);
    const busy = `do $$ begin while clock_timestamp() < now() + '20 s' loop end loop; end $$`;
    await assert.rejects(session.query(busy), { code: '57014' });
    await session.end();
  });

  it('a subscription confirms COMMIT PREPARED only when a write quorum has it, even if its worker is terminated', async () => {
    const settings = { wal_level: 'logical', max_prepared_transactions: '1' };
    const publisher = await startPlainPostgres({ settings });
    const paused = ['1', '3'].map((id) => cluster.storagePid(id)!);
    const watcher = await cluster.client();
    const first = async (sql: string): Promise<{ pid: number } | undefined> =>
      (await watcher.query(sql)).rows[0];
    try {
      await publisher.sql('create table copied (id int); create publication p for table copied');
      await watcher.query('create table copied (id int); table copied');
      await watcher.query(`create subscription s connection 'host=${publisher.socketDir} port=${publisher.port} user=postgres'
        publication p with (two_phase, copy_data = off)`);
      await publisher.sql(`begin; insert into copied values (1); prepare transaction 'p'`);
      await eventually('it is prepared here', () => first('select from pg_prepared_xacts'));
      const isConfirmed = async (at: unknown): Promise<boolean> =>
        (await publisher.sql(`select from pg_replication_slots where confirmed_flush_lsn >= '${String(at)}'`))
          .length > 0;
      const end = async (): Promise<unknown> =>
        (await publisher.sql('select pg_current_wal_flush_lsn() at'))[0]!['at'];
      const prepared = await end();
      await eventually('PREPARE is confirmed', () => isConfirmed(prepared));

      for (const pid of paused) freeze(pid);
      await publisher.sql(`commit prepared 'p'`);
      const committed = await end();
      const waiting = `select pid from pg_stat_subscription join pg_stat_activity using (pid) where wait_event = 'SyncRep'`;
      const { pid } = await eventually('the worker waits', () => first(waiting));
      await watcher.query('select pg_terminate_backend($1)', [pid]);
      await eventually('the termination is kept', () => hasSignalPending(pid, 'SIGTERM'));
      assert.equal(await first('table copied'), undefined);
      assert.equal(await isConfirmed(committed), false);
      for (const pid of paused) process.kill(pid, 'SIGCONT');
      await eventually('COMMIT PREPARED is confirmed', () => isConfirmed(committed));
      assert.deepEqual(await cluster.sql('table copied'), [{ id: 1 }]);
      await watcher.query('drop subscription s');
    } finally {
      for (const pid of paused) process.kill(pid, 'SIGCONT');
      await publisher.destroy();
    }
  });

  it('a standby outside of the cluster gets no WAL before a write quorum has it, and cannot pass for the quorum', async () => {
    const options = { socketDir: cluster.socketDir, port: cluster.port, user: cluster.superuser };
    const impostor = await ReplicationClient.connect({ ...options, applicationName: 'Aurora' });
    await assert.rejects(impostor.identifySystem(), /the name "aurora" is taken by the write quorum/);
    impostor.destroy();

    const standby = await ReplicationClient.connect({ ...options, applicationName: 'outside' });
    const paused = ['1', '3'].map((id) => cluster.storagePid(id)!);
    try {
      const { flushLsn, timeline } = await standby.identifySystem();
      await standby.ensureSlot('outside');
      let received = 0;
      await standby.startStreaming('outside', lsn(flushLsn - (flushLsn % SEGMENT_BYTES)), timeline, {
        onWal: (begin, bytes) => (received = begin + bytes.length),
        onKeepalive: () => undefined,
        onEnd: () => undefined,
      });
      const watcher = await cluster.client();
      const flushed = async (): Promise<number> =>
        parseLsn((await watcher.query('select pg_current_wal_lsn()::text as lsn')).rows[0].lsn);
      await eventually('it has caught up', async () => received >= (await flushed()));
      for (const pid of paused) freeze(pid);
      const before = await flushed();
      const writer = await cluster.client();
      const pending = writer.query('insert into journal values (30, 1, 1, 0)');
      await eventually('it is on the local disk', async () => (await flushed()) > before);
      await new Promise((resolve) => setTimeout(resolve, 300)); // time in which it could be sent
      assert.ok(received <= before, `${received - before} bytes left that no quorum has`);
      for (const pid of paused) process.kill(pid, 'SIGCONT');
      await pending;
      acknowledged.add(30);
      await eventually('then it gets them', async () => received >= (await flushed()));
    } finally {
      for (const pid of paused) process.kill(pid, 'SIGCONT');
      standby.destroy();
    }
    await eventually('its slot can be dropped', async () =>
      cluster.sql(`select pg_drop_replication_slot('outside')`).catch(() => null),
    );
  });

  it('a storage node that is paused for a while holds up no commit', async () => {
    const watcher = await cluster.client();
    const load = await startLoad();
    await progress(watcher, 50);
    const pid = cluster.storagePid('3')!;
    freeze(pid);
    try {
      await progress(watcher, 200);
    } finally {
      process.kill(pid, 'SIGCONT');
    }
    const result = await load.stop();
    assert.deepEqual(result.errors, []);
    await eventually(
      'node 3 is back',
      async () => (await cluster.status()).storage.find((n) => n.id === '3')!.state === 'running',
    );
  });

  it('a backend that crashes costs a restart from storage, and no commit', async () => {
    const load = await startLoad();
    await progress(await cluster.client(), 50);
    const before = (await cluster.status()).computes[0]!;
    const victim = (await load.clients[0]!.query('select pg_backend_pid() as pid')).rows[0].pid as number;
    // All sessions end with the server that they were on.
    const ends = load.clients.map((client) => new Promise((resolve) => client.once('end', resolve)));
    process.kill(victim, 'SIGKILL');
    await Promise.all(ends);
    await load.stop();
    await eventually('a new term runs', async () => {
      const now = (await cluster.status()).computes[0]!;
      return now.state === 'running' && now.epoch! > before.epoch! && now.postgresPid !== before.postgresPid;
    });
    assert.equal(cluster.computePid(), before.pid, 'the daemon itself continues');
    const cause = new RegExp(`ended unexpectedly .*PID ${victim}\\) was terminated by signal 9: \\w+"`);
    assert.match(await cluster.logs(100), cause, 'its log names the cause, and no statement');
    await auditBank(await cluster.client(), acknowledged, unknown);
  });

  it('a compute is not said to be running once its postmaster has exited', async () => {
    const socket = controlSocketPath(cluster.socketDir, 'primary');
    const status = (): Promise<ComputeStatus> => controlRequest(socket, 'GET', '/status', PATIENCE_MS);
    const postmaster = (await status()).postgresPid!;
    // The daemon waits for the last messages of this backend, so the run ends well after the postmaster.
    const { processID: backend } = (await cluster.client()) as pg.Client & { processID: number };
    freeze(backend);
    try {
      process.kill(postmaster, 'SIGKILL');
      const { state, postgresPid } = await eventually('the daemon has noticed', async () => {
        const now = await status();
        return now.postgresPid !== postmaster && now;
      });
      assert.ok(state === 'starting' || postgresPid !== null, `it is ${state} without PostgreSQL`);
    } finally {
      if (isAlive(backend)) process.kill(backend, 'SIGKILL');
    }
    await eventually('it runs again', async () => (await status()).state === 'running');
    await auditBank(await cluster.client(), acknowledged, unknown);
  });

  it('PostgreSQL ends with its daemon, and a start gets everything back', async () => {
    const load = await startLoad();
    await progress(await cluster.client(), 20);
    const postgres = cluster.postgresPid()!;
    process.kill(cluster.computePid()!, 'SIGKILL');
    await eventually('postgres has ended', () => !isAlive(postgres));
    await load.stop();
    await cluster.start();
    await auditBank(await cluster.client(), acknowledged, unknown);
  });

  it('nothing acknowledged is lost when all processes are killed at once under load', async () => {
    const load = await startLoad();
    await progress(await cluster.client(), 100);
    const nodes = cluster.storageNodes.map((node) => cluster.storagePid(node.id)!);
    for (const pid of nodes) process.kill(pid, 'SIGKILL');
    await cluster.killCompute();
    await load.stop();
    for (const pid of nodes) assert.ok(await gone(pid, PATIENCE_MS));
    await cluster.eraseCompute();
    await cluster.start();
    await auditBank(await cluster.client(), acknowledged, unknown);
    await cluster.amcheck();
  });

  it('an old primary that was paused cannot commit anything once a new one has started', async () => {
    const old = { daemon: cluster.computePid()!, postgres: cluster.postgresPid()! };
    const oldClient = await cluster.client();
    await oldClient.query('begin');
    await oldClient.query('insert into journal values (7, 1, 1, 0)');
    freeze(old.daemon);
    const config = JSON.parse(
      readFileSync(path.join(cluster.layout.run, 'compute-primary.json'), 'utf8'),
    ) as Record<string, unknown>;
    const dir = path.join(cluster.root, 'second');
    const socketDir = path.join(cluster.root, 's2');
    await fs.mkdir(dir, { mode: 0o711 });
    await fs.mkdir(socketDir, { mode: 0o700 });
    const owner = await fs.stat(cluster.socketDir);
    await fs.chown(socketDir, owner.uid, owner.gid);
    const port = await freePort();
    const spec = {
      kind: 'compute',
      name: 'compute-second',
      runDir: cluster.layout.run,
      logFile: path.join(cluster.layout.root, 'log', 'second.log'),
      config: { ...config, name: 'second', dir, socketDir, port },
    } as const;
    await startDaemon(spec, PATIENCE_MS);
    try {
      // PostgreSQL itself was not paused: its COMMIT flushes locally
      // and waits for the old daemon, which is fenced when it wakes up.
      let outcome: string | null = null;
      const commit = oldClient.query('commit').then(
        () => (outcome = 'committed'),
        () => (outcome = 'refused'),
      );
      process.kill(old.daemon, 'SIGCONT');
      await commit;
      assert.equal(outcome, 'refused');
      await eventually('the old compute has ended', () => cluster.computePid() === null);
      const { default: pgModule } = await import('pg');
      const client = new pgModule.Client({
        host: socketDir,
        port,
        user: cluster.superuser,
        database: 'postgres',
      });
      await client.connect();
      try {
        assert.equal((await client.query('select * from journal where id = 7')).rows.length, 0);
        await auditBank(client, acknowledged, unknown);
        await client.query('insert into journal values (8, 1, 1, 0)');
        acknowledged.add(8);
      } finally {
        await client.end();
      }
    } finally {
      assert.ok(await endDaemon(cluster.layout.run, 'compute-second', 'SIGTERM', PATIENCE_MS));
    }
    await cluster.start();
    const client = await cluster.client();
    await auditBank(client, acknowledged, unknown);
    await cluster.amcheck();
  });
});
