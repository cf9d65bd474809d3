/** `aurora serve` on one host, with the variables of PostgreSQL's container image. */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import http from 'node:http';
import path from 'node:path';
import { neon, neonConfig } from '@neondatabase/serverless';
import pg from 'pg';
import { Cluster } from '../../src/cluster/records/cluster.js';
import { branchLayouts, clusterLayout } from '../../src/cluster/directory/layout.js';
import { ClusterManager } from '../../src/cluster/manager/manager.js';
import { freePort } from '../../src/cluster/ports.js';
import { isAlive } from '../../src/base/daemon/pid-file.js';
import { wantedIn } from '../../src/base/daemon/wanted-file.js';
import { aurora, mustRun, processesWith, type CliResult } from '../commands/cli.js';
import { eventually, PATIENCE_MS } from '../helpers/cluster.js';
import { printOnFailure, useDirectory } from '../helpers/fixture.js';
import { thorough } from '../helpers/thorough.js';

const [USER, PASSWORD, DATABASE] = ['Ünal', 'voilà, the job', 'my "shop"'];

describe('aurora serve on one host', function () {
  this.timeout(PATIENCE_MS * 5);
  const temp = useDirectory();
  let root: string;
  let env: Record<string, string>;
  let child: ChildProcess | undefined;
  let ended: Promise<CliResult> | undefined;
  let output = '';
  let firstVolume: string;

  const url = (variable: string, rest: string): string => `http://127.0.0.1:${env[variable]}${rest}`;
  const pidOf = (name: string): number => Number(readFileSync(path.join(root, 'run', `${name}.pid`), 'utf8'));
  const says = (line: RegExp): Promise<boolean> =>
    eventually(`it says ${String(line)}`, () => line.test(output));
  const isReady = (): Promise<boolean> =>
    fetch(url('AURORA_HTTP_PORT', '/ready')).then(
      ({ ok }) => ok,
      () => false,
    );

  async function start(): Promise<void> {
    output = '';
    ended = aurora(['serve'], { env, started: (one) => (child = one), onOutput: (text) => (output = text) });
    await eventually('it is ready', async () => child!.exitCode !== null || isReady(), 3 * PATIENCE_MS);
    if (child!.exitCode !== null) assert.fail((await ended).stderr);
  }

  async function query(sql: string, options?: string): Promise<unknown[]> {
    const port = Number(env['AURORA_GATEWAY_PORT']);
    const client = new pg.Client({
      host: '127.0.0.1',
      port,
      user: USER,
      password: PASSWORD,
      database: DATABASE,
      options,
    });
    await client.connect();
    return (await client.query(sql).finally(() => client.end())).rows;
  }

  before(async () => {
    root = temp.path('cluster');
    mkdirSync(temp.path('backups'));
    env = {
      AURORA_HOME: root,
      AURORA_CACHE_DIR: temp.path('cache'),
      // As Kubernetes sets it for a service of that name.
      AURORA_PEER_PORT: 'tcp://192.0.2.1:5439',
      AURORA_BACKUP_TO: `file://${temp.dir}/backups`,
      POSTGRES_USER: USER,
      POSTGRES_PASSWORD: PASSWORD,
      POSTGRES_DB: DATABASE,
      POSTGRES_INITDB_ARGS: `--locale C -E UTF8 --set 'application_name=two words'`,
    };
    for (const name of ['', 'GATEWAY_', 'READ_', 'HTTP_', 'API_', 'SQL_'])
      env[`AURORA_${name}PORT`] = String(await freePort('127.0.0.1', Object.values(env).map(Number)));
  });

  printOnFailure(() => output.slice(-8000));

  after(async () => {
    child?.kill('SIGTERM');
    await ended;
    await aurora(['stop', '-D', root, '-m', 'immediate']);
  });

  it('refuses bad settings with status 2, before it makes anything', async () => {
    for (const [extra, message] of [
      [{ AURORA_PEERS: 'localhost', AURORA_SECRET: 'short' }, /a secret of at least 16 characters/],
      [{ AURORA_LISTEN: '0.0.0.0' }, /--api-port needs .*--plain-http/],
      [{ AURORA_BRANCHES: 'perhaps' }, /AURORA_BRANCHES must be on or off/],
      [{ POSTGRES_HOST_AUTH_METHOD: 'ldap' }, /POSTGRES_HOST_AUTH_METHOD=ldap is not supported/],
    ] as const) {
      const { status, stderr } = await aurora(['serve'], { env: { ...env, ...extra } });
      assert.match(stderr, message);
      assert.equal(status, 2);
    }
    assert.equal(existsSync(root), false);
  });

  it("serves main, branches, the API and Neon's driver", async () => {
    mkdirSync(path.join(root, 'lost+found'), { recursive: true });
    await start();
    await query(`create table t as select 'main' as place`);
    const api = ['--api', url('AURORA_API_PORT', '')];
    assert.match(
      (await aurora(['branch', 'list', ...api], { env: { AURORA_API_KEY: 'guess' } })).stderr,
      /no valid API key/,
    );
    const authorization = Buffer.from(`Bearer ${PASSWORD}`).toString('latin1'); // as curl sends it
    const projects = await fetch(url('AURORA_API_PORT', '/api/v2/projects'), { headers: { authorization } });
    assert.equal(projects.status, 200);
    const { key } = JSON.parse(
      (await aurora(['api', 'key', 'create', 'job', '-D', root, '--json'])).stdout,
    ) as { key: string };
    const made = await aurora(['branch', 'create', 'dev', ...api], { env: { AURORA_API_KEY: key } });
    assert.match(made.stdout, new RegExp(`@127.0.0.1:${env['AURORA_GATEWAY_PORT']}/.*options=`), made.stderr);
    await query(`update t set place = 'dev'`, 'branch=dev');
    const { fetchEndpoint } = neonConfig;
    neonConfig.fetchEndpoint = url('AURORA_SQL_PORT', '/sql');
    try {
      await query('create database plain');
      const sql = neon(
        `postgresql://${encodeURIComponent(USER)}:${encodeURIComponent(PASSWORD)}@localhost/plain`,
      );
      assert.deepEqual(await sql`select current_user::text as name`, [{ name: USER }]);
    } finally {
      neonConfig.fetchEndpoint = fetchEndpoint;
    }
    assert.deepEqual(await query('table t'), [{ place: 'main' }]);
    assert.deepEqual(await query('table t', 'branch=dev'), [{ place: 'dev' }]);
  });

  it("writes all logs to its output, and keeps the password out of its daemons' environment", async () => {
    await assert.rejects(query('select no_such_column', 'branch=dev'));
    for (const line of [
      /^storage-1 \| \{/m,
      /^compute-compute1 \| \{/m,
      /^postgres-compute1 \| .*ready to accept/m,
      /^gateway \| /m,
      /^api \| /m,
      /^dev\/postgres-compute1 \| .*no_such_column/m,
    ])
      await says(line);
    assert.ok(!output.includes(PASSWORD));
    assert.ok(!readFileSync(`/proc/${pidOf('compute-compute1')}/environ`, 'utf8').includes(PASSWORD));
    assert.match((await aurora(['serve'], { env })).stderr, /served by another "aurora serve"/);
  });

  it('restarts a compute, a gateway, and a storage node that has died with its watchdog', async () => {
    const gateway = path.join(root, 'run', `gateway-127.0.0.1-${env['AURORA_GATEWAY_PORT']}.json`);
    const { workerPid } = JSON.parse(readFileSync(gateway, 'utf8')) as { workerPid: number };
    const watchdog = Number(readFileSync(path.join(root, 'run', 'storage-1.next'), 'utf8'));
    for (const pid of [-watchdog, pidOf('storage-1'), pidOf('compute-compute1'), workerPid])
      process.kill(pid, 'SIGKILL');
    for (const name of ['storage-1', 'compute-compute1', 'the gateway'])
      await says(new RegExp(`${name} has ended`));
    await eventually('it is ready again', isReady);
    assert.deepEqual(await query('table t'), [{ place: 'main' }]);
  });

  it('restarts a compute that dies while a person has stopped its storage node', async () => {
    await mustRun(['storage', 'stop', '1', '-D', root]);
    const [killed, seen] = [pidOf('compute-compute1'), output.length];
    process.kill(killed, 'SIGKILL');
    await eventually('it has noticed', () => output.slice(seen).includes('compute-compute1 has ended'));
    assert.doesNotMatch(output.slice(seen), /storage-1 has ended/);
    await mustRun(['storage', 'start', '1', '-D', root]);
    await eventually('it is ready again', isReady);
    assert.notEqual(pidOf('compute-compute1'), killed);
  });

  it('leaves a cluster that a person has stopped, and spawns the daemons that a person starts', async () => {
    process.kill(pidOf('compute-compute1'), 'SIGKILL');
    await mustRun(['stop', '-D', root]);
    const layout = clusterLayout(root);
    assert.deepEqual(
      [layout, ...branchLayouts(layout)].flatMap(({ run }) => wantedIn(run)),
      [],
    );
    assert.equal(await isReady(), false);
    await mustRun(['start', '-D', root]);
    await eventually('it is ready again', isReady);
    for (const name of ['storage-1', 'compute-compute1'])
      assert.match(
        readFileSync(`/proc/${pidOf(name)}/status`, 'utf8'),
        new RegExp(`^PPid:\\s+${child!.pid}$`, 'm'),
      );
  });

  it('takes the password as a key only while the superuser has it', async () => {
    const headers = { authorization: `Bearer ${Buffer.from(PASSWORD).toString('latin1')}` };
    const status = async (): Promise<number> =>
      (await fetch(url('AURORA_API_PORT', '/api/v2/projects'), { headers })).status;
    for (const [password, expected] of [
      ['changed', 401],
      [PASSWORD, 200],
    ] as const) {
      const alter = `alter role current_user password '${password}'`;
      await mustRun(['psql', '-c', alter, 'postgres'], { env: { AURORA_HOME: root } });
      assert.equal(await status(), expected);
    }
  });

  it('takes the password as a key only from a client that pg_hba.conf admits as the superuser', async () => {
    const env = { AURORA_HOME: root };
    const headers = { authorization: `Bearer ${Buffer.from(PASSWORD).toString('latin1')}` };
    const statusFrom = async (localAddress: string): Promise<number | undefined> => {
      const request = http.get(url('AURORA_API_PORT', '/api/v2/projects'), { headers, localAddress });
      const [response] = (await once(request, 'response')) as [http.IncomingMessage];
      return response.resume().statusCode;
    };
    const file = (await mustRun(['psql', '-AtXc', 'show hba_file', 'postgres'], { env })).trim();
    const rules = readFileSync(file, 'utf8');
    for (const [rule, expected] of [
      [`host all "${USER}" 127.0.0.7/32 reject`, [200, 401]],
      ['hostnossl all all 127.0.0.1/32 reject', [401, 200]],
      ['host all all 127.0.0.7/32 ident', [200, 401]],
      ['host all all 127.0.0.7/32 trust', [200, 200]],
    ] as const) {
      writeFileSync(file, `${rule}\n${rules}`);
      await mustRun(['reload'], { env });
      assert.deepEqual([await statusFrom('127.0.0.1'), await statusFrom('127.0.0.7')], expected, rule);
    }
    writeFileSync(file, rules);
    await mustRun(['reload'], { env });
  });

  it('takes over the daemons of one that was killed, and ends them all at SIGTERM with status 0', async () => {
    const compute = pidOf('compute-compute1');
    child!.kill('SIGKILL');
    await ended;
    await eventually(
      'its gateway has ended',
      async () => (await processesWith(`--pgdata=${root}`)).length === 0,
    );
    await start();
    assert.ok(isAlive(compute));
    await says(/POSTGRES_PASSWORD changes no role/);
    await eventually(
      'a base backup is complete',
      async () => (await new ClusterManager(root).status()).backup?.base,
    );
    assert.deepEqual(await query('table t', 'branch=dev'), [{ place: 'dev' }]);
    child!.kill('SIGTERM');
    assert.equal((await ended!).status, 0);
    assert.match(output, /^postgres-compute1 \| .*database system is shut down$/m);
    assert.deepEqual(await processesWith(temp.dir), []);
  });

  it('makes no new cluster on an empty volume if there are backups, and serves them once restored', async () => {
    firstVolume = Cluster.use(root, ({ manifest }) => manifest.volume.volumeId);
    rmSync(root, { recursive: true });
    mkdirSync(path.join(root, 'lost+found'), { recursive: true });
    const refused = await aurora(['serve'], { env });
    assert.equal(refused.status, 1);
    const [, advice] = /has backups of one\n.*or run: aurora (.*)\. A new/.exec(refused.stderr) ?? [];
    await mustRun(advice?.split(' ') ?? assert.fail(refused.stderr));
    await start();
    assert.deepEqual(await query('table t'), [{ place: 'main' }]);
  });

  thorough('restores by its settings, if its own backups go to another place', async () => {
    child!.kill('SIGTERM');
    await ended;
    rmSync(root, { recursive: true });
    env['AURORA_RESTORE_FROM'] = `${env['AURORA_BACKUP_TO']}/${firstVolume}`;
    assert.match((await aurora(['serve'], { env })).stderr, /has backups of one/);
    mkdirSync(temp.path('second'));
    env['AURORA_BACKUP_TO'] = `file://${temp.dir}/second`;
    await start();
    assert.match(output, /restored up to/);
    assert.deepEqual(await query('table t'), [{ place: 'main' }]);
  });
});
