/**
 * What a compute asks before it sleeps: whether a VACUUM is due, and whether data would be lost. The oracle is
 * autovacuum.
 */
import assert from 'node:assert/strict';
import pg from 'pg';
import { VolumeSessions } from '../../src/compute/postgres/sessions.js';
import { DatabaseProbe } from '../../src/compute/sleep/databases.js';
import { silent } from '../compute/fake-storage.js';
import { eventually, PATIENCE_MS } from '../helpers/cluster.js';
import { TEST_MAJOR } from '../helpers/major.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';

const ONLY_VACUUM = 'autovacuum_analyze_threshold = 1000000';
/** Storage parameters, statement after 100 rows were inserted, and whether autovacuum has work then. */
const TABLES: Record<string, [string, string, boolean]> = {
  unanalyzed: ['fillfactor = 100', '', true],
  dead: [ONLY_VACUUM, 'delete from dead where n > 49', true],
  nearly: [ONLY_VACUUM, 'delete from nearly where n > 50', false],
  capped: [`${ONLY_VACUUM}, autovacuum_vacuum_max_threshold = 5`, 'delete from capped where n > 90', true],
  grown: [`${ONLY_VACUUM}, autovacuum_vacuum_insert_threshold = 99`, '', true],
  unlimited: [`${ONLY_VACUUM}, autovacuum_vacuum_insert_threshold = -1`, '', false],
  disabled: ['autovacuum_enabled = off', 'delete from disabled', false],
};

describe('the wait for autovacuum before a sleep', function () {
  this.timeout(2 * PATIENCE_MS);
  let server: PlainPostgres;
  let probe: DatabaseProbe;

  const sql = (text: string): Promise<unknown> => server.sql(`${text}; select pg_stat_force_next_flush()`);
  const setNap = async (time: string): Promise<void> => {
    await server.sql(`alter system set autovacuum_naptime = '${time}'`);
    await server.sql('select pg_reload_conf()');
  };
  const fill = (name: string): Promise<unknown> => {
    const [parameters, then] = TABLES[name]!;
    return sql(`create table ${name} (n int) with (${parameters});
      insert into ${name} select generate_series(1, 100); ${then}`);
  };

  before(async () => {
    server = await startPlainPostgres({ settings: { max_prepared_transactions: '1' } });
    await server.sql('select pg_stat_reset()', 'template1'); // initdb leaves work there
    await setNap('1d');
    await server.stop();
    await server.start();
    const { socketDir, port, dataDir } = server;
    probe = new DatabaseProbe(
      new VolumeSessions({ socketDir, port, superuser: 'postgres', log: silent }),
      dataDir,
      TEST_MAJOR,
    );
  });
  after(() => server?.destroy());

  it('finds the tables that autovacuum processes, but not again one that it could not help', async () => {
    for (const [name, [, , isDue]] of Object.entries(TABLES)) {
      await fill(name);
      await sql('analyze pg_class, pg_attribute, pg_depend, pg_type');
      await server.sql('vacuum pg_class, pg_attribute, pg_depend, pg_type, pg_statistic');
      const expected = isDue ? `autovacuum is due for public.${name} in database "postgres"` : null;
      assert.equal(await probe.vacuumDue(), expected);
      await sql(`drop table ${name}`);
    }
    // Its snapshot keeps all dead rows.
    await server.sql(`begin; select pg_current_xact_id(); prepare transaction 'old'`);
    for (const name of Object.keys(TABLES)) await fill(name);
    await setNap('1s');
    const due = Object.keys(TABLES).filter((name) => TABLES[name]![2]);
    const processed = async (): Promise<unknown[]> =>
      (
        await server.sql(
          'select relname from pg_stat_user_tables where autovacuum_count + autoanalyze_count > 0 order by relid',
        )
      ).map(({ relname }) => relname);
    await eventually('autovacuum has come', async () => (await processed()).length >= due.length);
    assert.deepEqual(await processed(), due);
    await eventually('nothing is waited for', async () => (await probe.vacuumDue()) === null);
    assert.deepEqual(await server.sql(`select pg_stat_get_dead_tuples('dead'::regclass)::int as n`), [
      { n: 51 },
    ]);
  });
});

describe('the search for what a restart would destroy', function () {
  this.timeout(2 * PATIENCE_MS);
  let server: PlainPostgres;
  let sessions: VolumeSessions;
  const wouldBeLost = (): Promise<string | null> =>
    new DatabaseProbe(sessions, server.dataDir, TEST_MAJOR).wouldBeLost();

  before(async () => {
    server = await startPlainPostgres();
    await server.sql('create database staging');
    const { socketDir, port } = server;
    sessions = new VolumeSessions({ socketDir, port, superuser: 'postgres', log: silent });
  });
  after(async () => {
    await sessions?.close();
    await server?.destroy();
  });

  it('does not pass over a database that allows no connections', async () => {
    const { socketDir: host, port } = server;
    const session = new pg.Client({ host, port, user: 'postgres', database: 'staging' });
    await session.connect();
    try {
      await server.sql('alter database staging allow_connections false');
      assert.match((await wouldBeLost()) ?? '', /may have temporary objects in database "staging"/);
    } finally {
      await session.end();
      await server.sql('alter database staging allow_connections true');
    }
    assert.equal(await wouldBeLost(), null);
  });
});
