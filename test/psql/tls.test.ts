/** sslmode: we encrypt, check and refuse the same connections as libpq. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { createPrivateKey } from 'node:crypto';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { CertificateAuthority } from '../../src/cluster/tls/certificates.js';
import { freePort } from '../../src/cluster/ports.js';
import { findPostgres, giveTo } from '../../src/postgres/install.js';
import { aurora } from '../commands/cli.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { baseEnv, runOurs, runReal } from './harness.js';
import { succeeded, useDirectory } from '../helpers/fixture.js';

const QUERY = 'select ssl from pg_stat_ssl where pid = pg_backend_pid()';

describe('sslmode', function () {
  this.timeout(60_000);
  let server: PlainPostgres | undefined;
  const temp = useDirectory();
  let root: string;
  let env: Record<string, string>;

  before(async () => {
    root = temp.path('ca.crt');
    const authority = await CertificateAuthority.create(temp.dir, 'test');
    const { certFile } = await authority.issue('node:1', ['localhost']);
    await clientFiles(authority);
    const other = temp.path('other');
    await CertificateAuthority.create(other, 'another');
    const install = await findPostgres();
    await giveTo(install, temp.dir);
    await giveTo(install, certFile);
    await giveTo(install, root);
    const hba = temp.path('hba.conf');
    await fs.writeFile(
      hba,
      'host all clear all password\nhost all scram all scram-sha-256\n' +
        'hostssl all certified all trust clientcert=verify-ca\nhost all certified all reject\nhost all all all trust\nlocal all all trust\n',
    );
    await giveTo(install, hba);
    const port = String(await freePort());
    const settings = {
      ssl: 'on',
      ssl_cert_file: certFile,
      ssl_key_file: certFile,
      ssl_ca_file: root,
      ssl_max_protocol_version: 'TLSv1.2',
      hba_file: hba,
      listen_addresses: '127.0.0.1',
    };
    server = await startPlainPostgres({ settings: { ...settings, port } });
    env = { ...baseEnv(server), PGHOST: 'localhost', PGHOSTADDR: '127.0.0.1', PGPORT: port };
    const roles = ['certified', 'clear', 'scram'].map(
      (name) => `create role ${name} login password 'secret';`,
    );
    succeeded(await runOurs({ args: ['-X', '-q', '-c', roles.join('')] }, env));
  });
  after(() => server?.destroy());

  /**
   * A client's certificate and key: each in its file, as `~/.postgresql` of the directory `home`, and the key
   * with a password.
   */
  async function clientFiles(authority: CertificateAuthority): Promise<void> {
    const home = temp.path('home/.postgresql');
    await fs.mkdir(home, { recursive: true });
    const pem = await fs.readFile((await authority.issue('tool', [])).certFile, 'utf8');
    const key = createPrivateKey(pem);
    const locked = { type: 'pkcs8', format: 'pem', cipher: 'aes-256-cbc', passphrase: 'pass word' } as const;
    const write = (file: string, text: string | Buffer): Promise<void> =>
      fs.writeFile(file, text, { mode: 0o600 });
    await write(path.join(home, 'postgresql.crt'), pem);
    await write(path.join(home, 'postgresql.key'), key.export({ type: 'pkcs8', format: 'pem' }));
    await write(temp.path('locked.key'), key.export(locked));
    await fs.copyFile(root, path.join(home, 'root.crt'));
  }

  for (const [mode, more, expected] of [
    ['disable', {}, 'f'],
    ['allow', {}, 'f'],
    ['prefer', {}, 't'],
    ['require', {}, 't'],
    ['verify-ca', { PGSSLROOTCERT: 'ca.crt' }, 't'],
    ['verify-full', { PGSSLROOTCERT: 'ca.crt' }, 't'],
    ['verify-ca', { PGSSLROOTCERT: 'ca.crt', PGHOST: 'elsewhere' }, 't'],
    ['verify-full', { PGSSLROOTCERT: 'ca.crt', PGHOST: 'elsewhere' }, null],
    ['verify-ca', { PGSSLROOTCERT: 'other/ca.crt' }, null],
    ['require', { PGSSLROOTCERT: 'other/ca.crt' }, null],
    ['verify-full', {}, null],
  ] as [string, Record<string, string>, string | null][]) {
    it(`${mode} ${JSON.stringify(more)}: ${expected ?? 'refused'}`, async () => {
      const file = more['PGSSLROOTCERT'];
      const own = {
        ...more,
        ...(file === undefined ? {} : { PGSSLROOTCERT: path.join(path.dirname(root), file) }),
      };
      const invocation = { args: ['-X', '-At', '-c', QUERY], env: { ...own, PGSSLMODE: mode } };
      const [real, ours] = await Promise.all([runReal(invocation, env), runOurs(invocation, env)]);
      const wanted = expected === null ? { status: 2, stdout: '' } : { status: 0, stdout: `${expected}\n` };
      assert.deepEqual({ status: real.status, stdout: real.stdout }, wanted, real.stderr);
      assert.deepEqual({ status: ours.status, stdout: ours.stdout }, wanted, ours.stderr);
    });
  }

  /**
   * As role "certified", who needs a certificate; by the
   * original too, unless its version does not know the case.
   */
  async function certified(
    string: string,
    more: Record<string, string>,
    expected: { stdout: string; says?: RegExp },
    runs: (typeof runOurs)[] = [runReal, runOurs],
  ): Promise<void> {
    const args = ['-X', '-w', '-At', '-c', QUERY, '-d', `dbname=postgres ${string}`];
    for (const run of runs) {
      const { stdout, stderr, status } = await run({ args, env: { PGUSER: 'certified', ...more } }, env);
      assert.deepEqual([stdout, status], [expected.stdout, expected.stdout === '' ? 2 : 0], stderr);
      if (expected.says) assert.match(stderr, expected.says);
    }
  }

  it('sslcert, sslkey, sslpassword: by string, environment and ~/.postgresql', async () => {
    const home = { HOME: temp.path('home') };
    const cert = path.join(home.HOME, '.postgresql/postgresql.crt');
    const key = path.join(home.HOME, '.postgresql/postgresql.key');
    const locked = temp.path('locked.key');
    await certified('', {}, { stdout: '', says: /requires a valid client certificate/ });
    await certified(`sslcert=${cert} sslkey=${key}`, {}, { stdout: 't\n' });
    await certified('', { PGSSLCERT: cert, PGSSLKEY: key }, { stdout: 't\n' });
    await certified(`sslcert=${cert} sslkey=${locked} sslpassword='pass word'`, {}, { stdout: 't\n' });
    await certified('', home, { stdout: 't\n' });
    await certified('sslmode=verify-full', home, { stdout: 't\n' });
  });

  it('a file that cannot be used never turns a check off', async () => {
    const HOME = temp.path('home');
    const refused = (string: string, says: RegExp, runs?: (typeof runOurs)[]): Promise<void> =>
      certified(`sslmode=require ${string}`, { HOME }, { stdout: '', says }, runs);
    await refused(`sslrootcert=${temp.dir}`, /could not read root certificate file/);
    await refused('sslrootcert=/dev/null', /could not read root certificate file/);
    await refused(`sslkey=${temp.dir}`, /is not a regular file/);
    await refused(`sslkey=${temp.path('absent')}`, /certificate present, but not private key file/);
    const open = temp.path('open.key');
    await fs.copyFile(path.join(HOME, '.postgresql/postgresql.key'), open);
    await fs.chmod(open, 0o644);
    await refused(`sslkey=${open}`, /has group or world access/);
    // An empty value means the usual file.
    await certified("sslmode=verify-full sslrootcert='' sslcert='' sslkey=''", { HOME }, { stdout: 't\n' });
    // libpq ignores a list that it cannot read, and reads a device for ever.
    await refused(`sslcrl=${temp.dir}`, /revocation list file .*: Is a directory/, [runOurs]);
    for (const name of ['sslrootcert', 'sslcert', 'sslcrl'])
      await refused(`${name}=/dev/zero`, /larger than the limit/, [runOurs]);
    const huge = temp.path('huge.pgpass');
    await fs.writeFile(huge, '', { mode: 0o600 });
    await fs.truncate(huge, 2 ** 32);
    await refused(`user=scram passfile=${huge}`, /WARNING: password file .* larger than the limit/, [
      runOurs,
    ]);
  });

  it('the variables that demand security admit and refuse what they do in libpq', async () => {
    const home = temp.path('home');
    const cases: [string, Record<string, string>, string | RegExp][] = [
      [
        'clear',
        { PGREQUIREAUTH: 'scram-sha-256' },
        /"scram-sha-256" failed: server requested a cleartext password/,
      ],
      ['clear', { PGREQUIREAUTH: '!password' }, /server requested a cleartext password/],
      ['clear', { PGREQUIREAUTH: 'md5,password' }, 't'],
      ['scram', { PGREQUIREAUTH: 'scram-sha-256' }, 't'],
      ['scram', { PGREQUIREAUTH: 'none' }, /server requested SASL authentication/],
      ['postgres', { PGREQUIREAUTH: 'scram-sha-256' }, /server did not complete authentication/],
      ['postgres', { PGREQUIREAUTH: '!none' }, /server did not complete authentication/],
      ['postgres', { PGREQUIREAUTH: '!password' }, 't'],
      ['postgres', { PGREQUIREAUTH: 'none,!md5' }, /cannot be mixed with non-negative methods/],
      ['postgres', { PGREQUIREAUTH: 'scram' }, /invalid require_auth value: "scram"/],
      ['clear', { PGCHANNELBINDING: 'require' }, /channel binding required/],
      ['scram', { PGCHANNELBINDING: 'require' }, 't'],
      ['postgres', { PGSSLMODE: 'require', PGSSLMINPROTOCOLVERSION: 'TLSv1.3' }, /protocol version/],
      ['postgres', { PGSSLMAXPROTOCOLVERSION: 'TLSv1.1' }, /invalid SSL protocol version range/],
      ['postgres', { PGSSLNEGOTIATION: 'direct' }, /weak sslmode "prefer"/],
      ['postgres', { PGSSLSNI: '0', PGSSLMODE: 'verify-full', HOME: home }, 't'],
      ['postgres', { PGSSLSNI: '0', PGSSLMODE: 'verify-full', HOME: home, PGHOST: 'elsewhere' }, /match/],
      ['postgres', { PGSSLMODE: 'require', PGHOST: '/socket/directory' }, 't'],
      ['certified', { PGSSLCERTMODE: 'disable', HOME: home }, /requires a valid client certificate/],
    ];
    for (const [PGUSER, more, expected] of cases)
      await certified(
        '',
        { PGUSER, PGPASSWORD: 'secret', ...more },
        typeof expected === 'string' ? { stdout: `${expected}\n` } : { stdout: '', says: expected },
      );
  });

  it('root.crl, sslcrl, sslcrldir: a revoked certificate is refused', async () => {
    const at = (name: string): string => temp.path(name);
    const openssl = (words: string): Promise<unknown> =>
      promisify(execFile)('openssl', words.split(' '), { cwd: temp.dir });
    const ca = (of: string, words: string): Promise<unknown> =>
      openssl(`ca -config ca.conf -cert ${of}/ca.crt -keyfile ${of}/ca.key ${words}`);
    await fs.writeFile(at('ca.conf'), '[ca]\ndefault_ca=d\n[d]\ndatabase=index\ndefault_md=sha256\n');
    await fs.writeFile(at('index'), '');
    for (const name of ['good', 'bad', 'empty', 'revoked/.postgresql'])
      await fs.mkdir(at(name), { recursive: true });
    await ca('other', '-gencrl -crldays 1 -out other.crl');
    await ca('.', '-gencrl -crldays 1 -out good/list.crl');
    await ca('.', '-revoke node-1.pem');
    await ca('.', '-gencrl -crldays 1 -out bad/list.crl');
    await openssl('rehash good bad');
    await fs.copyFile(at('bad/list.crl'), at('revoked/.postgresql/root.crl'));
    const both = await Promise.all(['other.crl', 'good/list.crl'].map((name) => fs.readFile(at(name))));
    await fs.writeFile(at('both.crl'), Buffer.concat(both));
    const HOME = at('revoked');
    for (const [more, status] of [
      [{ HOME }, 2],
      [{ HOME, PGSSLMODE: 'require' }, 2],
      [{ HOME, PGSSLCRLDIR: at('good') }, 0],
      [{ PGSSLCRL: at('both.crl') }, 0],
      [{ PGSSLCRL: at('bad/list.crl') }, 2],
      [{ PGSSLCRL: at('other.crl') }, 2],
      [{ PGSSLCRL: at('absent.crl') }, 0],
      [{ PGSSLCRLDIR: at('bad') }, 2],
      [{ PGSSLCRLDIR: at('empty') }, 2],
    ] as const) {
      const own = { PGSSLMODE: 'verify-full', PGSSLROOTCERT: root, ...more };
      const invocation = { args: ['-X', '-c', QUERY], env: own };
      const [real, ours] = await Promise.all([runReal(invocation, env), runOurs(invocation, env)]);
      assert.deepEqual([real.status, ours.status], [status, status], JSON.stringify(more) + ours.stderr);
    }
  });

  it('sslrootcert=system: the CAs that Node.js has, for verify-full only', async () => {
    const query = ['psql', '-X', '-w', '-At', '-c', QUERY, '-d', 'dbname=postgres sslrootcert=system'];
    const unknown = await aurora(query, { env });
    assert.deepEqual([unknown.status, unknown.stdout], [2, '']);
    const known = await aurora(query, { env: { ...env, NODE_EXTRA_CA_CERTS: root } });
    assert.deepEqual(known, { status: 0, stdout: 't\n', stderr: '' });
    const elsewhere = await aurora(query, {
      env: { ...env, NODE_EXTRA_CA_CERTS: root, PGHOST: 'elsewhere' },
    });
    assert.deepEqual([elsewhere.status, elsewhere.stdout], [2, '']);
    await certified(
      'sslrootcert=system sslmode=require',
      {},
      { stdout: '', says: /weak sslmode "require"/ },
      [runOurs],
    );
  });
});
