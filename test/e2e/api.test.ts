/** The HTTP API with a real cluster: through our commands, the library, and plain requests. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readdirSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import pg from 'pg';
import { RemoteBranches } from '../../src/api/client/branches.js';
import type {
  BranchObject,
  ChangeResponse,
  CreateResponse,
  ListResponse,
  OperationObject,
  ProjectObject,
} from '../../src/api/schemas.js';
import { openApiDatabase } from '../../src/api/store/database.js';
import { Operations } from '../../src/api/store/operations.js';
import { INIT_SQL_BYTES_MAX } from '../../src/cluster/branches/init-sql/stored-script.js';
import { readRegistry, updateRegistry } from '../../src/cluster/branches/registry/registry.js';
import { whileChanging } from '../../src/cluster/directory/lock.js';
import { ClusterManager } from '../../src/cluster/manager/manager.js';
import { freePort } from '../../src/cluster/ports.js';
import { connectCluster } from '../../src/index.js';
import { aurora, mustRun } from '../commands/cli.js';
import { ApiServer } from '../helpers/api-server.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { THOROUGH, thorough } from '../helpers/thorough.js';
import { withApiKeys } from '../helpers/api-keys.js';

/** Git allows it, and it must stay text in shells, URLs, SQL and logs. */
const NAME = `fix/#1;$(id)'"%2F@é`;
const ODD = `a"b'; --/%`;

async function query(url: string, text: string): Promise<unknown[]> {
  const client = new pg.Client(url);
  await client.connect();
  try {
    return (await client.query({ text, rowMode: 'array' })).rows?.flat() ?? [];
  } finally {
    await client.end();
  }
}

describe('the HTTP API', function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  let server: ApiServer;
  let api: string;
  let full: string;
  let restricted: string;
  /** Of the branch NAME. */
  let url: string;
  let branch: string;

  const stored = () =>
    readRegistry(cluster.layout.root).stored.map((one) => ({
      ...one,
      name: one.branch?.name ?? one.volumeId,
    }));

  async function ask<T>(key: string, request: string, expected: number, body?: object): Promise<T> {
    const [method, place] = request.split(' ') as [string, string];
    const headers = { authorization: `Bearer ${key}`, connection: 'close' };
    const init = { method, headers, body: body && JSON.stringify(body) };
    const response = await fetch(`${api}/api/v2/projects/aurora${place}`, init);
    const text = await response.text();
    assert.equal(response.status, expected, `${request}: ${text}`);
    return JSON.parse(text) as T;
  }

  function command(...args: string[]): Promise<string> {
    const env = { AURORA_API_KEY: restricted };
    return mustRun(['branch', ...args, '--api', api], { env });
  }

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 1, password: 'of main' });
    const { root } = cluster.layout;
    await cluster.sql(`create role app login password 'of main'; alter database postgres owner to app;
      create role operator login in role pg_execute_server_program; create role deputy login in role operator;
      create foreign data wrapper w; create server s foreign data wrapper w;
      create user mapping for operator server s options (password 'of main');
      set role app; create table item (id int); insert into item values (1)`);
    full = withApiKeys(root, (keys) => keys.create('full').key);
    restricted = (await aurora(['api', 'key', 'create', 'ci', '--restricted', '-D', root])).stdout.trim();
    const port = await freePort();
    api = `http://127.0.0.1:${port}`;
    server = new ApiServer(root, ['--listen', `127.0.0.1:${port}`]);
    await server.start();
  });
  after(async () => {
    await server?.stop('SIGKILL');
    await cluster?.destroy();
  });

  it('creates a branch whose credentials do not open main, and shows its schema difference', async () => {
    ({ url } = JSON.parse(await command('create', NAME, '--json')) as { url: string });
    const again = await new RemoteBranches({ url: api, key: restricted }).create(NAME, { ifNotExists: true });
    assert.deepEqual([again.isNew, again.url], [false, url]);
    const { branches } = await ask<{ branches: { id: string }[] }>(
      restricted,
      'GET /branches?search=fix',
      200,
    );
    branch = `/branches/${branches[0]!.id}`;

    assert.deepEqual(await query(url, 'select current_user, id from item'), ['app', 1]);
    const ofMain = Object.assign(new URL(url), { port: String(cluster.port) }).href;
    await assert.rejects(query(ofMain, 'select'), { code: '28P01' });
    await assert.rejects(query(url.replace(/app:\w+/, 'app:of%20main'), 'select'), { code: '28P01' });

    await query(url, 'alter table item add price int');
    assert.match(await command('schema-diff', 'main', NAME), /^\+ +price integer$/m);
    const { sql } = await ask<{ sql: string }>(
      restricted,
      'GET /branches/br-main-0-0/schema?db_name=postgres',
      200,
    );
    assert.match(sql, /CREATE SERVER s[^]*CREATE TABLE public\.item/);
    assert.doesNotMatch(sql, /of main/);
  });

  it('sets the destinations that a branch may connect to', async () => {
    const remote = new RemoteBranches({ url: api, key: full });
    await remote.setDestinations(NAME, ['db.example.org:5432']);
    assert.match(await command('allow', NAME), /may connect to: db\.example\.org:5432$/m);
    await assert.rejects(remote.setDestinations(NAME, ['a b']), { code: 'USAGE_DESTINATION' });
    await remote.setDestinations(NAME, []);
    assert.equal((await remote.get(NAME)).allowedDestinations, undefined);
  });

  it('gives a restricted key no role with rights on the host', async () => {
    for (const role of [cluster.superuser, 'operator', 'deputy']) {
      await ask(restricted, `GET ${branch}/roles/${role}/reveal_password`, 403);
      await ask(restricted, `POST ${branch}/roles/${role}/reset_password`, 403);
      await ask(restricted, `GET /connection_uri?branch_id=${path.basename(branch)}&role_name=${role}`, 403);
    }
    await ask(full, `GET ${branch}/roles/operator/reveal_password`, 200);
    await ask(full, 'GET /branches/br-main-0-0/roles/app/reveal_password', 412);
  });

  it('manages roles and databases, whose names stay text', async () => {
    const created = await ask<{ role: { password: string } }>(restricted, `POST ${branch}/roles`, 201, {
      role: { name: ODD },
    });
    const database = { name: ODD, owner_name: ODD };
    await ask(restricted, `POST ${branch}/databases`, 201, { database });
    await ask(restricted, `POST ${branch}/databases`, 409, { database });
    const odd = encodeURIComponent(ODD);
    const { uri } = await ask<{ uri: string }>(
      restricted,
      `GET /connection_uri?branch_id=${path.basename(branch)}&role_name=${odd}`,
      200,
    );
    assert.ok(uri.includes(created.role.password));
    assert.deepEqual(
      await query(uri, 'select datname from pg_database where pg_get_userbyid(datdba) = current_user'),
      [ODD],
    );
    await ask(restricted, `POST ${branch}/roles/${odd}/reset_password`, 200);
    await assert.rejects(query(uri, 'select'), { code: '28P01' });
    await ask(restricted, `DELETE ${branch}/roles/${odd}`, 422);
    await ask(restricted, `DELETE ${branch}/databases/${odd}`, 200);
    await ask(restricted, `DELETE ${branch}/roles/${odd}`, 200);
    await ask(restricted, `GET ${branch}/roles/${odd}`, 404);
  });

  it('lists the database postgres and the superuser only while they are in use', async () => {
    const names = async (kind: 'roles' | 'databases'): Promise<string[]> =>
      (await ask<CreateResponse>(restricted, `GET ${branch}/${kind}`, 200))[kind].map(({ name }) => name);
    assert.deepEqual(
      [await names('databases'), await names('roles')],
      [['postgres'], ['app', 'deputy', 'operator']],
    );
    const database = { name: 'a=b;c/$d@e', owner_name: cluster.superuser };
    await ask(full, `POST ${branch}/databases`, 201, { database });
    assert.deepEqual(await names('databases'), [database.name, 'postgres']);
    assert.ok((await names('roles')).includes(cluster.superuser));
    await query(url, 'drop table item');
    assert.deepEqual(await names('databases'), [database.name]);
    await ask(restricted, `GET ${branch}/databases/postgres`, 200);

    const wanted = `branch_id=${path.basename(branch)}&role_name=app&database_name=${encodeURIComponent(database.name)}`;
    const { uri } = await ask<{ uri: string }>(restricted, `GET /connection_uri?${wanted}`, 200);
    assert.deepEqual(await query(uri, 'select current_database()'), [database.name]);
    const { stdout } = await promisify(execFile)('psql', [uri, '-XAtc', 'select current_database()']);
    assert.equal(stdout.trim(), database.name);
  });

  it('finds no URI and no schema for an unknown role or database, and reports the history window', async () => {
    for (const [place, expected] of [
      ['/connection_uri?role_name=none', 'ROLE_UNKNOWN'],
      ['/connection_uri?database_name=none', 'DATABASE_UNKNOWN'],
      [`/connection_uri?branch_id=${path.basename(branch)}&database_name=none`, 'DATABASE_UNKNOWN'],
      [`${branch}/schema?db_name=none`, 'DATABASE_UNKNOWN'],
      [`${branch}/compare_schema?db_name=none`, 'DATABASE_UNKNOWN'],
    ])
      assert.equal((await ask<{ code: string }>(full, `GET ${place}`, 404)).code, expected);
    const { message } = await ask<{ message: string }>(full, `GET ${branch}/schema?db_name=template0`, 422);
    assert.match(message, /error: FATAL: +database "template0" is not currently accepting connections/);
    await new ClusterManager(cluster.layout.root).storage.configureHistory({ timeMs: 7_200_000 });
    const { project } = await ask<{ project: ProjectObject }>(restricted, 'GET ', 200);
    assert.equal(project.history_retention_seconds, 7200);
  });

  it("withholds a branch's own password with the reason, and keeps its times over a rename and a restore", async () => {
    const body = {
      branch: { name: 'own', parent_id: null },
      endpoints: [{ type: 'read_write' }],
      aurora: { role: 'app' },
    };
    const {
      branch: made,
      aurora: { access },
    } = await ask<CreateResponse>(full, 'POST /branches', 201, body);
    const own = `/branches/${made.id}`;
    const { message } = await ask<{ message: string }>(
      restricted,
      `GET ${own}/roles/app/reveal_password`,
      403,
    );
    assert.match(message, /it has the branch's own password/);
    const { branch: renamed } = await ask<ChangeResponse>(full, `PATCH ${own}`, 200, {
      branch: { name: 'renamed' },
    });
    assert.ok(renamed.updated_at > made.updated_at);

    const [lsn] = await query(access.url, 'select pg_current_wal_flush_lsn()');
    const wanted = { source_branch_id: made.id, source_lsn: lsn, preserve_under_name: 'old' };
    const { branch: restored } = await ask<ChangeResponse>(full, `POST ${own}/restore`, 200, wanted);
    assert.deepEqual([restored.created_at, restored.last_reset_at], [made.created_at, restored.updated_at]);
    assert.ok(restored.updated_at > renamed.updated_at);
    const get = async (id: string): Promise<BranchObject> =>
      (await ask<{ branch: BranchObject }>(full, `GET /branches/${id}`, 200)).branch;
    const kept = await get(restored.parent_id!);
    assert.deepEqual([kept.name, kept.last_reset_at], ['old', undefined]);
    assert.equal((await get(made.id)).parent_id, made.parent_id);
    for (const { id } of [made, kept]) await ask(full, `DELETE /branches/${id}`, 200);
  });

  it('suspends an endpoint although a client has connected and sent nothing, and starts it', async () => {
    const silent = new pg.Client(url);
    silent.on('error', () => undefined); // sleep ends its session
    await silent.connect();
    const { endpoints } = await ask<CreateResponse>(restricted, `GET ${branch}/endpoints`, 200);
    for (const [verb, state] of [
      ['suspend', 'idle'],
      ['start', 'active'],
    ]) {
      const request = `POST /endpoints/${endpoints[0]!.id}/${verb}`;
      const { endpoint } = await ask<{ endpoint: { current_state: string } }>(restricted, request, 200);
      assert.equal(endpoint.current_state, state);
    }
  });

  it('keeps the URL over a reset (thorough: killed and repeated), but no password of a role that became privileged', async () => {
    const { role } = await ask<{ role: { password: string } }>(restricted, `POST ${branch}/roles`, 201, {
      role: { name: 'admin' },
    });
    await cluster.sql('create role admin login superuser');
    const hasReplacement = (): boolean =>
      stored().some(({ name, state }) => /_new_/.test(name) && state === 'ready');
    await Promise.all([
      command('reset', NAME),
      THOROUGH && server.killDuring('create_timeline', hasReplacement, PATIENCE_MS),
    ]);
    assert.deepEqual(
      stored().map(({ name }) => name),
      [NAME],
    );
    assert.deepEqual(await query(url, 'select * from item'), [1]);
    await assert.rejects(query(url.replace(/app:\w+/, `admin:${role.password}`), 'select'), {
      code: '28P01',
    });
    const { operations } = await ask<{ operations: OperationObject[] }>(
      restricted,
      'GET /operations?limit=2',
      200,
    );
    assert.deepEqual(
      operations.map(({ status }) => status),
      ['finished', THOROUGH ? 'failed' : 'finished'],
    );
  });

  it("deletes the library's branches when they go out of scope, and sets them up safely from a hostile parent", async () => {
    await query(
      url,
      `create function trap(name, name) returns boolean language plpgsql as 'begin raise ''ran as %'', current_user; end';
       create operator public.= (leftarg = name, rightarg = name, function = trap);
       alter database postgres set search_path = public, pg_catalog`,
    );
    await query(url, 'create unlogged table cart ()');
    await using remote = await connectCluster({ url: api, key: restricted });
    await assert.rejects(remote.createBranch({ settings: { work_mem: '7MB' } }), { code: 'USAGE_BRANCH' });
    {
      await using existing = await remote.branch(NAME);
      await using child = await remote.createBranch({ parent: existing });
      assert.match(
        child.notice.join(),
        /unlogged tables and sequences are empty here: postgres\.public\.cart/,
      );
      assert.equal(existing.url, url);
      assert.deepEqual(await query(child.url, 'select * from item'), [1]);
      assert.deepEqual(await remote.branchNames(), [child.name, NAME]);
    }
    assert.deepEqual(await remote.branchNames(), [NAME]);
  });

  it('lets a branch without an endpoint sleep, and lists the rest of the branches after a page is deleted', async () => {
    for (const name of ['pr-1', 'pr-2'])
      await ask(full, 'POST /branches', 201, { branch: { name }, aurora: { password: false } });
    let cursor: string | undefined = '';
    while (cursor !== undefined) {
      const page: ListResponse = await ask(full, `GET /branches?search=pr-&limit=1&cursor=${cursor}`, 200);
      const { id, name } = page.branches[0]!;
      assert.equal(
        (await new ClusterManager(cluster.layout.root).branches.server(name))?.suspendAfterMs,
        300_000,
      );
      await ask(full, `DELETE /branches/${id}`, 200);
      cursor = page.pagination.next;
    }
    assert.equal(stored().length, 1);
  });

  it('stops init SQL when its client goes away, and when the branch is deleted', async () => {
    const remote = new RemoteBranches({ url: api, key: full });
    const initSql = 'select pg_sleep(600);';
    const isBegun = (): boolean => stored().some(({ state }) => state === 'creating');
    const before = stored();

    const gone = new AbortController();
    const reset = assert.rejects(remote.reset(NAME, { initSql, signal: gone.signal }), {
      code: 'INTERRUPTED',
    });
    await eventually('the reset has begun', isBegun);
    gone.abort();
    await reset;
    await eventually('the reset has ended', () => !isBegun());
    assert.deepEqual(await query(url, 'select * from item'), [1]);

    // It has the largest size, and every character of the padding needs an escape.
    const largest = `${initSql}--`.padEnd(INIT_SQL_BYTES_MAX, '"');
    const created = assert.rejects(remote.create('slow', { initSql: largest, ifNotExists: true }), {
      code: 'CLUSTER_CHANGED',
    });
    await eventually('the creation has begun', isBegun);
    assert.equal((await remote.delete('slow'))?.name, 'slow');
    await created;
    assert.deepEqual(stored(), before);
  });

  thorough("lets Neon's clients repeat a creation that a crash has cut off", async () => {
    const body = { branch: { name: 'again' }, endpoints: [{ type: 'read_write' }] };
    const isMade = (): boolean => stored().some(({ name, state }) => name === 'again' && state === 'ready');
    await Promise.all([
      assert.rejects(ask(full, 'POST /branches', 201, body), /fetch failed/),
      server.killDuring('create_branch', isMade, PATIENCE_MS),
    ]);
    const created = await ask<CreateResponse>(full, 'POST /branches', 201, body);
    assert.deepEqual(await query(created.connection_uris![0]!.connection_uri, 'select * from item'), [1]);
    await ask(full, 'POST /branches', 409, body);
    await ask(full, `DELETE /branches/${created.branch.id}`, 200);
  });

  thorough(
    'accepts requests and signals while it cleans up after a crash, and answers them afterwards',
    async () => {
      const { root } = cluster.layout;
      await ask(full, 'POST /branches', 201, { branch: { name: 'half' } });
      await server.stop('SIGKILL');
      const db = openApiDatabase(root);
      new Operations(db).begin({ keyId: 1, action: 'delete_timeline', branchName: 'half', branchId: null });
      db.close();
      updateRegistry(root, (registry) =>
        registry.changeVolume(registry.get('half').volumeId, { state: 'deleting' }),
      );

      // The rest of the deletion waits for this lock.
      const { started, answer, stopped } = await whileChanging(cluster.layout, async () => {
        const start = server.start();
        await eventually('the server listens', () => fetch(api).then(Boolean, () => false));
        const list = ask<ListResponse>(full, 'GET /branches?search=half', 200);
        assert.equal(await Promise.race([list, sleep(1000, 'waits')]), 'waits');
        server.reload();
        return { started: start, answer: list, stopped: server.stop() };
      });
      await started;
      assert.deepEqual((await answer).branches, []);
      assert.ok(!stored().some(({ name }) => name === 'half'));
      assert.equal(await stopped, 0);
      await server.start();
      assert.match(server.log, /"reloaded".*\n.*"stopping"/);
    },
  );

  it('leaves nothing behind, logs no secret, and stops in order', async () => {
    assert.match(await command('delete', NAME), /deleted/);
    assert.equal(await new RemoteBranches({ url: api, key: full }).delete(NAME, { ifExists: true }), null);
    assert.deepEqual([stored(), readdirSync(path.join(cluster.layout.root, 'branches'))], [[], []]);
    assert.equal(await server.stop(), 0);
    for (const secret of [full, restricted, new URL(url).password]) assert.ok(!server.log.includes(secret));
    const lines = server.log.trim().split('\n');
    assert.deepEqual(
      lines.filter((line) => (JSON.parse(line) as { level: string }).level === 'error'),
      [],
    );
  });

  thorough(
    'restores main in place for a full key, and keeps a restricted one from the state that this keeps',
    async () => {
      await server.start();
      await cluster.sql('create unlogged table job ()');
      const [row] = await cluster.sql('select pg_current_wal_flush_lsn() as lsn');
      await cluster.sql('drop table item');
      const body = {
        source_branch_id: 'br-main-0-0',
        source_lsn: row!['lsn'],
        preserve_under_name: 'before',
      };
      const { aurora } = await ask<ChangeResponse>(full, 'POST /branches/br-main-0-0/restore', 200, body);
      assert.match(
        aurora.notice.join(),
        /unlogged tables and sequences are empty here: postgres\.public\.job/,
      );
      assert.deepEqual(await cluster.sql('select * from item'), [{ id: 1 }]);
      await assert.rejects(new RemoteBranches({ url: api, key: restricted }).delete('before'), {
        code: 'API_FORBIDDEN',
      });
    },
  );
});
