/** Heartbeats reach a node one after the other, however high the latency has become. */
import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { Beacon } from '../../src/compute/failover/beacon.js';
import type { StorageLinks } from '../../src/compute/nodes/links.js';
import type { ComputeHeartbeat, ComputesView } from '../../src/engine/computes/types.js';
import { INVALID_LSN } from '../../src/engine/lsn.js';
import { Pace } from '../../src/base/time/pace.js';
import { silent } from './fake-storage.js';

describe('heartbeats', () => {
  const view: ComputesView = { computes: [], commitLsn: INVALID_LSN, promisedEpoch: 1, promisedTo: '' };

  it('continue while the answers to earlier ones are in flight, and stop when none arrives', async () => {
    const answers: (() => void)[] = [];
    const client = {
      nodeId: '1',
      isOpen: true,
      heartbeat: () => new Promise<ComputesView>((resolve) => answers.push(() => resolve(view))),
    };
    const links = Object.assign(new EventEmitter(), { pace: new Pace(), connected: () => [client] });
    const beacon = new Beacon(links as unknown as StorageLinks, silent, () => ({}) as ComputeHeartbeat);
    for (let i = 0; i < 3; i++) beacon.heartbeat();
    assert.equal(answers.length, 3);
    for (let i = 0; i < 100; i++) beacon.heartbeat();
    assert.equal(answers.length, 8, 'as many as come in the time for which an answer is waited for');
    for (const answer of answers.splice(0)) answer();
    await new Promise((resolve) => setImmediate(resolve));
    assert.equal(beacon.reports().length, 1);
    beacon.heartbeat();
    assert.equal(answers.length, 1);
    beacon.close();
  });

  it('count only on the present voters, and are not held up by a page node', async () => {
    const heartbeat = (): Promise<ComputesView> => Promise.resolve(view);
    const clients = [
      ...['1', '2'].map((nodeId) => ({ nodeId, heartbeat })),
      { nodeId: '3', heartbeat: () => new Promise(() => undefined) },
    ];
    const withVoter = (voter: string): object => ({ members: [{ id: voter, voter: true }] });
    const links = {
      pace: new Pace(),
      connected: () => clients,
      holders: { isSpread: true },
      configuration: withVoter('1'),
    };
    const beacon = new Beacon(links as unknown as StorageLinks, silent, () => ({}) as ComputeHeartbeat);
    const reporting = (): string[] => beacon.reports().map(({ nodeId }) => nodeId);
    await beacon.broadcast();
    assert.deepEqual(reporting(), ['1']);
    links.configuration = withVoter('2');
    assert.deepEqual(reporting(), ['2']);
  });
});
