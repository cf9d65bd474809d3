import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { clusterLayout, type ClusterLayout } from '../../src/cluster/directory/layout.js';
import { whileChanging, whileStarting } from '../../src/cluster/directory/lock.js';
import { isDbError } from '../../src/base/errors.js';

const PATIENCE_MS = 10_000;

describe("the locks of a cluster's directory", () => {
  let layout: ClusterLayout;
  /** Releases the holder of the lock. */
  let letGo: () => void;
  let holder: Promise<string>;
  const log: string[] = [];

  beforeEach(async () => {
    layout = clusterLayout(await fs.mkdtemp(path.join(os.tmpdir(), 'oa-lock-')));
    await fs.mkdir(layout.run, { recursive: true });
    log.length = 0;
    const end = new Promise<void>((resolve) => (letGo = resolve));
    holder = whileStarting(layout, { timeoutMs: 0 }, async () => {
      log.push('first begins');
      await end;
      log.push('first ends');
      return 'first';
    });
  });
  afterEach(async () => {
    letGo();
    await holder;
    await fs.rm(layout.root, { recursive: true });
  });

  it('make a second start wait, and report that once, until the first has ended', async () => {
    const said: string[] = [];
    const second = whileStarting(
      layout,
      {
        timeoutMs: PATIENCE_MS,
        progress: (line) => {
          said.push(line);
          setTimeout(letGo, 100); // some rounds of waiting later
        },
        hooks: { begun: () => log.push('it is our turn') },
      },
      () => Promise.resolve(log.push('second begins')),
    );
    assert.equal(await holder, 'first');
    await second;
    assert.deepEqual(log, ['first begins', 'first ends', 'it is our turn', 'second begins']);
    assert.deepEqual(said, ['waiting for another command that is starting something of this cluster']);
  });

  it('let a start give up after its time-out', async () => {
    await assert.rejects(
      whileStarting(layout, { timeoutMs: 60 }, () => Promise.resolve(log.push('second begins'))),
      (err) => isDbError(err, 'CLUSTER_BUSY') && /is being started by another process/.test(String(err)),
    );
    assert.deepEqual(log, ['first begins']);
  });

  it('let a start stop waiting when it is aborted', async () => {
    const stopping = new AbortController();
    const progress = (): void => stopping.abort(new Error('not wanted')); // it has begun to wait
    const begun = (): void => assert.fail('it was never its turn');
    const second = whileStarting(
      layout,
      { timeoutMs: PATIENCE_MS, progress, hooks: { signal: stopping.signal, begun } },
      () => Promise.resolve(log.push('second begins')),
    );
    await assert.rejects(second, /not wanted/);
    assert.deepEqual(log, ['first begins']);
  });

  it('make changes wait for each other, for a limited time', async () => {
    const steps: string[] = [];
    let second: Promise<unknown> | undefined;
    await whileChanging(layout, async () => {
      second = whileChanging(layout, () => Promise.resolve(steps.push('second')));
      await assert.rejects(
        whileChanging(layout, () => Promise.resolve(steps.push('impatient')), 60),
        (err) => isDbError(err, 'CLUSTER_BUSY'),
      );
      steps.push('first');
    });
    await second;
    assert.deepEqual(steps, ['first', 'second']);
  });
});
