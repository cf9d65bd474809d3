/** Bits flip in the files of real computes. Each block is repaired from storage, or its read fails. */
import { strict as assert } from 'node:assert';
import path from 'node:path';
import type pg from 'pg';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import { PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { caughtUp, Computes } from '../helpers/computes.js';
import { flipBit } from '../helpers/damage-file.js';
import { printOnFailure } from '../helpers/fixture.js';

const SETTINGS = { autovacuum: 'off', bgwriter_lru_maxpages: '0' };
/** In pd_lower: the page stays valid for PostgreSQL, with another number of rows. */
const ROW_COUNT_AT = 13;
const LAST_VALUE_AT = 8160;

describe("a damaged block in a compute's files", function () {
  this.timeout(PATIENCE_MS * 2);
  let cluster: TestCluster;
  let computes: Computes;
  let client: pg.Client;

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 1, settings: SETTINGS });
    computes = new Computes(cluster);
    client = await computes.client('primary');
    await client.query(`create extension pg_buffercache; create extension pg_visibility; create sequence counter;
      create table t (n int primary key); insert into t select generate_series(1, 200); create unlogged table loose (n int)`);
    await client.query('vacuum freeze t');
  });
  printOnFailure(() => cluster.logs(25));
  after(async () => {
    await computes?.close();
    await cluster?.destroy();
  });

  const value = async (sql: string, on = client): Promise<unknown> =>
    (await on.query({ text: sql, rowMode: 'array' })).rows[0]![0];
  const rows = (on = client): Promise<unknown> => value('select count(*)::int from t', on);

  /** Moves a relation's pages from the buffers to its files, and returns the path of its main fork. */
  async function evict(relation: string, on = client): Promise<string> {
    await on.query(
      `select pg_buffercache_evict(bufferid) from pg_buffercache where relfilenode = pg_relation_filenode('${relation}')`,
    );
    return String(
      await value(
        `select current_setting('data_directory') || '/' || pg_relation_filepath('${relation}')`,
        on,
      ),
    );
  }

  async function counts(name = 'primary'): Promise<unknown[]> {
    const { pages } = await computes.report(name);
    return [pages!.blocksRepaired, pages!.repairsFailed];
  }

  it('is repaired after this run has written it: in a table, an index and a visibility map', async () => {
    const file = await evict('t');
    flipBit(file, ROW_COUNT_AT);
    flipBit(`${file}_vm`, 24);
    flipBit(await evict('t_pkey'), BLCKSZ + ROW_COUNT_AT);
    assert.equal(await value("select all_visible from pg_visibility_map('t', 0)"), true);
    await client.query('insert into t values (201)');
    assert.equal(await rows(), 201);
    await assert.rejects(client.query('insert into t values (200)'), /duplicate key/);
    assert.deepEqual(await counts(), [3, 0]);
  });

  it('is an error while a transaction needs its command ids, and is repaired afterwards', async () => {
    await client.query('begin; insert into t values (202); insert into t values (203)');
    flipBit(await evict('t'), ROW_COUNT_AT);
    await assert.rejects(rows(), /block 0 is damaged on the compute's disk.*may still be running/);
    await client.query('rollback');
    assert.equal(await rows(), 201);
    assert.deepEqual(await counts(), [4, 1]);
  });

  it('survives no warm start, and does not reach the WAL at the stop', async () => {
    await client.query("select nextval('counter')");
    flipBit(await evict('counter'), LAST_VALUE_AT);
    flipBit(await evict('t'), ROW_COUNT_AT);
    await cluster.stopPrimary();
    await cluster.startPrimary(SETTINGS);
    client = await computes.client('primary');
    assert.equal(await rows(), 201);
    assert.deepEqual(await counts(), [1, 0]);
    assert.equal(await value("select nextval('counter')::int"), 34);
  });

  it('is an error in an unlogged table, and in the commit status that this run has written', async () => {
    await client.query('insert into loose values (1)');
    flipBit(await evict('loose'), ROW_COUNT_AT);
    await assert.rejects(client.query('table loose'), /is damaged .* changes that are not in the WAL/);
    await client.query('drop table loose');
    await client.query('checkpoint');
    flipBit(path.join(cluster.computeDir, 'pgdata/pg_xact/0000'), 10);
    await assert.rejects(client.query("select pg_read_binary_file('pg_xact/0000')"), /is damaged/);
  });

  it('is repaired on a replica, as of its replay, also when the replay reads it', async () => {
    await computes.add('r1', { settings: SETTINGS });
    const replica = await computes.client('r1');
    await client.query('insert into t values (202)');
    await caughtUp(client, replica);
    await replica.query('select pg_wal_replay_pause()');
    await client.query('insert into t values (203)');
    flipBit(await evict('t', replica), ROW_COUNT_AT);
    assert.equal(await rows(replica), 202);
    flipBit(await evict('t', replica), ROW_COUNT_AT);
    await replica.query('select pg_wal_replay_resume()');
    await caughtUp(client, replica);
    assert.equal(await rows(replica), 203);
    assert.deepEqual(await counts('r1'), [2, 0]);
  });
});
