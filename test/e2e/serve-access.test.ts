/**
 * No way in is more open than PostgreSQL's own port. Host 1 runs `aurora serve`, and host 2 a further gateway. Clients
 * on three hosts try each rule of pg_hba.conf in each way, with and without TLS.
 */
import assert from 'node:assert/strict';
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { json } from 'node:stream/consumers';
import { packageRoot } from '../../src/base/package-root.js';
import { eventually, PATIENCE_MS } from '../helpers/cluster.js';
import { testPostgres } from '../helpers/major.js';
import type { Login } from '../hosts/logins.js';
import { Hosts, whyNoHosts } from '../hosts/network.js';
import { printOnFailure } from '../helpers/fixture.js';

const PGBOUNCER = '/usr/sbin/pgbouncer';
const SCRAM = 'scram-sha-256';
/** The rules of each role, without their columns for the database and the user. */
const RULES: Readonly<Record<string, readonly string[]>> = {
  image: ['host 127.0.0.1/32 trust', `host all ${SCRAM}`],
  near: [`host samehost ${SCRAM}`],
  second: [`host 10.66.0.2/32 ${SCRAM}`],
  banned: ['host 10.66.0.3/32 reject', `host all ${SCRAM}`],
  secure: [`hostssl all ${SCRAM}`],
  plain: [`hostnossl all ${SCRAM}`],
  holder: ['hostssl all cert'],
  named: ['host all ident'],
};
/** `at`: the host that has the port. */
const WAYS = {
  own: { at: 1, by: 'tcp', port: 5432 },
  published: { at: 1, by: 'tcp', port: 6432 },
  readers: { at: 1, by: 'tcp', port: 6433 },
  http: { at: 1, by: 'http', port: 4444 },
  websocket: { at: 1, by: 'ws', port: 4444 },
  passing: { at: 2, by: 'tcp', port: 6432 },
  pooler: { at: 1, by: 'tcp', port: 6543 },
} as const;
type Way = keyof typeof WAYS;
type Case = Pick<Login, 'user' | 'tls'> & Partial<Login>;
const GATEWAYS: Way[] = ['published', 'readers', 'http', 'websocket', 'passing'];

const casesOf = (users: readonly string[], ...modes: Login['tls'][]): Case[] =>
  users.flatMap((user) => modes.map((tls) => ({ user, tls })));

describe("the ways in, beside PostgreSQL's own port", function () {
  this.timeout(PATIENCE_MS * 4);
  let hosts: Hosts;
  let [output, bindir, data] = ['', '', ''];

  async function shell(host: number, line: string): Promise<string> {
    const ended = await hosts.shell(host, `PATH=${bindir}:$PATH; ${line}`);
    assert.equal(ended.status, 0, ended.output);
    return ended.output.trim();
  }

  const sql = (...statements: string[]): Promise<string> =>
    shell(1, `psql -XAtq -h "$AURORA_HOME/sockets" ${statements.map((text) => `-c "${text}"`).join(' ')}`);

  async function reload(...settings: string[]): Promise<void> {
    const before = await sql('select pg_conf_load_time()');
    await sql(...settings.map((setting) => `alter system set ${setting}`), 'select pg_reload_conf()');
    await eventually('it has reloaded', async () => (await sql('select pg_conf_load_time()')) !== before);
  }

  async function start(host: number, line: string, ready: RegExp): Promise<number> {
    let own = '';
    const child = hosts.spawn(host, 'sh', ['-c', `exec 2>&1; cd ${hosts.root}; exec ${line}`]);
    child.stdout!.setEncoding('utf8').on('data', (text: string) => {
      own += text;
      output += text;
    });
    await eventually(line, () => ready.test(own) || child.exitCode !== null, 3 * PATIENCE_MS);
    assert.equal(child.exitCode, null, own);
    return child.pid!;
  }

  /** Returns a row for each case, with a column for each way. A client uses loopback for a port of its own host. */
  async function attempt(client: number, cases: readonly Case[], ways: readonly Way[]): Promise<string[][]> {
    const logins = cases.flatMap((one) =>
      ways.map((way): Login => {
        const { at, ...rest } = WAYS[way];
        return { host: at === client ? '127.0.0.1' : hosts.address(at), password: 'right', ...rest, ...one };
      }),
    );
    const program = path.join(import.meta.dirname, '../hosts/logins.ts');
    const child = hosts.spawn(client, process.execPath, ['--import', 'tsx', program, JSON.stringify(logins)]);
    const seen = (await json(child.stdout!)) as string[];
    return cases.map(() => seen.splice(0, ways.length));
  }

  /** Returns the cases that PostgreSQL's own port admits. */
  async function compare(client: number, cases: readonly Case[]): Promise<string> {
    const ways = GATEWAYS.filter((way) => client !== 1 || WAYS[way].at === 1);
    const rows = await attempt(client, cases, ['own', ...ways]);
    for (const [i, [own, ...seen]] of rows.entries())
      for (const [j, way] of ways.entries()) {
        // The SQL port insists on a password.
        const expected = WAYS[way].by === 'tcp' || own!.includes(SCRAM) ? own : 'refused';
        assert.equal(seen[j], expected, `${way}, from host ${client}: ${JSON.stringify(cases[i])}`);
      }
    return cases
      .flatMap(({ user, tls }, i) => (rows[i]![0] === 'refused' ? [] : tls === 'off' ? user : `${user}+tls`))
      .join(' ');
  }

  async function assertReported(reason: RegExp): Promise<void> {
    await eventually(`the log has ${String(reason)}`, () => reason.test(output));
    assert.match(await hosts.aurora(1, 'status'), reason);
  }

  const newCertificate = (name: string, subject: string): string =>
    `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${subject} -keyout ${name}.key -out ${name}.crt`;

  before(async function () {
    if (whyNoHosts() !== null) this.skip();
    ({ bindir } = await testPostgres());
    hosts = await Hosts.create(3);
    const scripts = path.join(hosts.root, 'scripts');
    const rules = Object.entries(RULES).flatMap(([role, lines]) =>
      lines.map((line) => line.replace(' ', ` all ${role} `)),
    );
    const roles = Object.keys(RULES).map((role) => `create role ${role} login password 'right';`);
    mkdirSync(scripts);
    writeFileSync(path.join(scripts, 'roles.sql'), `set scram_iterations = 1; ${roles.join('')}`);
    writeFileSync(path.join(scripts, 'rules.sh'), `echo '${rules.join('\n')}' >"$PGDATA/pg_hba.conf"`);
    const aurora = `${process.execPath} ${path.join(packageRoot(), 'bin/run.js')}`;
    const flags = `--listen 0.0.0.0 --advertise ${hosts.address(1)} --sql-port 4444 --plain-http`;
    await start(1, `${aurora} serve --init-dir scripts ${flags}`, /writers go to \S+ at/);
    await start(2, `${aurora} gateway -D ${hosts.directory(1)} --listen 0.0.0.0`, /writers go to \S+ at/);
    data = path.join(await sql('show data_directory'), '../../pgdata');
  });
  printOnFailure(() => output.slice(-4000));
  after(() => hosts?.destroy());

  it('trust only a client that is on loopback itself, and offer no TLS while PostgreSQL has none', async () => {
    const cases: Case[] = [
      { user: 'image', tls: 'off', password: 'wrong' },
      ...casesOf(['secure'], 'off', 'TLSv1.3'),
    ];
    assert.deepEqual(await Promise.all([1, 2, 3].map((client) => compare(client, cases))), ['image', '', '']);
  });

  it('apply each rule to each address, with the TLS that a reload has turned on', async () => {
    const files = `${newCertificate('server', 'db')} && ${newCertificate('client', 'holder')}`;
    await shell(
      1,
      `cd ${data} && ${files} && chown --reference=. server.* client.* && cat client.* >${hosts.root}/client.pem`,
    );
    await reload('ssl = on', "ssl_ca_file = 'client.crt'");
    const cases = casesOf(Object.keys(RULES), 'off', 'TLSv1.3');
    assert.deepEqual(await Promise.all([1, 2, 3].map((client) => compare(client, cases))), [
      'image image+tls near near+tls banned banned+tls secure+tls plain',
      'image image+tls second second+tls banned banned+tls secure+tls plain',
      'image image+tls secure+tls plain',
    ]);
  });

  it('take a client certificate where TLS is passed on, and else say why not', async () => {
    const holder = { user: 'holder', tls: 'TLSv1.3', pem: path.join(hosts.root, 'client.pem') } as const;
    const admitted = '10.66.0.3 TLSv1.3 cert:CN=holder';
    assert.deepEqual(await attempt(3, [holder], ['own', 'passing', 'published', 'http']), [
      [admitted, admitted, 'refused', 'refused'],
    ]);
    await assertReported(/refused a client at .*: pg_hba.conf asks for a client certificate/);
  });

  it("do not take the owner of a connection to PostgreSQL's own port for a gateway's client", async () => {
    // It answers as if that account had such a connection from each port, as it may from the client's.
    const server = `require('net').createServer((socket) => socket.on('data', (ports) => {
      const answer = /,5432\\s/.test(ports) ? 'USERID:UNIX:named' : 'ERROR:NO-USER';
      socket.end(String(ports).trim() + ':' + answer + '\\r\\n');
    })).listen(113, () => console.log('listening'))`;
    writeFileSync(path.join(hosts.root, 'ident.cjs'), server);
    await start(3, `${process.execPath} ident.cjs`, /listening/);
    assert.deepEqual(await attempt(3, casesOf(['named'], 'off'), ['own', 'published', 'passing']), [
      ['10.66.0.3 ident:named', 'refused', 'refused'],
    ]);
    await assertReported(/refused a client at .*: pg_hba.conf asks for ident/);
    const published = 'postgresql://image@127.0.0.1:6432/postgres';
    assert.equal(await shell(1, `psql -XAtwc 'select inet_server_port()' ${published}`), '5432');
  });

  it('are no more open through PgBouncer, which takes the URL of a branch', async function () {
    if (!existsSync(PGBOUNCER)) this.skip();
    cpSync(path.join(packageRoot(), 'templates/pgbouncer'), hosts.root, { recursive: true });
    const { url } = JSON.parse(
      await hosts.aurora(1, 'branch', 'create', 'dev', '--password', '--role', 'banned', '--json'),
    ) as { url: string };
    const pooled = Object.assign(new URL(url), { host: '127.0.0.1:6543' });
    const write = (name: string, text: string): void => writeFileSync(path.join(hosts.root, name), text);
    write('branch-users.txt', `"${pooled.username}" "${pooled.password}"\n`);
    write(
      'userlist.txt',
      Object.keys(RULES)
        .map((role) => `"${role}" "right"\n`)
        .join(''),
    );
    const pid = await start(1, `${PGBOUNCER} -u nobody branches.ini`, /process up/);
    const port = (to: string): Promise<string> => shell(1, `psql -XAtwc 'show port' '${to}'`);
    assert.equal(await port(pooled.href), await port(url));
    await assert.rejects(
      port(Object.assign(pooled, { username: 'banned', password: 'right' }).href),
      /authentication failed/,
    );
    process.kill(pid, 'SIGKILL');
    await eventually('it has ended', () => !existsSync(`/proc/${pid}`));

    write(
      'open.ini',
      '%include pgbouncer.ini\nlisten_addr = 0.0.0.0\nquery_wait_timeout = 2\nclient_login_timeout = 2\n',
    );
    await start(1, `${PGBOUNCER} -u nobody open.ini`, /process up/);
    const cases = casesOf(['near', 'second', 'banned', 'secure'], 'off');
    for (const client of [1, 3])
      for (const [own, seen] of await attempt(client, cases, ['own', 'pooler'])) assert.equal(seen, own);
  });

  it('follow a new rule, a new certificate and a higher version of TLS', async () => {
    const cases = [...casesOf(['secure'], 'TLSv1.2', 'TLSv1.3'), ...casesOf(['plain'], 'off')];
    assert.equal(await compare(3, cases), 'secure+tls secure+tls plain');
    const rules = path.join(data, 'pg_hba.conf');
    writeFileSync(rules, `host all plain 10.66.0.3/32 reject\n${readFileSync(rules, 'utf8')}`);
    await shell(1, `cd ${data} && ${newCertificate('server', 'renewed')} && aurora reload`);
    await reload("ssl_min_protocol_version = 'TLSv1.3'");
    assert.equal(await compare(3, cases), 'secure+tls');
    const strict = `host=renewed sslmode=verify-full sslrootcert=${data}/server.crt channel_binding=require sslnegotiation=direct`;
    for (const at of [1, 2])
      await shell(
        3,
        `psql -Xwc select 'hostaddr=${hosts.address(at)} port=6432 user=secure password=right dbname=postgres ${strict}'`,
      );
    await assertReported(/refused a client at 10.66.0.3.*: the server does not accept the client's version/);
  });

  it('admit only clients that have one of the ciphers for TLS 1.3', async function () {
    if ((await sql("select current_setting('ssl_tls13_ciphers', true) is null")) === 't') this.skip();
    const [weak, strong] = ['TLS_AES_128_GCM_SHA256', 'TLS_AES_256_GCM_SHA384'];
    await reload(`ssl_tls13_ciphers = '${strong}'`);
    const cases: Case[] = [
      { user: 'image', tls: 'TLSv1.3', ciphers: weak },
      { user: 'secure', tls: 'TLSv1.3', ciphers: `${weak}:${strong}` },
    ];
    assert.equal(await compare(3, cases), 'secure+tls');
  });

  it('keep the certificate in use while PostgreSQL rejects a new one', async () => {
    const verify = async (name: string): Promise<void> => {
      const strict = `host=${name} hostaddr=${hosts.address(1)} sslmode=verify-full sslrootcert=${data}/${name}.crt`;
      for (const { port } of [WAYS.own, WAYS.published])
        await shell(
          3,
          `psql -Xwc select '${strict} port=${port} user=secure password=right dbname=postgres'`,
        );
    };
    await shell(1, `cd ${data} && cp server.crt renewed.crt && ${newCertificate('server', 'server')}`);
    await reload("ssl_ca_file = 'absent.crt'");
    await verify('renewed');
    await reload("ssl_ca_file = 'client.crt'");
    await verify('server');
  });

  it('apply the rules to the client that wakes a compute, which a health check does not', async () => {
    for (const [way, user, expected] of [
      ['own', 'near', 'refused'],
      ['published', 'secure', `10.66.0.3 TLSv1.3 ${SCRAM}:secure`],
    ] as const) {
      await hosts.aurora(1, 'compute', 'suspend', 'primary');
      await shell(3, `pg_isready -t 60 -h ${hosts.address(1)} -p 6432`);
      assert.equal(existsSync(path.join(data, 'postmaster.pid')), false);
      assert.deepEqual(await attempt(3, casesOf([user], 'TLSv1.3'), [way]), [[expected]]);
      assert.equal(existsSync(path.join(data, 'postmaster.pid')), true);
    }
  });

  it('refuse a client that asks for TLS when only the server can offer it, until that is turned off', async () => {
    await reload('ssl = off');
    const preferring = `psql -Xwc select 'host=${hosts.address(1)} port=6432 user=image password=right dbname=postgres'`;
    assert.equal(await compare(3, casesOf(['image'], 'off', 'TLSv1.3')), 'image');
    await shell(
      1,
      `cd ${data} && openssl pkey -in server.key -aes256 -passout pass:word -out locked.key && chown --reference=. locked.key`,
    );
    await reload(
      "ssl_passphrase_command = 'echo word'",
      'ssl_passphrase_command_supports_reload = on',
      "ssl_key_file = 'locked.key'",
      'ssl = on',
    );
    await assert.rejects(shell(3, preferring), /the server offers TLS/);
    await assertReported(/refused a client at 10.66.0.3.*: the server offers TLS/);
    await reload('ssl = off');
    await shell(3, preferring);
  });
});
