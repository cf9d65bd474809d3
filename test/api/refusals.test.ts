/** What the API server refuses, on a directory that has a manifest and no daemons. */
import assert from 'node:assert/strict';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import os from 'node:os';
import type { FastifyInstance } from 'fastify';
import pino from 'pino';
import { RemoteBranches } from '../../src/api/client/branches.js';
import { idOf } from '../../src/api/project/objects.js';
import type { BranchObject, EndpointObject, ProjectObject } from '../../src/api/schemas.js';
import type { Shape } from '../../src/api/server/nulls.js';
import { serveApi, type ServeOptions } from '../../src/api/server/serve.js';
import type { ApiKeys } from '../../src/api/store/keys.js';
import { updateRegistry } from '../../src/cluster/branches/registry/registry.js';
import { clusterLayout } from '../../src/cluster/directory/layout.js';
import { Manifest } from '../../src/cluster/records/manifest.js';
import { ClusterManager } from '../../src/cluster/manager/manager.js';
import { freePort } from '../../src/cluster/ports.js';
import { useDirectory } from '../helpers/fixture.js';
import { withApiKeys } from '../helpers/api-keys.js';

const PROJECT = '/projects/:project_id';
const BRANCH = `${PROJECT}/branches/:branch_id`;
/** The routes that a restricted key may use for main: they only read, or make a copy. */
const OPEN = [
  'GET /openapi.json',
  'GET /users/me/organizations',
  'GET /projects',
  'GET /projects/shared',
  `GET ${PROJECT}`,
  `GET ${PROJECT}/operations`,
  `GET ${PROJECT}/operations/:operation_id`,
  `GET ${PROJECT}/endpoints`,
  `GET ${PROJECT}/branches`,
  `GET ${PROJECT}/branches/count`,
  `POST ${PROJECT}/branches`,
  `GET ${BRANCH}`,
  `GET ${BRANCH}/schema`,
  `GET ${BRANCH}/compare_schema`,
];
const BODIES: Record<string, object> = {
  [`PATCH ${BRANCH}`]: { branch: { name: 'other', protected: false } },
  [`POST ${BRANCH}/restore`]: { source_branch_id: 'br-main-0-0' },
  [`POST ${BRANCH}/roles`]: { role: { name: 'app' } },
  [`POST ${BRANCH}/databases`]: { database: { name: 'shop', owner_name: 'app' } },
};
const RATE = 150;

/** For each field of a schema, at any depth: its path, and `base` with `value` in that field. */
function withEachField({ properties = {}, items }: Shape, base: object, value: unknown): [string, object][] {
  if (items) return withEachField(items, { type: 'read_write' }, value).map(([at, item]) => [at, [item]]);
  return Object.entries(properties).flatMap(([name, shape]): [string, object][] => [
    [name, { ...base, [name]: value }],
    ...withEachField(shape, (base as Record<string, object>)[name] ?? {}, value).map(
      ([at, inner]): [string, object] => [`${name}.${at}`, { ...base, [name]: inner }],
    ),
  ]);
}

describe('the API server', function () {
  this.timeout(60_000);
  const temp = useDirectory();
  let options: ServeOptions;
  let app: FastifyInstance;
  let url: string;
  let stop: () => Promise<void>;
  const routes: string[] = [];
  const bodySchemas = new Map<string, Shape>();
  /** While it is set, it gets the validated body of each request, whose route then does nothing. */
  let intercept: ((body: unknown) => void) | null = null;
  const branches = new Map<string, { id: string; label: string }>();
  let addresses = 0;

  const newKey = (wanted: Parameters<ApiKeys['create']>[1] = {}): { key: string; name: string } =>
    withApiKeys(temp.dir, (keys) => keys.create(`key${keys.list().length}`, wanted));

  /** Each request comes from an address of its own, unless one is given: refusals are counted by address. */
  async function ask(
    route: string,
    key: string | null,
    { name = 'main', body = BODIES[route], from = '' } = {},
  ) {
    const [method, pattern] = route.split(' ') as ['GET', string];
    const { id, label } = branches.get(name)!;
    const values: Record<string, string> = { project_id: 'aurora', branch_id: id, endpoint_id: label };
    const response = await app.inject({
      method,
      url: `/api/v2${pattern.replace(/:(\w+)/g, (_, part: string) => values[part] ?? 'x')}?branch_id=${id}`,
      headers: key === null ? {} : { authorization: `Bearer ${key}` },
      remoteAddress: from || `127.1.${++addresses >> 8}.${addresses & 255}`,
      body,
    });
    const json = response.json<Record<string, unknown>>();
    return { said: `${response.statusCode} ${String(json['code'] ?? '')}`.trim(), json, response };
  }

  before(async () => {
    const layout = clusterLayout(temp.dir);
    mkdirSync(layout.run);
    writeFileSync(layout.secret, 'a'.repeat(64), { mode: 0o600 });
    const createdAt = new Date().toISOString();
    const volume = {
      volumeId: 'vol',
      systemId: '1',
      superuser: 'me',
      pgBindir: null,
      runAs: null,
      createdAt,
    };
    Manifest.create(
      layout,
      { ...volume, copies: 1, writeQuorum: 1, readQuorum: 1, socketDir: temp.path('sockets') },
      [{ id: '1', host: '127.0.0.1', port: await freePort(), dir: temp.path('node') }],
      { name: 'compute1', role: 'primary', port: await freePort(), dir: temp.path('compute') },
    );
    const origin = { lsn: '0/1000000', committedAt: null, createdAt, state: 'ready' } as const;
    updateRegistry(temp.dir, (registry) => {
      registry.add({ ...origin, parentId: 'vol', volumeId: 'v2' }, { name: 'next' });
      registry.replace('main', 'v2', { aside: 'kept', reason: 'restore' });
      registry.replace('main', 'vol', { aside: 'kept-again', reason: 'undo-restore' });
      registry.changeBranch('v2', { name: 'kept' });
      registry.changeBranch('vol', { settingsFrom: undefined });
      const ofMain = { ...origin, parentId: 'vol' };
      registry.add({ ...ofMain, volumeId: 'v1' }, { name: 'staging', isProtected: true });
      registry.add({ ...ofMain, volumeId: 'v3' }, { name: 'dev' });
      registry.add({ ...ofMain, volumeId: 'v4', hasMask: true }, { name: 'masked', initSqlDigest: 'digest' });
    });
    for (const one of await new ClusterManager(temp.dir).branches.entries())
      branches.set(one.name, { id: idOf(one), label: one.label });

    const onCreated = (message: unknown): void => {
      ({ fastify: app } = message as { fastify: FastifyInstance });
      app.addHook('onRoute', (route) => {
        routes.push(`${String(route.method)} ${route.url.replace('/api/v2', '')}`);
        if (route.schema?.body) bodySchemas.set(routes.at(-1)!, route.schema.body);
      });
      app.addHook('preHandler', async ({ body }, reply) => {
        intercept?.(body);
        return intercept ? reply.code(202).send({ code: '', message: '', request_id: '' }) : undefined;
      });
    };
    subscribe('fastify.initialization', onCreated);
    const listen = { host: '127.0.0.1', port: await freePort() };
    const log = pino({ level: 'silent' });
    options = {
      root: temp.dir,
      listen,
      tls: null,
      gateway: null,
      projectId: 'aurora',
      branchesMax: 4,
      rate: RATE,
      log,
    };
    await new Promise<void>((started, failed) => {
      const served = serveApi(options, (api) => {
        ({ url } = api);
        started();
        return new Promise<void>((resolve) => (stop = () => (resolve(), served)));
      });
      served.catch(failed);
    }).finally(() => unsubscribe('fastify.initialization', onCreated));
  });
  after(() => stop?.());

  it('refuses a missing, wrong, revoked or expired key on every route, and on unknown paths', async () => {
    const revoked = newKey();
    assert.equal((await ask('GET /projects', revoked.key)).said, '200');
    withApiKeys(temp.dir, (keys) => keys.revoke(revoked.name));
    const expired = newKey({ expiresAt: new Date(Date.now() - 1) });
    assert.ok(routes.length > 25, 'the routes are found');
    for (const route of [...routes, 'GET /nothing'])
      for (const key of [null, 'wrong', revoked.key, expired.key])
        assert.equal((await ask(route, key)).said, '401 API_UNAUTHORIZED', route);
  });

  it('bars a restricted key from main, kept states and protected branches, on all routes but a known few', async () => {
    const { key } = newKey({ isRestricted: true });
    assert.deepEqual(
      OPEN.filter((route) => !routes.includes(route)),
      [],
    );
    for (const route of routes.filter((one) => !OPEN.includes(one)))
      for (const name of ['main', 'kept', 'staging'])
        assert.equal((await ask(route, key, { name })).said, '403 API_FORBIDDEN', `${route} for ${name}`);
    assert.deepEqual((await ask(`GET ${PROJECT}/endpoints`, key)).json, { endpoints: [] });
    assert.equal((await ask(`GET ${BRANCH}/endpoints`, key, { name: 'dev' })).said, '200');
    assert.equal((await ask(`GET ${PROJECT}/connection_uri`, newKey().key)).said, '200');
  });

  it('gives a restricted key no other way to them', async () => {
    const { key } = newKey({ isRestricted: true });
    const create = `POST ${PROJECT}/branches`;
    const source = { source_branch_id: 'br-main-0-0' };
    const cases: [string, string, object, string?][] = [
      [create, 'dev', { branch: { name: 'main' }, aurora: { if_not_exists: true } }],
      [create, 'dev', { branch: { name: 'staging' }, aurora: { if_not_exists: true } }],
      [create, 'dev', { branch: { protected: true } }],
      [create, 'dev', { aurora: { init_sql: 'select 1' } }],
      [create, 'dev', { aurora: { password: 'known' } }],
      [create, 'dev', { aurora: { port: 5432 } }],
      [create, 'dev', { aurora: { allowed_destinations: ['all'] } }],
      [`PATCH ${BRANCH}`, 'dev', { branch: {}, aurora: { allowed_destinations: ['all'] } }],
      [`PATCH ${BRANCH}`, 'dev', { branch: { protected: true } }],
      [`PATCH ${BRANCH}`, 'dev', { branch: { name: 'main' } }, '409 BRANCH_EXISTS'],
      [`PATCH ${BRANCH}`, 'dev', { branch: { name: 'kept' } }, '409 BRANCH_EXISTS'],
      [`POST ${BRANCH}/restore`, 'dev', { ...source, aurora: { init_sql: 'select 1' } }],
      [`POST ${BRANCH}/restore`, 'masked', { source_branch_id: branches.get('dev')!.id }],
    ];
    for (const [route, name, body, expected = '403 API_FORBIDDEN'] of cases)
      assert.equal((await ask(route, key, { name, body })).said, expected, JSON.stringify(body));
  });

  it('says what is not supported, and what is wrong with a request', async () => {
    const { key } = newKey();
    const create = `POST ${PROJECT}/branches`;
    const cases: [string, object | undefined, string, RegExp][] = [
      ['POST /projects', {}, '501 API_NOT_SUPPORTED', /^POST \/api\/v2\/projects is not supported$/],
      [create, { branch: { masking: true } }, '501 API_NOT_SUPPORTED', /^body\.branch\.masking is/],
      [create, { branch: { init_source: 'schema-only' } }, '501 API_NOT_SUPPORTED', /schema-only/],
      [create, { endpoints: [{ type: 'read_only' }] }, '501 API_NOT_SUPPORTED', /read_write/],
      [create, { branch: { parent_lsn: 'x' } }, '400 USAGE_API_REQUEST', /body\.branch\.parent_lsn/],
      [create, { branch: { name: 'a\nb' } }, '400 USAGE_API_REQUEST', /body\.branch\.name/],
      [create, { branch: { expires_at: '2001-01-01T00:00:00Z' } }, '400 USAGE_API_REQUEST', /future/],
      [create, { branch: { parent_id: 'br-a-b-c' } }, '404 BRANCH_UNKNOWN', /br-a-b-c/],
      [create, { aurora: { init_sql: 'x'.repeat(13 * 2 ** 20) } }, '413 API_TOO_LARGE', /too large/],
      [create, Array.from({ length: 10_001 }, () => 0), '413 API_TOO_LARGE', /more than 10000 values/],
      [create, { ['x'.repeat(2 ** 20)]: 1 }, '501 API_NOT_SUPPORTED', /^body\.x{50,60}\.\.\.x{60} is/],
      [create, undefined, '409 API_TOO_MANY_BRANCHES', /limit of 4/],
      ['GET /projects/p/branches/b/buckets', undefined, '404 API_NOT_FOUND', /"buckets" is not available/],
      ['POST /projects/p/branches/b/buckets', {}, '501 API_NOT_SUPPORTED', /is not supported/],
      ['GET /projects/other', undefined, '404 API_NOT_FOUND', /project "other"/],
    ];
    for (const [route, body, expected, message] of cases) {
      const { said, json } = await ask(route, key, { body });
      assert.equal(said, expected, String(json['message']));
      assert.match(String(json['message']), message);
    }
  });

  /** Returns the body as the route would get it, or the refusal. */
  async function validated(route: string, key: string, body: object): Promise<unknown> {
    let seen: unknown;
    intercept = (got) => (seen = got);
    const { said } = await ask(route, key, { body }).finally(() => (intercept = null));
    return seen ?? said;
  }

  it('takes null in any field of any body for an absent field, but for the removal of an expiry', async () => {
    const checked: string[] = [];
    for (const [route, schema] of bodySchemas) {
      const { key } = newKey();
      const bodies = (value: unknown) => withEachField(schema, BODIES[route] ?? {}, value);
      for (const [i, [field, body]] of bodies(null).entries()) {
        const isMeant = route === `PATCH ${BRANCH}` && field === 'branch.expires_at';
        const expected = isMeant ? body : await validated(route, key, bodies(undefined)[i]![1]);
        assert.deepEqual(await validated(route, key, body), expected, `${route}: ${field}`);
        checked.push(field);
      }
    }
    for (const field of ['aurora.init_sql', 'aurora.password', 'branch.protected', 'endpoints.type'])
      assert.ok(checked.includes(field), field);
  });

  it('refuses null in a list, and accepts numbers and truth values as text', async () => {
    const { key } = newKey();
    const create = `POST ${PROJECT}/branches`;
    for (const body of [
      { aurora: { init_sql: [null] } },
      { branch: { protected: [null] } },
      { endpoints: [null] },
    ])
      assert.equal(await validated(create, key, body), '400 USAGE_API_REQUEST');
    assert.deepEqual(
      await validated(create, key, { branch: { name: 42, protected: 'true' }, aurora: { port: '5433' } }),
      { branch: { name: '42', protected: true }, aurora: { port: 5433 } },
    );
  });

  it('limits the rate of each key, and of refusals from each address, apart from each other', async () => {
    const route = 'GET /users/me/organizations';
    const from = '127.2.0.1';
    const { key } = newKey();
    for (const [sent, allowed, usual] of [
      [null, 60, '401 API_UNAUTHORIZED'],
      [key, RATE, '200'],
    ] as const) {
      for (let i = 0; i < allowed; i++) assert.equal((await ask(route, sent, { from })).said, usual);
      const { said, response } = await ask(route, sent, { from });
      assert.equal(said, '429 API_RATE_LIMIT');
      assert.ok(Number(response.headers['retry-after']) > 0);
    }
    assert.equal((await ask(route, newKey().key, { from })).said, '200');
  });

  it("gives the fields that Neon's types require, also while no daemon runs", async () => {
    const { key } = newKey();
    const get = async (place: string) => (await ask(`GET ${place}`, key)).json;
    const { branch, annotation } = (await get(BRANCH)) as { branch: BranchObject; annotation: unknown };
    assert.deepEqual(annotation, { object: { type: 'branch', id: 'br-main-0-0' }, value: {} });
    const { endpoint } = (await get(`${PROJECT}/endpoints/:endpoint_id`)) as { endpoint: EndpointObject };
    const origin = { provisioner: 'openaurora', creation_source: 'aurora', proxy_host: endpoint.host };
    const processors = os.availableParallelism();
    const size = { autoscaling_limit_min_cu: processors, autoscaling_limit_max_cu: processors };
    assert.deepEqual(endpoint, { ...endpoint, ...origin, ...size, pooler_mode: 'transaction' });
    const { project } = (await get(PROJECT)) as { project: ProjectObject };
    const period = { consumption_period_start: branch.created_at, consumption_period_end: branch.created_at };
    const zeros = `branch_logical_size_limit branch_logical_size_limit_bytes active_time active_time_seconds
      compute_time_seconds cpu_used_sec data_storage_bytes_hour data_transfer_bytes written_data_bytes`.split(
      /\s+/,
    );
    const figures = Object.fromEntries(zeros.map((name) => [name, 0]));
    assert.deepEqual(project, { ...project, ...origin, ...period, ...figures, owner_id: 'me' });
    assert.deepEqual((await get('/projects'))['projects'], [project]);
    assert.deepEqual(await get('/projects/shared'), { projects: [] });
    assert.deepEqual(await get(`${PROJECT}/branches/count`), { count: 5 });
  });

  it('describes every route in OpenAPI', async () => {
    const { json } = await ask('GET /openapi.json', newKey().key);
    const described = Object.entries(json['paths'] as Record<string, object>).flatMap(([place, methods]) =>
      Object.keys(methods).map(
        (method) => `${method.toUpperCase()} ${place.replace('/api/v2', '').replace(/\{(\w+)\}/g, ':$1')}`,
      ),
    );
    assert.deepEqual(described.sort(), routes.toSorted());
  });

  it('stores only the hashes of keys, for their owner alone', () => {
    const { key, name } = newKey();
    const file = temp.path('api.db');
    assert.equal(statSync(file).mode & 0o777, 0o600);
    assert.ok(!readFileSync(file, 'latin1').includes(key.slice(-32)));
    assert.throws(() => withApiKeys(temp.dir, (keys) => keys.create(name)), { code: 'API_KEY_EXISTS' });
    assert.throws(() => withApiKeys(temp.dir, (keys) => keys.revoke('none')), { code: 'API_KEY_UNKNOWN' });
  });

  it('needs TLS beyond loopback, as its client does, and runs once for a directory', async () => {
    const never = (): Promise<never> => assert.fail('it serves');
    const listen = { host: '0.0.0.0', port: options.listen.port };
    await assert.rejects(serveApi({ ...options, listen }, never), { code: 'USAGE_TLS_REQUIRED' });
    await assert.rejects(serveApi(options, never), { code: 'CLUSTER_BUSY' });
    assert.throws(() => new RemoteBranches({ url: 'http://db.invalid', key: 'k' }), {
      code: 'USAGE_TLS_REQUIRED',
    });
    await assert.rejects(new RemoteBranches({ url, key: 'k' }).list(), { code: 'API_UNAUTHORIZED' });
  });
});
