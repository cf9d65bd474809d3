// A storage node enters idle mode despite the requests that an idle cluster repeats; any other request marks
// it active.
import assert from 'node:assert/strict';
import { eventually } from '../helpers/cluster.js';
import { knownCompute } from '../helpers/known-compute.js';
import { TestVolume } from './volume.js';

describe('a storage node without work', function () {
  this.timeout(120_000);
  let volume: TestVolume;

  // It has no peer, whose late answer on a busy machine would mark it active.
  before(async () => (volume = await TestVolume.create(['n1'], [])));
  after(() => volume?.destroy());

  it("enters idle mode despite a compute's routine requests, and tells the compute when a command needs something", async () => {
    const { pace } = await volume.start('n1');
    const [compute, tool] = [await volume.client('n1', 'compute'), await volume.client('n1')];

    await eventually('the node rests', async () => {
      await compute.heartbeat(knownCompute('p', { role: 'primary' }));
      await compute.renewLease({ name: 'p', lsn: (await compute.status()).appliedLsn });
      await compute.configuration();
      await tool.computes();
      return pace.isIdleMode;
    });
    let isTold = false;
    const told = compute.awaitActivity().then(() => (isTold = true));
    await compute.status();
    assert.equal(isTold, false);
    await tool.status();
    await told;
  });
});
