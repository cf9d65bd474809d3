/**
 * A logical follower shows no role more than its source does, copies a table with all that it depends on, and is promoted
 * only if it is equal. SOURCE_MAJOR chooses the source's version.
 */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import pg from 'pg';
import { exportCluster } from '../../src/cluster/export/export.js';
import { restoreTable } from '../../src/cluster/restore/of-table.js';
import { startNamedPointInTime } from '../../src/cluster/point-in-time/start.js';
import { eventually } from '../helpers/cluster.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { inBranch } from '../logical/contents.js';
import { Followed } from '../logical/followed.js';
import { DATABASE } from '../logical/source.js';
import { askAsTenants, askAt, TENANT_ROLES, TENANT_SCHEMA, TenantChanges } from '../logical/tenant.js';
import { printOnFailure } from '../helpers/fixture.js';
import { thorough } from '../helpers/thorough.js';

const PATIENCE_MS = 120_000;
const S = 'unfollowed_by_model';

describe('the rights and definitions of a logical follower', function () {
  this.timeout(240_000);
  this.bail(true);
  let followed: Followed;
  let major: number;
  const changes = new TenantChanges();
  const source = (text: string): Promise<Record<string, unknown>[]> => followed.source.sql(text);
  const asSuperuser = (text: string): Promise<unknown> => followed.source.server.sql(text, DATABASE);
  const main = (text: string): Promise<Record<string, unknown>[]> => followed.main(text);
  const assertSame = async (query: string): Promise<void> =>
    assert.deepEqual(await main(query), await source(query));
  const assertNoLeak = async (): Promise<void> => assert.deepEqual((await askAt(followed.address)).leaks, []);
  const readsSteady = async (): Promise<unknown> =>
    (await main(`select has_table_privilege('tenant', '${S}.steady', 'select') as so`))[0]!['so'];

  /** Main is asked all the time until it has the change, and then gives the source's answers. */
  async function follow(statements: string): Promise<void> {
    let isOver = false;
    const ask = async (): Promise<void> => {
      while (!isOver) await assertNoLeak();
    };
    const changing = source(statements).then(() => followed.caughtUp());
    await Promise.all([ask(), changing].map((one) => one.finally(() => (isOver = true))));
    const { socketDir: host, port } = followed.source.server;
    assert.deepEqual(await askAt(followed.address), await askAt({ host, port, user: 'postgres' }));
  }

  async function inExport(check: (server: PlainPostgres) => Promise<void>): Promise<void> {
    const { root } = followed.cluster.layout;
    const dataDir = path.join(followed.cluster.root, 'exported');
    const quiet = { onPages: () => undefined, warn: () => undefined, stop: AbortSignal.timeout(PATIENCE_MS) };
    await exportCluster({ root, dataDir, moment: null, checksums: false, forRecovery: false, ...quiet });
    const server = await startPlainPostgres({ copyOf: dataDir });
    await fs.rm(dataDir, { recursive: true });
    await check(server).finally(() => server.destroy());
  }

  async function connected<T>(
    address: { host: string; port: number },
    work: (client: pg.Client) => Promise<T>,
  ): Promise<T> {
    const client = new pg.Client({ ...address, user: followed.address.user, database: DATABASE });
    await client.connect();
    return work(client).finally(() => client.end());
  }

  before(async () => {
    followed = await Followed.prepare('rds');
    major = followed.major ?? 18;
    await followed.source.server.sql(TENANT_ROLES);
    await source(`${TENANT_SCHEMA}; create table pause (id int primary key)`);
    await followed.start();
  });

  printOnFailure(() => followed.describe());

  after(() => followed?.destroy());

  it('refuse tables that are copied to all roles, also as of that moment, and hide what the source hides after a crash', async () => {
    // The stream waits for this lock after the tables have been copied, and before they get their policies.
    const holder = await followed.cluster.client(DATABASE);
    holder.on('error', () => undefined); // it ends with the compute
    await holder.query('set session_replication_role = replica');
    await holder.query('begin; lock pause in share mode');
    await source(
      `${changes.copy('own', 'banned', 'forced')}; ${changes.functions()}; insert into pause values (1)`,
    );
    await eventually(
      'the stream waits',
      async () => (await main('select from pg_locks where not granted')).length > 0,
    );
    await assertNoLeak();
    assert.equal(await readsSteady(), true);
    const { root } = followed.cluster.layout;
    const wishes = { root, asOf: 'now', timeoutMs: PATIENCE_MS, expiresMs: PATIENCE_MS };
    const past = await startNamedPointInTime({ ...wishes, name: 'changing', scratch: false });
    for (const address of [followed.address, past])
      await connected(address, async (client) => {
        for (const text of [`table ${S}.own`, `table ${S}.banned`, `copy ${S}.own to stdout`])
          await assert.rejects(client.query(text), { code: '42501', message: /main withholds/ });
        assert.equal((await client.query(`table ${S}.steady`)).rowCount, 1);
        assert.deepEqual((await askAsTenants(client)).leaks, []);
      });
    await assert.rejects(inExport(assert.fail as never), { code: 'FOLLOW_INCOMPLETE', hint: /such as LSN/ });
    await followed.cluster.killCompute();
    await followed.cluster.startPrimary({});
    await follow(changes.policies());
  });

  it('refuse a copied table to a snapshot that is older than the copy', () =>
    connected(followed.address, async (client) => {
      await client.query(`begin isolation level repeatable read; table ${S}.steady`);
      await follow(changes.copy('hidden'));
      assert.equal((await client.query(`table ${S}.steady`)).rowCount, 1);
      await assert.rejects(client.query(`table ${S}.hidden`), { code: '40001' });
    }));

  it('refuse what decides by refreshed rows, and give a branch one moment in which it works', async () => {
    const ofMembers = 'team in (select team from public.member where login = current_setting($$role$$))';
    await source(`create table member (login text, team int); insert into member values ('tenant', 1), ('tenant', 2);
      create table doc (id int primary key, team int, scan oid); insert into doc values (1, 1, lo_from_bytea(9001, 'one'));
      grant select on large object 9001 to tenant;
      create function is_member(team int) returns bool language plpgsql as 'begin return $1 in (select m.team from public.member m); end';
      create table note (id int primary key, team int); insert into note values (1, 1), (2, 2);
      alter table doc enable row level security; create policy own on doc using (${ofMembers});
      alter table note enable row level security; create policy own on note using (is_member(team));
      create function has_team(int) returns bool language sql return is_member($1);
      create operator @@@ (rightarg = int, function = has_team);
      create function by_operator(int) returns bool language plpgsql as 'begin return @@@ $1; end';
      create table memo (id int primary key); create table slip (like memo including all);
      insert into memo values (1), (2); insert into slip values (1), (2);
      alter table memo enable row level security; create policy own on memo using (by_operator(id));
      alter table slip enable row level security;
      create policy own on slip using (query_to_xml('table public.member', false, true, '')::text ~ ('<team>' || id));
      create view "My docs" as select id from doc where ${ofMembers};
      create function docs(most int) returns setof int language sql security definer as 'select id from public.doc where ${ofMembers}';
      create view open as select team from member join ${S}.steady on id = team;
      grant select on doc, note, memo, slip, member, "My docs", open to tenant`);
    await followed.caughtUp();
    await source(`delete from member where team = 1; insert into doc values (2, 2, lo_from_bytea(9002, 'two')), (3, 1, null);
      revoke select on large object 9001 from tenant`);
    await followed.caughtUp();
    const asTenant = (text: string): string => `set local role tenant; ${text}`;
    const questions = [
      'select id from doc',
      'select id from note',
      'table memo',
      'table "My docs"',
      'select docs(1) as id',
    ];
    for (const text of [...questions, 'table slip'])
      await assert.rejects(main(asTenant(text)), /depends on public\.member|permission denied/);
    await assert.rejects(main(asTenant('select lo_get(9001)')), /does not exist|permission denied/);
    await main(asTenant('table open'));
    assert.match(String((await followed.follow.status()).logical!.leftOut), /My docs: queries are refused/);
    await inBranch(followed.cluster, async (sql, said) => {
      assert.doesNotMatch(said, /warning|does not carry/);
      for (const text of questions) assert.deepEqual(await sql(asTenant(text)), [{ id: 2 }]);
      assert.deepEqual(await sql(`select lo_get(9002) = 'two' as so`), [{ so: true }]);
    });
    assert.equal((await followed.follow.verify()).isEqual, true);
    await source('alter table member add primary key (login, team)');
    await followed.caughtUp();
    for (const text of questions) assert.deepEqual(await main(asTenant(text)), [{ id: 2 }]);
    await source(`drop table member, doc, note, memo, slip cascade; drop function docs, is_member, by_operator cascade;
      select lo_unlink(oid) from pg_largeobject_metadata`);
  });

  it('follow the privileges in information_schema, and show no deleted values in pg_stats', async () => {
    await source(`create table sampled (id int primary key, what text);
      insert into sampled select n, 'secret' from generate_series(1, 9) n`);
    await followed.caughtUp();
    const stats = `select from pg_stats where tablename = 'sampled'`;
    assert.notDeepEqual(await main(stats), []);
    await asSuperuser(`delete from sampled; grant select on sampled to tenant;
      revoke select on information_schema.routines from public`);
    await followed.caughtUp();
    assert.deepEqual(await main(stats), []);
    await assert.rejects(
      main('set local role tenant; table information_schema.routines'),
      /permission denied/,
    );
    await main('set local role tenant; table information_schema.tables');
    await asSuperuser('drop table sampled; grant select on information_schema.routines to public');
    await followed.caughtUp();
    await main('set local role tenant; table information_schema.routines');
  });

  thorough('attach a partition whose rows come from a default partition without a key', async () => {
    await source(`create table log (month int) partition by list (month);
      create table log_rest partition of log default; insert into log values (1), (2)`);
    await followed.caughtUp();
    await source(`create table log_2 (like log); insert into log_2 values (2); delete from log_rest where month = 2;
      alter table log attach partition log_2 for values in (2)`);
    await followed.caughtUp();
    await assertSame('select tableoid::regclass::text, month from log order by month');
    await source('drop table log');
  });

  thorough("count the rows in an extension's table as missing", async () => {
    const member = `create table job (id int); alter extension citext add table job;
      create sequence job_id; alter extension citext add sequence job_id`;
    await asSuperuser('create extension citext');
    await followed.caughtUp();
    await asSuperuser(`${member}; grant select on job, job_id to public`);
    await followed.tamper(member);
    assert.deepEqual((await followed.follow.verify()).missing, []);
    await asSuperuser(`insert into job values (nextval('job_id'))`);
    await assert.rejects(followed.follow.promote(), {
      message: /rows of public\.job,.*values of public\.job_id/s,
      hint: /--allow-missing/,
    });
    await asSuperuser(`create table task (id int primary key); insert into task values (1); grant select on task to tenant;
      alter table task enable row level security; create policy free on task using (id not in (table job))`);
    await followed.caughtUp();
    await inBranch(followed.cluster, async (sql, said) => {
      assert.match(said, /row security of public\.task: queries are refused/);
      await assert.rejects(sql('set local role tenant; table task'), /which main does not follow/);
    });
    await asSuperuser('drop table task; drop extension citext');
    await followed.caughtUp();
  });

  thorough('grant a right only when the rows that it was not meant for are gone', async () => {
    await follow((['moving', 'keyless', 'summary'] as const).map((name) => changes.toggle(name)).join(';'));
    await follow(changes.toggle('of_staff'));
    await follow(changes.toggle('viewed'));
  });

  thorough(
    'compute a view under the policies that apply to its owner, and give the schema public back',
    async () => {
      await asSuperuser(`create materialized view of_keeper as select count(*) from ${S}.forced; grant select on of_keeper to public;
      alter materialized view of_keeper owner to keeper; refresh materialized view of_keeper; alter schema public owner to replicator`);
      await followed.caughtUp();
      await assertSame('table of_keeper');
      await asSuperuser('drop materialized view of_keeper; alter schema public owner to pg_database_owner');
      await followed.caughtUp();
      await assertSame(`select nspowner::regrole::text from pg_namespace where nspname = 'public'`);
    },
  );

  thorough('stream no row under a right that the source has revoked, while a snapshot waits', async () => {
    const load = await followed.source.server.client(DATABASE);
    await load.query('begin; insert into pause values (2)');
    for (const name of ['moving', 'of_staff'] as const) {
      await source(changes.toggle(name));
      await eventually(
        'the row arrives',
        async () => (await followed.tamper(`select from ${S}.${name}`)).length > 0,
      );
      await assertNoLeak();
      assert.equal(await readsSteady(), name === 'moving');
    }
    await load.query('commit').finally(() => load.end());
    await follow('select');
    await followed.assertEqual('main');
  });

  thorough(
    'keep rows hidden if a policy cannot be created, or a partition that it reads is left out',
    async () => {
      await asSuperuser(`create schema aws_s3; create function aws_s3.is_fine(int) returns bool language sql return true;
      create table aws_s3.banned (id int); create policy c_not on ${S}.own as restrictive for select to tenant
      using (id not in (table aws_s3.banned))`);
      await followed.caughtUp();
      assert.match(
        String((await followed.follow.status()).logical!.leftOut),
        /policy .*own c_not: .*no row passes it/,
      );
      assert.deepEqual(await main(`set local role tenant; table ${S}.own`), []);
      await asSuperuser(
        `alter table ${S}.banned_1 add constraint theirs check (aws_s3.is_fine(id)); drop table aws_s3.banned cascade`,
      );
      await followed.caughtUp({ notFollowed: 1 });
      assert.match(
        String((await followed.follow.status()).logical!.leftOut),
        /banned_1: .*withheld while a partition/,
      );
      await assertNoLeak();
      await assert.rejects(main(`table ${S}.banned`), /main withholds/);
      assert.equal(await readsSteady(), true);
      await asSuperuser('drop schema aws_s3 cascade');
      await follow('select');
    },
  );

  thorough(
    'copy partitions and child tables with their constraints, and tables with their types',
    async () => {
      const unchecked = (table: string): string =>
        `alter table ${table} add check (n > 0) not valid ${major < 18 ? '' : ', add not null m not valid'}`;
      await source(`create table kind (id int unique); insert into kind values (1);
      create table payment (id int primary key, n int, m int, kind int references kind (id)) partition by range (id);
      create table payment_1 partition of payment default partition by hash (id);
      create table payment_1_0 partition of payment_1 for values with (modulus 1, remainder 0);
      create table parent (n int, m int); create table child (id int primary key) inherits (parent);
      insert into payment values (1, -1, null, 1); insert into child values (-1, null, 1);
      ${unchecked('payment')}; ${unchecked('parent')};
      create type address as (street text, code text); create domain addresses as address[]; create type side as enum ('l', 'r');
      create table customer (id int primary key, homes addresses); create table visit (home address); create table hand (side side primary key);
      insert into customer values (1, '{"(a,b)"}'); insert into visit values ('(a,b)'); insert into hand values ('l');
      create function kinds(int) returns int immutable language plpgsql as 'begin return $1 + (select count(*) from public.kind where false); end';
      create index computed on customer (kinds(id))`);
      await followed.caughtUp();
      const swap = ["'l' to 'x'", "'r' to 'l'", "'x' to 'r'"]
        .map((one) => `alter type side rename value ${one};`)
        .join('');
      await source(`alter table payment_1_0 alter m set default 1; alter table child add note text;
      insert into kind values (2); insert into payment values (2, 2, 2, 2);
      alter type address drop attribute code, add attribute code text; ${swap} update hand set side = 'l'; ${swap}`);
      await followed.caughtUp();
      assert.deepEqual((await followed.follow.status()).logical!.leftOut, []);
      for (const table of ['payment', 'child', 'customer', 'visit', 'hand'])
        await assertSame(`table ${table} order by 1`);
      await followed.assertEqual('a branch');
      await source('alter table parent add later int');
      await followed.caughtUp();
      assert.match(
        String((await followed.follow.verify()).missing),
        /^order of the columns of public\.child: /,
      );
      await source('drop table payment, parent, kind, customer cascade');
    },
  );

  thorough(
    "fire no event trigger, and give each writable copy the source's checks and triggers",
    async () => {
      await source(`create table login (id serial primary key, who name); create table seen (who name);
      create table person (id int primary key, born date check (born <= current_date))`);
      await asSuperuser(`create function noted() returns event_trigger language plpgsql security definer as
        'begin insert into public.login (who) values (session_user); insert into public.seen values (session_user); end';
      create event trigger noted on ${major < 17 ? 'sql_drop' : 'login'} execute function noted()`);
      await followed.caughtUp();
      const mode = `select evtenabled from pg_event_trigger where evtname = 'noted'`;
      assert.deepEqual(await main(mode), [{ evtenabled: 'D' }]);
      const assertOrdinary = async (client: pg.Client): Promise<void> => {
        await assert.rejects(client.query(`insert into person values (1, '2999-01-01')`), /violates check/);
        assert.deepEqual((await client.query(mode)).rows, [{ evtenabled: 'O' }]);
      };
      await inExport(({ socketDir: host, port }) => connected({ host, port }, assertOrdinary));
      const { root } = followed.cluster.layout;
      const wishes = { root, asOf: 'now', timeoutMs: PATIENCE_MS, expiresMs: PATIENCE_MS };
      await connected(
        await startNamedPointInTime({ ...wishes, name: 'clone', scratch: true }),
        assertOrdinary,
      );
    },
  );

  thorough('are promoted only if nothing is missing, or that is allowed', async () => {
    await followed.tamper('grant select on person to tenant');
    assert.deepEqual((await followed.follow.verify()).definitions, ['acl public.TABLE person']);
    await source(`create table sale (id int primary key) with (fillfactor = 70); insert into sale values (1);
      create materialized view total as select count(*) from sale;
      create function far() returns int language plpgsql as $$ begin
        if session_user = 'aurora_admin' then raise 'not here'; end if; return 1; end $$;
      create function near(int) returns int immutable language plpgsql as 'begin return public.far(); end';
      create index lost on sale (near(id))`);
    // As the minor releases of November 2026 do.
    await asSuperuser(`update pg_attribute set attoptions = '{pg_attver=1}'
      where attrelid in ('sale'::regclass, 'total'::regclass) and attnum > 0 and attoptions is null`);
    await followed.caughtUp();
    const refusal = {
      message: /^main differs from the source in index public\.lost: [^;]*$/,
      hint: /--allow-missing/,
    };
    await assert.rejects(followed.follow.checkPromotion(), refusal);
    await assert.rejects(followed.follow.promote(), refusal);
    await followed.whileRepeating('insert into pause select max(id) + 1 from pause', () =>
      assert.rejects(followed.follow.promote({ allowsMissing: true }), /still being written/),
    );
    const asOf = (await main('select pg_current_wal_lsn() as lsn'))[0]!['lsn'] as string;
    const { notice } = await followed.follow.promote({ allowsMissing: true });
    assert.match(notice.join('\n'), /are equal except for what the warnings name[^]*index public\.lost/);
    await assertSame(`select count, reloptions from total, pg_class where relname = 'sale'`);

    const { root } = followed.cluster.layout;
    await restoreTable({
      root,
      database: DATABASE,
      table: 'person',
      asOf,
      timeoutMs: PATIENCE_MS,
      warn: assert.fail,
    });
    const checks = (table: string): string =>
      `select pg_get_constraintdef(oid) from pg_constraint where conrelid = '${table}'::regclass and contype = 'c'`;
    assert.deepEqual(await main(checks('person_restored')), await source(checks('person')));
  });
});
