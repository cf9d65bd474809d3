/**
 * Something else removes, replaces or empties the files of a running compute, under a writer whose sessions stay
 * open. No answer is wrong, storage is not harmed, and the compute starts again by itself.
 */
import { strict as assert } from 'node:assert';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import pg from 'pg';
import { controlRequest } from '../../src/cluster/daemons/control-client.js';
import { controlSocketPath } from '../../src/compute/control/status.js';
import { auditBank, createBank, runBank, type BankResult } from '../helpers/bank.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { caughtUp, Computes } from '../helpers/computes.js';
import { thorough } from '../helpers/thorough.js';
import { printOnFailure } from '../helpers/fixture.js';

const ROWS = 20_000;
const SETTINGS = { autovacuum: 'off', max_prepared_transactions: '2' };
const TABLE = `create table item (id int primary key, pad text);
  insert into item select g, repeat('x', 100) from generate_series(1, ${ROWS}) g`;
const EVICT = 'select count(pg_buffercache_evict(bufferid)) from pg_buffercache';
/** What an open session keeps doing. Each statement may fail, but has no other answer than this. */
const PROBES: readonly (readonly [sql: string, answer: unknown])[] = [
  [`select count(*)::int from item where id = ${ROWS - 1}`, 1],
  ['select count(*)::int from item where id > 0 and pad is not null', ROWS],
  [`select pg_relation_size('item') > ${ROWS * 100}`, true],
];
const ADD_ROWS = "insert into item select -nextval('negative'), 'new' from generate_series(1, 200)";

/** The paths of one run. */
interface Run {
  readonly root: string;
  readonly sockets: string;
  readonly port: number;
  readonly term: string;
  /** Below the data directory. */
  readonly item: string;
  readonly segment: string;
  data(name: string): string;
  map(name: string): string;
}

type Mishap = (run: Run) => void;

const remove = (...files: string[]): void =>
  files.forEach((file) => fs.rmSync(file, { recursive: true, maxRetries: 10 }));

function replaceByCopy(file: string): void {
  const { uid, gid } = fs.statSync(file);
  fs.copyFileSync(file, `${file}.copy`);
  fs.chownSync(`${file}.copy`, uid, gid);
  fs.renameSync(`${file}.copy`, file);
}

/** The first ones run every time. */
const OFTEN = 6;
const MISHAPS: Record<string, Mishap> = {
  "the run's directory is removed": ({ term }) => remove(term),
  "a table's file is cut short": ({ data, item }) => fs.truncateSync(data(item), 10 * 8192),
  "a table's map is removed": ({ map, item }) => remove(map(item)),
  'the current WAL segment is emptied': ({ data, segment }) => fs.truncateSync(data(segment)),
  'settings files are removed or emptied': ({ data }) => {
    remove(data('postgresql.auto.conf'));
    fs.truncateSync(data('pg_hba.conf'));
  },
  'the directory of the sockets is removed': ({ sockets }) => remove(sockets),
  'the directory of all computes is removed': ({ root }) => remove(path.dirname(root)),
  "the compute's directory is renamed": ({ root }) => fs.renameSync(root, `${root}.old`),
  "the compute's directory is set back to a copy": ({ root, term }) => {
    execFileSync('cp', ['-a', root, `${root}.copy`]);
    fs.renameSync(term, `${root}.term`);
    fs.renameSync(path.join(`${root}.copy`, path.basename(term)), term);
  },
  "the compute's directory loses its permissions": ({ root }) => fs.chmodSync(root, 0),
  'the data directory loses its permissions': ({ data }) => fs.chmodSync(data('.'), 0),
  "a table's file is removed": ({ data, item }) => remove(data(item)),
  "a table's file and map are removed": ({ data, map, item }) => remove(data(item), map(item)),
  "a table's file is made unwritable": ({ data, item }) => fs.chmodSync(data(item), 0o400),
  "a table's map is emptied": ({ map, item }) => fs.truncateSync(map(item)),
  "a table's map is cut short": ({ map, item }) => fs.truncateSync(map(item), 2),
  "a table's map is replaced": ({ map, item }) => replaceByCopy(map(item)),
  "a table's free space map is emptied": ({ data, item }) => fs.truncateSync(data(`${item}_fsm`)),
  "a table's visibility map is removed": ({ data, item }) => remove(data(`${item}_vm`)),
  "a database's directory is removed": ({ data, item }) => remove(data(path.dirname(item))),
  "a database's list of files is removed": ({ map, item }) => remove(map(`late/${path.dirname(item)}`)),
  "a database's list of files is emptied": ({ map, item }) =>
    fs.truncateSync(map(`late/${path.dirname(item)}`)),
  'pg_filenode.map is emptied': ({ data, item }) =>
    fs.truncateSync(data(`${path.dirname(item)}/pg_filenode.map`)),
  "a database's PG_VERSION is removed": ({ data, item }) => remove(data(`${path.dirname(item)}/PG_VERSION`)),
  'the commit status is removed': ({ data, map }) => remove(data('pg_xact/0000'), map('pg_xact/0000')),
  'the commit status is emptied': ({ data }) => fs.truncateSync(data('pg_xact/0000')),
  'the current WAL segment is removed': ({ data, segment }) => remove(data(segment)),
  'the current WAL segment is replaced': ({ data, segment }) => replaceByCopy(data(segment)),
  'pg_wal is removed': ({ data }) => remove(data('pg_wal')),
  'pg_replslot is removed': ({ data }) => remove(data('pg_replslot')),
  'pg_control is removed': ({ data }) => remove(data('global/pg_control')),
  'postmaster.pid is removed': ({ data }) => remove(data('postmaster.pid')),
  'the list of databases is emptied': ({ map }) => fs.truncateSync(map('databases')),
  "the sweeper's count is emptied": ({ map }) => fs.truncateSync(map('sweeps')),
  'the directory of maps is removed': ({ map }) => remove(map('')),
  'the WAL gate is removed': ({ term }) => remove(path.join(term, 'walgate')),
  "PostgreSQL's socket is removed": ({ sockets, port }) => remove(path.join(sockets, `.s.PGSQL.${port}`)),
};

describe('e2e: files that a running compute loses', function () {
  this.timeout(PATIENCE_MS * 3);
  useColdStarts();
  let cluster: TestCluster;
  let computes: Computes;
  const books: BankResult[] = [];
  const sessions: pg.Client[] = [];

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 1, settings: SETTINGS, hasTemplates: true });
    computes = new Computes(cluster);
    const client = await connect(cluster.port);
    await createBank(client);
    await client.query(`create extension pg_buffercache; create sequence negative; ${TABLE}`);
    await client.query('vacuum analyze item');
    await client.query("alter system set work_mem = '5MB'");
    await client.query('checkpoint');
    await cluster.stopPrimary();
    await cluster.startPrimary(SETTINGS);
  });
  afterEach(() => Promise.allSettled(sessions.splice(0).map((session) => session.end())));
  printOnFailure(() => cluster.logs(12));
  after(async () => {
    await computes?.close();
    await cluster?.destroy();
  });

  /** By TCP, which does not depend on any file. */
  async function connect(port: number, database = 'postgres'): Promise<pg.Client> {
    const client = new pg.Client({ host: '127.0.0.1', port, user: 'postgres', database });
    client.on('error', () => undefined); // its next statement fails too
    await client.connect();
    sessions.push(client);
    return client;
  }

  const value = async (client: pg.Client, sql: string): Promise<unknown> =>
    (await client.query({ text: sql, rowMode: 'array' })).rows[0]?.[0];
  const dataDirOf = async (client: pg.Client): Promise<string> =>
    String(await value(client, 'show data_directory'));

  async function runOf(client: pg.Client, sockets = cluster.socketDir): Promise<Run> {
    const term = path.dirname(await dataDirOf(client));
    const segment = 'select case when not pg_is_in_recovery() then pg_walfile_name(pg_current_wal_lsn()) end';
    return {
      root: path.dirname(term),
      sockets,
      port: client.port,
      term,
      item: String(await value(client, "select pg_relation_filepath('item')")),
      segment: `pg_wal/${String(await value(client, segment))}`,
      data: (name) => path.join(term, 'data', name),
      map: (name) => path.join(term, 'maps', name),
    };
  }

  /** Returns whether all statements have succeeded. */
  async function probe(client: pg.Client, writes: boolean): Promise<boolean> {
    let isWhole = true;
    const failed = (): void => void (isWhole = false);
    if (writes) await client.query(ADD_ROWS).catch(failed);
    for (const [sql, answer] of PROBES)
      await value(client, sql).then((found) => assert.equal(found, answer, sql), failed);
    if (writes)
      await client
        .query('vacuum item')
        .then(() => client.query('checkpoint'))
        .catch(failed);
    return isWhole;
  }

  /** New clients keep coming, as from a pool, until one gets all answers from another run. */
  function nextRun({ port, term }: Run, writes: boolean): Promise<pg.Client> {
    return eventually('the compute has started again', async () => {
      const client = await connect(port).catch(() => null);
      if (!client) return null;
      const isNew = await dataDirOf(client).then(
        (dir) => path.dirname(dir) !== term,
        () => false,
      );
      if ((await probe(client, writes)) && isNew) return client;
      await client.end();
      return null;
    });
  }

  /** The session has the table's files open, but most of its blocks are in no buffer, or only in storage. */
  async function openSession(port: number, writes: boolean): Promise<pg.Client> {
    const session = await connect(port);
    if (writes) await session.query(`${ADD_ROWS}; checkpoint`);
    await session.query(EVICT);
    await session.query('select * from item where id = 1');
    return session;
  }

  async function underWriter(port: number, work: () => Promise<pg.Client>): Promise<void> {
    const stop = new AbortController();
    const writers = [await connect(port), await connect(port)];
    const load = runBank(writers, (books.length + 1) * 1_000_000, stop.signal, 20);
    const client = await work().finally(() => stop.abort());
    books.push(await load);
    if (await value(client, 'select pg_is_in_recovery()')) await caughtUp(await connect(port), client);
    const all = (which: 'acknowledged' | 'unknown'): Set<number> =>
      new Set(books.flatMap((one) => [...one[which]]));
    await auditBank(client, all('acknowledged'), all('unknown'));
    assert.equal(await value(client, 'show work_mem'), '5MB');
  }

  async function survives(mishap: Mishap, port: number, writes: boolean): Promise<pg.Client> {
    const session = await openSession(port, writes);
    const run = await runOf(session);
    mishap(run);
    await probe(session, writes);
    // No session has made this catalog's file yet.
    await Promise.allSettled([session.query('table pg_seclabel')]);
    return nextRun(run, writes);
  }

  Object.entries(MISHAPS).forEach(([name, mishap], i) =>
    (i < OFTEN ? it : thorough)(`on the primary: ${name}`, async () => {
      await underWriter(cluster.port, () => survives(mishap, cluster.port, true));
      await computes.is('primary', 'primary');
    }),
  );

  it("are not those that PostgreSQL drops, truncates or rewrites under another session's descriptors", async () => {
    const [owner, other] = [await connect(cluster.port), await connect(cluster.port)];
    const dataDir = await dataDirOf(owner);
    const fill = 'insert into brief select generate_series(1, 3000)';
    for (const kind of ['', 'unlogged']) {
      await owner.query(`create ${kind} table brief (n int primary key)`);
      for (const change of ['vacuum brief', 'vacuum full brief', 'truncate brief', 'drop table brief']) {
        await owner.query(`${fill}; checkpoint`);
        assert.equal(await value(other, 'select count(*)::int from brief'), 3000);
        await owner.query('delete from brief');
        await owner.query(change);
        await other.query('select pg_database_size(current_database())');
      }
    }
    for (const statement of ['create database brief oid 50000', 'drop database brief'])
      await owner.query(statement);
    await owner.query('create database brief oid 50000 strategy wal_log');
    await (await connect(cluster.port, 'brief')).end();
    await owner.query('drop database brief');
    assert.equal(await dataDirOf(other), dataDir);
  });

  it('include a small new file, and its map once that is on the disk', async () => {
    const mishaps: Record<string, (run: Run, file: string) => void> = {
      select: ({ data }, file) => fs.truncateSync(data(file)),
      checkpoint: ({ map }, file) => remove(map(file)),
    };
    for (const [statement, mishap] of Object.entries(mishaps)) {
      const client = await connect(cluster.port);
      await client.query('create table fresh as select 7 n');
      await client.query(statement);
      const run = await runOf(client);
      const file = String(await value(client, "select pg_relation_filepath('fresh')"));
      assert.equal(fs.existsSync(run.map(file)), statement === 'checkpoint');
      const other = await connect(cluster.port);
      mishap(run, file);
      await assert.rejects(other.query('table fresh'));
      const next = await nextRun(run, false);
      assert.equal(await value(next, 'table fresh'), 7);
      await next.query('drop table fresh');
    }
  });

  thorough('include a file that a copy of its database would lack', async () => {
    const owner = await connect(cluster.port);
    await owner.query('create database model');
    const model = await connect(cluster.port, 'model');
    await model.query(TABLE);
    const run = await runOf(model);
    await model.end();
    await owner.query('checkpoint');
    remove(run.data(run.item));
    await assert.rejects(owner.query('create database copy template model'));
    await (await nextRun(run, true)).query('create database copy template model');
    assert.equal(await value(await connect(cluster.port, 'copy'), 'select count(*)::int from item'), ROWS);
  });

  thorough("include a prepared transaction's state", async () => {
    const client = await connect(cluster.port);
    await client.query("begin; create table prepared (); prepare transaction 'p'");
    await client.query('checkpoint');
    const run = await runOf(client);
    remove(...fs.readdirSync(run.data('pg_twophase')).map((name) => run.data(`pg_twophase/${name}`)));
    await assert.rejects(client.query("commit prepared 'p'"));
    await (await nextRun(run, false)).query("commit prepared 'p'");
  });

  thorough('include a later segment that no session has opened', async () => {
    const rows = 131_072 + 10;
    await cluster.sql(`create table large with (fillfactor = 10) as
      select g, repeat('x', 420) from generate_series(1, ${rows}) g`);
    await cluster.stopPrimary();
    await cluster.startPrimary(SETTINGS);
    const client = await connect(cluster.port);
    const run = await runOf(client);
    const file = `${String(await value(client, "select pg_relation_filepath('large')"))}.1`;
    remove(run.data(file), run.map(file));
    const tail = "select count(*)::int from large where ctid >= '(131072,0)'";
    await assert.rejects(client.query(tail));
    const next = await nextRun(run, false);
    assert.equal(await value(next, tail), 10);
    await next.query('drop table large');
  });

  it('on a replica: a table is cut short, and then all is removed', async () => {
    const port = await computes.add('r1', { settings: SETTINGS });
    await underWriter(cluster.port, async () => {
      await survives(MISHAPS["a table's file is cut short"]!, port, false);
      return survives(({ root }) => remove(root), port, false);
    });
    await cluster.manager.computes.stop('r1', { mode: 'fast', timeoutMs: PATIENCE_MS });
  });

  it("on a branch: its parent's table is cut short, and then its own map", async () => {
    const parent = await connect(cluster.port);
    await probe(parent, true);
    const run = await runOf(parent);
    const branch = await cluster.branch('b');
    try {
      const session = await openSession(branch.port, true);
      fs.truncateSync(run.data(run.item), 10 * 8192);
      assert.ok(await probe(session, true));
      await survives(MISHAPS["a table's map is cut short"]!, branch.port, true);
    } finally {
      await branch.stopPrimary();
    }
    await nextRun(run, true);
  });

  it('include the sockets of a compute that has slept', async () => {
    const socket = controlSocketPath(cluster.socketDir, 'primary');
    await Promise.all(sessions.splice(0).map((session) => session.end()));
    await controlRequest(socket, 'POST', '/suspend', PATIENCE_MS);
    await eventually('it is asleep', async () => (await computes.report('primary')).state === 'asleep');
    await eventually('the daemon has exited', () =>
      fs.lstatSync(socket, { throwIfNoEntry: false })?.isSymbolicLink(),
    );
    remove(cluster.socketDir);
    await underWriter(cluster.port, () => survives(({ sockets }) => remove(sockets), cluster.port, true));
    await computes.is('primary', 'primary');
    await cluster.sql('select');
  });

  it('leave a volume that amcheck passes', async () => {
    await cluster.amcheck();
  });
});
