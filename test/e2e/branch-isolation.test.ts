/** No copy connects to the servers that main uses, until its user allows that. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import pg from 'pg';
import { readRegistry } from '../../src/cluster/branches/registry/registry.js';
import { defaultServer } from '../../src/cluster/default-server.js';
import { mustRun } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { thorough } from '../helpers/thorough.js';

const REFUSED = /may not connect to other servers; .*aurora branch allow BRANCH \S+/;
const CALLED = `select pg_read_file('pg_stat_tmp/called', true)`;

type Server = Pick<pg.ClientConfig, 'host' | 'port' | 'user' | 'password'>;

/** Returns the first value of the last statement. An error's message includes its detail and hint. */
async function ask(server: Server, ...statements: string[]): Promise<unknown> {
  const client = new pg.Client({ ...server, database: 'postgres' });
  await client.connect();
  try {
    let value: unknown;
    for (const text of statements) value = (await client.query({ text, rowMode: 'array' })).rows?.[0]?.[0];
    return value;
  } catch (cause) {
    const { message, detail, hint } = cause as pg.DatabaseError;
    throw new Error([message, detail, hint].join('\n'), { cause });
  } finally {
    await client.end();
  }
}

describe('a copy of a database that uses other servers', function () {
  this.timeout(PATIENCE_MS * 4);
  let cluster: TestCluster;
  let outside: string;
  /** All connections. They are closed at once, except that of main's subscription, so that it connects only once. */
  const calls: net.Socket[] = [];
  const counter = net.createServer((socket) => {
    calls.push(socket.on('error', () => undefined));
    socket.once('data', (bytes) => {
      if (isSubscribed || !bytes.includes('replication')) socket.destroy();
      else isSubscribed = true;
    });
  });
  let isSubscribed = false;
  let ofMain: number;

  const ok = (...args: string[]): Promise<string> =>
    mustRun(args, { env: { AURORA_HOME: cluster.layout.root } });
  const serverOf = async (name: string): Promise<Server> =>
    defaultServer((await cluster.manager.forRunningBranch(name)).root)!;
  const at = (port: number): Server => ({ ...defaultServer(cluster.layout.root)!, port });
  const now = async (): Promise<string> =>
    String(await ask(at(cluster.port), 'select pg_current_wal_flush_lsn()'));
  const through = (connection: string): string =>
    `select * from dblink('${connection} dbname=postgres user=${cluster.superuser}', 'select 1') t (n int)`;

  async function assertIsolated(server: Server, { isWritable = true } = {}): Promise<void> {
    assert.equal(await eventually('the worker has tried', () => ask(server, CALLED)), 'refused');
    const drop = isWritable
      ? ['drop subscription feed', 'alter subscription feed enable; select bill()']
      : [];
    const fromMain = [cluster.socketDir, '127.0.0.1'].map((host) =>
      through(`host=${host} port=${cluster.port}`),
    );
    for (const statement of ['table invoice', 'select bill()', 'select call_out()', ...fromMain, ...drop])
      await assert.rejects(ask(server, statement), REFUSED, statement);
    const program = `copy (select) to program 'bash -c ": > /dev/tcp/${outside.replace(':', '/')}"'`;
    await assert.rejects(ask(server, program), /program .* failed/);
    assert.equal(calls.length, ofMain);
  }

  before(async () => {
    await once(counter.listen(0, '127.0.0.1'), 'listening');
    const { port } = counter.address() as net.AddressInfo;
    outside = `127.0.0.1:${port}`;
    cluster = await TestCluster.start({
      storageNodes: 1,
      settings: { wal_retrieve_retry_interval: '200ms' },
    });
    const library = path.join(path.dirname(cluster.layout.root), 'caller.so');
    const major = Math.floor(Number(await ask(at(cluster.port), 'show server_version_num')) / 10_000);
    const defines = [`-DPORT=${port}`, `-DMAJOR=${major}`, `-DLIBRARY="${library}"`];
    const source = path.join(import.meta.dirname, 'calling-worker.c');
    execFileSync('cc', ['-shared', '-fPIC', ...defines, '-o', library, source]);
    const connection = `host=127.0.0.1 port=${port} sslmode=disable gssencmode=disable`;
    await ask(at(cluster.port), `alter system set shared_preload_libraries = '${library}'`);
    await cluster.manager.restart();
    await ask(
      at(cluster.port),
      `create extension dblink; create extension postgres_fdw;
       create server billing foreign data wrapper postgres_fdw options (host '127.0.0.1', port '${port}');
       create user mapping for public server billing; create foreign table invoice (id int) server billing;
       create function bill() returns text language sql as $$ select dblink_exec('${connection}', 'select') $$;
       create function call_out() returns void language c as '${library}';
       create subscription feed connection '${connection}' publication p with (connect = false);
       alter subscription feed enable`,
    );
    await eventually(
      "main's worker and subscription have connected",
      () => isSubscribed && calls.length === 2,
    );
    for (const statement of ['table invoice', 'select bill()'])
      await assert.rejects(ask(at(cluster.port), statement), /server closed the connection/);
    ofMain = calls.length;
  });
  after(async () => {
    for (const socket of calls) socket.destroy();
    counter.close();
    await cluster?.destroy();
  });

  it('reaches none from a branch or its replica, also after a restart and a reset', async () => {
    await cluster.manager.branches.create('dev');
    await assertIsolated(await serverOf('dev'));
    await ask(await serverOf('dev'), 'alter subscription feed enable');
    await ok('restart', '--branch', 'dev');
    await ok('replica', 'add', 'reader', '--branch', 'dev');
    await assertIsolated(await serverOf('dev'));
    await cluster.manager.branches.reset('dev', { preserveAs: 'former' });
    for (const name of ['dev', 'former']) await assertIsolated(await serverOf(name));

    const { computes } = await (await cluster.manager.forBranch('dev')).status();
    const [primary, replica] = [
      await serverOf('dev'),
      { ...(await serverOf('dev')), port: computes[1]!.port },
    ];
    await assertIsolated(replica, { isWritable: false });
    for (const { port } of [primary, replica])
      for (const host of [cluster.socketDir, 'localhost'])
        assert.equal(
          await ask(primary, through(`host=${host} port=${port}`)),
          1,
          'it reaches its own servers',
        );
    for (const host of [cluster.socketDir, '127.0.0.1'])
      await assert.rejects(
        ask(primary, through(`host=${host} port=${cluster.port}`)),
        (err: pg.DatabaseError) => /this is the address of main/.test(`${err.message} ${err.detail}`),
      );
    await ask(
      primary,
      'drop foreign table invoice',
      'create foreign table invoice () server billing',
      'create table streamed ()',
    );
    await eventually('the replica follows', () => ask(replica, `select to_regclass('streamed')`));
    await ok('replica', 'remove', 'reader', '--branch', 'dev');
  });

  it('reaches none from init SQL, a point-in-time compute, a scratch compute or a trial restore', async () => {
    const { branches, computes } = cluster.manager;
    await assert.rejects(branches.create('masked', { initSql: 'select bill()' }), {
      code: 'USAGE_INIT_SQL',
      hint: /aurora branch create .*--allow/,
    });
    for (const scratch of [false, true]) {
      const { port } = await computes.startAsOf('then', await now(), { scratch });
      await assertIsolated(at(port), { isWritable: scratch });
      await computes.stop('then');
    }
    const backups = path.join(path.dirname(cluster.layout.root), 'backups');
    mkdirSync(backups);
    await ok('backup', 'configure', '--to', `file://${backups}`);
    await cluster.manager.backups.startAndWait();
    await ok('backup', 'verify', '--restore');
    await cluster.manager.backups.disable();
    assert.equal(calls.length, ofMain);
  });

  it('still asks other servers during a login', async () => {
    const dev = await serverOf('dev');
    const rule = `host all clerk 127.0.0.1/32 ldap ldapurl="ldap://${outside}/dc=test"`;
    const file = String(await ask(dev, `select current_setting('data_directory') || '/pg_hba.conf'`));
    await ask(
      dev,
      'create role clerk login',
      `copy (values ('${rule}'), ('local all all trust')) to '${file}'`,
    );
    await ok('reload', '--branch', 'dev');
    const clerk = { host: '127.0.0.1', port: dev.port, user: 'clerk', password: 'any' };
    await eventually('the rule is in use', () =>
      ask(clerk).then(
        () => false,
        ({ message }: Error) => /LDAP authentication failed/.test(message),
      ),
    );
    assert.ok(calls.length > ofMain);
    ofMain = calls.length;
  });

  thorough('reaches what is allowed, which a reset keeps and a child does not inherit', async () => {
    const { branches } = cluster.manager;
    for (const bad of ['5432', 'a:0', 'a:70000', 'a b', '::1', 'relative/path', ''])
      await assert.rejects(branches.setDestinations('dev', [bad]), { code: 'USAGE_DESTINATION' }, bad);
    const named = outside.replace('127.0.0.1', 'localhost');
    await ok('branch', 'allow', 'dev', named);
    const socket = `${cluster.socketDir}/.s.PGSQL.${cluster.port}`;
    assert.equal(
      await ok('branch', 'allow', 'dev', socket),
      `branch "dev" may connect to: ${named}, ${socket}\n`,
    );
    const main = through(`host=${cluster.socketDir} port=${cluster.port}`);
    assert.equal(await ask(await serverOf('dev'), main), 1);
    await assert.rejects(ask(await serverOf('dev'), through(`host=127.0.0.1 port=${cluster.port}`)), REFUSED);

    await branches.reset('dev', { preserveAs: 'allowed' });
    const dev = await serverOf('dev');
    assert.equal(await eventually('the worker has tried', () => ask(dev, CALLED)), 'connected');
    assert.equal(
      await ask(dev, 'select subenabled from pg_subscription'),
      false,
      "main's slot is left alone",
    );
    await assert.rejects(ask(dev, 'select bill()'), /server closed the connection/);
    ofMain = calls.length;
    await branches.create('child', { parent: 'dev' });
    for (const name of ['child', 'allowed']) await assertIsolated(await serverOf(name));

    await ok('branch', 'allow', 'dev', '--remove', named);
    await assert.rejects(ask(dev, 'select bill()'), REFUSED);
    await ok('branch', 'allow', 'dev', '--none');
    await ok('restart', '--branch', 'dev');
    await assertIsolated(dev);
    for (const name of ['child', 'allowed', 'dev']) await branches.delete(name);

    const initSql = `create table fetched as ${main}`;
    await branches.create('filled', { initSql, allowedDestinations: [socket], start: false });
    await assert.rejects(branches.create('filled', { ifNotExists: true, allowedDestinations: ['all'] }), {
      code: 'BRANCH_DIFFERS',
    });
    await branches.delete('filled');
  });

  thorough('lets a kept state reach nothing while its subscription is enabled', async () => {
    const { branches } = cluster.manager;
    const former = await serverOf('former');
    // As after a restore that could not disable it.
    await ask(former, 'alter subscription feed enable');
    await assert.rejects(branches.setDestinations('former', ['all']), { code: 'BRANCH_SUBSCRIBED' });
    await assertIsolated(former);
    await ask(former, 'alter subscription feed disable');
    await branches.setDestinations('former', ['all']);
    await ask(former, 'select call_out()');
    await eventually('the call has arrived', () => calls.length === ofMain + 1);
  });

  thorough('does not restrict a restore that becomes main, but the state that it keeps', async () => {
    const { keptAs } = await cluster.manager.restore('former');
    assert.equal(readRegistry(cluster.layout.root).main.allowedDestinations, undefined);
    assert.equal(await eventually('the worker has tried', () => ask(at(cluster.port), CALLED)), 'connected');
    await assert.rejects(ask(at(cluster.port), 'select bill()'), /server closed the connection/);
    ofMain = calls.length;
    await assertIsolated(await serverOf(keptAs));
  });
});
