/** The connections of a command to the storage nodes. */
import assert from 'node:assert/strict';
import type { StorageClient } from '../../src/net/storage-client.js';
import { withNodes } from '../../src/cluster/connections/node-clients.js';
import { DocumentCluster } from '../helpers/document-nodes.js';

describe('withNodes', () => {
  const cluster = new DocumentCluster(1);
  before(() => cluster.start());
  after(() => cluster.destroy());

  it('leaves no connection open, even when several requests connect at once', async () => {
    const used = new Set<StorageClient>();
    const note = async (client: StorageClient): Promise<unknown> => used.add(client);
    await withNodes(cluster.host('a').layout.root, 'test', (nodes) =>
      Promise.all([nodes.ask(note), nodes.ask(note)]),
    );
    assert.deepEqual(
      [...used].map(({ isOpen }) => isOpen),
      [false],
    );
  });
});
