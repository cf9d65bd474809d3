/** What the tests of workloads share: a bench for a suite, and assertions about loads. */
import assert from 'node:assert/strict';
import { LabBench } from '../../lab/servers/bench.js';
import type { DbError } from '../../src/base/errors.js';
import type { LoadResult } from '../../src/experiment/index.js';
import { PLAN } from './made.js';

export const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);

/** Opens a bench before the suite's tests, and closes it after them. */
export function suiteBench(): () => LabBench {
  let bench: LabBench;
  before(async () => {
    bench = await LabBench.open(PLAN, new AbortController().signal, () => undefined);
  });
  after(() => bench.close());
  return () => bench;
}

/** For `assert.throws` and `assert.rejects`. */
export const failure = (code: DbError['code'], message: RegExp): object => ({ code, message });

/** All figures of a result must be about the same transactions. */
export function assertCoherent(result: LoadResult, seconds: number): void {
  const { transactions, histogram, perSecond, p50, p95, p99, latencyMs, tps, startedAt } = result;
  const shown = JSON.stringify({ ...result, histogram: undefined, tpcc: undefined });
  assert.ok(transactions > 0 && tps > 0 && latencyMs > 0, shown);
  assert.equal(sum(histogram.counts), transactions);
  assert.equal(sum(perSecond), transactions);
  assert.ok(perSecond.length >= seconds, shown);
  assert.ok(histogram.values.every((value, i) => i === 0 || value > histogram.values[i - 1]!));
  assert.ok(p50 > 0 && p50 <= p95 && p95 <= p99, shown);
  assert.ok(startedAt < Date.now() && startedAt > Date.now() - 600_000, shown);
  assert.deepEqual(JSON.parse(JSON.stringify(result)), result);
}
