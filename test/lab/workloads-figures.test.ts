/** The options of workloads are checked, and their figures computed, without a server. */
import assert from 'node:assert/strict';
import { quantile } from '../../lab/statistics.js';
import { Histogram, Timeline } from '../../lab/workloads/latencies.js';
import { checkedFill, checkedLoad } from '../../lab/workloads/options.js';
import { logParser } from '../../lab/workloads/pgbench-log.js';
import { seeded } from '../../lab/workloads/random.js';
import { sysbenchResult } from '../../lab/workloads/sysbench.js';
import type { FillOptions, LoadOptions } from '../../src/experiment/index.js';
import { failure, sum } from './loads.js';
import { PLAN } from './made.js';

describe('the options of a workload', () => {
  it('get their defaults', () => {
    const load = checkedLoad({ clients: 2, kind: 'read', rate: undefined }, PLAN);
    assert.deepEqual([load.workload, load.seconds], ['pgbench:select-only', PLAN.seconds]);
    assert.notEqual(checkedLoad({ clients: 2 }, PLAN).seed, load.seed);
    assert.equal(checkedLoad({ clients: 2, seed: 0 }, PLAN).seed, 0);
    assert.deepEqual(checkedFill(3), { workload: 'pgbench', scale: 3 });
  });

  it('are refused by name if a load does not know them, or they contradict each other', () => {
    const cases: [object, RegExp][] = [
      [{ client: 2 }, /no option "client"/],
      [{ constructor: 2 }, /no option "constructor"/],
      [{ clients: undefined }, /"clients" must be a whole number from 1 to 10000, not undefined/],
      [{ clients: '8' }, /"clients" .* not '8'/],
      [{ seconds: 0.5 }, /"seconds"/],
      [{ rate: NaN }, /"rate"/],
      [{ warmupSeconds: -1 }, /"warmupSeconds"/],
      [{ workload: 'tpcc', isolation: 'snapshot' }, /"isolation" must be one of read committed/],
      [{ workload: 'tpcc', mix: { neworder: 1 } }, /"mix" must be/],
      [{ workload: 'tpcc', mix: { payment: 0 } }, /"mix" must be/],
      [{ faults: [{ second: 0, run: Promise.resolve() }] }, /"faults" must be/],
      [{ seconds: 2, faults: [{ second: 2, run: Date }] }, /fault at second 2 is not within/],
      [{ script: 'select 1', faults: [] }, /cannot reconnect/],
      [{ threads: 1, faults: [] }, /"threads" and "faults" contradict/],
      [{ seed: -1 }, /"seed"/],
      [{ kind: 'reads' }, /"kind" must be one of write, read/],
      [{ script: ' ' }, /"script"/],
      [{ threads: 2 }, /"threads" must not be more than "clients"/],
      [{ workload: 'sysbench:cpu' }, /"workload" must be a function, or one of .*tpcc, not 'sysbench:cpu'/],
      [{ workload: 'tpcc', kind: 'read' }, /"workload" and "kind" contradict/],
      [{ kind: 'read', script: 'select 1' }, /"kind" and "script" contradict/],
      [{ workload: 'tpcc', thinkTimes: true, rate: 5 }, /"thinkTimes" and "rate" contradict/],
      [{ workload: 'tpcc', keys: 'pareto' }, /load with tpcc: there is no option "keys"/],
      [{ workload: 'sysbench:oltp_insert', rate: 0.5 }, /"rate" must be a whole number/],
      [{ workload: async () => 1, check: false }, /load with a function: there is no option "check"/],
    ];
    for (const [options, message] of cases)
      assert.throws(
        () => checkedLoad({ clients: 1, ...options } as LoadOptions, PLAN),
        failure('LAB_WORKLOAD', message),
      );
  });

  it('are refused by name if a fill does not know them', () => {
    const cases: [unknown, RegExp][] = [
      [undefined, /must be an object, not undefined/],
      [0.5, /"scale"/],
      [{ scale: 1 }, /"workload" must be one of pgbench, sysbench, tpcc/],
      [{ workload: 'tpcc', scale: 1 }, /fill for tpcc: there is no option "scale"/],
      [{ workload: 'sysbench' }, /"rows"/],
    ];
    for (const [options, message] of cases)
      assert.throws(() => checkedFill(options as FillOptions), failure('LAB_WORKLOAD', message));
  });
});

describe('the figures of a load', () => {
  it('have percentiles within 1 %, from a bounded histogram', () => {
    const random = seeded(1, 'latencies');
    const values = Array.from({ length: 50_000 }, () => 10 ** (random() * 11 - 3));
    const histogram = new Histogram();
    for (const value of values) histogram.add(value);
    const result = histogram.latencies();
    for (const share of [50, 95, 99] as const)
      assert.ok(Math.abs(result[`p${share}`] / quantile(values, share / 100) - 1) <= 0.01);
    assert.ok(result.histogram.values.length < 1400);
    assert.equal(result.latencyMs, sum(values) / values.length);
    for (const value of values.slice(0, 500)) {
      const one = new Histogram();
      one.add(value);
      assert.ok(Math.abs(one.latencies().p50 / value - 1) <= 0.01, `${value}`);
    }
  });

  it('have a count for each second, also without transactions or after the end', () => {
    const perSecond = (seconds: number, ends: number[], startMs = 0): number[] => {
      const timeline = new Timeline();
      for (const ms of ends) timeline.add(ms);
      return timeline.perSecond(seconds, startMs);
    };
    assert.deepEqual(perSecond(4, [2500, 5, 999]), [2, 0, 1, 0]);
    assert.deepEqual(perSecond(2, [1500, 2003]), [0, 2]);
    assert.deepEqual(perSecond(2, [500, 4200]), [1, 0, 0, 0, 1]);
    assert.deepEqual(perSecond(2, [1200, 1400], 300), [1, 1]);
  });

  it("come from pgbench's log, wherever it is cut into pieces", () => {
    const log = Buffer.from(
      '0 1 2500 0 1700000000 250000\n1 1 failed 0 1700000001 0\n12 2 70 0 1700000002 500 31\n',
    );
    for (let cut = 0; cut < log.length; cut++) {
      const seen: number[][] = [];
      const parse = logParser((...both) => seen.push(both));
      parse(log.subarray(0, cut));
      parse(log.subarray(cut));
      assert.deepEqual(seen, [
        [2.5, 1_700_000_000_250],
        [0.07, 1_700_000_002_000.5],
      ]);
    }
  });

  it("come from sysbench's report, unless that does not add up", () => {
    const report = `interval 1.001 6\ninterval 2.000 0
       value  ------------- distribution ------------- count
       0.020 |****                                     1
       0.020 |****************************************  8
    1200.500 |                                         1
    ignored errors:                      3      (1.00 per sec.)
    total time:                          3.0000s
    total number of events:              10
         sum:                                 1200.68`;
    const before = Date.now();
    const { startedAt, ...result } = sysbenchResult(report, { seconds: 3, seed: 7 });
    assert.ok(startedAt >= before - 3000 && startedAt <= Date.now() - 3000);
    assert.deepEqual(result, {
      transactions: 10,
      latencyMs: 1200.68 / 10,
      p50: 0.02,
      p90: 1200.5,
      p95: 1200.5,
      p99: 1200.5,
      histogram: { values: [0.02, 1200.5], counts: [9, 1] },
      tps: 10 / 3,
      perSecond: [6, 0, 4],
      seed: 7,
      retries: 3,
    });
    assert.throws(
      () => sysbenchResult(report.replace(/ 8$/m, ' 7'), { seconds: 3, seed: 7 }),
      failure('LAB_WORKLOAD', /10 events, and its histogram 9/),
    );
  });
});
