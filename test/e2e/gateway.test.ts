/**
 * Clients that know nothing but a gateway's address: they reach the primary and the replica, recover on their
 * own when the primary is killed, and are told when there is none.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import net from 'node:net';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import pg from 'pg';
import { stopComputeNamed } from '../../src/cluster/computes/computes.js';
import { aurora } from '../commands/cli.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { Computes, PATIENCE_MS } from '../helpers/computes.js';
import { GatewayProcess } from '../helpers/gateway-process.js';
import { metric } from '../helpers/prometheus.js';
import { withEnvironment } from '../helpers/storage-settings.js';
import { printOnFailure } from '../helpers/fixture.js';

const run = promisify(execFile);

/** Timeout of a primary that reaches no storage node. */
const ALONE_MS = 3000;

describe('the gateway', function () {
  this.timeout(PATIENCE_MS * 2);
  let cluster: TestCluster;
  let computes: Computes;
  let gateway: GatewayProcess;
  const clients = new Set<pg.Client>();

  before(async () => {
    const failover = { enabled: true, aloneMs: ALONE_MS };
    await withEnvironment({ AURORA_COMPUTE_SETTINGS: JSON.stringify({ failover }) }, async () => {
      cluster = await TestCluster.start({ storageNodes: 1 });
      computes = new Computes(cluster);
      await computes.add('r1', { failover: true });
    });
    // With one replica, any policy sends readers there; it is asked all the same.
    const balance = fileURLToPath(new URL('../../examples/balancing-policy.mjs', import.meta.url));
    gateway = await GatewayProcess.start(cluster.layout.root, '--drain', '1', '--balance', balance);
  });
  after(async () => {
    for (const client of clients) await client.end().catch(() => undefined); // its server may be gone
    await gateway?.stop();
    await computes?.close();
    await cluster?.destroy();
  });
  printOnFailure(
    () => gateway?.output,
    () => cluster?.logs(40),
  );

  const connect = async (port: number): Promise<pg.Client> => {
    const client = new pg.Client({ host: '127.0.0.1', port, user: cluster.superuser, database: 'postgres' });
    client.on('error', () => clients.delete(client));
    await client.connect();
    clients.add(client);
    return client;
  };
  const isReplica = async (client: pg.Client): Promise<boolean> =>
    (await client.query('select pg_is_in_recovery() as so')).rows[0].so as boolean;

  it('routes writers to the primary and readers to the replica', async () => {
    const writer = await connect(gateway.ports.write);
    assert.equal(await isReplica(writer), false);
    await writer.query('create table t (id int)');
    await eventually('the replica is known', () => /readers go to r1 /.test(gateway.output));
    assert.equal(await isReplica(await connect(gateway.ports.read)), true);
    const { status, body } = await gateway.health();
    assert.deepEqual([status, body.writer?.name], [200, 'primary']);
    const page = await gateway.metrics();
    for (const name of ['connections_total', 'sessions', 'sessions_total', 'servers'])
      for (const purpose of ['write', 'read'])
        assert.equal(metric(page, `aurora_gateway_${name}{purpose="${purpose}"}`), 1, name);
    assert.equal(metric(page, 'aurora_gateway_writer{compute="primary"}'), 1);
  });

  it('passes large results and half-closed connections on', async () => {
    const { write } = gateway.ports;
    const { stdout } = await run(
      'psql',
      [
        '-XAtc',
        `select repeat('x', 1000) from generate_series(1, 20000)`,
        '-h',
        '127.0.0.1',
        '-p',
        `${write}`,
        '-U',
        cluster.superuser,
        'postgres',
      ],
      { maxBuffer: 64 * 1024 * 1024 },
    );
    assert.equal(stdout.length, 20_000 * 1001);
  });

  it('forwards a cancel request to the server that the session is on', async () => {
    for (const port of [gateway.ports.write, gateway.ports.read]) {
      const client = await connect(port);
      const { processID, secretKey } = client as unknown as { processID: number; secretKey: number };
      const query = client.query('select pg_sleep(60)').then(
        () => 'slept',
        (err: { code: string }) => err.code,
      );
      await eventually('the query runs', async () => {
        const other = await connect(port);
        const found = await other.query(
          `select 1 from pg_stat_activity where pid = $1 and wait_event = 'PgSleep'`,
          [processID],
        );
        clients.delete(other);
        await other.end();
        return found.rows.length === 1;
      });
      const request = Buffer.alloc(16);
      request.writeInt32BE(16, 0);
      request.writeInt32BE(80877102, 4);
      request.writeInt32BE(processID, 8);
      request.writeInt32BE(secretKey, 12);
      net
        .connect(port, '127.0.0.1')
        .on('error', () => undefined)
        .end(request);
      assert.equal(await query, '57014');
    }
  });

  it('keeps sessions while all storage nodes are down, longer than the timeout for a lost network', async () => {
    const writer = await connect(gateway.ports.write);
    const nodes = cluster.storageNodes.map(({ id }) => id);
    await Promise.all(nodes.map((id) => cluster.killStorage(id)));
    const since = performance.now();
    const commit = writer.query('insert into t values (0)');
    await eventually('a lost network would be noticed', () => performance.now() - since > 2 * ALONE_MS);
    await Promise.all(nodes.map((id) => cluster.startStorage(id)));
    await commit;
    assert.equal((await writer.query('select * from t')).rowCount, 1);
  });

  it('connects to servers with TCP keepalives, which settings of users override', async () => {
    const idle = async (): Promise<string> => {
      const client = await connect(gateway.ports.write);
      return (await client.query('show tcp_keepalives_idle')).rows[0].tcp_keepalives_idle as string;
    };
    assert.equal(await idle(), '60');
    const writer = await connect(gateway.ports.write);
    await writer.query('alter system set tcp_keepalives_idle = 7');
    await writer.query('select pg_reload_conf()');
    await eventually('the setting holds', async () => (await idle()) === '7');
    await writer.query('alter system reset tcp_keepalives_idle');
    await writer.query('select pg_reload_conf()');
    await eventually('the setting is gone', async () => (await idle()) !== '7');
    assert.equal(await idle(), '60');
  });

  it('says which port is taken', async () => {
    const args = ['gateway', '-D', cluster.layout.root, '-p', `${gateway.ports.write}`];
    const { status, stderr } = await aurora(args);
    assert.equal(status, 1);
    assert.match(
      stderr,
      new RegExp(`error: port ${gateway.ports.write} on 127.0.0.1 is already in use\n.*--port`),
    );
  });

  it('is restarted when it dies, and status counts that', async () => {
    const [before] = (await cluster.status()).gateways;
    process.kill(before!.workerPid!, 'SIGKILL');
    await eventually('it is back', async () => (await cluster.status()).gateways[0]!.restarts.count === 1);
    await (await connect(gateway.ports.write)).query('select');
    const { stdout } = await aurora(['status', '-D', cluster.layout.root]);
    assert.match(stdout, /gateway 127.0.0.1:\d+: running \(PID: \d+\); died and was restarted once/);
  });

  it('frees its ports when its supervisor is killed, and the next one continues the count', async () => {
    process.kill((await cluster.status()).gateways[0]!.pid, 'SIGKILL');
    await gateway.ended;
    assert.deepEqual((await cluster.status()).gateways, []);
    gateway = new GatewayProcess(cluster.layout.root, gateway.ports, ['--drain', '1']);
    await eventually('it is back', async () => (await cluster.status()).gateways[0]?.restarts.count === 2);
  });

  it('routes clients to the next primary when the first is killed', async () => {
    const idle = await connect(gateway.ports.write);
    const lost = new Promise<void>((resolve) => idle.once('end', () => resolve()));
    await computes.kill('primary');
    await lost;
    const writer = await connect(gateway.ports.write);
    await writer.query('insert into t values (1)');
    const reader = await connect(gateway.ports.read);
    assert.equal(
      (await reader.query('select * from t')).rowCount,
      2,
      'the primary reads when no replica does',
    );
  });

  it("answers with PostgreSQL's error code when the wait for a primary times out", async () => {
    const impatient = await GatewayProcess.start(cluster.layout.root, '--wait-primary', '0.2');
    try {
      await computes.close();
      await stopComputeNamed({ root: cluster.layout.root, name: 'r1', mode: 'fast', timeoutMs: PATIENCE_MS });
      await eventually('there is no writer', async () => (await impatient.health()).status === 503);
      assert.equal((await impatient.health('/live')).status, 200);
      const { write, read } = impatient.ports;
      await assert.rejects(connect(write), {
        code: '57P03',
        message: 'the cluster has no primary at present',
      });
      await assert.rejects(connect(read), { code: '57P03' });
      // psql asks for encryption first.
      const psql = run('psql', ['-XAtc', 'select 1', '-h', '127.0.0.1', '-p', `${write}`, 'postgres']);
      await assert.rejects(psql, /FATAL: {2}the cluster has no primary at present/);
      const page = await impatient.metrics();
      assert.equal(metric(page, 'aurora_gateway_refusals_total{sqlstate="57P03"}'), 3);
      assert.equal(metric(page, 'aurora_gateway_servers{purpose="write"}'), 0);
      assert.ok(metric(page, 'aurora_gateway_wait_seconds_total{purpose="write"}') > 0);
    } finally {
      const { status, stderr } = await impatient.stop();
      assert.deepEqual([status, stderr], [0, '']);
    }
  });

  it('begins each line of its log with the time', () => {
    assert.match(gateway.output, /^(\d{4}-\d\d-\d\dT[\d:.]+Z .*\n)+$/);
  });

  it('is not ready without the storage node of its host', async () => {
    await eventually('it is ready', async () => (await gateway.health('/ready')).status === 200);
    await cluster.killStorage('1');
    await eventually('it is not ready', async () => (await gateway.health('/ready')).status === 503);
    assert.equal((await gateway.health('/live')).status, 200);
  });
});
