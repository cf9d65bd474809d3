/**
 * Backup destinations: a directory and an S3 server behave alike, even when the server is busy, truncates
 * responses, does not respond, is full, or has a skewed clock. The vendor's own client shows that the test
 * server is correct.
 */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import { GetObjectCommand, ListObjectsV2Command, PutObjectCommand, S3Client } from '@aws-sdk/client-s3';
import { s3Access } from '../../src/archive/stores/s3/credentials.js';
import { openStore, storePlace } from '../../src/archive/stores/open.js';
import { bucketAddress } from '../../src/archive/stores/s3/s3.js';
import { below, listAll, type ObjectStore } from '../../src/archive/stores/object-store.js';
import { CertificateAuthority } from '../../src/cluster/tls/certificates.js';
import { isDbError } from '../../src/base/errors.js';
import { S3Server } from '../helpers/s3-server.js';
import { useDirectory } from '../helpers/fixture.js';

const RETRIES = { attempts: 4, firstMs: 5, longestMs: 20 };
const failsWith = (code: string) => (err: unknown) => isDbError(err, code);

describe('with backup destinations,', () => {
  const temp = useDirectory();
  let server: S3Server;

  before(async () => {
    server = await S3Server.start();
  });
  afterEach(() => {
    Object.assign(server, { faults: [], clockMs: 0, pageKeys: 1000, conditions: true, locked: false });
  });
  after(() => server?.close());

  const s3 = (prefix: string, timeoutMs = 5000): ObjectStore =>
    openStore(
      { url: `s3://${server.bucket}/${prefix}`, access: server.access },
      { retries: RETRIES, timeoutMs },
    );

  for (const kind of ['a folder', 'S3'])
    it(`${kind} stores, returns, lists and removes objects`, async () => {
      server.pageKeys = 2;
      const store = kind === 'S3' ? s3('team a/all') : openStore({ url: `file://${temp.dir}`, access: null });
      assert.deepEqual(await listAll(store, ''), []);
      for (const name of ['b/2', 'a/1', 'a-b', 'b/10', 'c'])
        assert.equal(await store.put(name, Buffer.from(`<${name}>`)), true);
      const names = async (prefix: string, after?: string): Promise<string[]> =>
        (await listAll(store, prefix, after)).map(({ name }) => name);
      assert.deepEqual(await names(''), ['a-b', 'a/1', 'b/10', 'b/2', 'c']);
      assert.deepEqual(await names('b/'), ['b/10', 'b/2']);
      assert.deepEqual(await names('', 'a/1'), ['b/10', 'b/2', 'c']);
      assert.deepEqual(await names('b/', 'b/10'), ['b/2']);
      assert.equal(await store.put('c', Buffer.from('other'), { ifAbsent: true }), false);
      assert.equal(String(await store.get('c')), '<c>');
      await store.put('c', Buffer.from('other'));
      assert.equal((await store.head('c'))?.bytes, 5);
      await store.delete('c');
      await store.delete('c');
      assert.equal(await store.head('c'), null);
      await assert.rejects(store.get('c'), failsWith('BACKUP_NO_OBJECT'));
      const inner = below(store, 'b');
      assert.deepEqual(
        (await listAll(inner, '')).map(({ name }) => name),
        ['10', '2'],
      );
      assert.equal(String(await inner.get('2')), '<b/2>');
      await assert.rejects(store.get('../x'), failsWith('BACKUP_BAD_NAME'));
    });

  it('the test server also works with the vendor’s own client', async () => {
    const { accessKeyId, secretAccessKey, region, endpoint } = server.access;
    const client = new S3Client({
      endpoint: endpoint!,
      region,
      credentials: { accessKeyId, secretAccessKey },
      forcePathStyle: true,
      requestChecksumCalculation: 'WHEN_REQUIRED',
      responseChecksumValidation: 'WHEN_REQUIRED',
    });
    const Bucket = server.bucket;
    const Key = 'vendor/two words+é';
    await client.send(new PutObjectCommand({ Bucket, Key, Body: 'hello' }));
    const got = await client.send(new GetObjectCommand({ Bucket, Key, Range: 'bytes=1-2' }));
    assert.equal(await got.Body!.transformToString(), 'el');
    const list = await client.send(new ListObjectsV2Command({ Bucket, Prefix: 'vendor/' }));
    assert.deepEqual(
      list.Contents?.map((entry) => entry.Key),
      [Key],
    );
    const again = client.send(new PutObjectCommand({ Bucket, Key, Body: 'other', IfNoneMatch: '*' }));
    await assert.rejects(again, { name: 'PreconditionFailed' });
    client.destroy();
  });

  it('a request is retried when the server is busy or down, or truncates its response', async () => {
    const store = s3('faults');
    const body = Buffer.alloc(100_000, 'x');
    for (const kind of ['busy', 'away', 'cut'] as const) {
      server.faults = [{ kind, times: 2 }];
      await store.put(kind, body);
      server.faults = [{ kind, times: 2 }];
      assert.deepEqual(await store.get(kind), body);
    }
    server.faults = [{ kind: 'busy' }];
    await assert.rejects(store.put('no', body), failsWith('BACKUP_STORE_AWAY'));
    server.faults = [{ kind: 'full' }];
    await assert.rejects(store.put('no', body), failsWith('BACKUP_STORE_FULL'));
  });

  it('an object whose answer was lost is not written twice', async () => {
    server.faults = [{ kind: 'late', times: 1 }];
    const store = s3('late', 300);
    assert.equal(await store.put('one', Buffer.from('1'), { ifAbsent: true }), false);
    assert.equal(String(await store.get('one')), '1');
  });

  it('a server with a skewed clock gets requests signed with its time', async () => {
    server.clockMs = 40 * 60_000;
    const store = s3('clock');
    await store.put('one', Buffer.from('1'));
    assert.equal(String(await store.get('one')), '1');
    for (const minutes of [0, -20, 0]) {
      server.clockMs = minutes * 60_000;
      assert.equal((await store.head('one'))?.bytes, 1);
    }
  });

  it('a bucket with Object Lock accepts objects', async () => {
    server.locked = true;
    assert.equal(await s3('locked').put('one', Buffer.alloc(2_500_000, 'abc')), true);
  });

  it('an upload is sent again if it was altered in transit or conflicted with another', async () => {
    for (const [status, code] of [
      [400, 'XAmzContentSHA256Mismatch'],
      [409, 'ConditionalRequestConflict'],
    ] as const) {
      server.faults = [{ kind: 'answer', answer: [status, `<Error><Code>${code}</Code></Error>`], times: 1 }];
      assert.equal(await s3('again').put(code, Buffer.from('1'), { ifAbsent: true }), true);
    }
  });

  it('an incomplete listing is an error', async () => {
    const more = '<ListBucketResult><IsTruncated>true</IsTruncated>';
    for (const body of [
      `${more}</ListBucketResult>`,
      `${more}<NextContinuationToken>always</NextContinuationToken></ListBucketResult>`,
      '<ListBucketResult><Contents>',
      '<html>Sign in</html>',
      '',
    ]) {
      server.faults = [{ kind: 'answer', answer: [200, body] }];
      await assert.rejects(listAll(s3('short'), ''), failsWith('BACKUP_STORE_AWAY'), body);
    }
  });

  it('a server with a private CA is trusted through AWS_CA_BUNDLE, and not otherwise', async () => {
    const authority = await CertificateAuthority.create(temp.path('tls'), 'test');
    const { caFile, certFile } = await authority.issue('node:1', ['127.0.0.1']);
    const secure = await S3Server.start('backups', await fs.readFile(certFile, 'utf8'));
    const put = async (AWS_CA_BUNDLE: string): Promise<boolean> => {
      const place = storePlace('s3://backups', { ...secure.environment, HOME: temp.dir, AWS_CA_BUNDLE });
      return openStore(place, { retries: RETRIES }).put('one', Buffer.from('1'));
    };
    try {
      assert.equal(await put(caFile), true);
      await assert.rejects(put(''), { hint: /AWS_CA_BUNDLE/ });
      await assert.rejects(put(temp.path('none')), failsWith('USAGE_BACKUP_AUTHORITY'));
    } finally {
      await secure.close();
    }
  });

  it('regions have the domains that the vendor’s client knows', () => {
    const { endpointProvider } = new S3Client({
      region: 'none',
      credentials: { accessKeyId: 'A', secretAccessKey: 'B' },
    }).config;
    const regions =
      'eu-west-1 us-gov-west-1 cn-north-1 eusc-de-east-1 us-iso-east-1 us-isob-east-1 us-isof-south-1 eu-isoe-west-1';
    for (const region of regions.split(' '))
      for (const Bucket of ['shop', 'my.shop'])
        assert.equal(
          new URL(bucketAddress(Bucket, { region, endpoint: null })).href,
          endpointProvider({ Region: region, Bucket }).url.href,
        );
  });

  it('a server without conditional writes gets unconditional ones', async () => {
    server.conditions = false;
    const store = s3('plain');
    assert.equal(await store.put('one', Buffer.from('1'), { ifAbsent: true }), true);
    assert.equal(await store.put('one', Buffer.from('1'), { ifAbsent: true }), true);
  });

  it('wrong credentials and buckets fail at once', async () => {
    const place = { url: `s3://${server.bucket}/x`, access: { ...server.access, secretAccessKey: 'wrong' } };
    const asked = server.requests.length;
    await assert.rejects(openStore(place).get('one'), failsWith('BACKUP_STORE_DENIED'));
    await assert.rejects(
      openStore({ url: 's3://elsewhere/x', access: server.access }).get('one'),
      failsWith('BACKUP_STORE_REFUSED'),
    );
    assert.equal(server.requests.length - asked, 2);
  });

  it('a missing directory is not created, since it may be an unmounted disk', async () => {
    const store = openStore({ url: `file://${temp.dir}/none`, access: null });
    await assert.rejects(store.put('one', Buffer.from('1')), failsWith('BACKUP_STORE_AWAY'));
  });

  it('a directory that is moved away during a write is not created again', async () => {
    const root = await fs.mkdtemp(temp.path('moved-'));
    const store = openStore({ url: `file://${root}`, access: null });
    // The last step before the directories are made.
    store.head = () => fs.rename(root, `${root}.away`).then(() => null);
    const put = store.put('a/b/one', Buffer.from('1'), { ifAbsent: true });
    await assert.rejects(put, failsWith('BACKUP_STORE_AWAY'));
    await assert.rejects(fs.stat(root), { code: 'ENOENT' });
  });

  it('invalid URLs are refused', () => {
    for (const url of [
      's3://',
      's3://b',
      'file://x/y',
      'file:///',
      'file:///nas#2/db',
      'file:///nas?2/db',
      'file:///nas\\2',
      '/tmp/x',
      'https://host/x',
      's3://bucket/../x',
    ])
      assert.throws(() => storePlace(url, server.environment), failsWith('USAGE_BACKUP_URL'), url);
  });

  it('a directory is shown by a URL that leads to it, and a stored URL keeps its directory', () => {
    assert.equal(openStore(storePlace('file:///nas%232/100%25')).url, 'file:///nas%232/100%25');
    assert.equal(openStore({ url: 'file:///nas#2/db', access: null }).url, 'file:///nas');
  });

  it('credentials come from the environment, or from the shared files', async () => {
    const file = temp.path('credentials');
    const config = temp.path('config');
    await fs.writeFile(
      file,
      '[default] # mine\n  aws_access_key_id = A # old\n  aws_secret_access_key=B ; new\n [other]\naws_access_key_id = C\naws_secret_access_key = D\naws_session_token = E\n',
    );
    await fs.writeFile(
      config,
      '[default]\nregion = eu-west-1\n[profile other]\nregion=eu-north-1\nendpoint_url = https://s3.example.org/\ns3 =\n  region = none\n',
    );
    const files = { AWS_SHARED_CREDENTIALS_FILE: file, AWS_CONFIG_FILE: config };
    const plain = {
      accessKeyId: 'A',
      secretAccessKey: 'B',
      sessionToken: null,
      region: 'eu-west-1',
      endpoint: null,
    };
    assert.deepEqual(s3Access(files), plain);
    assert.deepEqual(s3Access({ ...files, AWS_PROFILE: 'other' }), {
      accessKeyId: 'C',
      secretAccessKey: 'D',
      sessionToken: 'E',
      region: 'eu-north-1',
      endpoint: 'https://s3.example.org',
    });
    const keys = { AWS_ACCESS_KEY_ID: 'X', AWS_SECRET_ACCESS_KEY: 'Y', AWS_REGION: 'r' };
    assert.deepEqual(s3Access({ ...files, ...keys }), {
      ...plain,
      accessKeyId: 'X',
      secretAccessKey: 'Y',
      region: 'r',
    });
    assert.throws(() => s3Access({ HOME: temp.path('nobody') }), failsWith('BACKUP_NO_CREDENTIALS'));
  });
});
