/** Times beyond 2^31 - 1 ms stay long, wherever a user gives them. */
import assert from 'node:assert/strict';
import { Parser } from '@oclif/core';
import { timeoutFlag } from '../../src/cli/flags/flags.js';
import { pause, TIMER_MS_MAX } from '../../src/base/timers.js';
import { storageConfig } from '../../src/storage/config.js';

const MONTH_MS = 30 * 86_400_000;

describe('with very long times,', () => {
  it('a pause of a month outlasts a short one', async () => {
    const stop = new AbortController();
    const month = pause(MONTH_MS, stop.signal);
    assert.equal(await pause(20, stop.signal), true);
    stop.abort();
    assert.equal(await month, false);
  });

  it('--timeout is at most 23 days', async () => {
    const parsed = async (text: string): Promise<number> =>
      (await Parser.parse(['-t', text], { flags: timeoutFlag() })).flags.timeout;
    assert.ok((await parsed('1987200')) * 1000 <= TIMER_MS_MAX);
    await assert.rejects(parsed('1987201'), /less than or equal to 1987200/);
    assert.equal(await parsed('7'), 7);
    await assert.rejects(parsed('0'), /greater than or equal to 1/);
    await assert.rejects(parsed('soon'), /Expected an integer/);
  });

  it("a node's time-outs are shortened, its history and its scrub's interval are not", () => {
    const { readWaitMs, retention, scrub } = storageConfig({
      volumeId: 'v',
      nodeId: '1',
      dir: 'node',
      secretFile: 'secret',
      readWaitMs: MONTH_MS,
      retention: { timeMs: MONTH_MS, leaseMs: MONTH_MS },
      scrub: { pagesIntervalMs: MONTH_MS },
    });
    assert.deepEqual([readWaitMs, retention.leaseMs], [TIMER_MS_MAX, TIMER_MS_MAX]);
    assert.deepEqual([retention.timeMs, scrub.pagesIntervalMs], [MONTH_MS, MONTH_MS]);
  });
});
