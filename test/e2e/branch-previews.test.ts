/** A branch for each pull request: repeatable commands, a password of its own, init SQL, and a gateway. */
import assert from 'node:assert/strict';
import { execFile, type ChildProcess } from 'node:child_process';
import {
  chownSync,
  copyFileSync,
  existsSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import pg from 'pg';
import { discardBranch } from '../../src/cluster/branches/delete/delete.js';
import { readRegistry } from '../../src/cluster/branches/registry/registry.js';
import { urlsOf } from '../../src/cluster/branches/url.js';
import { defaultServer } from '../../src/cluster/default-server.js';
import type { BranchDetails, Branches } from '../../src/cluster/manager/branches.js';
import { ClusterManager } from '../../src/cluster/manager/manager.js';
import { freePort, portIsFree } from '../../src/cluster/ports.js';
import { withNodes } from '../../src/cluster/connections/node-clients.js';
import { CertificateAuthority } from '../../src/cluster/tls/certificates.js';
import { formatLsn, lsn as lsnOf, parseLsn } from '../../src/engine/lsn.js';
import type { TlsFiles } from '../../src/net/security/tls.js';
import { md5Verifier } from '../../src/pgwire/client/password.js';
import { aurora, processesWith } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { printOnFailure, succeeded } from '../helpers/fixture.js';

const run = promisify(execFile);

const NAME = `fix/größe#1@'$(x)"/${'long'.repeat(55)}`;
const MASK = `update person set email = 'masked ' || length(email);\nvacuum person;\n`;
const EMAILS = `select string_agg(email, ',' order by email) from person`;
const SLEEPERS = `select count(*)::int from pg_stat_activity where wait_event = 'PgSleep'`;
const WRONG_PASSWORD = { code: '28P01' };

async function valueOf(where: string | pg.ClientConfig, text: string): Promise<unknown> {
  const client = new pg.Client(where);
  await client.connect();
  try {
    return (await client.query<unknown[]>({ text, rowMode: 'array' })).rows[0]?.[0];
  } finally {
    await client.end();
  }
}

describe('a branch for a pull request', function () {
  this.timeout(PATIENCE_MS * 3);
  let cluster: TestCluster;
  let manager: ClusterManager;
  let branches: Branches;
  let preview: BranchDetails;
  let certificate: TlsFiles;
  let front: number;
  const gateway: { child?: ChildProcess; ended?: Promise<unknown>; output: string } = { output: '' };

  const command = (args: string[], started?: (child: ChildProcess) => void): ReturnType<typeof aurora> =>
    aurora(['branch', ...args], { env: { AURORA_HOME: cluster.layout.root }, ...(started && { started }) });
  const script = (text: string): string => {
    const file = path.join(cluster.root, 'init.sql');
    writeFileSync(file, text);
    return file;
  };
  const volumes = (): number => readRegistry(cluster.layout.root).stored.length;
  const login = (port: number, user: string, password: string): Promise<unknown> =>
    valueOf({ host: '127.0.0.1', port, user, password, database: 'postgres' }, 'select 1');
  const gatewayUrl = (): string => urlsOf({ ...preview.connection!, port: front }, preview.label).url;
  /** Returns the result of libpq through the gateway, or its error. Main and the preview differ in EMAILS. */
  const psql = (
    parameters: string,
    text = EMAILS,
    password = preview.connection!.password!,
  ): Promise<string> => {
    const usual = `hostaddr=127.0.0.1 port=${front} user=app dbname=postgres sslrootcert=${certificate.caFile}`;
    const env = { PATH: process.env['PATH'], PGPASSWORD: password };
    return run('psql', ['-XAtwc', text, `${usual} ${parameters}`], { env }).then(
      ({ stdout }) => stdout.trim(),
      ({ stderr }: { stderr: string }) => stderr,
    );
  };

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 1, password: 'of main' });
    manager = new ClusterManager(cluster.layout.root);
    ({ branches } = manager);
    await cluster.sql(
      `create role app login password 'of app'; create role clerk login password 'of clerk';
       create table person (email text check (email <> '')); grant all on person to app;
       insert into person values ('ann@example.com')`,
    );
    const authority = await CertificateAuthority.create(path.join(cluster.root, 'ca'), 'test');
    certificate = await authority.issue('node:gateway', ['db.test', '*.db.test']);
    front = await freePort();
    const ports = ['-p', String(front), '--read-port', String(await freePort('127.0.0.1', [front]))];
    const tls = ['--domain', 'db.test', '--ssl-cert', certificate.certFile, '--ssl-key', certificate.keyFile];
    gateway.ended = aurora(['gateway', '--branches', ...ports, ...tls, '--drain', '0'], {
      env: { AURORA_HOME: cluster.layout.root, AURORA_RESTART: 'off' },
      started: (child) => (gateway.child = child),
      onOutput: (text) => (gateway.output = text),
    });
    await eventually('the gateway listens', () => gateway.output.includes('listening'));
  });
  after(async () => {
    gateway.child?.kill();
    await gateway.ended;
    await cluster?.destroy();
  });
  printOnFailure(
    () => gateway.output,
    () => cluster.logs(30),
  );

  it('is masked, and has a URL whose password opens nothing else', async () => {
    const flags = ['--password', '--role', 'app', '--init-sql', script(MASK), '--suspend-after', '1h'];
    const { stdout, stderr } = await command(['create', NAME, ...flags, '--json']);
    assert.equal(stderr, '');
    preview = await branches.get(NAME);
    assert.equal((JSON.parse(stdout) as { url: string }).url, preview.url);
    assert.equal(preview.parent, 'main');
    assert.equal(await valueOf(preview.url!, EMAILS), 'masked 15');
    const { port, password } = preview.connection!;
    await assert.rejects(login(cluster.port, 'app', password!), WRONG_PASSWORD);
    await assert.rejects(login(port, 'app', 'of app'), WRONG_PASSWORD);
    await assert.rejects(login(port, 'clerk', 'of clerk'), WRONG_PASSWORD);
    assert.ok(!readFileSync(cluster.layout.manifest).includes(password!));
    assert.ok(!JSON.stringify(await branches.list()).includes(password!));
    await assert.rejects(manager.restore(NAME), { code: 'RESTORE_OWN_PASSWORD' });
  });

  it('is reached through the gateway with every sslmode, or not at all', async () => {
    const byHost = `host=${preview.label}.db.test`;
    const byOption = `host=db.test options=endpoint=${preview.label}`;
    for (const mode of ['allow', 'prefer', 'require', 'verify-full', 'verify-full sslnegotiation=direct'])
      for (const naming of [byHost, byOption])
        assert.equal(await psql(`${naming} sslmode=${mode}`), 'masked 15', `${naming} ${mode}`);
    assert.equal(await psql(`${byOption} sslmode=disable`), 'masked 15');
    const options = `-c search_path=public branch=${NAME}`;
    assert.equal(
      await valueOf({ connectionString: `${gatewayUrl().split('?')[0]}`, options }, EMAILS),
      'masked 15',
    );
    // With main's password, so that only the gateway stands between these clients and main.
    for (const [parameters, expected] of [
      [`${byHost} sslmode=disable`, /no branch is named/],
      [`${byHost} sslmode=disable replication=database`, /no branch is named/],
      [`${byHost} sslmode=require sslsni=0`, /no branch is named/],
      [`${byHost} sslmode=require options=branch=main`, /two branches are named/],
      ['host=gone.db.test sslmode=prefer', /there is no branch "gone"/],
      ['host=main.db.test sslmode=verify-full', /^ann@example.com$/],
    ] as const)
      assert.match(await psql(parameters, EMAILS, 'of app'), expected);
  });

  it('is named by the user name, for any role and kind of password', async () => {
    const own = { ...defaultServer(preview.directory)!, database: 'postgres' };
    const longest = 'r'.repeat(63);
    const roles = { 'ann.lee': 'pw', [longest]: md5Verifier('pw', longest) };
    for (const [role, hash] of Object.entries(roles))
      await valueOf(own, `create role "${role}" login password '${hash}' in role app`);
    const rules = String(await valueOf(own, 'show hba_file'));
    const before = readFileSync(rules, 'utf8');
    writeFileSync(rules, `host all all 127.0.0.1/32 md5\n${before}`);
    await valueOf(own, 'select pg_reload_conf()');
    const who = `select current_user || ' ' || (${EMAILS})`;
    for (const role of Object.keys(roles))
      for (const mode of ['disable', 'require']) {
        const parameters = `host=db.test sslmode=${mode} user=${role}.${preview.label}`;
        await eventually(parameters, async () => (await psql(parameters, who, 'pw')) === `${role} masked 15`);
        assert.match(await psql(parameters, who, 'wrong'), /password authentication failed/);
      }
    writeFileSync(rules, before);
    await valueOf(own, 'select pg_reload_conf()');
    assert.match(
      await psql('host=db.test user=app.ep-00000000-0000', EMAILS, 'of app'),
      /there is no branch/,
    );
    assert.equal(await psql('host=db.test user=app.ep-main', EMAILS, 'of app'), 'ann@example.com');
  });

  it("has channel binding, replication and cancelling through the gateway, with the gateway's certificate", async () => {
    const byHost = `host=${preview.label}.db.test sslmode=verify-full`;
    const own = { ...defaultServer(preview.directory)!, database: 'postgres' };
    const file = path.join(cluster.root, 'server.pem');
    const { uid, gid } = statSync(own.host);
    copyFileSync(certificate.certFile, file);
    chownSync(file, uid, gid);
    for (const setting of [`ssl_cert_file = '${file}'`, `ssl_key_file = '${file}'`, 'ssl = on'])
      await valueOf(own, `alter system set ${setting}`);
    for (const text of ['alter role app replication', 'select pg_reload_conf()']) await valueOf(own, text);
    const isBound = async (): Promise<boolean> =>
      (await psql(`${byHost} channel_binding=require`)) === 'masked 15';
    await eventually('the server has TLS', isBound);
    assert.equal(await psql(`${byHost} replication=true`, 'SHOW port'), String(preview.port));
    // Another certificate than the server's would break the binding, so the session continues in plain text.
    const authority = await CertificateAuthority.open(path.dirname(certificate.caFile));
    await authority.issue('node:gateway', ['db.test', '*.db.test']);
    assert.equal(await psql(byHost, 'select ssl from pg_stat_ssl where pid = pg_backend_pid()'), 'f');

    for (const mode of ['disable', 'require']) {
      const sleeper = run('psql', ['-Xwc', 'select pg_sleep(600)', `${gatewayUrl()}&sslmode=${mode}`]);
      await eventually('it runs', async () => (await valueOf(own, SLEEPERS)) === 1);
      sleeper.child.kill('SIGINT');
      await assert.rejects(sleeper, /canceling statement/);
    }
  });

  it('is woken by the gateway, which follows a rename', async () => {
    await (await manager.forBranch(NAME)).computes.suspend('primary');
    await branches.rename(NAME, 'Renamed');
    assert.equal(await psql('host=renamed.db.test sslmode=verify-full'), 'masked 15');
    await branches.rename('Renamed', NAME);
    assert.match(await psql('host=renamed.db.test sslmode=verify-full'), /there is no branch "renamed"/);
  });

  it('has no history from before its init SQL', async () => {
    const { lsn } = readRegistry(cluster.layout.root).get(NAME);
    // The last is in the segment of WAL that the branch has copied.
    for (const moment of [preview.lsn, preview.createdAt, formatLsn(lsnOf(parseLsn(lsn) - 8))]) {
      const tooOld = { code: 'MOMENT_TOO_OLD' };
      await assert.rejects(branches.create('earlier', { parent: `${NAME}@${moment}` }), tooOld);
      await assert.rejects(branches.restore(NAME, `^self@${moment}`), tooOld);
      const env = { AURORA_HOME: cluster.layout.root };
      const read = await aurora(['psql', '--branch', NAME, '--as-of', moment, '-c', EMAILS, 'postgres'], {
        env,
      });
      assert.deepEqual([read.stdout, read.status === 0], ['', false], moment);
    }
  });

  it('is found again by a repeated command, unless that asks for more', async () => {
    const wanted = { ifNotExists: true, password: true, role: 'app', initSql: MASK };
    const { isNew, url } = await branches.create(NAME, wanted);
    assert.deepEqual([isNew, url], [false, preview.url]);
    for (const other of [{ initSql: 'select' }, { password: 'other' }, { role: 'clerk' }])
      await assert.rejects(branches.create(NAME, { ...wanted, ...other }), { code: 'BRANCH_DIFFERS' });
    await assert.rejects(branches.create('main', { ifNotExists: true }), { code: 'BRANCH_EXISTS' });
  });

  it('stays as it is when a reset cannot mask the new data', async () => {
    await cluster.sql(`insert into person values ('bo@example.com')`);
    const before = volumes();
    await assert.rejects(branches.reset(NAME, { initSql: `begin;\n${MASK.split('\n')[0]}` }), {
      code: 'USAGE_INIT_SQL',
      message: /line 2: a transaction is still open/,
    });
    const file = path.join(preview.directory, 'init.sql');
    rmSync(file);
    await assert.rejects(branches.reset(NAME), { code: 'BRANCH_NO_INIT_SQL' });
    writeFileSync(file, MASK);
    assert.equal(await valueOf(preview.url!, EMAILS), 'masked 15');
    assert.equal(volumes(), before);
  });

  it('is masked again by a reset, and keeps its URL and label', async () => {
    const { branch, from } = await branches.reset(NAME);
    assert.deepEqual([branch.label, from], [preview.label, 'main']);
    assert.equal(await valueOf(preview.url!, EMAILS), 'masked 14,masked 15');
    assert.equal(await valueOf(gatewayUrl(), EMAILS), 'masked 14,masked 15');
    await assert.rejects(login(preview.port!, 'clerk', 'of clerk'), WRONG_PASSWORD);
  });

  it('cannot be reached during its init SQL, and is gone when its command is killed', async () => {
    const before = volumes();
    let child!: ChildProcess;
    const file = script('select pg_sleep(600)');
    const ended = command(['create', 'slow', '--init-sql', file], (started) => (child = started));
    const { directory } = await eventually('it is listed', async () =>
      (await branches.list()).find(({ name }) => name === 'slow'),
    );
    const server = await eventually('the script runs', async () => {
      const own = existsSync(path.join(directory, 'run', 'set-up.lock')) ? defaultServer(directory) : null;
      return own && (await valueOf({ ...own, database: 'postgres' }, SLEEPERS).catch(() => 0)) === 1 && own;
    });
    assert.ok(await portIsFree(server.port, '127.0.0.1'));
    assert.ok(!readdirSync(cluster.socketDir).includes(`.s.PGSQL.${server.port}`));
    for (const attempt of [
      () => manager.forBranch('slow'),
      () => branches.create('child', { parent: 'slow' }),
      () => branches.reset('slow'),
    ])
      await assert.rejects(attempt(), { code: 'BRANCH_UNFINISHED' });
    assert.match(await psql('host=slow.db.test sslmode=require'), /there is no branch/);
    child.kill('SIGKILL');
    await ended;
    await assert.rejects(branches.get('slow'), { code: 'BRANCH_UNKNOWN' });
    assert.equal(volumes(), before);
    assert.deepEqual(await processesWith(directory), []);
  });

  it('is made once by two commands at the same time, with a password that needs quoting', async () => {
    const password = `p:/?#&+ '%é`;
    const create = (): ReturnType<Branches['create']> =>
      branches.create('plain', { password, ifNotExists: true });
    const [one, other] = await Promise.all([create(), create()]);
    assert.deepEqual([one.url, one.isNew], [other.url, !other.isNew]);
    await assert.rejects(login(one.port, cluster.superuser, 'of main'), WRONG_PASSWORD);
    assert.equal(await valueOf(one.url, 'select 1'), 1);
    await branches.delete('plain');
  });

  it('leaves nothing when its deletion is interrupted, which can be repeated', async () => {
    // As a deletion that is killed before it gets to the init volume.
    const { root } = cluster.layout;
    const entry = readRegistry(root).get(NAME);
    await withNodes(root, 'test', (nodes) => discardBranch(root, entry, nodes));
    assert.deepEqual(await branches.list(), []);
    succeeded(await command(['delete', NAME, '--if-exists']));
    assert.equal(volumes(), 0);
    assert.deepEqual(readdirSync(path.join(cluster.layout.root, 'branches')), []);
  });
});
