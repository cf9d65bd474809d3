// A caller that waits for WAL fails when no more will come; otherwise a stop that waits for it would never
// end.
import assert from 'node:assert/strict';
import { DbError } from '../../src/base/errors.js';
import { lsn } from '../../src/engine/lsn.js';
import { LsnWaiters } from '../../src/storage/volume/pages/ingest-loop.js';

describe('waiting for WAL', () => {
  const at = lsn(100);
  const applied = (): typeof at => lsn(50);

  it('ends when it is there, and fails after its time', async () => {
    const waiters = new LsnWaiters();
    const waiting = waiters.wait(at, 60_000, applied);
    waiters.applied(lsn(99));
    assert.equal(waiters.size, 1);
    waiters.applied(at);
    await waiting;
    await assert.rejects(waiters.wait(at, 1, applied), { code: 'NODE_BEHIND' });
  });

  it('fails at once when nothing comes any more, also for later callers', async () => {
    const waiters = new LsnWaiters();
    const early = waiters.wait(at, 60_000, applied);
    waiters.failAll(new DbError('INGEST_STOPPED', 'for now'));
    await assert.rejects(early, { code: 'INGEST_STOPPED' });
    const next = waiters.wait(at, 60_000, applied);
    waiters.close(new DbError('NODE_STOPPING', 'this node is stopping'));
    await assert.rejects(next, { code: 'NODE_STOPPING' });
    await assert.rejects(waiters.wait(at, 60_000, applied), { code: 'NODE_STOPPING' });
    assert.equal(waiters.size, 0);
  });
});
