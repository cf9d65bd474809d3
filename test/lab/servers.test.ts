/** An experiment's servers give metrics, restart cold or warm, record their settings and refuse unknown ones. */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { assertNoShortcut, countsOf } from '../../lab/experiments/counts.js';
import { LabBench } from '../../lab/servers/bench.js';
import { clusterPlan } from '../../lab/servers/cluster-plan.js';
import { parseMetrics } from '../../lab/servers/metrics.js';
import { sql } from '../../lab/servers/sessions.js';
import { UserModules } from '../../lab/servers/user-modules.js';
import type { ClusterOptions } from '../../src/experiment/index.js';
import { PLAN } from './made.js';
import { useDirectory } from '../helpers/fixture.js';
import { thorough } from '../helpers/thorough.js';

describe('the servers of an experiment', function () {
  this.timeout(120_000);
  let bench: LabBench;
  const temp = useDirectory('for each test');

  beforeEach(async () => {
    const findModule = new UserModules().find;
    bench = new LabBench(PLAN, new AbortController().signal, () => undefined, { findModule });
  });
  afterEach(() => bench.close());

  it('refuse options and settings that would have no effect, before anything starts', async () => {
    const refused: [unknown, RegExp][] = [
      [{ storagenodes: 1 }, /no option "storagenodes"/],
      [{ storageNodes: 0 }, /"storageNodes" must be a whole number from 1 to 64/],
      [{ processorShare: 0 }, /"processorShare" must be a number from 0.1/],
      [{ copies: 2 }, /"copies" must be a whole number from 3 to 9/],
      [{ compute: { cacheByte: 1 } }, /a compute has no setting "cacheByte"/],
      [{ compute: { switches: { hedged: false } } }, /no setting "switches.hedged"/],
      [{ compute: { switches: { roundTripUs: { 4: 10 } } } }, /no storage node "4"/],
      [{ compute: { cacheBytes: Infinity } }, /"compute.cacheBytes" cannot be passed/],
      [{ storage: (id: string) => (id === '3' ? { pages: { cache: 0 } } : {}) }, /no setting "pages.cache"/],
      [{ storage: { pages: { replay: () => 'now' } } }, /"storage.pages.replay" cannot be passed/],
      [{ settings: { fsync: 'on' } }, /fsync = 'on' has no effect/],
      [{ policies: { module: './none.mjs' } }, /there is no module ".*none.mjs"/],
      [{ policies: { module: './none.mjs', option: {} } }, /no option "option"/],
    ];
    for (const [options, message] of refused)
      await assert.rejects(bench.cluster(options as ClusterOptions), { code: 'LAB_SETTINGS', message });
    await assert.rejects(bench.postgres({ standby: 1 } as object), /no option "standby"/);
    assert.deepEqual(bench.takeSetups(), []);
  });

  it('find modules beside the experiment, and keep the source of all that these import', async () => {
    const files = {
      'experiment.mjs': `import './lib/a.mjs'; const data = './data.csv';`,
      'lib/a.mjs': `import '../experiment.mjs';`,
      'policy.cjs': `require('./lib/b');`,
      'lib/b.js': '',
    };
    await fs.mkdir(temp.path('lib'));
    for (const [name, text] of Object.entries({ ...files, 'data.csv': '1', 'unused.mjs': '' }))
      await fs.writeFile(temp.path(name), text);
    const modules = new UserModules(temp.path('experiment.mjs'));
    const policy = temp.path('policy.cjs');
    const storage = { switches: { replayPolicy: pathToFileURL(policy) } };
    const { nodes } = await clusterPlan({ storageNodes: 1, storage }, modules.find);
    assert.deepEqual(nodes, { 1: { switches: { replayPolicy: policy } } });
    assert.equal(await modules.find('./policy.cjs'), policy);
    assert.deepEqual(modules.sources, files);
  });

  it('name metrics alike in every run', () => {
    const page = '# HELP a b 1\na{node="1",volume="v"} 2\nb{node="2",why="x} \\"y"} 1e-3\nc NaN\nd 4\n';
    assert.deepEqual(parseMetrics(page, { node: '1', volume: 'v' }), {
      a: 2,
      'b{node="2",why="x} \\"y"}': 0.001,
      d: 4,
    });
  });

  it('restart cold or warm, trace, and report the settings that applied and a policy that misbehaved', async () => {
    const [module, broken] = [temp.path('policy.mjs'), temp.path('broken')];
    await fs.writeFile(
      module,
      `import { appendFileSync, existsSync } from 'node:fs';
      export const policies = ({ broken }) => ({ readAhead: { onRead({ process }) {
        appendFileSync(broken + '.askers', process + ' ');
        return existsSync(broken) ? 'nonsense' : [];
      } }, figures: () => ({ answer: 42 }) });`,
    );
    const server = await bench.cluster({
      storageNodes: 1,
      storage: { pages: { pageCachePages: 77 } },
      policies: { module, options: { broken } },
    });
    await sql(server, 'create table t as select g, repeat(md5(g::text), 20) from generate_series(1, 6000) g');
    const blocksOfScan = async (): Promise<number> => {
      const served = async (): Promise<number> =>
        (await server.metrics()).compute['aurora_compute_pages_served_total']!;
      const before = await served();
      await sql(server, 'select count(*) from t');
      return (await served()) - before;
    };
    await server.restart({ work_mem: '5120kB' });
    assert.ok((await blocksOfScan()) >= 500);
    const askers = (await fs.readFile(`${broken}.askers`, 'utf8')).trim().split(' ').map(Number);
    const processes = new Set(askers).size;
    assert.ok(askers.every((one) => one > 0) && processes > 1 && processes < askers.length / 2);
    await server.restart({ work_mem: '5120kB' }, { cache: 'warm' });
    assert.ok((await blocksOfScan()) < 50);
    assert.ok((await server.metrics()).nodes['1']!['process_cpu_seconds_total']! > 0);
    const { compute, nodes } = await countsOf(server);
    assert.deepEqual(
      [compute, nodes].map((of) => of('policy_figure{name="answer"}')),
      [42, 42],
    );
    assert.ok(nodes('read_replayed_records_total') >= 6000);
    for (const name of ['page_read', 'log_write']) assert.ok(nodes(`${name}_duration_seconds_sum`) > 0, name);
    await assert.rejects(server.killNode('2'), /no storage node "2"/);
    await assert.rejects(server.restart({}, { cache: 'hot' as 'warm' }), /"cold" or "warm"/);

    await bench.inspect();
    const applied = bench.takeSetups()[0]!.applied!;
    assert.deepEqual(
      applied.map(({ postgres }) => postgres['work_mem']),
      [undefined, '5MB'],
    );
    assert.deepEqual(applied[0]!.nodes!['1']!['pages'], { pageCachePages: 77 });
    assert.equal(applied[0]!.compute!['prewarmBytes'], 0);

    await bench.saveLogs(temp.path('logs'));
    assert.deepEqual((await fs.readdir(temp.path('logs'))).sort(), [
      'c1-compute-primary-postgresql.log',
      'c1-log-compute-primary.log',
      'c1-log-storage-1.log',
    ]);
    await fs.writeFile(broken, '');
    const trace = await server.trace(() =>
      sql(server, 'select count(*) from information_schema.sql_features'),
    );
    assert.ok(trace.summary('read').count > 0);
    await assert.rejects(server.restart({ work_men: '1MB' }), {
      code: 'LAB_SETTINGS',
      message: /"work_men"/,
    });
    // The compute that knew of it has ended.
    await assert.rejects(bench.inspect(), /compute primary: .*readAhead/);
  });

  it('keep the pool from computes whose storage nodes have a share of a processor, unless they ask for it', async () => {
    const switchesOf = async (switches: object): Promise<unknown> =>
      (await clusterPlan({ processorShare: 0.5, compute: { switches } }, () => assert.fail())).compute[
        'switches'
      ];
    assert.deepEqual(await switchesOf({}), { borrowing: false, pagePool: false });
    assert.deepEqual(await switchesOf({ pagePool: true }), { borrowing: false, pagePool: true });
  });

  thorough('fetch a page at each miss without keepFetched, although reading sets its hint bits', async () => {
    const compute = { switches: { roundTripUs: 0, keepFetched: false, readAhead: false } };
    const settings = { shared_buffers: '1MB', autovacuum: 'off' };
    const server = await bench.cluster({ storageNodes: 1, compute, settings });
    await sql(server, `create table t as select repeat('x', 1600) from generate_series(1, 2000)`);
    await server.restart(settings);
    const served = async (): Promise<number> =>
      (await server.metrics()).nodes['1']!['aurora_storage_pages_served_total']!;
    for (let round = 0; round < 3; round++) {
      const before = await served();
      await sql(server, 'select count(*) from t; checkpoint');
      assert.ok((await served()) - before > 500 - 128, `round ${round}`);
    }
  });

  thorough(
    'hold readers to the simulated network unless they ask to borrow, and nodes to their share',
    async () => {
      const compute = { switches: { bytesPerSecond: 2e6 } };
      const server = await bench.cluster({ storageNodes: 1, compute, processorShare: 0.25 });
      const elapsedMs = async (work: () => Promise<unknown>): Promise<number> => {
        const begun = performance.now();
        await work();
        return performance.now() - begun;
      };
      const usedMs = async (): Promise<number> =>
        1000 * (await server.metrics()).nodes['1']!['process_cpu_seconds_total']!;
      const [beforeMs, begun] = [await usedMs(), performance.now()];
      for (let i = 0; i < 30; i++) await usedMs();
      const share = ((await usedMs()) - beforeMs) / (performance.now() - begun);
      assert.ok(share < 0.3, `the node has used ${share} of a processor`);
      // Its 1000 rows have 1.6 MB, in the WAL as in the pages.
      const create = `create table t as select repeat('x', 1600) from generate_series(1, 1000)`;
      assert.ok((await elapsedMs(() => sql(server, create))) >= 800);
      await sql(server, 'checkpoint');
      await server.caughtUp();

      const far = await server.addReader('select 1', { compute: { switches: { hedgedReads: false } } });
      assert.ok((await elapsedMs(() => sql(far, 'select count(*) from t'))) >= 800);
      await assertNoShortcut(far);
      const near = await server.addReader('select count(*) from t', {
        compute: { switches: { borrowing: true } },
      });
      await assert.rejects(assertNoShortcut(near), /pages borrowed from another compute: counted [1-9]/);
    },
  );

  it('are the only ones that get a load, and report the settings of each round', async () => {
    const starting = bench.postgres();
    for (const workload of ['tpcc', 'pgbench'] as const) {
      const size = workload === 'tpcc' ? { workload, warehouses: 1 } : { workload, scale: 1 };
      await assert.rejects(bench.fill(starting as never, size), { code: 'LAB_WORKLOAD', hint: /await/ });
    }
    const server = await starting;
    await bench.inspect();
    await sql(server, `alter database postgres set work_mem = '9MB'`);
    await bench.inspect();
    const { applied } = bench.takeSetups()[0]!;
    assert.deepEqual(
      applied!.map(({ postgres }) => postgres['work_mem']),
      [undefined, '9MB'],
    );
  });

  it('refuse a setting of a library that PostgreSQL has not loaded', async () => {
    const server = await bench.postgres({ settings: { 'plpgsql.check_asserts': 'off' } });
    await server.restart({ 'auto_explain.log_analyze': 'on' });
    await assert.rejects(bench.inspect(), /no setting "auto_explain.log_analyze"/);
    await assert.rejects(server.restart({ work_men: '1MB' }), {
      code: 'LAB_SETTINGS',
      message: /"work_men"/,
    });
  });
});
