/** Under `aurora serve`, every daemon, port and PostgreSQL uses a renewed certificate without a restart. */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import https from 'node:https';
import net from 'node:net';
import path from 'node:path';
import tls from 'node:tls';
import { ClusterManager } from '../../src/cluster/manager/manager.js';
import { freePort } from '../../src/cluster/ports.js';
import { selfSigned } from '../../src/cluster/tls/certificates.js';
import { notAfterOf } from '../../src/net/security/tls.js';
import { SSL_REQUEST_PACKET } from '../../src/pgwire/startup.js';
import { aurora, mustRun, type CliResult } from '../commands/cli.js';
import { eventually, PATIENCE_MS } from '../helpers/cluster.js';
import { THOROUGH } from '../helpers/thorough.js';
import { printOnFailure, useDirectory } from '../helpers/fixture.js';

const PASSWORD = 'of-the-superuser';
const LIFETIME_SECONDS = 60;
const NAMES = [
  '',
  'GATEWAY_',
  'READ_',
  'HTTP_',
  'API_',
  'SQL_',
  'COMPUTE_METRICS_',
  'STORAGE_METRICS_',
] as const;

describe('the certificates of aurora serve', function () {
  this.timeout(PATIENCE_MS * 5);
  this.bail(true);
  const temp = useDirectory();
  let cluster: ClusterManager;
  const env: Record<string, string> = {
    POSTGRES_PASSWORD: PASSWORD,
    POSTGRES_INITDB_ARGS: '--locale C -E UTF8',
  };
  let child: ChildProcess | undefined;
  let ended: Promise<CliResult> | undefined;
  let output = '';

  const port = (name: (typeof NAMES)[number]): number => Number(env[`AURORA_${name}PORT`]);
  const get = (name: (typeof NAMES)[number], route: string): Promise<Response> =>
    fetch(`http://127.0.0.1:${port(name)}${route}`);
  const authority = (): Buffer => readFileSync(path.join(cluster.root, 'tls/ca.crt'));

  async function restart(settings: Record<string, string>): Promise<void> {
    child?.kill('SIGTERM');
    if (ended) assert.equal((await ended).status, 0);
    ended = aurora(['serve'], {
      env: { ...env, ...settings },
      started: (one) => (child = one),
      onOutput: (text) => (output = text),
    });
    const isReady = (): Promise<boolean> =>
      get('HTTP_', '/ready').then(
        ({ ok }) => ok,
        () => false,
      );
    await eventually('it is ready', async () => child!.exitCode !== null || isReady(), 3 * PATIENCE_MS);
    if (child!.exitCode !== null) assert.fail((await ended).stderr);
  }

  /** Returns the expiry of the certificate at a port; null if PostgreSQL declines TLS. */
  async function shownAt(
    at: number,
    isPostgres: boolean,
    options: tls.ConnectionOptions,
  ): Promise<number | null> {
    const socket = net.connect(at, '127.0.0.1');
    try {
      if (isPostgres) {
        socket.write(SSL_REQUEST_PACKET);
        if (String(await once(socket, 'data')) === 'N') return null;
      }
      const secure = tls.connect({ socket, ...options });
      await once(secure, 'secureConnect');
      return notAfterOf(secure.getPeerX509Certificate()!.raw).getTime();
    } finally {
      socket.destroy();
    }
  }

  /** The expiry of what main, the branch, the gateway, its SQL port and the API show to clients. */
  async function shown(options: tls.ConnectionOptions): Promise<(number | null)[]> {
    const [dev] = await (await cluster.forBranch('dev')).computes.list();
    return Promise.all([
      ...[port(''), dev!.port, port('GATEWAY_')].map((at) => shownAt(at, true, options)),
      ...[port('SQL_'), port('API_')].map((at) => shownAt(at, false, options)),
    ]);
  }

  async function metrics(): Promise<string> {
    const pages = (['HTTP_', 'COMPUTE_METRICS_', 'STORAGE_METRICS_'] as const).map(async (name) =>
      (await get(name, '/metrics')).text(),
    );
    return (await Promise.all(pages)).join('\n');
  }

  async function pids(): Promise<unknown[]> {
    const { storage, computes, gateways } = await cluster.status();
    return [storage[0]!.pid, computes[0]!.pid, computes[0]!.postgresPid, gateways[0]!.workerPid];
  }

  async function sqlOverHttp(query: string): Promise<number | undefined> {
    const headers = {
      'neon-connection-string': `postgresql://postgres:${PASSWORD}@main.localhost/postgres`,
      'neon-raw-text-output': 'true',
      'neon-array-mode': 'true',
    };
    const request = https.request(`https://127.0.0.1:${port('SQL_')}/sql`, {
      method: 'POST',
      headers,
      ca: authority(),
      agent: false,
    });
    const [response] = await once(request.end(JSON.stringify({ query, params: [] })), 'response');
    await once(response.resume(), 'end');
    return response.statusCode;
  }

  before(async () => {
    cluster = new ClusterManager(temp.path('cluster'));
    const ports: number[] = [];
    while (ports.length <= NAMES.length) ports.push(await freePort('127.0.0.1', ports));
    NAMES.forEach((name, i) => (env[`AURORA_${name}PORT`] = String(ports[i])));
    // With an advertised address, the members use TLS too.
    Object.assign(env, { AURORA_HOME: cluster.root, AURORA_ADVERTISE: `127.0.0.1:${ports.at(-1)}` });
  });
  printOnFailure(() => output.slice(-8000));
  after(async () => {
    child?.kill('SIGTERM');
    await ended;
  });

  it('refuses settings that cannot work, before it makes anything', async () => {
    for (const [settings, says] of [
      [{ AURORA_SSL_CERT: '/nonesuch', AURORA_SSL_KEY: '/nonesuch' }, /cannot use \/nonesuch/],
      [{ AURORA_SSL_HOSTS: 'db' }, /--ssl-hosts needs --ssl/],
      [{ AURORA_CERTIFICATE_DAYS: 'long' }, /invalid AURORA_CERTIFICATE_DAYS "long"/],
      [{ AURORA_BACKUP_TO: '/mnt' }, /invalid backup URL/],
    ] as const) {
      const { status, stderr } = await aurora(['serve'], { env: { ...env, ...settings } });
      assert.equal(status, 2, stderr);
      assert.match(stderr, says);
    }
  });

  it("are renewed by the cluster's CA, for members and for clients", async () => {
    const lifetime = { AURORA_CERTIFICATE_DAYS: String(LIFETIME_SECONDS / 86_400) };
    await restart({ ...lifetime, AURORA_SSL: 'on', AURORA_SSL_HOSTS: 'db.example.org' });
    await mustRun(['branch', 'create', 'dev', '-D', cluster.root], { env: lifetime });
    const before = await pids();
    const verified = { ca: authority(), servername: 'db.example.org' };
    const expiries = async (): Promise<number[]> => {
      const samples = [...(await metrics()).matchAll(/^aurora_\w+_certificate_not_after\S+ (\d+)$/gm)];
      assert.equal(samples.length, 5);
      return [
        ...samples.map(([, seconds]) => 1000 * Number(seconds)),
        ...(await shown(verified)).map(Number),
      ];
    };
    const first = await expiries();
    assert.ok(
      first.every((end) => end > 0 && end <= Date.now() + 1000 * LIFETIME_SECONDS),
      String(first),
    );
    await eventually(
      'all are renewed',
      async () => (await expiries()).every((end, i) => end > first[i]!),
      PATIENCE_MS + 1000 * LIFETIME_SECONDS,
    );
    if (THOROUGH) await eventually('the first have expired', () => Date.now() > Math.max(...first) + 1000);
    assert.deepEqual([await sqlOverHttp('create table renewed ()'), await sqlOverHttp('wrong')], [200, 400]);
    assert.deepEqual(await pids(), before);
    assert.equal((await cluster.status()).cannotCommit, null);
    const page = await metrics();
    for (const result of ['ok', 'error'])
      assert.match(page, new RegExp(`^aurora_gateway_sql_requests_total{result="${result}"} 1$`, 'm'));
  });

  it('follow given files that others can read, and outlast a renewal that is half done', async () => {
    const [cert, key] = ['tls.crt', 'tls.key'].map((name) => temp.path(name)) as [string, string];
    const first = await selfSigned();
    for (const file of [cert, key]) writeFileSync(file, first, { mode: 0o644 });
    await restart({ AURORA_SSL_CERT: cert, AURORA_SSL_KEY: key, AURORA_BACKUP_TO: 'file:///nonesuch' });
    const allShow = async (pem: string): Promise<boolean> =>
      (await shown({ rejectUnauthorized: false })).every((end) => end === notAfterOf(pem).getTime());
    assert.ok(await allShow(first));
    const second = await selfSigned();
    writeFileSync(cert, second);
    await eventually('it warns', () =>
      /could not renew the certificate for clients: cannot use/.test(output),
    );
    assert.ok(await allShow(first));
    writeFileSync(key, second);
    await eventually('all show the new one', () => allShow(second));
  });

  it('keeps serving when backups cannot be configured, which fails status --check', async () => {
    const { status, stdout } = await aurora(['status', '--check', '-D', cluster.root]);
    assert.equal(status, 1);
    assert.match(stdout, /backups to file:\/\/\/nonesuch are not configured .* does not exist/);
  });

  it('are no longer shown without the settings', async () => {
    await restart({});
    assert.equal(await shownAt(port(''), true, {}), null);
    await mustRun(['status', '--check', '-D', cluster.root]);
  });
});
