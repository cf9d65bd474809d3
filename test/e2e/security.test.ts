// A cluster with TLS, a password, debug logs and the laxest umask there is, seen from outside: nothing secret is
// in a log, a process list, an environment, a status, a metric or an error; files are for their owner; metrics
// and logs are valid for Prometheus and as JSON.
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import http from 'node:http';
import path from 'node:path';
import tls from 'node:tls';
import pg from 'pg';
import { renewCertificates } from '../../src/cluster/tls/tool.js';
import { controlRequest } from '../../src/cluster/daemons/control-client.js';
import { memberFiles } from '../../src/cluster/tls/certificates.js';
import { promote } from '../../src/cluster/computes/promote.js';
import { toolAccess } from '../../src/cluster/tls/access.js';
import { controlSocketPath } from '../../src/compute/control/status.js';
import { isDbError } from '../../src/base/errors.js';
import { GossipTool } from '../../src/inspect/live/gossip.js';
import { StorageClient } from '../../src/net/storage-client.js';
import { TlsCredentials } from '../../src/net/security/tls.js';
import { aurora, mustRun } from '../commands/cli.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { caughtUp, Computes, PATIENCE_MS } from '../helpers/computes.js';
import { GatewayProcess } from '../helpers/gateway-process.js';
import { isExported, lintMetrics, monitoredMetrics } from '../helpers/prometheus.js';
import { computeDaemonName, storageDaemonName, runningPid } from '../../src/cluster/directory/running.js';
import { thorough } from '../helpers/thorough.js';

const PASSWORD = 'Tr0ub4dor-and-3';

describe('a cluster with TLS, from outside', function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let umask: number;
  /** The texts that the cluster has shown, by their source. */
  const seen = new Map<string, string>();
  const level = process.env['AURORA_LOG_LEVEL'];

  before(async () => {
    umask = process.umask(0);
    process.env['AURORA_LOG_LEVEL'] = 'debug';
    cluster = await TestCluster.start({ tls: true, password: PASSWORD });
  });

  after(async () => {
    process.umask(umask);
    if (level === undefined) delete process.env['AURORA_LOG_LEVEL'];
    else process.env['AURORA_LOG_LEVEL'] = level;
    await cluster.destroy();
  });

  const access = (): ReturnType<typeof toolAccess> =>
    cluster.withManifest((manifest) => toolAccess(cluster.layout, manifest.volume));

  /** GET over TLS from a storage node. */
  async function get(node: { host: string; port: number }, url: string): Promise<[number, string]> {
    const socket = tls.connect({ ...access().tls!.context, host: node.host, port: node.port });
    return answerOf({ createConnection: () => socket, path: url, host: 'localhost' });
  }

  async function answerOf(options: http.RequestOptions): Promise<[number, string]> {
    return new Promise((resolve, reject) => {
      const request = http.get(options, (response) => {
        let text = '';
        response.on('data', (chunk: Buffer) => (text += chunk.toString()));
        response.on('end', () => resolve([response.statusCode ?? 0, text]));
      });
      request.on('error', reject);
    });
  }

  it('commits, reads, gossips and reports its status over TLS; a password login works', async () => {
    await cluster.sql(
      'create table t as select g, repeat(md5(g::text), 20) as filler from generate_series(1, 5000) g',
    );
    await cluster.killStorage('3');
    await cluster.startStorage('3');
    const client = new pg.Client({
      host: '127.0.0.1',
      port: cluster.port,
      user: cluster.superuser,
      password: PASSWORD,
      database: 'postgres',
    });
    await client.connect();
    await client.query(`alter role current_user password '${PASSWORD}'`);
    assert.equal((await client.query('select count(*)::int as n from t')).rows[0].n, 5000);
    await client.end();
    const report = await cluster.status();
    assert.deepEqual(
      report.storage.map((node) => node.state),
      ['running', 'running', 'running'],
    );
    seen.set('status', JSON.stringify(report));
    const gossip = new GossipTool(cluster.layout.root, undefined);
    seen.set('gossip', JSON.stringify(await gossip.ask()));
    gossip.close();
  });

  // In CI: e2e/hosts, whose hosts join and take over with TLS.
  thorough(
    'a node joins, a replica follows, takes over and hands back, each with a certificate of its own',
    async () => {
      const { root } = cluster.layout;
      await mustRun(['storage', 'add', '4', '-D', root]);
      const computes = new Computes(cluster);
      await computes.add('r1', { failover: true });
      const primary = await computes.client('primary');
      await primary.query('insert into t values (-1, null)');
      const replica = await computes.client('r1');
      await caughtUp(primary, replica);
      assert.equal((await replica.query('select count(*)::int as n from t')).rows[0].n, 5001);
      for (const [name, former] of [
        ['r1', 'primary'],
        ['primary', 'r1'],
      ] as const) {
        await promote({ root, name, force: false, timeoutMs: PATIENCE_MS });
        await computes.is(name, 'primary');
        await computes.is(former, 'replica');
        const client = await computes.client(name);
        await client.query('insert into t values (-2, null)');
      }
      await computes.close();
      const report = await cluster.status();
      assert.deepEqual(
        report.storage.map(({ member, problem }) => [member, problem]),
        Array(4).fill(['voter', null]),
      );
      for (const name of ['node:4', 'compute:r1'])
        TlsCredentials.load(memberFiles(cluster.layout.tls, name as 'node:4'));
    },
  );

  it('psql --as-of reads an earlier point in time over TLS', async () => {
    const [then] = await cluster.sql('select pg_current_wal_flush_lsn()::text as at');
    await cluster.sql('delete from t where g > 10');
    const count = ['psql', '-At', '-c', 'select count(*) from t where g > 0', 'postgres'];
    const env = { AURORA_HOME: cluster.layout.root };
    const past = await aurora([...count, '--as-of', then!['at'] as string], { env });
    assert.equal(past.stdout, '5000\n', past.stderr);
    assert.equal((await aurora(count, { env })).stdout, '10\n');
  });

  it('refuses a client without a certificate or with a wrong secret', async () => {
    const [node] = cluster.storageNodes;
    const { tls: tool, ...plain } = access();
    const options = { ...plain, clientId: 'test', nodeId: node!.id };
    const errors: unknown[] = [];
    const refused = (code: string) => (err: unknown) => errors.push(err) > 0 && isDbError(err, code);
    await assert.rejects(StorageClient.connect(node!, options), refused('NET_TLS_REQUIRED'));
    await assert.rejects(
      StorageClient.connect(node!, { ...options, tls: tool, secret: Buffer.alloc(64, 'x') }),
      refused('NET_AUTH'),
    );
    await assert.rejects(
      StorageClient.connect(node!, { ...options, tls: tool, role: 'compute', clientId: 'primary' }),
      refused('NET_TLS_IDENTITY'),
    );
    seen.set('errors', errors.map((err) => `${(err as Error).stack} ${JSON.stringify(err)}`).join('\n'));
  });

  it('a tool may query, but neither write WAL nor elect, since rights depend on the role', async () => {
    const [node] = cluster.storageNodes;
    const client = await StorageClient.connect(node!, { ...access(), clientId: 'test' });
    const { scl, promisedEpoch } = await client.status();
    await assert.rejects(client.promise({ epoch: promisedEpoch + 1, writerId: 'x' }), (err) =>
      isDbError(err, 'NET_PROTOCOL'),
    );
    const closed = new Promise((resolve) => client.once('close', resolve));
    client.sendLog({ epoch: promisedEpoch, begin: scl, commitLsn: scl, bytes: Buffer.alloc(8) });
    assert.ok(isDbError(await closed, 'NET_PROTOCOL'));
    const after = await StorageClient.connect(node!, { ...access(), clientId: 'test' });
    assert.equal((await after.status()).promisedEpoch, promisedEpoch);
    after.close();
  });

  it('/healthz and /metrics, of storage nodes over TLS and of the compute on its socket, are as collectors want them', async () => {
    const control = cluster.withManifest(({ volume, computes }) =>
      controlSocketPath(volume.socketDir, computes[0]!.name),
    );
    const texts: [string, string][] = [];
    for (const node of cluster.storageNodes) {
      const [status, health] = await get(node, '/healthz');
      const body = JSON.parse(health) as { status: string; reasons: string[] };
      assert.deepEqual([status, body.status, body.reasons], [200, 'ok', []]);
      texts.push([`storage ${node.id}`, (await get(node, '/metrics'))[1]]);
    }
    const [status, health] = await answerOf({ socketPath: control, path: '/healthz' });
    assert.deepEqual([status, JSON.parse(health)], [200, { status: 'ok', reasons: [], state: 'running' }]);
    texts.push(['compute', (await answerOf({ socketPath: control, path: '/metrics' }))[1]]);
    const gateway = await GatewayProcess.start(cluster.layout.root);
    texts.push(['gateway', await gateway.metrics().finally(() => gateway.stop())]);
    for (const [who, text] of texts) {
      assert.deepEqual(lintMetrics(text), [], who);
      seen.set(`metrics of ${who}`, text);
    }
    assert.match(texts[0]![1], /^aurora_storage_tls_certificate_not_after_timestamp_seconds\{.*\} 1\.?\d+/m);
    const all = texts.map(([, text]) => text).join('\n');
    assert.deepEqual(
      monitoredMetrics().filter((name) => !isExported(all, name)),
      [],
    );
    seen.set('compute status', JSON.stringify(await controlRequest(control, 'GET', '/status', 5000)));
  });

  it('takes renewed certificates without a restart', async () => {
    const [node] = cluster.storageNodes;
    const shown = async (): Promise<string> => {
      const socket = tls.connect({ ...access().tls!.context, host: node!.host, port: node!.port });
      await new Promise((resolve) => socket.once('secureConnect', resolve));
      const { serialNumber } = socket.getPeerCertificate();
      socket.destroy();
      return serialNumber;
    };
    const before = await shown();
    await renewCertificates(cluster.layout.root);
    await eventually('the new certificate is shown', async () => (await shown()) !== before);
    await cluster.sql('insert into t values (0, null)');
  });

  it('shows no secret in a log, a command line, an environment, a status, a metric or an error', async () => {
    const { layout } = cluster;
    const daemons = [
      ...cluster.storageNodes.map(({ id }) => storageDaemonName(id)),
      computeDaemonName('primary'),
    ];
    const pids = new Set(daemons.map((name) => runningPid(layout.run, name)!));
    for (const pid of await fs.readdir('/proc'))
      if (/^\d+$/.test(pid) && (await parentOf(pid, 2)).some((parent) => pids.has(parent)))
        pids.add(Number(pid));
    assert.ok(pids.size > 6, 'PostgreSQL and its children are among them');
    for (const pid of pids)
      for (const file of ['cmdline', 'environ'])
        seen.set(`/proc/${pid}/${file}`, await fs.readFile(`/proc/${pid}/${file}`, 'latin1').catch(() => ''));
    for (const name of await fs.readdir(path.join(layout.root, 'log')))
      seen.set(name, await fs.readFile(path.join(layout.root, 'log', name), 'latin1'));
    for (const file of await filesBelow(cluster.computeDir))
      if (/\.log$/.test(file)) seen.set(file, await fs.readFile(file, 'latin1'));
    for (const entry of await fs.readdir(layout.run, { withFileTypes: true }))
      if (entry.isFile())
        seen.set(entry.name, await fs.readFile(path.join(layout.run, entry.name), 'latin1'));
    assert.ok(
      seen.size > 20 &&
        [...seen].every(
          ([name, text]) => !/^storage.*log$/.test(name) || text.includes('"debug"') || text.length > 0,
        ),
    );
    const secrets = await secretsOf(layout.root);
    assert.ok(secrets.length > 12);
    for (const [where, text] of seen)
      for (const [what, secret] of secrets) assert.ok(!text.includes(secret), `${what} is in ${where}`);
  });

  it('each line of a daemon log is one JSON object with time, level and component; errors have a code', async () => {
    for (const name of await fs.readdir(path.join(cluster.layout.root, 'log'))) {
      const text = await fs.readFile(path.join(cluster.layout.root, 'log', name), 'utf8');
      const lines = text
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line) as Record<string, unknown>);
      assert.ok(lines.length > 1, name);
      for (const line of lines) {
        assert.match(String(line['time']), /^\d{4}-\d\d-\d\dT[\d:.]+Z$/);
        assert.match(String(line['level']), /^(debug|info|warn|error|fatal)$/);
        assert.equal(line['component'], name.startsWith('storage') ? 'storage' : 'compute');
        if (line['err'] && line['level'] === 'error') assert.ok(line['code'], JSON.stringify(line));
      }
      if (name === 'storage-1.log')
        assert.deepEqual(
          lines
            .filter((line) => String(line['msg']).startsWith('connection refused'))
            .map((line) => line['code']),
          ['NET_TLS_REQUIRED', 'NET_AUTH', 'NET_TLS_IDENTITY'],
        );
    }
  });

  it('files are for their owner alone, although the umask would let everybody write', async () => {
    const { layout } = cluster;
    const open: string[] = [];
    for (const directory of new Set([layout.root, path.dirname(cluster.computeDir)]))
      for (const file of await filesBelow(directory)) {
        const stat = await fs.lstat(file).catch(() => null); // PostgreSQL removes files meanwhile
        if (!stat || stat.isSymbolicLink() || file.endsWith('.crt')) continue;
        // PostgreSQL's account must read the limit of its WAL, which is no secret.
        const forAll = path.basename(file) === 'walgate';
        const wrong = stat.mode & 0o022 || (!forAll && stat.mode & 0o044 && (await reachable(file)));
        if (wrong) open.push(`${file} ${(stat.mode & 0o777).toString(8)}`);
      }
    assert.deepEqual(open, []);
    for (const file of [
      layout.secret,
      path.join(layout.tls, 'ca.key'),
      memberFiles(layout.tls, 'node:1').keyFile,
    ])
      assert.equal((await fs.stat(file)).mode & 0o777, 0o600, file);
    TlsCredentials.load(memberFiles(layout.tls, 'tool'));
  });

  /** Whether others can get to a file at all: search permission on every directory above it. */
  async function reachable(file: string): Promise<boolean> {
    for (let dir = path.dirname(file); dir !== path.dirname(dir); dir = path.dirname(dir))
      if (((await fs.stat(dir)).mode & 0o001) === 0) return false;
    return true;
  }

  /**
   * The secret, the password, and of each private key its
   * middle line: those at the ends are much the same in all.
   */
  async function secretsOf(root: string): Promise<[string, string][]> {
    const found: [string, string][] = [['the password', PASSWORD]];
    const secret = (await fs.readFile(path.join(root, 'secret'), 'utf8')).trim();
    found.push(
      ['the secret', secret],
      ['the secret, decoded', Buffer.from(secret, 'hex').toString('latin1')],
    );
    for (const name of await fs.readdir(path.join(root, 'tls'))) {
      const text = await fs.readFile(path.join(root, 'tls', name), 'utf8');
      const key = /PRIVATE KEY-----\n([^-]+)\n-----END/.exec(text)?.[1]?.replaceAll('\n', '');
      if (key === undefined) continue;
      found.push(
        [`the key ${name}`, key.slice(64, 128)],
        [`the key ${name}, decoded`, Buffer.from(key, 'base64').subarray(40, 64).toString('latin1')],
      );
    }
    return found;
  }
});

async function filesBelow(dir: string): Promise<string[]> {
  const entries = await fs.readdir(dir, { recursive: true, withFileTypes: true });
  return entries.map((entry) => path.join(entry.parentPath, entry.name));
}

/** A process's ancestors, the nearest first. */
async function parentOf(pid: string, generations: number): Promise<number[]> {
  const stat = await fs.readFile(`/proc/${pid}/stat`, 'utf8').catch(() => '');
  const parent = /^\d+ \(.*\) \S (\d+)/s.exec(stat)?.[1];
  if (parent === undefined) return [];
  return [Number(parent), ...(generations > 1 ? await parentOf(parent, generations - 1) : [])];
}
