/** A gateway's host may count as ready only while its storage node has caught up: a drain takes the next host then. */
import assert from 'node:assert/strict';
import { StorageNodes } from '../../src/gateway/nodes.js';
import type { StorageClient } from '../../src/net/storage-client.js';

describe("a gateway's own storage node", () => {
  it('is a problem until it has the WAL that the others have committed', async () => {
    const nodes = new StorageNodes({
      volumeId: 'v',
      secret: Buffer.alloc(0),
      tls: null,
      nodes: [],
      ownHost: 'here',
    });
    // The members are given, so that no connection is opened.
    nodes['configuration'] = { members: [{ id: '1', host: 'here', voter: true }] } as never;
    const ends = { '1': 100, '2': 900 };
    const known: { placementVersion?: number } = {};
    const clients = (['1', '2'] as const).map((nodeId) => {
      const status = async () => ({
        membership: {},
        voter: true,
        rebuild: null,
        ...known,
        scl: ends[nodeId],
        commitLsn: ends[nodeId],
      });
      return { nodeId, status, computes: async () => ({}) } as unknown as StorageClient;
    });
    for (const client of clients) nodes['clients'].add(client);
    const problemsAfter = async (polls: number): Promise<string[]> => {
      for (let i = 0; i < polls; i++) for (const client of clients) await nodes['ask'](client);
      return nodes.ownProblems;
    };
    for (const polls of [1, 20])
      assert.deepEqual(await problemsAfter(polls), ['storage node 1 is catching up with the WAL']);
    ends['1'] = 900;
    assert.deepEqual(await problemsAfter(20), []);
    // Without a vote it is joining, unless it is a page node.
    nodes['configuration'] = { members: [{ id: '1', host: 'here', voter: false }] } as never;
    assert.deepEqual(await problemsAfter(20), ['storage node 1 is being rebuilt from its peers']);
    known.placementVersion = 1;
    assert.deepEqual(await problemsAfter(20), []);
  });
});
