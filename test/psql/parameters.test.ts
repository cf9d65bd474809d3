/**
 * The table of connection parameters in docs/use/CLIENTS.md, row by row,
 * against a running cluster; what is about TLS is in tls.test.ts.
 */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import net from 'node:net';
import os from 'node:os';
import { parametersFromEnv, parseConnectionString } from '../../src/pgwire/client/connection-string.js';
import { aurora, type CliResult } from '../commands/cli.js';
import { passwordFromFile } from '../../src/pgwire/client/passfile.js';
import { TestCluster } from '../helpers/cluster.js';
import { runOurs, type Transcript } from './harness.js';
import { succeeded, useDirectory } from '../helpers/fixture.js';

const PASSWORD = 'sécret:1';
const WHO = 'select current_user, current_database()';

describe('connection parameters of docs/use/CLIENTS.md', function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  const temp = useDirectory();
  /** Where the server is, by socket (no password) and by TCP (with one). */
  let socket: Record<string, string>;
  let tcp: Record<string, string>;

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 1, writeQuorum: 1, password: PASSWORD });
    const client = await cluster.client();
    await client.query('create role shopper login superuser');
    await client.query(`alter role shopper password '${PASSWORD}'`);
    await client.query('create database shopper owner shopper');
    await client.end();
    const base = {
      PATH: process.env['PATH']!,
      HOME: temp.dir,
      PGUSER: 'shopper',
      PGPORT: String(cluster.port),
    };
    socket = { ...base, PGHOST: cluster.socketDir };
    tcp = { ...base, PGHOST: '127.0.0.1' };
  });
  after(() => cluster?.destroy());

  /** One query in a session that `string` and the environment describe. */
  const ask = (
    env: Record<string, string>,
    string: string | null,
    query = WHO,
    args: string[] = [],
  ): Promise<Transcript> =>
    runOurs(
      { args: ['-X', '-w', '-At', ...args, '-c', query, ...(string === null ? [] : ['-d', string])] },
      env,
    );
  const answers = async (expected: string, ...asked: Parameters<typeof ask>): Promise<void> =>
    assert.deepEqual(await ask(...asked), { stdout: `${expected}\n`, stderr: '', status: 0 });
  const refused = async (says: RegExp, ...asked: Parameters<typeof ask>): Promise<void> => {
    const { stdout, stderr, status } = await ask(...asked);
    assert.deepEqual([stdout, status], ['', 2]);
    assert.match(stderr, says);
  };
  const without = (env: Record<string, string>, ...names: string[]): Record<string, string> =>
    Object.fromEntries(Object.entries(env).filter(([name]) => !names.includes(name)));

  it('host, hostaddr, port: by string before environment, options before both, several in order', async () => {
    const where = "select coalesce(host(inet_server_addr()), 'socket')";
    const nowhere = { ...without(socket, 'PGPORT'), PGHOST: '/nonexistent' };
    const { port, socketDir } = cluster;
    await answers('socket', nowhere, `host=${socketDir} port=${port}`, where);
    await answers('socket', nowhere, 'host=/x port=1', where, ['-h', socketDir, '-p', String(port)]);
    await answers('socket', { ...socket, PGHOST: `/nonexistent,${socketDir}` }, null, where);
    await answers('socket', nowhere, `host=/x,${socketDir} port=1,${port}`, where);
    const key = { ...tcp, PGPASSWORD: PASSWORD, PGHOST: 'nosuch.invalid' };
    await answers('127.0.0.1', key, 'hostaddr=127.0.0.1', where);
    await answers('127.0.0.1', { ...key, PGHOSTADDR: '127.0.0.1' }, null, where);
  });

  it('user, dbname: default to each other, to the account', async () => {
    await answers('shopper|shopper', socket, null);
    await answers('shopper|postgres', { ...socket, PGDATABASE: 'postgres' }, null);
    await answers('shopper|template1', { ...socket, PGDATABASE: 'postgres' }, 'dbname=template1');
    const other = { ...socket, PGUSER: 'nosuch' };
    await answers('shopper|shopper', other, 'user=shopper');
    await answers('shopper|postgres', other, 'user=nosuch dbname=postgres', WHO, ['-U', 'shopper']);
    const account = os.userInfo().username;
    const { stdout, stderr } = await ask(without(socket, 'PGUSER'), 'dbname=postgres');
    assert.match(stdout + stderr, new RegExp(`^${account}\\||role "${account}" does not exist`));
  });

  it('password, passfile: by string, environment and ~/.pgpass, if that is not open to others', async () => {
    await refused(/no password supplied/, tcp, null);
    await answers('shopper|shopper', tcp, `password='${PASSWORD}'`);
    await answers('shopper|shopper', { ...tcp, PGPASSWORD: PASSWORD }, null);
    await refused(/password authentication failed/, { ...tcp, PGPASSWORD: PASSWORD }, 'password=wrong');
    const file = temp.path('passwords');
    const line = (host: string): string =>
      `${host}:${cluster.port}:*:shopper:${PASSWORD.replace(':', '\\:')}\n`;
    await fs.writeFile(file, `# mine\n${line('127.0.0.1')}`, { mode: 0o600 });
    await answers('shopper|shopper', tcp, `passfile=${file}`);
    await answers('shopper|shopper', { ...tcp, PGPASSFILE: file }, null);
    for (const [host, found] of [
      [cluster.socketDir, PASSWORD],
      ['localhost', PASSWORD],
      ['/elsewhere', null],
    ] as const) {
      const other = temp.path('by-socket');
      await fs.writeFile(other, line(host), { mode: 0o600 });
      const place = { host: cluster.socketDir, port: cluster.port, database: 'postgres', user: 'shopper' };
      assert.equal(passwordFromFile(place, other, {}, assert.fail), found, host);
    }
    const home = temp.path('.pgpass');
    await fs.copyFile(file, home);
    await answers('shopper|shopper', tcp, null);
    await fs.chmod(home, 0o640);
    await refused(/WARNING: password file .* has group or world access[^]*no password supplied/, tcp, null);
    await fs.rm(home);
  });

  it('options, application_name, and the settings that libpq takes from the environment', async () => {
    await answers('64MB', socket, "options='-c work_mem=64MB'", 'show work_mem');
    await answers('63MB', { ...socket, PGOPTIONS: '-c work_mem=63MB' }, null, 'show work_mem');
    await answers(
      '64MB',
      { ...socket, PGOPTIONS: '-c work_mem=63MB' },
      "options='-c work_mem=64MB'",
      'show work_mem',
    );
    await answers('mine', socket, 'application_name=mine', 'show application_name');
    await answers('mine', { ...socket, PGAPPNAME: 'mine' }, null, 'show application_name');
    await answers('psql', socket, 'fallback_application_name=mine', 'show application_name');
    const settings = { PGDATESTYLE: 'German, DMY', PGTZ: 'Asia/Tokyo', PGGEQO: 'off' };
    const shown = "select current_setting('datestyle'), current_setting('timezone'), current_setting('geqo')";
    await answers('German, DMY|Asia/Tokyo|off', { ...socket, ...settings }, null, shown);
  });

  it('connect_timeout: seconds, at least 2; 0 waits', async () => {
    const sockets: net.Socket[] = [];
    const mute = net.createServer((accepted) => void sockets.push(accepted.on('error', () => undefined)));
    await new Promise<void>((resolve) => mute.listen(0, '127.0.0.1', resolve));
    const env = { ...tcp, PGPORT: String((mute.address() as net.AddressInfo).port) };
    const begun = performance.now();
    let isWaiting = true;
    const patient = ask({ ...env, PGCONNECT_TIMEOUT: '2' }, 'connect_timeout=0').finally(
      () => (isWaiting = false),
    );
    await Promise.all([
      refused(/timeout expired/, env, 'connect_timeout=1'),
      refused(/timeout expired/, { ...env, PGCONNECT_TIMEOUT: '2' }, null),
    ]);
    assert.ok(performance.now() - begun > 1900, 'less than 2 s are taken for 2');
    assert.ok(isWaiting);
    for (const accepted of sockets) accepted.destroy();
    assert.equal((await patient).status, 2);
    await new Promise((resolve) => mute.close(resolve));
    await refused(/invalid integer value "soon"/, socket, 'connect_timeout=soon');
  });

  it('target_session_attrs: what the primary is, and is not', async () => {
    for (const wish of ['any', 'read-write', 'primary', 'prefer-standby']) {
      await answers('shopper|shopper', socket, `target_session_attrs=${wish}`);
      await answers('shopper|shopper', { ...socket, PGTARGETSESSIONATTRS: wish }, null);
    }
    await refused(/server is not in hot standby mode/, socket, 'target_session_attrs=standby');
    await refused(/session is not read-only/, { ...socket, PGTARGETSESSIONATTRS: 'read-only' }, null);
  });

  it('load_balance_hosts: the first that answers, or any', async () => {
    const query = 'select inet_server_addr() is null';
    const env = { ...tcp, PGPASSWORD: PASSWORD, PGHOST: `${cluster.socketDir},127.0.0.1` };
    const seen = async (more: Record<string, string>, string: string | null): Promise<string> => {
      const asked = Array.from({ length: 24 }, () => ask({ ...env, ...more }, string, query));
      return [...new Set((await Promise.all(asked)).map(({ stdout }) => stdout.trim()))].sort().join();
    };
    assert.equal(await seen({}, null), 't');
    assert.equal(await seen({ PGLOADBALANCEHOSTS: 'random' }, 'load_balance_hosts=disable'), 't');
    assert.equal(await seen({}, 'load_balance_hosts=random'), 'f,t'); // by chance not, once in 2^23 runs
    assert.equal(await seen({ PGLOADBALANCEHOSTS: 'random' }, null), 'f,t');
  });

  it('AURORA_HOME, when neither host nor address is given: its superuser, its port', async () => {
    const home = { AURORA_HOME: cluster.layout.root };
    const run = async (env: Record<string, string>): Promise<CliResult> =>
      aurora(
        [
          'psql',
          '-X',
          '-w',
          '-At',
          '-d',
          'postgres',
          '-c',
          'select current_user, inet_server_addr() is null',
        ],
        { env: { HOME: temp.dir, ...env } },
      );
    const [plain, user, host, address] = await Promise.all([
      run(home),
      run({ ...home, PGUSER: 'shopper' }),
      run({
        ...home,
        PGHOST: '127.0.0.1',
        PGPORT: String(cluster.port),
        PGUSER: 'shopper',
        PGPASSWORD: PASSWORD,
      }),
      run({ ...home, PGHOSTADDR: '127.0.0.1', PGPORT: '1' }),
    ]);
    assert.deepEqual(plain, { status: 0, stdout: `${cluster.superuser}|t\n`, stderr: '' });
    assert.equal(user.stdout, 'shopper|t\n');
    assert.equal(host.stdout, 'shopper|f\n');
    assert.match(address.stderr, /"127\.0\.0\.1", port 1 failed: Connection refused/);
  });

  it('service: its parameters come before the environment, for every command, or nothing is done', async () => {
    const file = temp.path('services');
    const all = temp.path('pg_service.conf');
    const place = `host=${cluster.socketDir}\nport=${cluster.port}\n`;
    await fs.writeFile(
      file,
      `# ours\n[other]\nhost=/other\n\n [mine] \n${place}user=shopper\nuser=nobody\n[mine]\nport=1\n`,
    );
    await fs.writeFile(
      all,
      `[shared]\n${place}user = x\n[wrong]\nhost\n[nested]\nservice=mine\n[strict]\nrequirepeer=me\n`,
    );
    const env = {
      PATH: process.env['PATH']!,
      HOME: temp.dir,
      PGHOST: '/nonexistent',
      PGUSER: 'nosuch',
      PGSYSCONFDIR: temp.dir,
    };
    const named = { ...env, PGSERVICEFILE: file, PGSERVICE: 'mine' };
    await answers('shopper|shopper', named, null);
    await answers('shopper|postgres', named, 'dbname=postgres');
    await answers(
      'shopper|postgres',
      { ...named, PGSERVICE: 'other' },
      'postgresql:///postgres?service=mine',
    );
    await answers('mine', named, null, '\\echo :SERVICE');
    await refused(/no such file|No such file/, { ...named, PGSERVICE: 'other' }, null);
    await fs.copyFile(file, temp.path('.pg_service.conf'));
    await answers('shopper|shopper', { ...env, PGSERVICE: 'mine' }, null);
    await refused(
      /invalid connection option "user " in service file ".*pg_service.conf", line 4/,
      env,
      'service=shared',
    );
    await refused(/syntax error in service file ".*", line 6/, env, 'service=wrong');
    await refused(/nested service specifications not supported/, env, 'service=nested');
    await refused(/requirepeer value "me" is not supported/, env, 'service=strict');
    await refused(
      /service file "\/nonexistent" not found/,
      { ...named, PGSERVICEFILE: '/nonexistent' },
      null,
    );
    for (const command of [
      ['createdb', 'serviced'],
      ['dropdb', 'serviced'],
      ['isready'],
      ['config', 'get', 'port'],
    ]) {
      const [lost, done] = [
        await aurora(command, { env: { ...named, ...socket, PGSERVICE: 'nosuch' } }),
        await aurora(command, { env: named }),
      ];
      assert.match(lost.stderr, /definition of service "nosuch" not found/, command[0]);
      assert.notEqual(lost.status, 0);
      succeeded(done);
    }
  });

  it('the other commands: createdb, dropdb and isready take a string, config variables', async () => {
    const string = `host=/nonexistent,${cluster.socketDir} port=${cluster.port} user=shopper dbname=postgres`;
    const env = { HOME: temp.dir };
    const created = await aurora(['createdb', '--maintenance-db', string, 'made'], { env });
    assert.deepEqual(created, { status: 0, stdout: '', stderr: '' });
    const byAddress = `host=nosuch.invalid hostaddr=127.0.0.1 port=${cluster.port}`;
    const [dropped, list, address, shown] = await Promise.all([
      aurora(['dropdb', '--maintenance-db', string, 'made'], { env }),
      aurora(['isready', '-d', string], { env }),
      aurora(['isready', '-d', byAddress], { env }),
      aurora(['config', 'get', 'application_name'], {
        env: { ...env, ...socket, PGAPPNAME: 'mine', PGDATABASE: 'nosuch' },
      }),
    ]);
    assert.deepEqual(dropped, { status: 0, stdout: '', stderr: '' });
    const ready = (host: string): CliResult => ({
      status: 0,
      stdout: `${host}:${cluster.port} - accepting connections\n`,
      stderr: '',
    });
    assert.deepEqual(list, ready(cluster.socketDir));
    assert.deepEqual(address, ready('nosuch.invalid'));
    assert.deepEqual([shown.status, shown.stdout.trim()], [0, 'mine'], shown.stderr);
  });

  it('client_encoding', async () => {
    const latin = { ...socket, PGCLIENTENCODING: 'LATIN1' };
    await answers('LATIN1', latin, null, 'show client_encoding');
    await answers('WIN1252', latin, 'client_encoding=WIN1252', 'show client_encoding');
    await answers(
      'UTF8',
      { ...latin, LC_ALL: 'C.UTF-8' },
      'postgresql:///?client_encoding=auto',
      'show client_encoding',
    );
    await refused(
      /invalid value for parameter "client_encoding": "nosuch"/,
      socket,
      'client_encoding=nosuch',
    );
  });

  it('parameters without effect are accepted, and unsupported ones are refused', async () => {
    const harmless = {
      channel_binding: 'prefer',
      gssencmode: 'prefer',
      keepalives: '1',
      keepalives_count: '1',
      keepalives_idle: '1',
      keepalives_interval: '1',
      sslcompression: '1',
      sslsni: '0',
      tcp_user_timeout: '1',
    };
    const all = Object.entries(harmless).map(([name, value]) => `${name}=${value}`);
    await answers('1', socket, all.join(' '), 'select 1');
    await answers('1', socket, `postgresql:///?${all.join('&')}`, 'select 1');
    await refused(/gssencmode value "require" is not supported/, socket, 'gssencmode=require');
    await refused(/channel binding required, but/, socket, 'channel_binding=require');
    await refused(/invalid channel_binding value/, socket, 'channel_binding=requier');
    for (const [name, value] of Object.entries({
      PGGSSENCMODE: 'require',
      PGREQUIREPEER: 'nobody',
      PGSSLCERTMODE: 'require',
      PGMINPROTOCOLVERSION: '3.2',
    }))
      await refused(new RegExp(`value "${value}" is not supported`), { ...socket, [name]: value }, null);
    await answers('1', { ...tcp, PGPASSWORD: PASSWORD, PGREQUIREPEER: 'nobody' }, null, 'select 1');
    await refused(/SSL was required/, { ...tcp, PGPASSWORD: PASSWORD, PGREQUIRESSL: '1' }, null);
    assert.deepEqual(parametersFromEnv({ PGKRBSRVNAME: 'x' }), {});
    for (const name of ['krbsrvname', 'gsslib', 'sslkeylogfile'])
      assert.throws(
        () => parseConnectionString(`${name}=x`),
        new RegExp(`invalid connection option "${name}"`),
      );
    await refused(/requirepeer value "postgres" is not supported/, socket, 'requirepeer=postgres');
  });

  it('the variables of psql that need no terminal', async () => {
    const rc = temp.path('rc');
    await fs.writeFile(rc, '\\echo from the file\n');
    const { stdout } = await runOurs({ args: ['-At', '-c', 'select 1'] }, { ...socket, PSQLRC: rc });
    assert.equal(stdout, 'from the file\n1\n');
    // An editor that leaves what it was called with in the query.
    const editor = temp.path('editor');
    await fs.writeFile(editor, `#!/bin/sh\nfor name; do :; done\nprintf "select '%s'" "$*" > "$name"\n`, {
      mode: 0o755,
    });
    const env = { ...socket, SHELL: '/bin/sh', TMPDIR: temp.dir, PSQL_EDITOR_LINENUMBER_ARG: '--line=' };
    const edit = async (more: Record<string, string>, what: string): Promise<string> =>
      (await runOurs({ args: ['-X', '-At'], stdin: `select 1\\e ${what}\n;\n` }, { ...env, ...more })).stdout;
    const file = temp.path('query.sql');
    const choices: Record<string, string>[] = [
      { PSQL_EDITOR: editor, EDITOR: 'false' },
      { EDITOR: editor, VISUAL: 'false' },
      { VISUAL: editor },
    ];
    for (const more of choices) assert.equal(await edit(more, `${file} 3`), `--line=3 ${file}\n`);
    assert.match(await edit({ EDITOR: editor }, ''), new RegExp(`^${temp.dir}/psql\\.edit\\..+`));
  });
});
