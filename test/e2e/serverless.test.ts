/** Neon's published driver against a gateway's SQL port. The expected values are those that pg gets directly. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { chownSync, copyFileSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import https from 'node:https';
import type { LookupFunction } from 'node:net';
import path from 'node:path';
import { text as textOf } from 'node:stream/consumers';
import { Client, neon, neonConfig, Pool } from '@neondatabase/serverless';
import { sql as drizzleSql } from 'drizzle-orm';
import { drizzle as overHttp } from 'drizzle-orm/neon-http';
import { migrate as migrateOverHttp } from 'drizzle-orm/neon-http/migrator';
import { drizzle as overWebSocket } from 'drizzle-orm/neon-serverless';
import { migrate as migrateOverWebSocket } from 'drizzle-orm/neon-serverless/migrator';
import { drizzle as overPg } from 'drizzle-orm/node-postgres';
import * as column from 'drizzle-orm/pg-core';
import { Kysely, PostgresDialect, type PostgresPool } from 'kysely';
import { Migrator } from 'kysely/migration';
import { NeonDialect } from 'kysely-neon';
import type pg from 'pg';
import { WebSocket } from 'ws';
import { CertificateAuthority } from '../../src/cluster/tls/certificates.js';
import { aurora } from '../commands/cli.js';
import { eventually, PATIENCE_MS, type TestCluster } from '../helpers/cluster.js';
import {
  directClient,
  PASSWORD,
  SqlGateway,
  startWithApp,
  urlOf,
  withWebSocket,
} from '../helpers/serverless.js';
import { printOnFailure } from '../helpers/fixture.js';

const ORIGIN = 'https://app.example.org';
const WRONG_PASSWORD = { code: '28P01' };

const VALUES = `select true as bool, 1::int2 as int2, -2 as int4, 9007199254740993 as int8, 1.5::float4 as float4,
  'NaN'::float8 as float8, 1.10 as numeric, 1::money as money, E'a"\\\\\\n\\u0001é😀' as text, '' as empty,
  'a'::char(3) as char, null as nothing, '\\x00ff'::bytea as bytea, date '2024-02-29' as date, time '01:02:03.4' as time,
  timetz '01:02+03' as timetz, timestamp '2024-01-02 03:04:05.678' as timestamp,
  timestamptz '2024-01-02 03:04:05+06' as timestamptz, interval '1 year 2 days 3 s' as interval,
  '{"a": [1, null]}'::json as json, '{"b": "é"}'::jsonb as jsonb, 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'::uuid as uuid,
  array[[1, null], [3, 4]] as ints, array['a,b', 'NULL', null] as texts, inet '10.0.0.1/8' as inet, point(1, 2) as point,
  int4range(1, 5) as range, B'101' as bits, row(1, 'x') as record, 'cat'::tsvector as words, 'ok'::mood as mood`;
const PARAMETERS =
  'select $1::int a, $2::text b, $3::bytea c, $4::timestamptz d, $5::jsonb e, $6::text[] f, $7::bool g';
const parameters = [7, `'; --é😀`, Buffer.from([0, 255]), new Date(1e12), { a: ['"'] }, ['x', null], null];

const STATEMENTS: [string, unknown[]?][] = [
  [VALUES],
  [PARAMETERS, parameters],
  ['select i, repeat(chr(9) || i, 40) from generate_series(1, 3000) i'],
  [`select '"' || repeat('😀', 50000) as large, null as nothing, '' as empty from generate_series(1, 2)`],
  ['select 1 where false'],
  ['select'],
  [''],
  ['create table if not exists item ()'],
  ['insert into item values (2, 1), (3, 1) on conflict (id) do update set n = 1 returning id'],
  ['update item set n = 1 where id < $1', [0]],
  ['show work_mem'],
  [`do $$ begin raise notice 'dropped'; end $$`],
  ['vacuum item'],
];
const FAILING: [string, unknown[]?][] = [
  ['selec 1'],
  ['select 1 / (3 - i) from generate_series(1, 5) i'],
  ['insert into item values ($1, 1)', [1]],
  ['insert into item values (9, null)'],
  ['insert into part values (404)'], // only at the commit
  ['select $1::int', ['x']],
  ['select $1::int, $2::int', [1]],
  ['select $1::int; select 2', [1]],
  ['select * from pg_authid'],
  [`do $$ begin raise 'own' using errcode = 'X1234', hint = 'h', detail = 'd', datatype = 't'; end $$`],
  [`do $$ begin execute 'select nope'; end $$`],
];
const ERROR_FIELDS =
  `message severity code detail hint position internalPosition internalQuery where schema table
  column dataType constraint file line routine`.split(/\s+/);

interface Result {
  readonly command: string;
  readonly rowCount: number | null;
  readonly rows: unknown[];
  readonly fields: readonly object[];
}

/** The driver has its own copies of pg's classes, so values are compared as JSON. */
function outcome(running: PromiseLike<Result>): PromiseLike<unknown> {
  return running.then(
    ({ command, rowCount, rows, fields }) => JSON.parse(JSON.stringify({ command, rowCount, rows, fields })),
    (err: Record<string, unknown>) => ({ error: ERROR_FIELDS.map((field) => err[field]) }),
  );
}

const overHttpValue = async (url: string, text: string): Promise<unknown> =>
  (await neon(url, { arrayMode: true }).query(text))[0]?.[0];

const overWebSocketValue = async (url: string, text: string): Promise<unknown> =>
  (await withWebSocket(url, (client) => client.query({ text, rowMode: 'array' }))).rows[0]?.[0];

const BOTH_WAYS = [overHttpValue, overWebSocketValue];

describe("Neon's serverless driver", function () {
  this.timeout(PATIENCE_MS * 3);
  let cluster: TestCluster;
  let gateway: SqlGateway;
  let direct: pg.Client;
  const sql = neon(urlOf());
  const pid = (url = urlOf()): Promise<unknown> => overHttpValue(url, 'select pg_backend_pid()');
  const sleepers = async (): Promise<number> =>
    (await cluster.sql(`select from pg_stat_activity where wait_event = 'PgSleep'`)).length;

  before(async () => {
    cluster = await startWithApp();
    gateway = await SqlGateway.start(cluster, ['--sql-origin', ORIGIN]);
    direct = await directClient(cluster);
    await direct.query(`create type mood as enum ('ok'); create sequence runs;
      create table item (id int primary key, n int not null); insert into item values (1, 1);
      create table part (item int references item deferrable initially deferred)`);
  });
  after(async () => {
    await direct?.end();
    const ended = await gateway?.stop();
    await cluster?.destroy();
    assert.deepEqual([ended.status, ended.stderr], [0, '']);
    assert.doesNotMatch(ended.stdout, /secret|failed/);
  });
  printOnFailure(
    () => gateway.output,
    () => cluster.logs(30),
  );

  it('gets the values and errors that pg gets, with neon(), Pool and Client', async () => {
    const full = neon(urlOf(), { fullResults: true });
    const pool = new Pool({ connectionString: urlOf() });
    const client = new Client(urlOf());
    client.neonConfig.pipelineConnect = false;
    await client.connect();
    try {
      for (const statement of [...STATEMENTS, ...FAILING]) {
        const [text, values] = statement;
        const expected = await outcome(direct.query(text, values));
        assert.equal('error' in (expected as object), FAILING.includes(statement), text);
        assert.deepEqual(await outcome(full.query(text, values)), expected, text);
        assert.deepEqual(await outcome(client.query(text, values)), expected, text);
        if (!FAILING.includes(statement))
          assert.deepEqual(await outcome(pool.query(text, values)), expected, text);
      }
      neonConfig.poolQueryViaFetch = true;
      assert.deepEqual(await outcome(pool.query(VALUES)), await outcome(direct.query(VALUES)));
    } finally {
      neonConfig.poolQueryViaFetch = false;
      await Promise.all([pool.end(), client.end()]);
    }
    await assert.rejects(sql`select 1; select 2`, { code: '42601' });
  });

  it('has COPY and a token refused, without any change', async () => {
    const before = (await direct.query('table item')).rows;
    await direct.query('create view names as select distinct 1 as id');
    for (const [text, code] of [
      ['copy item from stdin', '57014'],
      ['copy names from stdin', '42809'],
      ['copy item to stdout', '0A000'],
      ['copy (delete from item returning *) to stdout', '0A000'],
    ] as const) {
      await assert.rejects(sql.query(text), { code }, text);
      await assert.rejects(sql.transaction([sql`update item set n = 5`, sql.query(text)]), { code }, text);
    }
    await assert.rejects(neon(urlOf(), { authToken: 'token' })`delete from item`, { code: '0A000' });
    neonConfig.webSocketConstructor = class extends WebSocket {
      constructor(address: string) {
        super(address, { headers: { authorization: 'Bearer token' } });
      }
    };
    await assert
      .rejects(overWebSocketValue(urlOf(), 'delete from item'), { code: '0A000' })
      .finally(() => gateway.aimDriver());
    assert.deepEqual((await direct.query('table item')).rows, before);
  });

  it("need not be the client: a request without Neon's modes has JSON values in both directions", async () => {
    const ask = async (body: object): Promise<{ rows: unknown[]; results: { rows: unknown[] }[] }> => {
      const init = {
        method: 'POST',
        headers: { 'neon-connection-string': urlOf() },
        body: JSON.stringify(body),
      };
      return (await fetch(`http://${gateway.address}/sql`, init)).json() as never;
    };
    const row = {
      ...{
        int4: -7,
        int8: '9007199254740993',
        float8: 1e-30,
        float4: 'NaN',
        bool: false,
        text: null,
        jsonb: { a: [1, '"'] },
      },
      ...{
        _int4: [
          [1, null],
          [3, 4],
        ],
        _bool: [true],
        _json: [{ a: '\\' }, 2],
        _date: ['2024-02-29'],
        _uuid: [],
      },
      _text: ['a,b', 'NULL', null, '', '{"\\\n', 'plain'],
    };
    const query = `select ${Object.keys(row)
      .map((type, i) => `$${i + 1}::${type} as ${type}`)
      .join()}`;
    const params = Object.values(row);
    assert.deepEqual((await ask({ query, params })).rows, [row]);
    const { results } = await ask({
      queries: [{ query, params, arrayMode: true }, { query: `select '[0:0]={1}'::int[] a` }],
    });
    assert.deepEqual(
      results.map(({ rows }) => rows),
      [[params], [{ a: [1] }]],
    );
    // PostgreSQL's catalog says which types are arrays, and of what.
    const types = (
      await direct.query<{ name: string }>(
        `select typname as name from pg_type where oid < 10000 and typname ~ '^_' and typdelim = ','`,
      )
    ).rows;
    const [empty] = (
      await ask({
        query: `select ${types.flatMap(({ name }) => (/^_(record|cstring|gtsvector|pg_)/.test(name) ? [] : `'{}'::${name}`)).join()}`,
      })
    ).rows;
    assert.deepEqual(
      Object.entries(empty!).filter(([, value]) => !Array.isArray(value)),
      [],
    );
  });

  it('runs a batch as one transaction, in the mode that it asks for', async () => {
    const modes = sql`select current_setting('transaction_isolation') i,
      current_setting('transaction_read_only') r, current_setting('transaction_deferrable') d`;
    assert.deepEqual(
      await sql.transaction([modes], { isolationLevel: 'Serializable', readOnly: true, deferrable: true }),
      [[{ i: 'serializable', r: 'on', d: 'on' }]],
    );
    const count = sql`select count(*)::int from item where id = 10`;
    for (const [last, code] of [
      [sql`select 1 / 0`, '22012'],
      [sql`insert into part values (404)`, '23503'],
    ] as const)
      await assert.rejects(sql.transaction([sql`insert into item values (10, 1)`, last]), { code });
    assert.deepEqual(await sql.transaction([count, sql`insert into item values (${10}, 1)`, count]), [
      [{ count: 0 }],
      [],
      [{ count: 1 }],
    ]);
    assert.equal((await direct.query('select from item where id = 10')).rowCount, 1);
    assert.deepEqual(await sql.transaction([]), []);
    for (const [id, ending] of [
      [11, 'commit'],
      [12, 'commit and chain'],
    ] as const) {
      const batch = [sql`insert into item values (${id}, 1)`, sql.query(ending), sql`select 1 / 0`];
      await assert.rejects(sql.transaction(batch), {
        code: '22012',
        hint: /^Query 2 .* may have been committed/,
      });
      assert.equal((await direct.query('select from item where id = $1', [id])).rowCount, 1);
    }
  });

  it('finds nothing of the previous request', async () => {
    await cluster.sql('create role other; grant other to app');
    const state = `select current_user, current_setting('search_path') path,
      current_setting('app.tenant', true) tenant, to_regclass('pg_temp.mine') temporary,
      (select count(*) from pg_locks where locktype = 'advisory') locks,
      (select count(*) from pg_cursors where name <> '') cursors,
      (select count(*) from pg_prepared_statements) prepared, (select count(*) from pg_listening_channels()) channels,
      current_setting('transaction_read_only') reading`;
    const fresh = (await direct.query(state)).rows;
    const leaving = [
      ...['create temp table mine ()', `select pg_advisory_lock(1), nextval('runs')`, 'listen news'],
      ...['declare c cursor with hold for select 1', 'prepare p as select 1', `set app.tenant = 'a'`],
      ...['set search_path = pg_catalog', 'set role other', 'set default_transaction_read_only = on'],
    ];
    await sql.transaction(leaving.map((text) => sql.query(text)));
    assert.deepEqual(await sql.query(state), fresh);
    await assert.rejects(sql`select lastval()`, { code: '55000' });
    await sql`begin read only`;
    assert.deepEqual(await sql.query(state), fresh);
    await assert.rejects(sql.transaction([sql`select pg_advisory_lock(1)`, sql`select 1 / 0`]));
    assert.deepEqual(await sql.query(state), fresh);
    const afterSeed = (): Promise<unknown> => sql`select setseed(0)`.then(() => sql`select random()`);
    assert.notDeepEqual(await afterSeed(), await afterSeed());

    const withOptions = `${urlOf()}?options=-c%20work_mem%3D77kB`;
    assert.equal(await overHttpValue(withOptions, 'show work_mem'), '77kB');
    assert.notEqual(await overHttpValue(urlOf(), 'show work_mem'), '77kB');
  });

  it('is admitted at each request only if PostgreSQL would admit it then', async () => {
    await cluster.sql(`create role clerk login password 'secret ª😀'`);
    const [url, changed] = [urlOf('main', 'secret ª😀', 'clerk'), urlOf('main', 'secret 2', 'clerk')];
    for (const [change, code, undo] of [
      ['alter role clerk nologin', '28000', 'alter role clerk login'],
      [`alter role clerk valid until '2001-01-01'`, '28P01', `alter role clerk valid until 'infinity'`],
      [
        'revoke connect on database postgres from public',
        '42501',
        'grant connect on database postgres to public',
      ],
      [`alter role clerk password 'secret 2'`, '28P01', 'select'],
    ]) {
      await pid(url);
      await assert.rejects(pid(urlOf('main', 'secret guess', 'clerk')), WRONG_PASSWORD);
      await cluster.sql(change!);
      for (const valueOf of BOTH_WAYS) await assert.rejects(valueOf(url, 'select 1'), { code });
      await cluster.sql(undo!);
    }
    await pid(changed);
    await cluster.sql(`alter role clerk set work_mem = '99kB'`);
    assert.equal(await overHttpValue(changed, 'show work_mem'), '99kB');
    await cluster.sql('drop role clerk');
    await assert.rejects(pid(changed), WRONG_PASSWORD);
    for (const valueOf of BOTH_WAYS)
      await assert.rejects(valueOf(urlOf('main', ''), 'select 1'), WRONG_PASSWORD);
    assert.doesNotMatch(await cluster.logs(1000), /secret (of|2|guess|ª)/);
  });

  it('is refused where pg_hba.conf trusts', async () => {
    const [{ data_directory: directory }] = (await cluster.sql('show data_directory')) as [
      Record<string, string>,
    ];
    const file = path.join(directory!, 'pg_hba.conf');
    const rules = readFileSync(file, 'utf8');
    const apply = async (text: string, code: string | null): Promise<void> => {
      writeFileSync(file, text);
      await cluster.manager.computes.reload();
      const codeNow = (): Promise<string | null> =>
        pid().then(
          () => null,
          (err: { code: string }) => err.code,
        );
      await eventually('the rules apply', async () => (await codeNow()) === code);
    };
    await pid();
    await apply(`host all all 127.0.0.1/32 trust\n${rules}`, '08004');
    await assert.rejects(overWebSocketValue(urlOf(), 'select 1'), /did not ask for a password/);
    await apply(rules, null);
  });

  it("opens only its own branch with a preview's password, also after a sleep and a reset", async () => {
    const { branches } = cluster.manager;
    await branches.create('preview', {
      password: 'secret of preview',
      role: 'app',
      suspendAfterMs: 3_600_000,
    });
    const url = urlOf('preview', 'secret of preview');
    const { label, url: handedOut } = await branches.get('preview');
    const withoutOption = handedOut!.split('?')[0]!;
    const rows = 'select count(*)::int from item where id = 77';
    await overHttpValue(url, 'insert into item values (77, 1)');
    for (const valueOf of BOTH_WAYS) {
      for (const one of [
        url,
        handedOut!,
        withoutOption,
        ...[label, 'preview'].map((one) => urlOf(`${one}-pooler`, 'secret of preview')),
      ])
        assert.equal(await valueOf(one, rows), 1);
      assert.equal(await valueOf(urlOf(), rows), 0);
      await assert.rejects(valueOf(urlOf('main', 'secret of preview'), rows), WRONG_PASSWORD);
      await assert.rejects(valueOf(urlOf('preview'), rows), WRONG_PASSWORD);
      await assert.rejects(valueOf(urlOf('gone'), rows), {
        code: '08004',
        message: 'there is no branch "gone"',
      });
      await assert.rejects(valueOf(withoutOption.replace(`.${label}:`, ':'), rows), {
        message: 'no branch is named',
      });
    }
    const { computes } = await cluster.manager.forBranch('preview');
    const [primary] = await computes.list('primary');
    for (const valueOf of BOTH_WAYS) {
      await computes.suspend(primary!.name);
      assert.equal(await valueOf(url, rows), 1);
    }
    await branches.reset('preview', { preserveAs: 'former' });
    for (const valueOf of BOTH_WAYS) assert.equal(await valueOf(url, rows), 0);
  });

  it('cancels its query by going away', async () => {
    const leaving = new AbortController();
    const request = sql.query('select pg_sleep(600)', [], { fetchOptions: { signal: leaving.signal } });
    const client = new Client(urlOf());
    await client.connect();
    const ended = Promise.allSettled([request, client.query('select pg_sleep(600)')]);
    await eventually('both sleep', async () => (await sleepers()) === 2);
    leaving.abort();
    await client.end();
    await ended;
    await eventually('both are cancelled', async () => (await sleepers()) === 0);
  });

  it('does not have a statement repeated when its session ends', async () => {
    await sql`select setval('runs', 1)`;
    const failed = assert.rejects(sql`select nextval('runs'), pg_sleep(600)`, { code: '57P01' });
    await eventually('it sleeps', sleepers);
    const terminate = `select pg_terminate_backend(pid, 60000) from pg_stat_activity where `;
    await cluster.sql(`${terminate} wait_event = 'PgSleep'`);
    await failed;
    assert.deepEqual(await sql`select nextval('runs')::int`, [{ nextval: 3 }]);
  });

  it('is served in a browser only for a listed origin', async () => {
    const body = '{"query":"select 1"}';
    assert.equal(
      (await gateway.post(body, { origin: ORIGIN })).headers.get('access-control-allow-origin'),
      ORIGIN,
    );
    const preflight = (origin: string): Promise<Response> =>
      fetch(`http://${gateway.address}/sql`, { method: 'OPTIONS', headers: { origin } });
    assert.match(
      (await preflight(ORIGIN)).headers.get('access-control-allow-headers')!,
      /neon-batch-deferrable/,
    );
    for (const origin of [`${ORIGIN}.example.net`, 'null']) {
      for (const { status, headers } of [await preflight(origin), await gateway.post(body, { origin })])
        assert.deepEqual([status, headers.get('access-control-allow-origin')], [403, null]);
      await assert.rejects(once(new WebSocket(`ws://${gateway.address}/v2`, { origin }), 'open'), /403/);
    }
    const listed = new WebSocket(`ws://${gateway.address}/v2`, { origin: ORIGIN });
    await once(listed, 'open');
    listed.close();
  });

  it("runs Kysely's migrations and queries", async () => {
    const pool = new Pool({ connectionString: urlOf() }) as unknown as PostgresPool;
    const pet = {
      up: (db: Kysely<unknown>) =>
        db.schema
          .createTable('pet')
          .addColumn('id', 'integer', (id) => id.primaryKey())
          .addColumn('born', 'timestamptz')
          .execute(),
      down: (db: Kysely<unknown>) => db.schema.dropTable('pet').execute(),
    };
    for (const dialect of [new NeonDialect({ neon: sql }), new PostgresDialect({ pool })]) {
      const db = new Kysely<{ pet: { id: number; born: Date } }>({ dialect });
      try {
        const migrator = new Migrator({ db, provider: { getMigrations: async () => ({ pet }) } });
        const done = (direction: string): object => ({
          results: [{ migrationName: 'pet', direction, status: 'Success' }],
        });
        assert.deepEqual(await migrator.migrateToLatest(), done('Up'));
        const insert = db.insertInto('pet').values({ id: 1, born: new Date(1e12) });
        assert.equal((await insert.executeTakeFirstOrThrow()).numInsertedOrUpdatedRows, 1n);
        await assert.rejects(insert.execute(), { code: '23505', constraint: 'pet_pkey' });
        assert.deepEqual(
          await db.selectFrom('pet').selectAll().execute(),
          (await direct.query('table pet')).rows,
        );
        assert.deepEqual(await migrator.migrateDown(), done('Down'));
      } finally {
        await db.destroy();
      }
    }
  });

  // After all comparisons of dates: Drizzle replaces the driver's parsers for the whole process.
  it("runs Drizzle's migrations and queries", async () => {
    const migrationsFolder = path.join(cluster.root, 'drizzle');
    mkdirSync(path.join(migrationsFolder, 'meta'), { recursive: true });
    const entries = [{ idx: 0, version: '7', when: 1, tag: 'first', breakpoints: true }];
    writeFileSync(path.join(migrationsFolder, 'meta/_journal.json'), JSON.stringify({ entries }));
    writeFileSync(
      path.join(migrationsFolder, 'first.sql'),
      `create table post (id int primary key, about jsonb, made timestamptz, day date, span interval, tags text[], price numeric);
       --> statement-breakpoint
       create index on post (made);`,
    );
    const post = column.pgTable('post', {
      ...{
        id: column.integer().primaryKey(),
        about: column.jsonb(),
        made: column.timestamp({ withTimezone: true }),
      },
      ...{
        day: column.date(),
        span: column.interval(),
        tags: column.text().array(),
        price: column.numeric(),
      },
    });
    const row = {
      about: { a: 1 },
      made: new Date(1e12),
      day: '2024-02-29',
      span: '1 day',
      tags: ['a"'],
      price: '1.10',
    };
    const pool = new Pool({ connectionString: urlOf() });
    const [http, ws] = [overHttp(sql), overWebSocket(pool)];
    const isDuplicate = ({ cause }: { cause: { code: string } }): boolean => cause.code === '23505';
    try {
      for (const migrate of [
        () => migrateOverHttp(http, { migrationsFolder }),
        () => migrateOverWebSocket(ws, { migrationsFolder }),
      ]) {
        await migrate();
        await migrate();
        await http.batch([http.insert(post).values({ id: 1, ...row }), http.insert(post).values({ id: 2 })]);
        await ws.transaction((tx) => tx.insert(post).values({ id: 3, ...row }));
        await assert.rejects(http.insert(post).values({ id: 3 }), isDuplicate);
        await assert.rejects(
          ws.transaction((tx) => tx.insert(post).values([{ id: 4 }, { id: 1 }])),
          isDuplicate,
        );
        const expected = await overPg(direct).select().from(post).orderBy(post.id);
        assert.deepEqual([expected.length, expected[0]], [3, { id: 1, ...row }]);
        assert.deepEqual(await http.select().from(post).orderBy(post.id), expected);
        assert.deepEqual(await ws.select().from(post).orderBy(post.id), expected);
        await ws.execute(drizzleSql`drop table post; drop schema drizzle cascade`);
      }
    } finally {
      await pool.end();
    }
  });

  it('needs no settings with a certificate and a domain, also after a renewal and while the gateway drains', async () => {
    const issue = async (name: string): ReturnType<CertificateAuthority['issue']> =>
      (await CertificateAuthority.create(path.join(cluster.root, name), name)).issue('node:gateway', [
        '*.db.test',
      ]);
    const [first, renewed] = [await issue('first'), await issue('renewed')];
    const tls = ['--domain', 'db.test', '--ssl-cert', first.certFile, '--ssl-key', first.keyFile];
    const secure = await SqlGateway.start(cluster, [...tls, '--drain', '600']);
    // These two stand in for DNS, port 443 and a public authority. The driver chooses the addresses.
    const asked = new Set<string>();
    const lookup: LookupFunction = (_name, _options, found) =>
      found(null, [{ address: '127.0.0.1', family: 4 }]);
    const options = { lookup, ca: readFileSync(first.caFile), agent: false as const };
    const here = (address: string): URL => (
      asked.add(address),
      Object.assign(new URL(address), { port: secure.port })
    );
    const fetchFunction = async (
      address: string,
      { body, ...init }: https.RequestOptions & { body: string },
    ): Promise<Response> => {
      const [response] = await once(
        https.request(here(address), { ...init, ...options }).end(body),
        'response',
      );
      return new Response(await textOf(response), { status: response.statusCode });
    };
    class Socket extends WebSocket {
      constructor(address: string) {
        super(here(address), options);
      }
    }
    const isEncrypted = 'select ssl from pg_stat_ssl where pid = pg_backend_pid()';
    const defaults = { fetchEndpoint: undefined, wsProxy: undefined, useSecureWebSocket: undefined };
    Object.assign(neonConfig, defaults, { fetchFunction, webSocketConstructor: Socket });
    const url = `postgresql://app:${encodeURIComponent(PASSWORD)}@ep-main.db.test:6432/postgres?sslmode=require`;
    try {
      for (const valueOf of BOTH_WAYS) assert.equal(await valueOf(url, isEncrypted), false);
      const file = path.join(cluster.root, 'server.pem');
      const { uid, gid } = statSync(cluster.socketDir);
      copyFileSync(first.certFile, file);
      chownSync(file, uid, gid);
      for (const setting of [`ssl_cert_file = '${file}'`, `ssl_key_file = '${file}'`, 'ssl = on'])
        await cluster.sql(`alter system set ${setting}`);
      await cluster.sql('select pg_reload_conf()');
      for (const valueOf of BOTH_WAYS)
        await eventually('the server has TLS', () => valueOf(url, isEncrypted));
      assert.deepEqual([...asked], ['https://api.db.test/sql', 'wss://ep-main.db.test/v2']);
      await assert.rejects(secure.post('{"query":"select 1"}'), /fetch failed/);
      for (const file of ['certFile', 'keyFile'] as const) copyFileSync(renewed[file], first[file]);
      options.ca = readFileSync(renewed.caFile);

      await direct.query('select pg_advisory_lock(5)');
      const waiting = BOTH_WAYS.map((valueOf) => valueOf(url, 'select 2 from pg_advisory_xact_lock(5)'));
      await eventually(
        'both wait',
        async () => (await cluster.sql('select from pg_locks where not granted')).length === 2,
      );
      void secure.stop();
      await eventually('the port is closed', () =>
        pid(url).then(
          () => false,
          () => true,
        ),
      );
      await direct.query('select pg_advisory_unlock(5)');
      assert.deepEqual(await Promise.all(waiting), [2, 2]);
      await eventually('the gateway has ended', () => !secure.isRunning);
    } finally {
      gateway.aimDriver();
      neonConfig.fetchFunction = undefined;
      await secure.stop();
    }
  });

  it('has no port without TLS beyond loopback, or with an invalid origin', async () => {
    await assert.rejects(SqlGateway.start(cluster, ['--listen', '0.0.0.0']), /not a loopback address/);
    await assert.rejects(SqlGateway.start(cluster, ['--sql-origin', '*']), /is not an origin/);
    assert.match((await aurora(['gateway', '--sql-port', '1'])).stderr, /--branches/);
  });
});
