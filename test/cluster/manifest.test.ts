/** A manifest puts the records of the cluster and of the served volume together. No daemon runs here. */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readdirSync } from 'node:fs';
import { readRegistry, updateRegistry } from '../../src/cluster/branches/registry/registry.js';
import { Cluster } from '../../src/cluster/records/cluster.js';
import { branchDirectory, clusterLayout } from '../../src/cluster/directory/layout.js';
import { RecordFile } from '../../src/cluster/records/record-file.js';
import { unpackCluster } from '../helpers/stored-cluster.js';
import { tempDirectory } from '../helpers/fixture.js';

describe('the manifest of a cluster that was restored in place', function () {
  this.timeout(60_000);
  let remove: () => Promise<void>;
  let cluster: Cluster;
  let firstId: string;
  let mainId: string;

  before(async () => {
    const temp = await tempDirectory();
    remove = temp.remove;
    cluster = Cluster.open(await unpackCluster('c693643-restored', temp.dir));
    firstId = cluster.manifest.cluster.firstVolume.volumeId;
    mainId = readRegistry(cluster.layout.root).main.volumeId;
  });
  after(async () => {
    cluster.manifest.close();
    await remove();
  });

  it('gets its name only when it is complete, so that a failed creation can be repeated', () => {
    const layout = clusterLayout(`${cluster.layout.root}-other`);
    mkdirSync(layout.root);
    const { volume, storageNodes } = cluster.manifest;
    assert.throws(
      () => RecordFile.create(layout, volume, [...storageNodes, ...storageNodes], null),
      /UNIQUE/,
    );
    assert.equal(existsSync(layout.manifest), false);
    RecordFile.create(layout, volume, storageNodes, null);
    assert.deepEqual(readdirSync(layout.root), ['cluster.db']);
    const file = RecordFile.open(layout);
    assert.equal(file.standing, 'here');
    file.close();
  });

  it('describes main, with the storage nodes of this host', () => {
    const { volume, storageNodes } = cluster.manifest;
    assert.notEqual(mainId, firstId);
    assert.equal(volume.volumeId, mainId);
    assert.deepEqual(
      storageNodes.map(({ dir }) => dir),
      ['1', '2', '3'].map((id) => `${cluster.layout.root}/storage/${id}`),
    );
  });

  it('shares one record per volume with the directories of branches, which have no storage nodes to start', () => {
    for (const [volumeId, generation] of [
      [firstId, 7],
      [mainId, 9],
    ] as const) {
      Cluster.use(branchDirectory(cluster.layout, volumeId), ({ manifest }) => {
        assert.deepEqual(
          manifest.storageNodes.map(({ dir }) => dir),
          ['', '', ''],
        );
        manifest.served.setSettled(generation);
      });
      assert.equal(cluster.manifest.cluster.volume(volumeId).membership.settled, generation);
    }
    assert.equal(cluster.manifest.membership.settled, 9);
  });

  it('keeps the first volume when a WAL record is left out', () => {
    const { manifest } = cluster;
    const before = manifest.cluster.firstVolume.info;
    manifest.addLeftOut('0/1000');
    assert.deepEqual(manifest.volume.leaveOut, ['0/1000']);
    assert.deepEqual(manifest.cluster.firstVolume.info, before);
  });

  it('follows main while it is open', () => {
    const { root } = cluster.layout;
    const dev = readRegistry(root).get('dev');
    updateRegistry(root, (registry) =>
      registry.replace('main', dev.volumeId, { aside: 'aside', reason: 'restore' }),
    );
    assert.equal(readRegistry(root).get('aside').volumeId, mainId);
    assert.equal(cluster.manifest.volume.volumeId, dev.volumeId);
  });
});
