/**
 * An HTTP request gets what a new login gets. Each thing by which PostgreSQL admits a session or sets it up is
 * changed between two requests, and the second is compared with a new connection of pg.
 */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { neon } from '@neondatabase/serverless';
import pg from 'pg';
import { freePort } from '../../src/cluster/ports.js';
import { openCluster } from '../../src/index.js';
import { aurora } from '../commands/cli.js';
import { ApiServer } from '../helpers/api-server.js';
import { eventually, PATIENCE_MS, type TestCluster } from '../helpers/cluster.js';
import { PASSWORD, SqlGateway, startWithApp, urlOf } from '../helpers/serverless.js';
import { printOnFailure } from '../helpers/fixture.js';
import { withApiKeys } from '../helpers/api-keys.js';
import { thorough } from '../helpers/thorough.js';

const STATE = `select session_user, current_user, current_schemas(false)::text path, current_setting('app.tenant', true) tenant,
  has_table_privilege('item', 'delete') may_delete, to_regclass('pg_temp.mine')::text temporary,
  (select count(*) from pg_locks where locktype = 'advisory' and pid = pg_backend_pid()) locks,
  (select json_object_agg(name, setting order by name) from pg_settings where name <> 'application_name') settings`;

const trigger = (
  body: string,
): string => `create function at_login() returns event_trigger language plpgsql as
  $$ begin if session_user = 'app' then ${body}; end if; end $$; create event trigger at_login on login execute function at_login()`;
const NO_TRIGGER = 'drop function at_login cascade';

/** What it is, the change, its reversal, and what is in place before the first request. */
const CHANGES: [string, string, string, string?][] = [
  ['a new password', `alter role app password 'another'`, `alter role app password '${PASSWORD}'`],
  ['no password', 'alter role app password null', `alter role app password '${PASSWORD}'`],
  ['an expiry', `alter role app valid until '2001-01-01'`, `alter role app valid until 'infinity'`],
  ['NOLOGIN', 'alter role app nologin', 'alter role app login'],
  ['a renamed role', 'alter role app rename to former', 'alter role former rename to app'],
  ['CONNECT', 'revoke connect on database shop from public', 'grant connect on database shop to public'],
  ["the role's limit", 'alter role app connection limit 0', 'alter role app connection limit -1'],
  [
    "the database's limit",
    'alter database shop connection limit 0',
    'alter database shop connection limit -1',
  ],
  ["the role's setting", `alter role app set work_mem = '99kB'`, 'alter role app reset all'],
  ["the database's setting", `alter database shop set app.tenant = 'a'`, 'alter database shop reset all'],
  ["all roles' setting", 'alter role all set search_path = pg_catalog, public', 'alter role all reset all'],
  [
    "the role's setting in the database",
    'alter role app in database shop set default_transaction_read_only = on',
    'alter role app in database shop reset all',
  ],
  ['a default role', 'alter role app set role reader', 'alter role app reset all'],
  [
    'a revoked default role',
    'revoke reader from app',
    'grant reader to app; alter role app reset all',
    'alter role app set role reader',
  ],
  ['a library', 'alter role app set session_preload_libraries = plpgsql', 'alter role app reset all'],
  ['a missing library', 'alter role app set session_preload_libraries = absent', 'alter role app reset all'],
  ['a login trigger', trigger(`set role reader; set app.tenant = 'a'`), NO_TRIGGER],
  ['a login trigger that refuses', trigger(`raise 'closed'`), NO_TRIGGER],
  [
    'a dropped login trigger',
    NO_TRIGGER,
    'select',
    trigger('create temp table mine (); perform pg_advisory_lock_shared(1)'),
  ],
  [
    'a table that a login trigger reads',
    'update item set id = 2',
    NO_TRIGGER,
    trigger(`perform set_config('app.tenant', id::text, false) from item`),
  ],
];

const failure = ({ code, message }: { code?: string; message: string }): object => ({ code, message });

async function query(url: string, text: string): Promise<unknown[]> {
  const client = new pg.Client(url);
  await client.connect();
  try {
    return (await client.query(text)).rows;
  } finally {
    await client.end();
  }
}

describe('a login through the gateway', function () {
  this.timeout(PATIENCE_MS * 3);
  let cluster: TestCluster;
  let gateway: SqlGateway;
  const url = urlOf().replace(/postgres$/, 'shop');
  const directly = (user: string, password: string): string =>
    `postgresql://${user}:${encodeURIComponent(password)}@127.0.0.1:${cluster.port}/shop`;
  const admin = (text: string): Promise<unknown> => query(directly('postgres', 'secret of postgres'), text);
  const overHttp = (): Promise<unknown> => neon(url).query(STATE).catch(failure);
  const overPg = (): Promise<unknown> => query(directly('app', PASSWORD), STATE).catch(failure);

  /** The change must make a difference to pg, or the comparison would show nothing. */
  async function compare(what: string, change: () => Promise<unknown>): Promise<void> {
    const before = await overPg();
    for (let i = 0; i < 2; i++) assert.deepEqual(await overHttp(), before, `before ${what}`);
    await change();
    const after = await overPg();
    assert.notDeepEqual(after, before, what);
    for (let i = 0; i < 2; i++) assert.deepEqual(await overHttp(), after, what);
  }

  async function reload(): Promise<void> {
    const loaded = async (): Promise<unknown> =>
      (await cluster.sql('select pg_conf_load_time()::text at'))[0]!['at'];
    const before = await loaded();
    await cluster.sql('select pg_reload_conf()');
    await eventually('the server has reloaded', async () => (await loaded()) !== before);
  }

  before(async () => {
    cluster = await startWithApp();
    await cluster.sql('create database shop template postgres');
    await admin(`create role reader; grant reader to app; create role barred;
      create table item as select 1 as id; grant all on item to app; grant select on item to reader`);
    gateway = await SqlGateway.start(cluster);
  });
  after(async () => {
    await gateway?.stop();
    await cluster?.destroy();
  });
  printOnFailure(
    () => gateway.output,
    () => cluster.logs(30),
  );

  it('follows each change of a role, a database or a login trigger', async () => {
    for (const [what, change, undo, first = 'select'] of CHANGES) {
      await admin(first);
      await compare(what, () => admin(change));
      await admin(undo);
    }
    await compare('datallowconn', () => cluster.sql('alter database shop allow_connections false'));
    await cluster.sql('alter database shop allow_connections true');
  });

  it("follows reloaded settings, pg_hba.conf, and the members of that file's groups", async () => {
    // A session that is already open keeps the old value of this one.
    await compare('a setting', () => cluster.sql('alter system set log_disconnections = on').then(reload));
    const [{ data_directory: directory }] = (await cluster.sql('show data_directory')) as [
      Record<string, string>,
    ];
    const file = path.join(directory!, 'pg_hba.conf');
    const rules = readFileSync(file, 'utf8');
    const reject = async (who: string): Promise<void> => {
      writeFileSync(file, `host shop ${who} 127.0.0.1/32 reject\n${rules}`);
      await reload();
    };
    await compare('a rule', () => reject('app'));
    await reject('+barred');
    await compare('a membership', () => cluster.sql('grant barred to app'));
    await cluster.sql('revoke barred from app');
  });

  it("has nothing of an earlier request, and is in nobody's way after its answer", async () => {
    const sql = neon(url);
    const fresh = await overPg();
    await cluster.sql('alter role app connection limit 1');
    for (const text of [
      ...[
        `set app.tenant = 'a'`,
        'set role reader',
        'create temp table mine ()',
        'select pg_advisory_lock(1)',
      ],
      ...['do $$ begin end $$', 'begin', 'select 1 / 0', 'copy item to stdout', 'copy item from stdin'],
    ]) {
      await sql.query(text).catch(failure);
      assert.deepEqual(await overHttp(), fresh, text);
    }
    assert.deepEqual(await query(directly('app', PASSWORD), 'select 1 as one'), [{ one: 1 }]);
    await cluster.sql('alter role app connection limit -1');
    await sql`select 1`;
    assert.deepEqual(await cluster.sql(`select from pg_stat_activity where usename = 'app'`), []);
  });

  thorough(
    'has one URL from the command, the API and the library, which reaches the branch or fails when it loses a part',
    async () => {
      const create = ['branch', 'create', 'dev', '-D', cluster.layout.root, '-d', 'shop', '--json'];
      const { stdout } = await aurora([...create, '--role', 'app', '--password']);
      const made = JSON.parse(stdout) as { url: string; port: number; connection: { port: number } };
      assert.match(
        made.url,
        /^postgresql:\/\/app\.ep-[\w-]+:\w+@localhost:\d+\/shop\?options=endpoint%3Dep-[\w-]+$/,
      );
      assert.equal(made.connection.port, made.port);
      await neon(made.url)`insert into item values (77)`;
      const added = 'select id from item where id = 77';
      assert.deepEqual([await query(made.url, added), await admin(added)], [[{ id: 77 }], []]);

      const library = await openCluster(cluster.layout.root);
      assert.equal((await library.branch('dev')).url, made.url);
      await library.close();
      const { key } = withApiKeys(cluster.layout.root, (keys) => keys.create('ci', { isRestricted: false }));
      const listen = `127.0.0.1:${await freePort()}`;
      const api = new ApiServer(cluster.layout.root, ['--listen', listen]);
      await api.start();
      const got = await aurora(['branch', 'get', 'dev', '--api', `http://${listen}`, '--json'], {
        env: { AURORA_API_KEY: key },
      }).finally(() => api.stop());
      assert.equal((JSON.parse(got.stdout) as { url: string }).url, made.url);

      // With main's password, so that only the URL's form protects main.
      const changed = (parts: Partial<URL>): string =>
        Object.assign(new URL(made.url), { password: PASSWORD }, parts).href;
      const { password } = new URL(made.url);
      for (const url of [changed({ password, search: '' }), changed({ password, username: 'app' })])
        assert.deepEqual(
          [await query(url, added), await neon(url).query(added)],
          [[{ id: 77 }], [{ id: 77 }]],
        );
      for (const [parts, refusal] of [
        [{ username: 'app', search: '' }, /no branch is named/],
        [{ search: '?options=branch%3Dmain' }, /two branches are named/],
      ] as const) {
        await assert.rejects(query(changed(parts), added), refusal);
        await assert.rejects(neon(changed(parts)).query(added), refusal);
      }
      await assert.rejects(query(changed({ port: `${cluster.port}` }), added), { code: '28P01' });

      await gateway.stop();
      assert.equal(new URL((await cluster.manager.branches.get('dev')).url!).port, `${made.port}`);
    },
  );
});
