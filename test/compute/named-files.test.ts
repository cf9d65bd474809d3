/**
 * The files of a data directory that travel with the volume because settings name them, and the settings that
 * would mean something else after the next start.
 */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { packFiles, unpackFiles, writeFiles } from '../../src/compute/files/file-bundle.js';
import { namedFiles } from '../../src/compute/files/named-files.js';
import { addBundle } from '../../src/compute/files/volume-bundles.js';
import { NAMED_FILES } from '../../src/compute/files/volume-files.js';
import { useDirectory } from '../helpers/fixture.js';

describe('files that settings name', () => {
  const temp = useDirectory('for each test');
  let dir: string;

  beforeEach(async () => {
    dir = temp.path('term-1/data');
    await put('pg_hba.conf', '');
  });

  async function put(name: string, text: string): Promise<void> {
    await fs.mkdir(path.dirname(path.join(dir, name)), { recursive: true });
    await fs.writeFile(path.join(dir, name), text);
  }

  const names = async (given: Record<string, string> = {}): Promise<string[]> => {
    const { files, problem } = await namedFiles(dir, given, temp.dir);
    assert.equal(problem, null);
    return files.map(({ name }) => name);
  };

  it('do not include a file outside the data directory', async () => {
    await put('../beside.conf', 'jit = off');
    await put('postgresql.conf', "include '../beside.conf'");
    assert.deepEqual(await names(), []);
  });

  it('include settings files of every kind of include, and the files that these name', async () => {
    await put('postgresql.conf', "include_dir = 'conf.d' # all of it\nINCLUDE_IF_EXISTS 'gone.conf'\n");
    await put('conf.d/b.conf', "include 'deeper/c.conf'\n");
    await put('conf.d/deeper/c.conf', "ssl_ca_file = 'it''s.crt'\n");
    await put('conf.d/notes.txt', 'ssl_cert_file = none.crt');
    await put('conf.d/.hidden.conf', 'ssl_cert_file = none.crt');
    await put("it's.crt", 'a certificate');
    await put('none.crt', 'no setting names it');
    assert.deepEqual(await names(), ['conf.d', 'conf.d/b.conf', 'conf.d/deeper/c.conf', "it's.crt"]);
  });

  it('include nested lists of names in access rules, but no quoted name', async () => {
    await put('pg_hba.conf', 'host all @lists/admins,+staff,"@quoted" \\\n 127.0.0.1/32 trust # @comment\n');
    await put('pg_ident.conf', 'include_if_exists "more maps"\n');
    await put('lists/admins', 'alice\n@others\n');
    for (const name of ['lists/others', 'more maps', 'quoted', 'comment']) await put(name, 'bob\n');
    assert.deepEqual(await names(), ['lists/admins', 'lists/others', 'more maps']);
  });

  it("include TLS's usual files before ssl is on, those of the last setting, and none from elsewhere", async () => {
    for (const name of ['server.crt', 'server.key', 'new.crt']) await put(name, name);
    assert.deepEqual(await names(), ['server.crt', 'server.key']);
    await put('postgresql.conf', "ssl_cert_file = 'new.crt'\nssl_key_file = '/etc/ssl/private/db.key'\n");
    assert.deepEqual(await names(), ['new.crt', 'server.crt', 'server.key']);
    assert.deepEqual(await names({ ssl_cert_file: '' }), ['server.crt', 'server.key']);
  });

  it('are refused with an absolute name in a directory that the next start removes', async () => {
    await put('server.crt', 'a certificate');
    await put('postgresql.conf', `work_mem = 5MB\nssl_cert_file = '${dir}/server.crt'\n`);
    const { problem } = await namedFiles(dir, {}, temp.dir);
    assert.match(problem!, /^postgresql\.conf, line 2: .*give its name relative to that/);
  });

  it('are refused with a value that no compute can run with, unless it is overruled', async () => {
    await put('postgresql.conf', "include 'more.conf'\n");
    await put('more.conf', "archive_mode = on\nio_method = 'worker'\n");
    assert.deepEqual(await names(), ['more.conf']);
    await put('more.conf', "work_mem = 5MB\nio_method = 'io_uring'\n");
    const { problem } = await namedFiles(dir, {}, temp.dir);
    assert.match(problem!, /^more\.conf, line 2: "io_method" cannot be "io_uring" here: /);
  });

  it('are the same in the next data directory, for their owner only, and encrypted in transit', async () => {
    const secret = Buffer.from('a secret of the cluster');
    await put('server.key', 'a private key');
    const mine = path.join(await fs.realpath(temp.dir), 'mine.crt');
    await fs.writeFile(mine, 'a certificate that another program renews');
    await fs.symlink(mine, path.join(dir, 'server.crt'));
    const { files } = await namedFiles(dir, {}, temp.dir);
    const packed = await packFiles(secret, 'bundle', files);
    assert.equal(packed.includes('private'), false);
    await assert.rejects(unpackFiles(Buffer.from('another secret'), 'bundle', packed), {
      code: 'VOLUME_SEALED',
    });
    const next = temp.path('term-2');
    await fs.mkdir(next);
    await writeFiles(next, await unpackFiles(secret, 'bundle', packed), null, false);
    assert.equal(await fs.readFile(path.join(next, 'server.key'), 'utf8'), 'a private key');
    assert.equal((await fs.stat(path.join(next, 'server.key'))).mode & 0o777, 0o600);
    assert.equal(await fs.readlink(path.join(next, 'server.crt')), mine);
  });

  it('reject every client in place of rules that old backups have lost', async () => {
    await put('pg_hba.conf', 'include_if_exists closed.conf\nhost all all all trust\n');
    const content = await packFiles(Buffer.from('the lost secret'), NAMED_FILES, []);
    const context = { secret: Buffer.from('new'), install: { runAs: null }, log: { error: () => undefined } };
    await addBundle(context, dir, [{ name: NAMED_FILES, content }], NAMED_FILES);
    assert.match(await fs.readFile(path.join(dir, 'closed.conf'), 'utf8'), /^host all all all reject$/m);
  });
});
