/**
 * A compute's view of the others: which ones follow it, and which of two that were promoted at the same time
 * gives way.
 */
import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { Beacon } from '../../src/compute/failover/beacon.js';
import { OtherComputes } from '../../src/compute/failover/other-computes.js';
import type { StorageLinks } from '../../src/compute/nodes/links.js';
import { DEFAULT_FAILOVER_TIMES } from '../../src/engine/computes/policy.js';
import type { ComputeHeartbeat, ComputesView, KnownCompute } from '../../src/engine/computes/types.js';
import { lsn } from '../../src/engine/lsn.js';
import { knownCompute } from '../helpers/known-compute.js';
import { Pace } from '../../src/base/time/pace.js';
import { silent } from './fake-storage.js';
import type { RunContext } from '../../src/compute/run/context.js';

/** A storage node as far as computes are concerned. */
class Node {
  constructor(
    readonly nodeId: string,
    public promisedEpoch: number,
    public promisedTo: string,
    public computes_: KnownCompute[],
  ) {}
  readonly isOpen = true;
  private get view(): ComputesView {
    const { promisedEpoch, promisedTo, computes_: computes } = this;
    return { promisedEpoch, promisedTo, commitLsn: lsn(100), computes };
  }
  heartbeat = (): Promise<ComputesView> => Promise.resolve(this.view);
  computes = (): Promise<ComputesView> => Promise.resolve(this.view);
}

describe('a compute among others', () => {
  let nodes: Node[];
  let beacon: Beacon;
  let computes: OtherComputes;

  /** A compute named "a", whose nodes know `others`; the newest epoch is promised as told. */
  async function among(others: KnownCompute[], epoch = 3, to = 'p:1'): Promise<void> {
    nodes = ['1', '2', '3'].map((id) => new Node(id, epoch, to, others));
    const links = Object.assign(new EventEmitter(), {
      pace: new Pace(),
      connected: () => nodes,
      configuration: null,
    });
    beacon = new Beacon(links as unknown as StorageLinks, silent, () => ({}) as ComputeHeartbeat);
    const config = {
      name: 'a',
      socketDir: import.meta.dirname, // no roster is there
      failover: DEFAULT_FAILOVER_TIMES,
      quorum: { write: 2, read: 2 },
      storage: [{ id: '1' }, { id: '2' }, { id: '3' }],
    };
    computes = new OtherComputes({ config, links, log: silent } as unknown as RunContext, beacon);
    beacon.on('update', () => computes.update('primary'));
    beacon.start(config.name, config.failover);
    await computes.answered(new AbortController().signal);
  }
  afterEach(() => beacon.close());

  it('yields to a live one that was promised a newer epoch', async () => {
    for (const b of [
      knownCompute('b', { role: 'primary', state: 'running' }),
      knownCompute('b', { state: 'promoting' }),
    ]) {
      await among([b], 5, 'b:x');
      assert.equal(await computes.overtaken(4), true);
      assert.equal(await computes.overtaken(5), false, 'seen when it was promoted: that one is overruled');
      beacon.close();
    }
  });

  it('continues when the newest promise is its own, or of one that is gone or does not want to be the primary', async () => {
    await among([knownCompute('b', { role: 'primary' })], 5, 'a:x');
    assert.equal(await computes.overtaken(2), false);
    for (const b of [
      knownCompute('b', { role: 'primary', ageMs: 60_000 }),
      knownCompute('b', { state: 'starting' }),
    ]) {
      beacon.close();
      await among([b], 5, 'b:x');
      assert.equal(await computes.overtaken(2), false, JSON.stringify(b));
    }
  });

  it('waits for a successor that has just started to be reported, but not for an unknown one', async () => {
    await among([knownCompute('b', { state: 'starting' })]);
    const soon = computes.isRunningReplica('b');
    for (const node of nodes) node.computes_ = [knownCompute('b')];
    assert.equal(await soon, true);
    assert.equal(await computes.isRunningReplica('nobody'), false);
  });

  it('is fenced by a member of its cluster, or by a stranger', async () => {
    await among([knownCompute('b')], 7, 'b:x');
    assert.equal(await computes.fencedByMember(), true);
    for (const node of nodes) node.promisedTo = 'stranger:x';
    assert.equal(await computes.fencedByMember(), false);
  });
});
