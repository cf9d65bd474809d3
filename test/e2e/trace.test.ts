/** Traces agree with PostgreSQL's own times, show an injected delay in its stage, and can be replayed. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import type pg from 'pg';
import { Trace } from '../../src/engine/trace/trace.js';
import type { TraceEvent, TraceOptions } from '../../src/engine/trace/types.js';
import type { ReplayReport } from '../../src/inspect/trace/replay.js';
import type { TraceReport } from '../../src/inspect/trace/report.js';
import { TestCluster } from '../helpers/cluster.js';
import { withEnvironment } from '../helpers/storage-settings.js';

const ROUND_TRIP_MS = 6;
const SYNC_MS = 14;
const AURORA = path.resolve(import.meta.dirname, '../../bin/run.js');
/** Every 20th block, which nothing reads ahead of. */
const SPARSE = `select count((select secret from t where id = n)) from generate_series(1, 15000, 200) n`;

describe('a trace of a running cluster', function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let session: pg.Client;
  let table: string;

  const record = async (work: () => Promise<unknown>, options: TraceOptions = {}): Promise<Trace> =>
    new Trace(await cluster.manager.computes.trace('primary', options, work));
  const number = async (text: string): Promise<number> =>
    Number((await session.query<{ n: string }>(text)).rows[0]!.n);
  const aurora = async <T>(...args: string[]): Promise<T> => {
    const env = { ...process.env, AURORA_HOME: cluster.layout.root };
    return JSON.parse(
      (await promisify(execFile)(process.execPath, [AURORA, 'trace', ...args, '--json'], { env })).stdout,
    ) as T;
  };
  const total = (events: readonly TraceEvent[]): number =>
    events.flatMap(({ stages }) => Object.values(stages)).reduce((sum, ms) => sum + ms, 0);
  const assertNear = (ours: number, theirs: number): void =>
    assert.ok(
      Math.abs(ours / theirs - 1) < 0.1,
      `the stages have ${ours} ms, and PostgreSQL has measured ${theirs} ms`,
    );
  /** The least time of a stage, which a busy machine does not change. */
  const least = (trace: Trace, of: 'node' | 'commit', stage: string): number =>
    Math.min(...trace.select(of).map(({ stages }) => (stages as Record<string, number>)[stage] ?? 0));

  before(async () => {
    const settings = {
      track_io_timing: 'on',
      autovacuum: 'off',
      shared_buffers: '2MB',
      max_parallel_workers_per_gather: '0',
    };
    cluster = await TestCluster.create({ laboratory: true, settings });
    await withEnvironment(
      { AURORA_STORAGE_SETTINGS: JSON.stringify({ switches: { syncUs: SYNC_MS * 1000 } }) },
      () => cluster.start(),
    );
    await cluster.sql(`create table t (id int primary key, secret text) with (fillfactor = 10);
      insert into t select n, 'confidential' || repeat('x', 31) from generate_series(1, 30000) n`);
    await cluster.sql('vacuum (freeze, analyze) t');
    table = (await cluster.sql(`select pg_relation_filepath('t') as file`))[0]!['file'] as string;
    await cluster.stopPrimary();
    const compute = { switches: { roundTripUs: ROUND_TRIP_MS * 1000 }, keepCache: false, prewarmBytes: 0 };
    await withEnvironment({ AURORA_COMPUTE_SETTINGS: JSON.stringify(compute) }, () =>
      cluster.startPrimary(settings),
    );
    session = await cluster.client();
  });
  after(() => cluster?.destroy());

  let cold: Trace;

  it('has the time of reads that PostgreSQL measures, with the round trip as network', async () => {
    await session.query(SPARSE.replace('15000', '1'));
    let plan: Record<string, number> = {};
    const trace = await record(async () => {
      const { rows } = await session.query<{ 'QUERY PLAN': [{ Plan: typeof plan }] }>(
        `explain (analyze, buffers, format json) ${SPARSE}`,
      );
      plan = rows[0]!['QUERY PLAN'][0].Plan;
    });
    cold = new Trace({
      ...trace.header,
      events: trace.events.filter(
        (event) => event.kind === 'read' && event.file.startsWith(table.slice(0, -1)),
      ),
    });
    assertNear(total(cold.events), plan['Shared I/O Read Time']!);
    assert.ok(cold.summary('node').count >= 70);
    const network = least(cold, 'node', 'network');
    assert.ok(network >= ROUND_TRIP_MS && network < 2 * ROUND_TRIP_MS, `network: ${network}`);
    const build = least(cold, 'node', 'build');
    assert.ok(build > 0 && build < ROUND_TRIP_MS / 2, `build: ${build}`);
    for (const { ms, stages } of trace.events)
      assert.ok(
        Math.abs(Object.values(stages).reduce((sum, one) => sum + one, 0) - ms) < 0.01,
        JSON.stringify(stages),
      );
    assert.deepEqual([trace.header.lost, trace.header.notes], [0, []]);
  });

  it('has the time of commits that PostgreSQL measures, with the sync and the round trip each in its stage', async () => {
    await session.query(`create table c (n int); create procedure commits(inout n float8[]) language plpgsql as $$
      declare begun timestamptz; begin
        for i in 1..60 loop
          insert into c values (i);
          begun := clock_timestamp();
          commit;
          n := n || 1000 * extract(epoch from clock_timestamp() - begun)::float8;
        end loop;
      end $$`);
    let theirs: number[] = [];
    // After 32 rounds the log threads take over, so both ways of writing WAL are measured.
    const trace = await record(
      async () => (theirs = (await session.query<{ n: number[] }>(`call commits('{}')`)).rows[0]!.n),
    );
    assert.equal(trace.summary('commit').count, 60);
    // The procedure's first measurement includes reading the catalogs for its own expression.
    assertNear(
      total(trace.select('commit').slice(1)),
      theirs.slice(1).reduce((sum, ms) => sum + ms),
    );
    const [network, sync] = [least(trace, 'commit', 'network'), least(trace, 'commit', 'sync')];
    assert.ok(network >= 0.9 * ROUND_TRIP_MS && network < SYNC_MS - 2, `network: ${network}`);
    assert.ok(sync >= SYNC_MS - 1 && sync < SYNC_MS + ROUND_TRIP_MS, `sync: ${sync}`);
    const async = await record(() =>
      session.query('begin; set local synchronous_commit = off; insert into c values (0); commit'),
    );
    assert.deepEqual(
      async.select('commit').map(({ stages }) => Object.keys(stages)),
      [['postgres']],
    );
  });

  it('does not take a query that prunes pages for a commit', async () => {
    await session.query('create table p as select generate_series(1, 1000) n');
    await session.query('delete from p where n > 1');
    const written = (): Promise<number> => number(`select pg_current_wal_insert_lsn() - '0/0' as n`);
    const before = await written();
    const trace = await record(() => session.query('select count(*) from p'));
    assert.ok((await written()) > before);
    assert.deepEqual(trace.select('commit'), []);
  });

  it('has the requests to nodes of a point-in-time compute too', async () => {
    const { computes } = cluster.manager;
    const { rows } = await session.query<{ lsn: string }>('select pg_current_wal_flush_lsn() as lsn');
    const { port } = await computes.startAsOf('past', rows[0]!.lsn);
    try {
      const trace = await computes.trace('past', {}, () => cluster.psql(['-p', String(port), '-c', SPARSE]));
      assert.ok(new Trace(trace).summary('node').count >= 70);
    } finally {
      await computes.stop('past');
    }
  });

  it('says where each page came from, and takes a sample', async () => {
    const scan = (): Promise<number> => number('select count(secret) as n from t');
    const pagesOf = (trace: Trace, source: 'disk' | 'ahead' | 'node'): number =>
      trace.events.reduce(
        (sum, event) =>
          sum + (event.kind === 'read' && event.file === table ? (event.pages[source] ?? 0) : 0),
        0,
      );
    const first = await record(scan);
    assert.ok(pagesOf(first, 'ahead') > 2000 && first.summary('prefetch').count > 10);
    const second = await record(scan);
    assert.deepEqual(
      [pagesOf(second, 'ahead'), pagesOf(second, 'node'), pagesOf(second, 'disk') > 2500],
      [0, 0, true],
    );
    const everyBlock = (): Promise<unknown> => session.query(SPARSE.replace('15000, 200', '30000, 10'));
    const { count } = (await record(everyBlock, { sample: 0.1 })).summary('read');
    assert.ok(count > 200 && count < 400, `${count} of about 3000 reads`);
    const limited = await record(everyBlock, { limit: 100 });
    assert.deepEqual(
      [limited.events.length, limited.header.notes],
      [100, ['the trace ended early, at its limit of 100 events']],
    );
  });

  it('is recorded by one command at a time, and holds no rows or SQL', async () => {
    await record(() =>
      assert.rejects(
        record(async () => undefined),
        { code: 'TRACE_BUSY' },
      ),
    );
    const file = path.join(cluster.layout.root, 'run.json');
    let isOver = false;
    // The compute's daemon may open a session meanwhile, which reads about 40 blocks of the catalogs at once.
    const recording = aurora<TraceReport>('--seconds', '60', '--limit', '150', '-o', file).finally(
      () => (isOver = true),
    );
    while (!isOver) await session.query(`update t set secret = 'confidential' where id = 1`);
    const report = await recording;
    assert.ok(
      report.breakdown.some(({ of }) => of === 'commit'),
      JSON.stringify(report),
    );
    assert.deepEqual(await aurora('show', file), report);
    assert.doesNotMatch(readFileSync(file, 'utf8'), /confidential|secret|update/);
  });

  it('is replayed without PostgreSQL, and survives the end of the compute', async () => {
    const cutOff = await cluster.manager.computes.trace('primary', {}, async (ended) => {
      await session.end();
      await cluster.stopPrimary();
      if (!ended.aborted) await new Promise((resolve) => ended.addEventListener('abort', resolve));
    });
    assert.match(cutOff.notes.join(), /^the trace ended early, because the compute stopped/);
    await assert.rejects(
      record(async () => undefined),
      { code: 'CLUSTER_NOT_RUNNING' },
    );
    const file = path.join(cluster.layout.root, 'cold.json');
    await cold.save(file);
    const { requests, failed, latency } = await aurora<ReplayReport>('replay', file, '--speed', 'max');
    assert.deepEqual([requests, latency.count, failed], [cold.summary('node').count, requests, 0]);
  });
});
