/** Goes through the tables of variables and files: each is honoured, or named, when it is empty, misspelt, or from Windows. */
import assert from 'node:assert/strict';
import { readFileSync, truncateSync, writeFileSync } from 'node:fs';
import { Parser } from '@oclif/core';
import { readHostsFile } from '../../lab/hosts/hosts-file.js';
import { prepareVolume, volumeKey } from '../../src/archive/format/volume.js';
import { openStore, storePlace } from '../../src/archive/stores/open.js';
import { s3Access } from '../../src/archive/stores/s3/credentials.js';
import { passphrase } from '../../src/cli/flags/backup-flags.js';
import { apiKey, initSqlIn, passwordIn, tokenIn } from '../../src/cli/flags/input-files.js';
import { checkDaemonSettings, checkEnvironment } from '../../src/cli/inputs/environment.js';
import { variablesOf } from '../../src/cli/inputs/variables.js';
import { serveFlags, serveSettings } from '../../src/cli/serve/serve-settings.js';
import { withFormerAdvertise } from '../../src/cluster/network.js';
import { CertificateAuthority } from '../../src/cluster/tls/certificates.js';
import { loadComputeConfig } from '../../src/compute/config.js';
import { GatewayCertificate } from '../../src/gateway/certificate.js';
import { loadSecret } from '../../src/net/security/secret.js';
import { TlsCredentials, type TlsFiles } from '../../src/net/security/tls.js';
import { resolveConnection } from '../../src/pgwire/client/options.js';
import { passwordFromFile } from '../../src/pgwire/client/passfile.js';
import type { ServeSettings } from '../../src/serve/settings.js';
import { readGiven } from '../../src/serve/upkeep/given-certificate.js';
import { loadStorageConfig } from '../../src/storage/config.js';
import { aurora } from './cli.js';
import { useDirectory } from '../helpers/fixture.js';

const WORD = 'secrète-of-sixteen-bytes';
const VOLUME_ID = '0d5f0d5f-0d5f-4d5f-8d5f-0d5f0d5f0d5f';
const crlf = (text: string): string => text.replaceAll('\n', '\r\n');
const SAVED: Readonly<Record<string, (text: string) => Buffer>> = {
  'UTF-8': (text) => Buffer.from(text),
  CRLF: (text) => Buffer.from(crlf(text)),
  'a byte order mark': (text) => Buffer.from(`\uFEFF${crlf(text)}`),
  'UTF-16': (text) => Buffer.from(`\uFEFF${crlf(text)}`, 'utf16le'),
  'big-endian UTF-16': (text) => Buffer.from(`\uFEFF${text}`, 'utf16le').swap16(),
  'UTF-16 without a mark': (text) => Buffer.from(text, 'utf16le'),
};

interface Flag {
  readonly name: string;
  readonly type: string;
  readonly helpValue?: string;
  readonly env?: string;
}

function allFlags(): Flag[] {
  const text = readFileSync(new URL('../../oclif.manifest.json', import.meta.url), 'utf8');
  const { commands } = JSON.parse(text) as { commands: Record<string, { flags: Record<string, Flag> }> };
  return Object.values(commands).flatMap(({ flags }) => Object.values(flags));
}

async function withVariables<T>(variables: Record<string, string>, work: () => T): Promise<Awaited<T>> {
  const before = process.env;
  process.env = variables;
  try {
    return await work();
  } finally {
    process.env = before;
  }
}

function served(
  variables: Record<string, string>,
  ...args: string[]
): Promise<ServeSettings & { said: string[] }> {
  return withVariables(variables, async () => {
    const said: string[] = [];
    const { flags } = await Parser.parse(args, { flags: serveFlags });
    return { ...serveSettings('/absent/cluster', flags, [], (line) => said.push(line)), said };
  });
}

describe('the table of variables', () => {
  const given = variablesOf('setting', 'secret');

  it('has each variable of a flag, and a file for each secret', () => {
    const known = [...given, ...variablesOf('foreign')];
    const wanted = [
      ...allFlags().flatMap(({ env }) => env ?? []),
      ...variablesOf('secret').map((name) => `${name}_FILE`),
    ];
    assert.deepEqual(
      wanted.filter((name) => !known.includes(name)),
      [],
    );
  });

  for (const name of given)
    it(`${name} is corrected or named`, () => {
      const after = (variable: string, value: string): [string | undefined, string] => {
        const env = { [variable]: value };
        const said = checkEnvironment(env, true).join();
        return [env[name], said];
      };
      assert.deepEqual(after(name, 'x'), ['x', '']);
      assert.deepEqual(after(name, 'x\n'), ['x', '']);
      assert.deepEqual(after(name, 'x\r'), ['x', `${name} ends with a carriage return, which is left out`]);
      assert.deepEqual(after(name, ''), [undefined, `${name} is empty, and counts as not set`]);
      assert.deepEqual(after(name, '"x -y"'), [
        '"x -y"',
        `${name} is in quotes, which count as part of its value`,
      ]);
      assert.match(
        after(`\uFEFF${name}`, 'x')[1],
        new RegExp(`^${name} has no effect, because a byte order mark`),
      );
      for (const wrong of [
        `${name}S`,
        name.toLowerCase(),
        name.replace('_', '__'),
        name.slice(0, 3) + name.slice(4),
      ])
        assert.equal(
          after(wrong, 'x')[1],
          `unknown environment variable "${wrong}" has no effect; perhaps you meant ${name}`,
        );
    });

  it("leaves other programs' variables alone, and only a server names those with our prefixes", () => {
    const env = {
      AURORA_HOST: 'db',
      POSTGRES_URL: 'x',
      POSTGRES_SERVICE_HOST: 'x',
      POSTGRES_PORT: 'tcp://x',
      POWER_SAVE: '',
    };
    assert.deepEqual(checkEnvironment(env, false), []);
    assert.deepEqual(
      checkEnvironment(env, true),
      ['AURORA_HOST', 'POSTGRES_URL'].map((name) => `unknown environment variable "${name}" has no effect`),
    );
  });

  it('is checked by every command, with the settings for daemons', async () => {
    const env = {
      AURORA_HOEM: '/x',
      AURORA_STORAGE_SETTINGS: '{"retention": {"timeMS": 1}, "pages": {"maxOpenFiles": 9}}',
    };
    const { stderr } = await aurora(['status'], { env });
    assert.match(
      stderr,
      /^aurora: warning: .*"AURORA_HOEM" .*perhaps you meant AURORA_HOME\n.*"retention.timeMS" in AURORA_STORAGE_SETTINGS.*\naurora status: error/,
    );
    assert.deepEqual(
      await checkDaemonSettings({ AURORA_COMPUTE_SETTINGS: '{"cachebytes": 0, "settings": {"a": "b"}}' }),
      ['unknown setting "cachebytes" in AURORA_COMPUTE_SETTINGS has no effect'],
    );
  });

  for (const [variables, args, said] of [
    [{ POSTGRES_PASSWORD: 'x', PGDATA: '/absent/cluster' }, [], /^$/],
    [{ PGDATA: '/data' }, [], /PGDATA has no effect here: the data is in \/absent\/cluster/],
    [{ POSTGRES_INITDB_WALDIR: '/wal' }, [], /POSTGRES_INITDB_WALDIR has no effect/],
    [{ POSTGRES_USER: 'a', POSTGRES_USER_FILE: '/absent' }, [], /POSTGRES_USER_FILE has no effect/],
    [{ AURORA_SECRET: WORD }, [], /AURORA_SECRET has no effect without --peers/],
    [{ AURORA_BACKUP_PASSPHRASE: WORD }, [], /AURORA_BACKUP_PASSPHRASE has no effect without --backup-to/],
    [{ AURORA_SSL: 'off', AURORA_SSL_CERT: '/c' }, [], /--ssl-cert has no effect because TLS is turned off/],
    [{}, ['--no-gateway', '--public-address', 'db:1'], /--public-address has no effect without a gateway/],
  ] as const)
    it(`aurora serve ${args.join(' ')} with ${JSON.stringify(variables)} says ${String(said)}`, async () => {
      assert.match((await served({ ...variables }, ...args)).said.join(), said);
    });
});

describe('options that change one thing', () => {
  it('keep an advertised address that was chosen, when only the one to listen on is given', () => {
    const after = (listen: string, advertise: string): string =>
      withFormerAdvertise({ listen: '10.0.0.9', advertise: '10.0.0.9' }, { listen, advertise }).advertise;
    assert.equal(after('0.0.0.0', 'db1'), 'db1');
    assert.equal(after('10.0.0.1', '192.0.2.1'), '192.0.2.1');
    assert.equal(after('10.0.0.1', '10.0.0.1'), '10.0.0.9');
    assert.equal(after('0.0.0.0', '10.0.0.1'), '10.0.0.9');
  });

  it("take PostgreSQL's options under aurora serve, and refuse those that it cannot honour", async () => {
    const { flags } = await Parser.parse(['--listen', '*'], { flags: serveFlags });
    const settingsOf = (line: string): unknown =>
      serveSettings('/absent', flags, line.split(' '), () => undefined).serverSettings;
    assert.deepEqual(settingsOf('-c listen_addresses=* -N 50 -c fsync=off'), { max_connections: '50' });
    assert.throws(() => settingsOf('-c config_file=/etc/x'), /"config_file" is fixed/);
    assert.throws(() => settingsOf('-p 5433'), /the port cannot be given/);
  });
});

describe('the table of files', () => {
  const temp = useDirectory();
  let tls: TlsFiles;

  interface Input {
    /** The flags and variables that name such a file. */
    readonly names: readonly string[];
    readonly text: () => string;
    readonly read: (file: string) => unknown;
    readonly value: unknown;
    /** A file that is absent counts as empty, as for libpq and AWS's programs. */
    readonly isOptional?: true;
  }

  const line = (names: string[], read: Input['read']): Input => ({
    names,
    text: () => `${WORD}\n`,
    read,
    value: WORD,
  });
  const ofServe = (name: string, pick: (settings: ServeSettings) => unknown, more = {}): Input =>
    line([name], async (file) => pick(await served({ ...more, [name]: file })));
  const pem = (names: string[], which: keyof TlsFiles, read: Input['read'], value: unknown): Input => ({
    names,
    text: () => readFileSync(tls[which], 'utf8'),
    read,
    value,
  });
  const json = (name: string, content: object, read: Input['read'], value: unknown): Input => ({
    names: [name],
    text: () => `${JSON.stringify(content)}\n`,
    read,
    value,
  });
  const NODE = { volumeId: VOLUME_ID, nodeId: 'é', dir: '/d', secretFile: '/s', retention: { bytes: 7 } };
  const COMPUTE = {
    ...{
      volumeId: VOLUME_ID,
      name: 'c',
      dir: '/d',
      socketDir: '/s',
      port: 1,
      secretFile: '/s',
      superuser: 'é',
    },
    ...{ storage: [{ id: '1', host: '127.0.0.1', port: 1 }], quorum: { voters: 1, write: 1, read: 1 } },
    ...{ failover: { enabled: true }, settings: { ssl: 'on' } },
  };
  const PLACE = { host: 'db', port: 1, database: 'd', user: 'u' };

  const FILES: readonly Input[] = [
    line(['--pwfile'], passwordIn),
    line(['--token-file'], tokenIn),
    line(['--init-sql'], async (file) => (await initSqlIn(file))!.trimEnd()),
    line(['--source-secret', '--secret-file'], (file) => loadSecret(file).toString()),
    line(['AURORA_API_KEY_FILE'], (file) => withVariables({ AURORA_API_KEY_FILE: file }, apiKey)),
    line(['AURORA_BACKUP_PASSPHRASE_FILE'], (file) =>
      withVariables({ AURORA_BACKUP_PASSPHRASE_FILE: file }, passphrase),
    ),
    line(['--password-file'], async (file) => (await served({}, '--password-file', file)).creation.password),
    line(
      ['--backup-passphrase-file'],
      async (file) =>
        (await served({ AURORA_BACKUP_TO: 'file:///b' }, '--backup-passphrase-file', file)).backups!
          .passphrase,
    ),
    ofServe('AURORA_SECRET_FILE', ({ peers }) => peers!.secret(), { AURORA_PEERS: 'a,b' }),
    ofServe('POSTGRES_PASSWORD_FILE', ({ creation }) => creation.password),
    ofServe('POSTGRES_USER_FILE', ({ creation }) => creation.superuser),
    ofServe('POSTGRES_DB_FILE', ({ creation }) => creation.database),
    ofServe('POSTGRES_INITDB_ARGS_FILE', ({ creation }) => creation.initdbArgs.join()),
    pem(['--tls-ca'], 'caFile', (caFile) => TlsCredentials.load({ ...tls, caFile }).identities, ['tool']),
    pem(
      ['--tls-cert', '--tls-key'],
      'certFile',
      (file) => TlsCredentials.load({ ...tls, certFile: file, keyFile: file }).identities,
      ['tool'],
    ),
    pem(
      ['--ssl-cert', '--ssl-key'],
      'certFile',
      (file) => Boolean(new GatewayCertificate(file, file, assert.fail)),
      true,
    ),
    pem(
      ['AURORA_SSL_CERT', 'AURORA_SSL_KEY'],
      'certFile',
      (file) => readGiven({ certFile: file, keyFile: file }).slice(0, 10),
      '-----BEGIN',
    ),
    json("a storage node's configuration", NODE, (file) => loadStorageConfig(file).nodeId, 'é'),
    json('--hosts', { compute: ['a'], storage: ['b'] }, (file) => readHostsFile(file).roles.clients, 'a'),
    json("a compute's configuration", COMPUTE, (file) => loadComputeConfig(file).superuser, 'é'),
    {
      names: ['PGPASSFILE'],
      text: () => `db:*:*:*:${WORD}\n`,
      read: (file) => passwordFromFile(PLACE, file, {}, assert.fail),
      value: WORD,
      isOptional: true,
    },
    {
      names: ['PGSERVICEFILE'],
      text: () => `[s]\nuser=${WORD}\n`,
      read: (file) => resolveConnection({ dbname: 'service=s' }, { PGSERVICEFILE: file }, null).user,
      value: WORD,
    },
    {
      names: ['AWS_CONFIG_FILE'],
      text: () => '[default]\nregion = r\n',
      read: (file) =>
        s3Access({
          AWS_CONFIG_FILE: file,
          HOME: temp.dir,
          AWS_ACCESS_KEY_ID: 'a',
          AWS_SECRET_ACCESS_KEY: 'b',
        }).region,
      value: 'r',
      isOptional: true,
    },
  ];
  /** Files that we write, a module that Node.js loads, and psql's script, which is read as psql reads it. */
  const NOT_READ_AS_TEXT = ['--write-env', '--log', '--log-file', '--out', '--output', '--balance', '--file'];

  const saved = (content: Buffer): string => {
    writeFileSync(temp.path('input'), content, { mode: 0o600 });
    return temp.path('input');
  };

  before(async () => {
    tls = await (await CertificateAuthority.create(temp.path('tls'), VOLUME_ID)).issue('tool', []);
  });

  it('has each flag and variable that names a file, and no flag takes a secret itself', () => {
    const options = allFlags().filter(({ type }) => type === 'option');
    const isFile = ({ helpValue = '' }: Flag): boolean => helpValue.includes('FILE');
    const wanted = [
      ...options.filter(isFile).map(({ name }) => `--${name}`),
      ...variablesOf('setting').filter((name) => name.endsWith('_FILE')),
    ];
    const known = [...FILES.flatMap(({ names }) => names), ...NOT_READ_AS_TEXT];
    assert.deepEqual(
      wanted.filter((name) => !known.includes(name)),
      [],
    );
    assert.deepEqual(
      options.filter((flag) => /pass|secret|key|token|file/.test(flag.name) && !isFile(flag)),
      [],
    );
  });

  for (const { names, text, read, value, isOptional } of FILES)
    it(`${names.join(', ')}: read as Windows saves it, and named if it is absent`, async () => {
      for (const [form, save] of Object.entries(SAVED))
        assert.deepEqual(await read(saved(save(text()))), value, form);
      if (!isOptional) await assert.rejects(async () => read(temp.path('misspelt')), /misspelt/);
    });

  for (const { names, read } of FILES.filter(({ isOptional }) => !isOptional))
    it(`${names.join(', ')}: refused at a limit if it is huge`, async () => {
      truncateSync(saved(Buffer.alloc(0)), 2 ** 36);
      await assert.rejects(async () => read(temp.path('input')), /is larger than/);
    });

  it('stops reading a file that has no end, and abridges what an error repeats', async () => {
    assert.throws(() => passwordIn('/dev/zero'), /"\/dev\/zero" is larger than the limit of 16 MiB/);
    for (const flag of ['x'.repeat(100_000), 'x '.repeat(50_000), 'x\n'.repeat(50_000)]) {
      const { status, stderr } = await aurora(['initdb', '--locale-provider', flag]);
      assert.ok(
        status === 1 && stderr.length < (flag.includes('\n') ? 33_000 : 2000),
        `${stderr.length} characters`,
      );
    }
  });

  it('warns of a flag that has no effect with the others', async function () {
    this.timeout(60_000);
    const absent = temp.path('absent');
    for (const [args, warning] of [
      [['status', '-D', absent, '--to', 'reader'], '--to has no effect without --dsn'],
      [['import', absent, '--check', '--port', '1'], '--port has no effect with --check'],
      [['restore', '-D', absent, '--target', 'latest'], '--target has no effect without the URL of backups'],
    ] as const)
      assert.ok((await aurora([...args])).stderr.includes(`warning: ${warning}\n`), warning);
  });

  it('keeps the other settings of a group of which a variable changes one', async () => {
    const env = {
      AURORA_COMPUTE_SETTINGS: '{"failover": {"priority": 1}, "settings": {"work_mem": "5MB"}}',
      AURORA_STORAGE_SETTINGS: '{"retention": {"timeMs": 5}}',
    };
    await withVariables(env, () => {
      const { failover, settings } = loadComputeConfig(saved(Buffer.from(JSON.stringify(COMPUTE))));
      assert.deepEqual(
        [failover.enabled, failover.priority, settings],
        [true, 1, { ssl: 'on', work_mem: '5MB' }],
      );
      const { retention } = loadStorageConfig(saved(Buffer.from(JSON.stringify(NODE))));
      assert.deepEqual([retention.bytes, retention.timeMs], [7, 5]);
    });
  });

  it('opens backups that release 0.7.0 has encrypted with a misread passphrase', async function () {
    this.timeout(60_000);
    const misread = ['a byte order mark', 'UTF-16'].map(
      (form) => SAVED[form]!(`${WORD}\n`).toString().split(/\r?\n/)[0]!,
    );
    for (const [i, former] of [...misread, `${WORD}\r`].entries()) {
      const store = openStore(storePlace(`file://${temp.dir}`));
      const volume = {
        volumeId: VOLUME_ID.replace(/.$/, String(i)),
        systemIdentifier: '1',
        superuser: 's',
        timeline: 1,
        segmentSize: 2 ** 24,
      };
      const { facts, key } = await prepareVolume(store, volume, { encrypt: true, passphrase: former });
      assert.deepEqual(await volumeKey(facts, WORD), key);
      if (i === 0) await assert.rejects(volumeKey(facts, 'another'), { code: 'BACKUP_KEY' });
    }
  });
});
