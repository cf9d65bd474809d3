/** `bench.replay` treats each policy as a storage node would, and counts only WAL that was written. */
import assert from 'node:assert/strict';
import { newest, recordedChanges } from '../../../lab/replay/measure-policy.js';
import { PageMaker, type Policy } from '../../../lab/replay/page-maker.js';
import { recordedLog } from '../../../lab/replay/recorded-log.js';
import { LabBench } from '../../../lab/servers/bench.js';
import { PLAN } from '../made.js';

describe('the replay of recorded WAL', function () {
  this.timeout(300_000);
  let bench: LabBench;
  before(() => {
    bench = new LabBench(PLAN, new AbortController().signal, () => undefined);
  });
  after(() => bench.close());

  /** The longest chain before and after each page was read once, and the work that the reads added. */
  async function chains(
    policy: Policy,
  ): Promise<{ before: number; after: number; addedMs: number; logBytes: number }> {
    const maker = await PageMaker.make(await recordedLog(bench), await bench.folder(), policy);
    try {
      const reads = newest(maker.store, [...new Set(await recordedChanges(bench))]);
      const longest = (): number =>
        Math.max(...reads.map(({ key, at }) => maker.store.versions(key, at).length - 1));
      const [before, { processorMs }] = [longest(), maker];
      await maker.read(reads);
      return { before, after: longest(), addedMs: maker.processorMs - processorMs, logBytes: maker.logBytes };
    } finally {
      await maker.store.close();
    }
  }

  it('makes images after reads by default, and counts that work', async () => {
    const found = await chains({});
    assert.ok(found.before > 256 && found.after < 32 && found.addedMs > 0, JSON.stringify(found));
  });

  it('makes none for a policy that never does', async () => {
    const { before, after, addedMs, logBytes } = await chains({ coalesce: { kind: 'lazy' } });
    assert.deepEqual([after, addedMs], [before, 0]);
    // 20,000 updates of one row with their commits, and not the 16 MB of their segment.
    assert.ok(logBytes > 20_000 * 80 && logBytes < 20_000 * 250, String(logBytes));
  });
});
