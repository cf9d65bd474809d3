/** Work that is no longer waited for must not end the process when it fails. An unhandled rejection fails this test. */
import assert from 'node:assert/strict';
import { setImmediate as turn } from 'node:timers/promises';
import { unlessAborted, untilStopped } from '../../src/base/time/waiting.js';

describe('a wait whose signal has fired before', () => {
  it("throws the signal's reason, and leaves no rejection unhandled", async () => {
    const signal = AbortSignal.abort(new Error('interrupted'));
    await assert.rejects(unlessAborted(Promise.reject(new Error('late')), signal), /interrupted/);
    await turn();
  });
});

describe('a wait that its signal ends', () => {
  const never = new Promise<never>(() => undefined);

  it('names a shutdown as the cause', async () => {
    await assert.rejects(untilStopped(never, AbortSignal.abort()), {
      code: 'COMPUTE_STOPPED',
      message: /because of a shutdown/,
    });
  });

  it('names a time limit as the cause, also if it is one of several signals', async () => {
    const limit = AbortSignal.timeout(1);
    for (const signal of [limit, AbortSignal.any([new AbortController().signal, limit])])
      await assert.rejects(untilStopped(never, signal), {
        code: 'COMPUTE_STOPPED',
        message: /no answer came in time/,
      });
  });
});
