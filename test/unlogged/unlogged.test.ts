/** Unlogged tables and sequences follow PostgreSQL's rules. A plain server that goes through the same is the oracle. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { closeSync, globSync, openSync, writeFileSync, writeSync } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import { readIfThere } from '../../src/base/absent-files.js';
import { openCluster } from '../../src/index.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { Random } from '../chaos/random.js';
import { aurora } from '../commands/cli.js';
import { eventually, PATIENCE_MS } from '../helpers/cluster.js';
import { startPlainPostgres } from '../helpers/plain-postgres.js';
import { THOROUGH, thorough } from '../helpers/thorough.js';
import { contents, insert, Twins } from './twins.js';
import { printOnFailure, succeeded } from '../helpers/fixture.js';

const SEED = Number(process.env['SEED'] ?? 1);
const COUNT = 'select count(*)::int as n from item';

const WRITES: readonly ((salt: number) => string[])[] = [
  (salt) => [insert(1500, salt)],
  (salt) => [`update item set k = k + 1, place = point(id % 60, 7) where id % 5 = ${salt % 5}`],
  (salt) => [`delete from item where id % 3 = ${salt % 3}`, 'vacuum item'],
  // The file shrinks, and grows again over the blocks that storage has.
  (salt) => [
    'delete from item where id > (select min(id) + 100 from item)',
    'vacuum item',
    insert(300, salt),
  ],
  (salt) => ['truncate item', insert(500, salt)],
  () => ['vacuum (freeze) item', `begin; delete from item; rollback`],
  () => ['alter table item set logged', 'alter table item set unlogged'],
];

describe('unlogged relations', function () {
  this.timeout(10 * PATIENCE_MS);
  let twins: Twins;
  const count = async (database?: string): Promise<unknown> =>
    (await twins.cluster.sql(COUNT, database))[0]!['n'];

  before(async () => {
    twins = await Twins.start();
    await twins.both(insert(6000, 0));
  });
  printOnFailure(() => twins.cluster.logs(30));
  after(() => twins?.destroy());

  it('cost a stop only their changed blocks, and keep the counter of fake LSNs', async () => {
    const { cluster } = twins;
    const position = async (): Promise<number> =>
      parseLsn((await cluster.sql('select pg_current_wal_lsn()::text as at'))[0]!['at'] as string);
    const fakeLsn = async (): Promise<bigint> => {
      const [row] = await cluster.sql(`select pg_read_binary_file('global/pg_control', 128, 8) as bytes`);
      return (row!['bytes'] as Buffer).readBigUInt64LE();
    };
    const walOfRestart = async (): Promise<number> => {
      const before = await position();
      await twins.ends['a restart on a new disk']!();
      return (await position()) - before;
    };
    await twins.both('vacuum (freeze) item');
    const [first, all] = [await fakeLsn(), await walOfRestart()];
    assert.ok((await fakeLsn()) > first + 6000n);
    await twins.both(`${COUNT}; update item set k = 5 where id = 77`);
    const one = await walOfRestart();
    assert.ok(one < all / 3, `${one} bytes of WAL after one change, and ${all} for all rows`);
    await twins.assertEqual('two restarts');
  });

  it('outlast a start that fails, but not a crash right after one that succeeds', async () => {
    const { cluster } = twins;
    await twins.restarted('fast', async () => {
      const other = net.createServer().listen(cluster.port, '127.0.0.1');
      await assert.rejects(cluster.startPrimary({})).finally(() => other.close());
      await assert.rejects(cluster.startPrimary({ shared_preload_libraries: 'not_there' }));
    });
    await twins.assertEqual('failed starts');
    await twins.ends['a restart']!();
    await twins.ends['a crash']!();
    await twins.assertEqual('a crash without a transaction before it');
  });

  it('outlast a stop that arrives while the start is finishing, after a commit', async () => {
    const { cluster } = twins;
    await twins.both(insert(100, 5));
    await twins.restarted('fast', async () => {
      // Each of the daemon's sessions takes that long, and the start needs several in a row.
      const starting = Promise.allSettled([cluster.startPrimary({ pre_auth_delay: '1' })]);
      const lockFile = path.join(cluster.computeDir, '*/*/postmaster.pid');
      const isReady = (file: string): boolean => /^ready/m.test(readIfThere(file) ?? '');
      await eventually('PostgreSQL is ready', () => globSync(lockFile).some(isReady));
      await twins.both('create table visit ()');
      await twins.stopPrimary();
      await starting;
      await cluster.startPrimary({});
      await twins.stopPrimary();
    });
    await twins.assertEqual('a stop during a start');
  });

  it('have usable indexes after a crash, also those whose init forks PostgreSQL does not log', async () => {
    const { cluster } = twins;
    await cluster.sql(`begin; create extension bloom; create unlogged table tag (k int, tags int[]);
      create index on tag using bloom (k); create index on tag using gin (tags);
      savepoint s; create index on tag using bloom (k); rollback to s; commit`);
    await twins.ends['a crash']!();
    await cluster.sql(`insert into tag values (1, '{2}')`);
    const session = await twins.computes.client('primary');
    await session.query('set enable_seqscan = off');
    for (const where of ['k = 1', `tags @> '{2}'`])
      assert.deepEqual((await session.query(`select k from tag where ${where}`)).rows, [{ k: 1 }]);
    await session.query('drop table tag').finally(() => session.end());
  });

  it('are not alone in that: free space maps survive a crash right after a CHECKPOINT', async () => {
    const { cluster } = twins;
    await cluster.sql(
      'create extension pg_freespacemap; create table holes as select generate_series(1, 2000) n',
    );
    await cluster.sql('vacuum holes');
    const free = (): Promise<unknown> =>
      cluster.sql(`select sum(avail)::int as bytes from pg_freespace('holes')`);
    const before = await free();
    assert.notDeepEqual(before, [{ bytes: 0 }]);
    await cluster.sql('checkpoint');
    await twins.ends['a crash']!();
    assert.deepEqual(await free(), before);
  });

  it('stay empty after a crash in a database that is not used until the next stop', async () => {
    await twins.both(insert(2000, 1));
    await twins.ends['a restart']!();
    await twins.both('update item set k = 5 where id % 100 = 0');
    for (const name of ['rare', 'logged'])
      await twins.both(
        `create database ${name} template postgres strategy ${name === 'rare' ? 'file_copy' : 'wal_log'}`,
        'template1',
      );
    await twins.both(`create tablespace far location ''`);
    await twins.both('alter table item set tablespace far', 'logged');
    // The second stop has not seen these databases.
    for (let round = 0; round < 2; round++) await twins.ends['a restart']!();
    for (const name of ['rare', 'logged']) await twins.assertEqual('two restarts', name);
    await twins.ends['a crash']!();
    await twins.both(insert(2000, 2));
    await twins.ends['a restart']!();
    for (const name of ['postgres', 'rare', 'logged']) await twins.assertEqual('a crash and a restart', name);
    assert.deepEqual([await count(), await count('rare')], [2000, 0]);
  });

  it('are in the export of a stopped cluster, and are named where a copy lacks them', async () => {
    const { cluster } = twins;
    const exported = async (name: string): Promise<{ said: string; found: unknown }> => {
      const dir = path.join(cluster.root, name);
      const { stderr } = succeeded(
        await aurora(['export', '-D', dir], {
          env: { AURORA_HOME: cluster.layout.root },
        }),
      );
      const server = await startPlainPostgres({
        copyOf: dir,
        settings: { allow_in_place_tablespaces: 'on' },
      });
      return {
        said: stderr,
        found: await server
          .client()
          .then(contents)
          .finally(() => server.destroy()),
      };
    };
    const named = /unlogged tables and sequences are empty here: .*postgres\.public\.item,/;
    const empty = await twins.plain.client('rare').then(contents);
    const running = await exported('running');
    assert.match(running.said, named);
    assert.deepEqual(running.found, empty);
    await twins.restarted('fast', async () => {
      const stopped = await exported('stopped');
      assert.doesNotMatch(stopped.said, /postgres\.public/);
      assert.deepEqual(stopped.found, await twins.plain.client().then(contents));
      assert.match((await twins.run('branch', 'create', 'dev')).stderr, named);
    });
    const env = { AURORA_HOME: cluster.layout.root };
    assert.equal(
      (await aurora(['psql', '--branch', 'dev', 'postgres', '-Atc', COUNT], { env })).stdout,
      '0\n',
    );
    await twins.run('branch', 'delete', 'dev');
    const script = path.join(cluster.root, 'seed.sql');
    writeFileSync(script, insert(3, 0));
    await twins.run('branch', 'create', 'seeded', '--init-sql', script);
    assert.equal(
      (await aurora(['psql', '--branch', 'seeded', 'postgres', '-Atc', COUNT], { env })).stdout,
      '3\n',
    );
    await twins.run('branch', 'delete', 'seeded');
    await twins.assertEqual('the copies');
  });

  it('are named by a point-in-time compute, and by the branches of the library', async () => {
    const { cluster } = twins;
    const { at } = (await cluster.sql('select pg_current_wal_flush_lsn()::text as at'))[0]!;
    const { stderr } = await twins.run('compute', 'start', 'then', '--as-of', at as string);
    assert.match(stderr, /unlogged tables and sequences cannot be read here: .*postgres\.public\.item,/);
    await twins.run('compute', 'stop', 'then');

    const named = /unlogged tables and sequences are empty .*postgres\.public\.item,/;
    await using library = await openCluster(cluster.layout.root);
    const warned = once(process, 'warning') as Promise<[Error]>;
    const branch = await library.createBranch();
    assert.match(branch.notice.join(), named);
    assert.match((await warned)[0].message, named);
    await twins.both('create unlogged table added ()');
    await branch.reset();
    assert.match(branch.notice.join(), /postgres\.public\.added/);
  });

  it('make a stop wait for storage, and say so', async () => {
    const { cluster } = twins;
    await twins.both(insert(100, 3));
    await twins.beside('fast', async () => {
      await cluster.killStorage('1');
      const { status, stderr } = await aurora(['stop', '-t', '3', '-D', cluster.layout.root]);
      assert.equal(status, 1);
      assert.match(stderr, /unlogged tables are not stored yet/);
      // This start brings back the storage node, and so lets the stop end.
      await twins.run('start');
    });
    await twins.assertEqual('a stop without storage');
  });

  thorough(
    'of a database with a damaged block are emptied, with a warning, and those of the others are kept',
    async () => {
      const { cluster } = twins;
      await cluster.sql(insert(100, 4), 'rare');
      await cluster.sql('checkpoint');
      await twins.ends['a restart']!();
      await cluster.sql('update item set k = 1', 'rare');
      const [row] = await cluster.sql(`select pg_relation_filepath('item') as file`, 'rare');
      // The buffers are too few to keep the changed pages during this.
      await cluster.sql(
        'create table filler as select generate_series(1, 200000); select count(*) from filler, pg_class',
        'rare',
      );
      const fd = openSync(path.join(cluster.computeDir, 'pgdata', row!['file'] as string), 'r+');
      writeSync(fd, 'damage', 8000);
      closeSync(fd);
      assert.match(
        (await twins.run('restart')).stderr,
        /unlogged tables could not be stored.*block 0 of base\/\d+\/\d+ is damaged/,
      );
      assert.equal(await count('rare'), 0);
      await twins.assertEqual('damage elsewhere');
    },
  );

  thorough(
    'equal those of PostgreSQL after any order of stops, crashes, sleeps and switchovers',
    async () => {
      const random = new Random(SEED);
      const ends = Array.from({ length: THOROUGH ? 8 : 1 }, () =>
        random.shuffle(Object.keys(twins.ends)),
      ).flat();
      for (const [step, end] of ends.entries()) {
        await twins.both(insert(400, step));
        for (const write of random.shuffle([...WRITES]).slice(0, 3))
          for (const sql of write(step)) await twins.both(sql);
        await twins.ends[end]!();
        await twins.assertEqual(`${end}, step ${step} of seed ${SEED}`);
      }
    },
  );
});
