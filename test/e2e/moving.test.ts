/** The recipes of docs/migrate/MOVING.md, run from the page's own text: a database moves in and out, and nothing differs. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { promises as fs, readFileSync } from 'node:fs';
import { promisify } from 'node:util';
import pg from 'pg';
import { freePort } from '../../src/cluster/ports.js';
import { aurora, PROGRAM } from '../commands/cli.js';
import { TestCluster } from '../helpers/cluster.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { THOROUGH, thorough } from '../helpers/thorough.js';
import { useDirectory } from '../helpers/fixture.js';

const run = promisify(execFile);
const PAGE = readFileSync(new URL('../../docs/migrate/MOVING.md', import.meta.url), 'utf8');
const LOGICAL = { wal_level: 'logical' };

/** Returns the shell blocks between a heading and the next one. */
function blocksUnder(heading: string): string[] {
  const section = PAGE.split(/^#+ /m).find((text) => text.startsWith(`${heading}\n`));
  assert.ok(section, `the page has no heading "${heading}"`);
  return [...section.matchAll(/^```sh\n([\s\S]*?)^```/gm)].map(([, block]) => block!);
}

const SERVER = [
  "create role app login password 'secret'",
  'create role reader',
  'grant reader to app',
  "alter role app set work_mem = '7MB'",
  'create database app owner app',
  "alter database app set work_mem = '9MB'",
  "alter role app in database app set lock_timeout = '1s'",
  'revoke connect on database app from public',
];

/** One of each thing that logical replication does not carry on its own, or that a publication can break. */
const DATABASE = `
  create extension citext;
  create schema "Odd ""name"".*";
  create table "Odd ""name"".*"."a b" (id int primary key, mail citext);
  create table orders (id serial primary key, scan oid, total int, doubled int generated always as (total * 2) stored);
  create table visits (page text, order_id int references orders, extra json);
  create table whole_rows (n int); alter table whole_rows replica identity full;
  create table derived (n int, twice int generated always as (n * 2) stored primary key);
  create table deferred (id int primary key deferrable);
  create table parts (id int primary key) partition by range (id);
  create table low partition of parts for values from (0) to (10);
  create table high partition of parts default;
  create table parent (id int primary key); create table child () inherits (parent);
  create unlogged table carts (id int generated always as identity primary key);
  create sequence invoice; alter sequence invoice restart with 5000;
  create function refuse() returns trigger language plpgsql as 'begin raise exception ''fired''; end';
  insert into "Odd ""name"".*"."a b" values (1, 'A@example.org');
  insert into orders (scan, total) select lo_from_bytea(0, 'paper'), g from generate_series(1, 5) g;
  insert into visits values ('home', 1, '{}'), ('home', 1, '{}'), ('cart', 2, null);
  insert into whole_rows values (1), (1); insert into derived values (1); insert into deferred values (1);
  insert into parts values (1), (11); insert into parent values (1); insert into child values (2);
  insert into carts default values;
  create trigger never before insert on visits for each row execute function refuse();
  create trigger off before insert on carts for each row execute function refuse();
  alter table carts disable trigger off;
  create publication own for table orders;
  create materialized view totals as select count(*) from parts;
  create materialized view a_total as table totals;
  alter table orders owner to app; grant select on orders to reader;
  do 'begin execute format(''grant select on large object %s to reader'', (select min(scan) from orders)); end'`;

/** The application's writes while the tables are replicated. None of them may be refused. */
const MEANWHILE = `
  update "Odd ""name"".*"."a b" set id = id + 1; update orders set total = total + 1;
  insert into orders (scan, total) values (lo_from_bytea(0, 'later'), 0);
  update visits set page = page || '!'; delete from visits where page = 'cart!';
  update whole_rows set n = n + 1; update derived set n = n + 1; update deferred set id = id + 1;
  update parts set id = id + 100; update parent set id = id + 2; insert into carts default values`;

interface Server {
  readonly socketDir: string;
  readonly port: number;
}

const urlOf = ({ socketDir, port }: Server, database: string): string =>
  `postgresql://postgres@/${database}?host=${socketDir}&port=${port}`;

async function execute(server: Server, database: string, statements: readonly string[]): Promise<void> {
  const client = new pg.Client({ host: server.socketDir, port: server.port, user: 'postgres', database });
  await client.connect();
  try {
    for (const text of statements) await client.query(text);
  } finally {
    await client.end();
  }
}

/** All that the server has of the database and its roles. Sorted, since rows have no order. */
async function contentsOf(server: Server, ...dumpOptions: string[]): Promise<string[]> {
  const url = urlOf(server, 'app');
  const outputs = await Promise.all([
    run('pg_dump', ['--create', url, ...dumpOptions]),
    run('pg_dumpall', ['--roles-only', '-d', url]),
    run('psql', [
      url,
      '-XAtc',
      'table a_total',
      '-c',
      "select slot_name from pg_replication_slots where slot_name = 'move'",
    ]),
  ]);
  const lines = outputs.flatMap(({ stdout }) => stdout.split('\n'));
  return lines.filter((line) => !/^(--|\\(un)?restrict|$)/.test(line)).sort();
}

describe('the recipes for moving in and out', function () {
  this.timeout(180_000);
  let old: PlainPostgres;
  let cluster: TestCluster;
  const work = useDirectory();

  const shell = (block: string, env: Record<string, string>): Promise<unknown> =>
    run('bash', ['-eo', 'pipefail', '-c', `aurora() { "$NODE" "$PROGRAM" "$@"; }\n${block}`], {
      cwd: work.dir,
      env: { ...process.env, NODE: process.execPath, PROGRAM, PSQLRC: '/dev/null', ...env },
      timeout: 120_000,
    });

  async function move(from: Server, to: Server, heading: string): Promise<void> {
    const env = { OLD: urlOf(from, 'app'), NEW: urlOf(to, 'app'), NEW_SERVER: urlOf(to, 'postgres') };
    const [first, atPause] = blocksUnder(heading);
    for (const block of [...blocksUnder('Roles'), first!]) await shell(block, env);
    if (atPause !== undefined) {
      await execute(from, 'app', [MEANWHILE]);
      await shell(atPause, env);
    }
    const expected = await contentsOf(from);
    assert.ok(expected.includes("SELECT pg_catalog.setval('public.invoice', 5000, false);"));
    assert.deepEqual(await contentsOf(to), expected);
  }

  async function moveOut(heading: string): Promise<void> {
    await using plain = await startPlainPostgres();
    await move(cluster, plain, heading);
  }

  before(async () => {
    old = await startPlainPostgres({ settings: LOGICAL });
    await execute(old, 'postgres', SERVER);
    await execute(old, 'app', [DATABASE]);
    cluster = await TestCluster.start({ storageNodes: 1, hasTemplates: true, settings: LOGICAL });
  });

  after(async () => {
    await cluster?.destroy();
    await old?.destroy();
  });

  // In CI, e2e/client-programs dumps and restores.
  for (const heading of ['Logical replication', ...(THOROUGH ? ['Dump and restore'] : [])])
    it(`"${heading}" moves everything in, and out again`, async () => {
      const empty = ['drop database if exists app', 'drop role if exists app, reader'];
      await execute(cluster, 'postgres', empty);
      await move(old, cluster, heading);
      await moveOut(heading);
    });

  it('"Logical replication" fails before it copies anything if row security hides rows', async () => {
    await execute(old, 'postgres', ['create role tenant login', 'create database secured owner tenant']);
    await execute(old, 'secured', [
      'set role tenant',
      'create table invoice as select 1 as id',
      'alter table invoice enable row level security, force row level security',
    ]);
    const OLD = urlOf(old, 'secured').replace('postgres@', 'tenant@');
    try {
      await assert.rejects(shell(blocksUnder('Logical replication')[0]!, { OLD }), {
        stderr: /query would be affected by row-level security policy for table "invoice"/,
      });
    } finally {
      await execute(old, 'postgres', ['drop database secured', 'drop role tenant']);
    }
  });

  it('"From SQL_ASCII to UTF-8" gives a database that counts characters', async () => {
    const ascii = `create database app template template0 encoding 'SQL_ASCII' locale 'C'`;
    await execute(cluster, 'postgres', ['drop database if exists app', ascii]);
    await execute(cluster, 'app', [`create table person as select 'Émile' as name`]);
    const env = { PGHOST: cluster.socketDir, PGPORT: String(cluster.port), PGUSER: 'postgres' };
    await shell(blocksUnder('From SQL_ASCII to UTF-8')[0]!, env);
    const query = `select length(name) from person where name ilike 'émile'`;
    assert.equal((await run('psql', [urlOf(cluster, 'app_utf8'), '-XAtc', query])).stdout, '5\n');
  });

  // In CI: commands/import.
  thorough('"From a data directory" moves everything', async () => {
    const expected = await contentsOf(old);
    await old.stop();
    const [home, port] = [work.path('aurora-data'), await freePort()];
    try {
      const env = { OLD_DATA: old.dataDir, PGPORT: String(port) };
      const { stdout } = (await shell(blocksUnder('From a data directory')[0]!, env)) as { stdout: string };
      assert.match(stdout, /comes along .*app\.public\.carts[\s\S]*Success/);
      assert.deepEqual(await contentsOf({ socketDir: '127.0.0.1', port }), expected);
    } finally {
      await aurora(['stop', '-m', 'immediate', '-D', home]);
      await fs.rm(home, { recursive: true, force: true });
    }
  });
});
