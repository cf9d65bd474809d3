/**
 * Temporary credentials for S3: they come from the source that the environment names, and are renewed before
 * they expire. Every source here is a server of this test, on loopback.
 */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import { createServer, type IncomingMessage, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import os from 'node:os';
import path from 'node:path';
import { HostKeys, s3Access } from '../../src/archive/stores/s3/credentials.js';
import { openStore, storePlace } from '../../src/archive/stores/open.js';
import type { ObjectStore } from '../../src/archive/stores/object-store.js';
import { isDbError } from '../../src/base/errors.js';
import { S3Server } from '../helpers/s3-server.js';

const RETRIES = { attempts: 3, firstMs: 5, longestMs: 20 };
const ROLE = '/latest/meta-data/iam/security-credentials/';
const LONG_MS = 3_600_000;
const failsWith = (code: string, words: RegExp) => (err: unknown) =>
  isDbError(err, code) && words.test(`${err.message} ${err.hint ?? ''}`);

type Answer = (request: IncomingMessage, body: string) => string | number;

describe('temporary S3 credentials', () => {
  let dir: string;
  let store: S3Server;
  let giver: Server;
  let base: string;
  let asked: string[] = [];
  /** Answers by method and path; all others are 404. */
  let answers: Record<string, Answer> = {};
  let given = 0;

  const keys = (): Record<string, string> => ({
    AccessKeyId: store.access.accessKeyId,
    SecretAccessKey: store.access.secretAccessKey,
    Token: `token ${++given}`,
    Expiration: new Date(Date.now() + LONG_MS).toISOString(),
  });
  /** An environment with nothing of this machine's. */
  const environment = (more: Record<string, string>): Record<string, string> => ({
    HOME: dir,
    PATH: process.env['PATH']!,
    AWS_REGION: store.access.region,
    AWS_ENDPOINT_URL_S3: store.access.endpoint!,
    ...more,
  });
  const opened = (env: Record<string, string>): ObjectStore =>
    openStore(storePlace(`s3://${store.bucket}/x`, env), { env, retries: RETRIES });
  const works = async (env: Record<string, string>): Promise<ObjectStore> => {
    const place = opened(env);
    await place.put('one', Buffer.from('1'));
    assert.equal(String(await place.get('one')), '1');
    return place;
  };
  const instance = (): Record<string, Answer> => ({
    'PUT /latest/api/token': ({ headers }) =>
      Number(headers['x-aws-ec2-metadata-token-ttl-seconds']) > 0 ? 'session' : 400,
    [`GET ${ROLE}`]: ({ headers }) => (headers['x-aws-ec2-metadata-token'] === 'session' ? 'backups' : 401),
    [`GET ${ROLE}backups`]: ({ headers }) =>
      headers['x-aws-ec2-metadata-token'] === 'session'
        ? JSON.stringify({ Code: 'Success', ...keys() })
        : 401,
  });

  before(async () => {
    dir = await fs.mkdtemp(path.join(os.tmpdir(), 'oa-keys-'));
    store = await S3Server.start();
    giver = createServer((request, response) => {
      const parts: Buffer[] = [];
      request.on('data', (part: Buffer) => parts.push(part));
      request.on('end', () => {
        const what = `${request.method} ${request.url}`;
        asked.push(what);
        const answer = answers[what]?.(request, Buffer.concat(parts).toString()) ?? 404;
        if (typeof answer === 'string') response.end(answer);
        else
          response.writeHead(answer, answer === 302 ? { location: `${base}/other` } : {}).end('secret words');
      });
    });
    await new Promise<void>((resolve) => giver.listen(0, '127.0.0.1', resolve));
    base = `http://127.0.0.1:${(giver.address() as AddressInfo).port}`;
  });
  beforeEach(() => {
    [asked, answers, given] = [[], {}, 0];
    store.endedTokens.clear();
  });
  after(async () => {
    giver?.closeAllConnections();
    await new Promise((resolve) => giver?.close(resolve));
    await store?.close();
    await fs.rm(dir, { recursive: true, force: true });
  });

  it("come from an instance's metadata by IMDSv2, once for many requests", async () => {
    answers = instance();
    const env = environment({ AWS_EC2_METADATA_SERVICE_ENDPOINT: `${base}/` });
    await works(env);
    assert.deepEqual(asked, ['PUT /latest/api/token', `GET ${ROLE}`, `GET ${ROLE}backups`]);
    assert.equal(
      JSON.stringify(storePlace('s3://bucket/x', env)).includes(store.access.secretAccessKey),
      false,
    );
  });

  it('are renewed before they expire, by one request, and stay in use while the source fails', async () => {
    answers = instance();
    let now = Date.now();
    const host = new HostKeys(environment({ AWS_EC2_METADATA_SERVICE_ENDPOINT: base }), () => now);
    const [first, same] = await Promise.all([host.get(), host.get()]);
    assert.equal(first, same);
    now = first.endsAt - 6 * 60_000;
    assert.equal(await host.get(), first);
    assert.equal(given, 1);
    const giving = answers;
    answers = {};
    now = first.endsAt - 4 * 60_000;
    assert.equal(await host.get(), first, 'the source fails');
    answers = giving;
    now += 11_000;
    assert.equal((await host.get()).sessionToken, 'token 2');
    answers = {};
    now += 2 * LONG_MS;
    await assert.rejects(host.get(), failsWith('BACKUP_NO_CREDENTIALS', /HTTP 404/));
  });

  it('are fetched again when the store reports them as expired', async () => {
    answers = instance();
    const place = await works(environment({ AWS_EC2_METADATA_SERVICE_ENDPOINT: base }));
    store.endedTokens.add('token 1');
    assert.equal(String(await place.get('one')), '1');
    assert.equal(given, 2);
  });

  it("come from a container's agent, with a token that is read again from its file", async () => {
    const file = path.join(dir, 'token');
    await fs.writeFile(file, 'first\n');
    let wanted = 'first';
    answers = {
      'GET /keys?x=1': ({ headers }) => (headers.authorization === wanted ? JSON.stringify(keys()) : 403),
    };
    const url = { AWS_CONTAINER_CREDENTIALS_FULL_URI: `${base}/keys?x=1` };
    const place = await works(environment({ ...url, AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: file }));
    await fs.writeFile(file, (wanted = 'second'));
    store.endedTokens.add('token 1');
    await place.get('one');
    await works(environment({ ...url, AWS_CONTAINER_AUTHORIZATION_TOKEN: 'second' }));
    const wrong = opened(environment({ ...url, AWS_CONTAINER_AUTHORIZATION_TOKEN: 'first' }));
    await assert.rejects(wrong.get('one'), failsWith('BACKUP_NO_CREDENTIALS', /^(?!.*secret).*HTTP 403/));
  });

  it("come from the profile's credential_process, whose failure is reported", async () => {
    const config = path.join(dir, 'config');
    const { Token: SessionToken, ...others } = keys();
    await fs.writeFile(path.join(dir, 'keys.json'), JSON.stringify({ Version: 1, ...others, SessionToken }));
    await fs.writeFile(
      config,
      `[default]\ncredential_process = cat "${dir}/keys.json"\n[profile bad]\ncredential_process = echo sorry >&2; exit 3\n`,
    );
    await works(environment({ AWS_CONFIG_FILE: config }));
    const bad = opened(environment({ AWS_CONFIG_FILE: config, AWS_PROFILE: 'bad' }));
    await assert.rejects(bad.get('one'), failsWith('BACKUP_NO_CREDENTIALS', /exit code 3: sorry/));
  });

  it('are exchanged for a web identity at the named service only', async () => {
    const file = path.join(dir, 'identity');
    await fs.writeFile(file, 'who I am');
    answers = {
      'POST /': (_request, body) => {
        const form = new URLSearchParams(body);
        assert.deepEqual([form.get('RoleArn'), form.get('WebIdentityToken')], ['arn:role', 'who I am']);
        const { Token, ...others } = keys();
        const parts = Object.entries({ ...others, SessionToken: Token! });
        return `<R><Credentials>${parts.map(([tag, text]) => `<${tag}>${text}</${tag}>`).join('')}</Credentials></R>`;
      },
    };
    const env = environment({ AWS_WEB_IDENTITY_TOKEN_FILE: file, AWS_ROLE_ARN: 'arn:role' });
    assert.throws(() => s3Access(env), failsWith('BACKUP_NO_CREDENTIALS', /Set AWS_ENDPOINT_URL_STS/));
    await works({ ...env, AWS_ENDPOINT_URL_STS: base });
  });

  it('are not requested when the environment names no source, and the error says what to set', async () => {
    const off = { AWS_EC2_METADATA_SERVICE_ENDPOINT: base, AWS_EC2_METADATA_DISABLED: 'true' };
    for (const env of [{}, off] as Record<string, string>[]) {
      assert.throws(
        () => s3Access(environment(env)),
        failsWith('BACKUP_NO_CREDENTIALS', /AWS_EC2_METADATA_SERVICE_ENDPOINT/),
      );
      await assert.rejects(
        new HostKeys(environment(env)).get(),
        failsWith('BACKUP_NO_CREDENTIALS', /Start the storage nodes/),
      );
    }
    assert.deepEqual(asked, []);
  });

  it('are refused when the address or the answer is invalid, and a redirect is not followed', async () => {
    const variable = 'AWS_CONTAINER_CREDENTIALS_FULL_URI';
    assert.throws(
      () => s3Access(environment({ [variable]: 'keys' })),
      failsWith('BACKUP_NO_CREDENTIALS', /invalid address/),
    );
    for (const [answer, words] of [
      ['[]', /no valid S3 credentials/],
      ['null', /no valid S3 credentials/],
      ['<html>', /no valid S3 credentials/],
      [302, /redirect/],
    ] as const) {
      answers = { 'GET /keys': () => answer };
      const host = new HostKeys(environment({ [variable]: `${base}/keys` }));
      await assert.rejects(host.get(), failsWith('BACKUP_NO_CREDENTIALS', words), String(answer));
    }
    assert.equal(asked.includes('GET /other'), false);
  });
});
