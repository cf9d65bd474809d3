/** Work that is no longer waited for must not end the process when it fails. An unhandled rejection fails this test. */
import assert from 'node:assert/strict';
import { setImmediate as turn } from 'node:timers/promises';
import { unlessAborted } from '../../src/net/time/waiting.js';

describe('a wait whose signal has fired before', () => {
  it("throws the signal's reason, and leaves no rejection unhandled", async () => {
    const signal = AbortSignal.abort(new Error('interrupted'));
    await assert.rejects(unlessAborted(Promise.reject(new Error('late')), signal), /interrupted/);
    await turn();
  });
});
