/** A gateway's host may count as ready only while its storage node has caught up: a drain takes the next host then. */
import assert from 'node:assert/strict';
import type { KnownCompute } from '../../src/engine/computes/types.js';
import { StorageNodes } from '../../src/gateway/nodes.js';
import type { StorageClient } from '../../src/net/storage-client.js';
import { knownCompute } from '../helpers/known-compute.js';

const withOwn = (own: { host: string; voter: boolean }): never =>
  ({
    generation: 1,
    writeQuorum: 2,
    readQuorum: 2,
    members: [{ id: '1', ...own }, ...['2', '3'].map((id) => ({ id, host: id, voter: true }))],
  }) as never;

describe("a gateway's own storage node", () => {
  it('is a problem until it has the WAL that the others have committed', async () => {
    const nodes = new StorageNodes({
      volumeId: 'v',
      secret: Buffer.alloc(0),
      tls: null,
      nodes: [],
      ownHost: 'here',
      ownComputes: () => ['ours'],
    });
    // The members are given, so that no connection is opened.
    nodes['configuration'] = withOwn({ host: 'here', voter: true });
    let computes: KnownCompute[] = [];
    const ends = { '1': 100, '2': 900, '3': 900 };
    const known: Record<string, unknown> = {};
    const clients = (['1', '2', '3'] as const).map((nodeId) => {
      const status = async () => ({
        volumeId: 'v',
        membership: {},
        voter: true,
        rebuild: null,
        writeError: null,
        ingestError: null,
        disk: { problem: null },
        ...known,
        scl: ends[nodeId],
        commitLsn: ends[nodeId],
      });
      return { nodeId, status, computes: async () => ({ computes }) } as unknown as StorageClient;
    });
    for (const client of clients) nodes['clients'].add(client);
    const problemsAfter = async (polls: number): Promise<string[]> => {
      for (let i = 0; i < polls; i++) for (const client of clients) await nodes['ask'](client);
      return nodes.ownProblems;
    };
    await nodes['ask'](clients[0]!);
    assert.deepEqual(nodes.ownProblems, ['too few storage nodes have answered so far']);
    for (const polls of [1, 20])
      assert.deepEqual(await problemsAfter(polls), ['storage node 1 is catching up with the WAL']);
    ends['1'] = 900;
    assert.deepEqual(await problemsAfter(20), []);
    // Its compute counts only while there is a primary, without which a replica cannot start.
    const starting = knownCompute('ours', { state: 'starting' });
    const primary = knownCompute('theirs', { role: 'primary' });
    for (const [heard, problems] of [
      [[starting], []],
      [[starting, { ...primary, ageMs: 9000 }], []],
      [[starting, knownCompute('theirs', { state: 'promoting' })], ['compute "ours" is starting']],
      [[starting, primary], ['compute "ours" is starting']],
      [[primary], ['compute "ours" is not running']],
      [[knownCompute('ours'), primary], []],
    ] as const) {
      computes = [...heard];
      assert.deepEqual(await problemsAfter(1), problems);
    }
    const signs = { branchesToCopy: 1, lacksVoteIn: ['dev'], moves: { isRefilling: true } };
    for (const [field, value] of Object.entries(signs)) {
      known[field] = value;
      assert.deepEqual(await problemsAfter(20), ['storage node 1 is being rebuilt from its peers'], field);
      known[field] = undefined;
    }
    known['writeError'] = 'EIO';
    assert.deepEqual(await problemsAfter(20), ['storage node 1: cannot write its WAL: EIO']);
    known['writeError'] = null;
    known['lacksLogIn'] = ['dev'];
    assert.deepEqual(await problemsAfter(20), []);
    known['lacksLogIn'] = ['v'];
    assert.match((await problemsAfter(20)).join(), /^storage node 1: has lost WAL of 1 branch, /);
    known['lacksLogIn'] = undefined;
    nodes['configuration'] = withOwn({ host: 'elsewhere', voter: true });
    assert.deepEqual(await problemsAfter(1), ['no storage node of this host is a member']);
    // Without a vote it is joining, unless it is a page node.
    nodes['configuration'] = withOwn({ host: 'here', voter: false });
    assert.deepEqual(await problemsAfter(20), ['storage node 1 is being rebuilt from its peers']);
    known['placementVersion'] = 1;
    assert.deepEqual(await problemsAfter(20), []);
  });
});
