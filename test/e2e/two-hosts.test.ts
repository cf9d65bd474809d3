/**
 * Two directories of one cluster, as two hosts have them, change its members at the same time: one takes the
 * next generation, the other learns of it and continues after it; both know the same members afterwards. Then
 * the first directory cannot be used for a while, and the second one alone changes members.
 */
import assert from 'node:assert/strict';
import { copyFileSync, mkdirSync, renameSync } from 'node:fs';
import path from 'node:path';
import { readDocument } from '../../src/cluster/connections/document.js';
import { Cluster } from '../../src/cluster/records/cluster.js';
import { clusterLayout, type ClusterLayout } from '../../src/cluster/directory/layout.js';
import { placeOf } from '../../src/cluster/directory/place.js';
import { addStorageNode } from '../../src/cluster/members/change.js';
import { stopStorageNodes } from '../../src/cluster/members/nodes.js';
import { NodeClients } from '../../src/cluster/connections/node-clients.js';
import { openSqlite } from '../../src/base/sqlite.js';
import { StorageClient } from '../../src/net/storage-client.js';
import { aurora, type CliResult } from '../commands/cli.js';
import { PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { printOnFailure, succeeded } from '../helpers/fixture.js';

/** A directory that knows the cluster and keeps nothing of it, as on another host. */
function directoryOfAnotherHost(from: ClusterLayout, root: string): ClusterLayout {
  const layout = clusterLayout(root);
  mkdirSync(layout.run, { recursive: true, mode: 0o700 });
  for (const file of ['manifest', 'secret'] as const) copyFileSync(from[file], layout[file]);
  const db = openSqlite(layout.manifest);
  const { info } = db.prepare('select info from volume').get() as { info: string };
  const place = placeOf(layout);
  db.prepare('update volume set info = ?').run(JSON.stringify({ ...(JSON.parse(info) as object), place }));
  db.prepare(`update storage_node set dir = ''`).run();
  db.close();
  return layout;
}

describe('two hosts that change the members of a cluster', function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  let other: ClusterLayout | null = null;

  before(async () => {
    cluster = await TestCluster.start();
    other = directoryOfAnotherHost(cluster.layout, path.join(cluster.root, 'other'));
  });
  after(async () => {
    try {
      if (other) await stopStorageNodes({ root: other.root, timeoutMs: PATIENCE_MS });
    } finally {
      await cluster?.destroy();
    }
  });
  printOnFailure(() => cluster?.logs(8));

  const storage = (layout: ClusterLayout, ...args: string[]): Promise<CliResult> =>
    aurora(['storage', ...args, '-D', layout.root]);

  /** Returns the members that the directory knows after it has asked the storage nodes. */
  const members = ({ root }: ClusterLayout): Promise<string> =>
    Cluster.use(root, async ({ layout, manifest }) => {
      const nodes = new NodeClients(root);
      try {
        const { isOnNodes, document } = await readDocument({ layout, record: manifest.stored, nodes });
        assert.ok(isOnNodes && document);
        assert.equal(document.configuration.generation, manifest.membership.generation);
      } finally {
        nodes.close();
      }
      const { generation, members: list, retired } = manifest.membership;
      const names = list.map(({ id, voter }) => `${id}${voter ? '' : ' (joining)'}`);
      return `${generation}: ${names.sort().join(' ')}; gone: ${retired.join(' ')}`;
    });

  it('take turns: the slower one gets an error, and continues afterwards', async () => {
    const directories = [cluster.layout, other!];
    const add = (layout: ClusterLayout, i: number): Promise<CliResult> => storage(layout, 'add', `${4 + i}`);
    const results = await Promise.all(directories.map(add));
    const said = results.map(({ status, stdout, stderr }) => `${status}: ${stdout}${stderr}`).join('\n');
    const late = results.findIndex(({ status }) => status !== 0);
    assert.notEqual(late, -1, said);
    assert.equal(results[1 - late]!.status, 0, said);
    assert.match(
      results[late]!.stderr,
      /another host has changed the members|is being added: one change at a time/,
    );
    succeeded(await add(directories[late]!, late));
    assert.equal(await members(directories[0]!), '5: 1 2 3 4 5; gone: ');
    assert.equal(await members(directories[1]!), '5: 1 2 3 4 5; gone: ');
  });

  it('need not both be there: the first directory follows a change that was made while it was unusable', async () => {
    const { manifest } = cluster.layout;
    renameSync(manifest, `${manifest}.lost`);
    try {
      succeeded(await storage(other!, 'remove', '1'));
    } finally {
      renameSync(`${manifest}.lost`, manifest);
    }
    assert.equal(await members(other!), '6: 2 3 4 5; gone: 1');
    // The node runs here: this host still has to end it.
    assert.equal(await members(cluster.layout), '6: 2 3 4 5; gone: ');
    succeeded(await storage(cluster.layout, 'remove', '1', '--delete-data'));
    assert.equal(await members(cluster.layout), '6: 2 3 4 5; gone: 1');
    await cluster.sql('create table still_there ()');
  });

  it('start a new node although the other host has completed and announced that change', async () => {
    const { prototype } = StorageClient;
    const accept = prototype.acceptDocument;
    let overtaken: Promise<CliResult> | undefined;
    let answers = 0;
    // The nodes accept the change, but seem to refuse it, after the other host has read it.
    prototype.acceptDocument = async function (request, timeoutMs) {
      const state = await accept.call(this, request, timeoutMs);
      if (!request.value.text.includes('"late"') || ++answers > 4) return state;
      await (overtaken ??= storage(other!, 'add', 'later'));
      return { ...state, granted: false };
    };
    try {
      await addStorageNode({ root: cluster.layout.root, id: 'late', force: false, timeoutMs: PATIENCE_MS });
    } finally {
      prototype.acceptDocument = accept;
    }
    assert.match((await overtaken!).stderr, /late is being added/);
    assert.equal(await members(other!), '8: 2 3 4 5 late; gone: 1');
  });
});
