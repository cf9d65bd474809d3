/** Edits of the files that PostgreSQL names, on a primary and on a replica. Plain PostgreSQL gets the same edits, and judges. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import type { TLSSocket } from 'node:tls';
import pg from 'pg';
import { freePort } from '../../src/cluster/ports.js';
import { aurora, mustRun } from '../commands/cli.js';
import { eventually, PATIENCE_MS } from '../helpers/cluster.js';
import { useDirectory } from '../helpers/fixture.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { thorough } from '../helpers/thorough.js';

const EDITIONS = [0, 1, 2, 3, 4];
const ROLES = EDITIONS.flatMap((n) => [`user${n}`, `listed${n}`, `mapped${n}`, `certified${n}`]);
const WAYS = {
  'in place': (file: string, text: string): void => fs.writeFileSync(file, text),
  replaced(file: string, text: string): void {
    const { uid, gid } = fs.statSync(path.dirname(file));
    fs.writeFileSync(`${file}.tmp`, text, { mode: 0o600 });
    fs.chownSync(`${file}.tmp`, uid, gid);
    fs.renameSync(`${file}.tmp`, file);
  },
};

describe('e2e: edits of access rules and TLS', function () {
  this.timeout(PATIENCE_MS * 4);
  const temp = useDirectory();
  const ports = { plain: 0, compute1: 0, reader: 0 };
  let plain: PlainPostgres;
  let env: Record<string, string>;
  const run = (...args: string[]): Promise<string> => mustRun(args, { env });
  const pem = (name: string): string => fs.readFileSync(temp.path(name), 'utf8');

  async function inSession<T>(config: pg.ClientConfig, use: (client: pg.Client) => Promise<T>): Promise<T> {
    const client = new pg.Client({ host: '127.0.0.1', user: 'postgres', database: 'postgres', ...config });
    client.on('error', () => undefined); // the query that it breaks throws
    await client.connect();
    return use(client).finally(() => client.end());
  }
  const value = (port: number, sql: string): Promise<string> =>
    inSession({ port }, async (client) =>
      String((await client.query({ text: sql, rowMode: 'array' })).rows[0]),
    );
  const fileOf = async (port: number, setting: string): Promise<string> =>
    path.resolve(await value(port, 'show data_directory'), await value(port, `show ${setting}`));

  /** Each edition admits other roles in each way, and has another certificate. */
  async function edit(port: number, n: number, way: keyof typeof WAYS): Promise<void> {
    const conf = fs.readFileSync(await fileOf(port, 'config_file'), 'utf8');
    const texts = {
      hba_file: `host all user${n},@names all reject
hostssl all /^certified all cert
local all /^mapped peer map=staff
host all all all trust
local all all trust
`,
      ident_file: `staff ${os.userInfo().username} mapped${n}\n`,
      ssl_cert_file: pem(`${n}.crt`),
      ssl_key_file: pem(`${n}.key`),
      config_file: `${conf}ssl = on\nssl_ca_file = 'root.crt'\nssl_min_protocol_version = 'TLSv1.${2 + (n % 2)}'\n`,
    };
    const inData = path.dirname(await fileOf(port, 'config_file'));
    WAYS[way](path.join(inData, 'names'), `listed${n}\n`);
    WAYS[way](path.join(inData, 'root.crt'), pem(`${n}.crt`));
    for (const [setting, text] of Object.entries(texts)) WAYS[way](await fileOf(port, setting), text);
    await value(port, 'select pg_reload_conf()');
  }

  /** The logins that succeed, each with the certificate that it saw. */
  async function logins(port: number): Promise<string[]> {
    const host = await value(port, 'show unix_socket_directories');
    const ssl = { rejectUnauthorized: false };
    const attempts: [string, pg.ClientConfig][] = [
      ['TLS 1.2', { ssl: { ...ssl, maxVersion: 'TLSv1.2' } }],
      ...EDITIONS.flatMap((n): [string, pg.ClientConfig][] => [
        [`user${n}`, { user: `user${n}` }],
        [`listed${n}`, { user: `listed${n}` }],
        [`mapped${n}`, { user: `mapped${n}`, host }],
        [
          `certified${n}`,
          { user: `certified${n}`, ssl: { ...ssl, cert: pem(`${n}.crt`), key: pem(`${n}.key`) } },
        ],
      ]),
    ];
    const outcomes = attempts.map(([name, config]) =>
      inSession({ port, ...config }, async ({ connection }) => {
        const stream = connection.stream as Partial<TLSSocket>;
        return `${name} ${stream.getPeerX509Certificate?.()?.subject ?? ''}`;
      }).catch(() => []),
    );
    return (await Promise.all(outcomes)).flat();
  }

  /** Edits plain PostgreSQL and one compute, and returns the logins that both then admit. */
  async function editBoth(port: number, n: number, way: keyof typeof WAYS): Promise<string[]> {
    for (const one of [ports.plain, port]) {
      await edit(one, n, way);
      const isLoaded = async (): Promise<boolean> =>
        (await logins(one)).includes(`certified${n} CN=certified${n}`);
      await eventually('the reload', isLoaded);
    }
    const expected = await logins(ports.plain);
    assert.ok(!expected.includes(`user${n} `) && expected.includes(`mapped${n} `));
    assert.deepEqual(await logins(port), expected);
    return expected;
  }

  async function restart(name: string): Promise<void> {
    await run('compute', 'stop', name);
    await run('compute', 'start', name);
  }

  before(async () => {
    for (const name of ['plain', 'compute1', 'reader'] as const) ports[name] = await freePort();
    for (const n of EDITIONS) {
      const request = `req -new -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -out ${n}.crt -keyout ${n}.key`;
      execFileSync('openssl', [...request.split(' '), '-subj', `/CN=certified${n}`], {
        cwd: temp.dir,
        stdio: 'pipe',
      });
    }
    env = { AURORA_HOME: temp.path('cluster') };
    plain = await startPlainPostgres({ port: ports.plain, settings: { listen_addresses: '127.0.0.1' } });
    await run('initdb', '--storage-nodes=1', '-Upostgres', '-Atrust', `-p${ports.compute1}`);
    await run('start');
    for (const port of [ports.plain, ports.compute1]) {
      await inSession({ port }, (client) =>
        client.query(ROLES.map((role) => `create user ${role};`).join('')),
      );
      await edit(port, 0, 'replaced');
    }
    await run('reload');
    await run('replica', 'add', 'reader', `-p${ports.reader}`);
  });
  after(async () => {
    await plain?.destroy();
    await aurora(['stop', '-m', 'immediate'], { env });
  });

  it("keeps a primary's edits over a restart and a failover", async () => {
    let expected: string[] = [];
    for (const [n, way] of [
      [1, 'in place'],
      [2, 'replaced'],
    ] as const) {
      expected = await editBoth(ports.compute1, n, way);
      await restart('compute1');
      assert.deepEqual(await logins(ports.compute1), expected);
    }
    for (const name of ['reader', 'compute1'] as const) {
      await run('promote', name);
      assert.deepEqual(await logins(ports[name]), expected);
    }
  });

  thorough(
    "keeps a replica's edits on that server alone, over a reload, a restart and a failover",
    async () => {
      const ofPrimary = await logins(ports.compute1);
      let expected: string[] = [];
      for (const [n, way] of [
        [3, 'in place'],
        [4, 'replaced'],
      ] as const) {
        expected = await editBoth(ports.reader, n, way);
        await run('reload');
        await restart('reader');
        assert.deepEqual(await logins(ports.reader), expected);
      }
      assert.match(await run('status', '--check'), /compute reader has its own .*pg_hba\.conf/);
      for (const name of ['reader', 'compute1']) {
        await run('promote', name);
        await run('config', 'set', `cluster_name=${name}`);
        await run('reload');
        await restart(name);
        if (name === 'reader')
          for (const copy of ['branch create', 'replica add'])
            assert.match(
              (await aurora([...copy.split(' '), 'copy'], { env })).stderr,
              /"reader" has its own .*pg_hba\.conf/,
            );
        assert.deepEqual([await logins(ports.reader), await logins(ports.compute1)], [expected, ofPrimary]);
      }
    },
  );

  thorough(
    'lets the user decide if the primary changes the rules of which a replica has its own',
    async () => {
      const before = await logins(ports.reader);
      const file = await fileOf(ports.compute1, 'hba_file');
      fs.writeFileSync(file, `host all user0 all reject\n${fs.readFileSync(file, 'utf8')}`);
      const started = await value(ports.compute1, 'select pg_postmaster_start_time()::text');
      assert.match((await aurora(['promote', 'reader'], { env })).stderr, /the volume has another version/);
      assert.equal(await value(ports.compute1, 'select pg_postmaster_start_time()::text'), started);
      const reload = await aurora(['reload'], { env });
      assert.equal(reload.status, 1);
      assert.match(reload.stderr, /replica "reader" keeps its own rules/);
      assert.deepEqual(await logins(ports.reader), before);
      await run('compute', 'stop', 'reader');
      const start = await aurora(['compute', 'start', 'reader'], { env });
      assert.notEqual(start.status, 0);
      execFileSync('sh', ['-c', /run: (mv \S+ \S+)\. /.exec(start.stderr)?.[1] ?? assert.fail(start.stderr)]);
      await run('compute', 'start', 'reader');
      assert.ok(before.includes('user0 ') && !(await logins(ports.reader)).includes('user0 '));
    },
  );

  thorough(
    "removes a file of an included directory from a replica, when the primary's is removed",
    async () => {
      const file = await fileOf(ports.compute1, 'hba_file');
      const directory = path.join(path.dirname(file), 'rules.d');
      fs.mkdirSync(directory);
      fs.writeFileSync(path.join(directory, 'guest.conf'), 'host all user0 all trust\n');
      fs.writeFileSync(file, `include_dir rules.d\n${fs.readFileSync(file, 'utf8')}`);
      for (const isAdmitted of [true, false]) {
        await run('reload');
        const isSo = async (): Promise<boolean> =>
          (await logins(ports.reader)).includes('user0 ') === isAdmitted;
        await eventually('the reload', isSo);
        fs.rmSync(path.join(directory, 'guest.conf'), { force: true });
      }
    },
  );

  thorough(
    'stores good rules beside an error in the settings, and refuses another file of rules',
    async () => {
      const [rules, conf] = [
        await fileOf(ports.compute1, 'hba_file'),
        await fileOf(ports.compute1, 'config_file'),
      ];
      const good = fs.readFileSync(conf, 'utf8');
      fs.writeFileSync(rules, `host all user1 all reject\n${fs.readFileSync(rules, 'utf8')}`);
      fs.appendFileSync(conf, "hba_file = 'strict.conf'\n");
      assert.ok((await logins(ports.reader)).includes('user1 '));
      assert.match((await aurora(['reload'], { env })).stderr, /"hba_file" cannot be set/);
      await restart('reader');
      assert.ok(!(await logins(ports.reader)).includes('user1 '));
      fs.writeFileSync(conf, good);
    },
  );

  thorough(
    'names a file that is too large for the volume at a stop, and names postgresql.conf while a line is left out',
    async () => {
      const outside = temp.path('outside.conf');
      fs.writeFileSync(outside, 'work_mem = 5MB\n');
      const file = await fileOf(ports.compute1, 'config_file');
      fs.appendFileSync(file, `include '${outside}'\n`);
      fs.writeFileSync(path.join(path.dirname(file), 'model.bin'), Buffer.alloc(6_000_000));
      assert.match((await aurora(['stop'], { env })).stderr, /warning: .* will lack them: model\.bin/);
      fs.appendFileSync(outside, "temp_buffers = 'lots'\n");
      assert.match(
        (await aurora(['start'], { env })).stderr,
        /"temp_buffers" in .*outside\.conf, it is left out/,
      );
      const named = await value(ports.compute1, `select sourcefile from pg_settings where name = 'work_mem'`);
      assert.deepEqual(
        [named, path.basename(named)],
        [await fileOf(ports.compute1, 'config_file'), 'postgresql.conf'],
      );
      fs.writeFileSync(outside, '');
      fs.appendFileSync(named, 'work_mem = 6MB\n');
      await run('reload');
      await eventually('the reload', async () => (await value(ports.compute1, 'show work_mem')) === '6MB');
    },
  );
});
