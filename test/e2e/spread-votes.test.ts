/**
 * A running cluster with branches is spread and gets a page node, and votes pass to and fro: under load, from a dead
 * node, after a killed command, and with servers that sleep or are stopped. The balancer is paused, so no pages move.
 */
import assert from 'node:assert/strict';
import { Cluster } from '../../src/cluster/records/cluster.js';
import { MembersRig } from '../helpers/members-rig.js';
import { TestCluster } from '../helpers/cluster.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { printOnFailure } from '../helpers/fixture.js';

describe('e2e: a cluster that is spread while it runs', function () {
  this.timeout(600_000);
  useColdStarts();
  let cluster: TestCluster;
  let dev: TestCluster;
  let rig: MembersRig;

  before(async () => {
    cluster = await TestCluster.start({ zones: ['a', 'b', 'c'] });
    rig = await MembersRig.of(cluster);
    dev = await cluster.branch('dev');
    await rig.aurora('branch', 'create', 'idle', '--no-compute');
  });
  after(() => rig?.destroy());
  printOnFailure(() => cluster?.logs(12));

  it('refuses the settings of a placement until it has one, and gets none while a node is down', async () => {
    assert.match(await rig.aurora('storage', 'configure'), /^history is kept [^\n]*\n$/);
    await rig.refuses(/configure --copies 3/, 'storage', 'configure', '--balancer', 'pause');
    await rig.refuses(/configure --copies 3/, 'storage', 'vote', '2', '--from', '1');
    await rig.refuses(/--branch/, 'storage', 'configure', '--copies', '3', '--branch', 'dev');
    await cluster.killStorage('3');
    await rig.refuses(/must answer .*: 3$/m, 'storage', 'configure', '--copies', '3');
    await cluster.startStorage('3');
    assert.ok(!Cluster.use(cluster.layout.root, ({ manifest }) => manifest.cluster.isSpread));
  });

  it('gets a placement, and shows its settings', async () => {
    await rig.aurora('storage', 'configure', '--copies', '3', '--balancer', 'pause', '--replace-after', '1h');
    assert.ok(Cluster.use(dev.layout.root, ({ manifest }) => manifest.cluster.isSpread));
    const { placement } = JSON.parse(await rig.aurora('storage', 'configure', '--json')) as {
      placement: object;
    };
    const expected = { copies: 3, replaceAfterMs: 3_600_000, balancer: 'paused', storageNodes: 3, voters: 3 };
    assert.deepEqual(placement, expected);
  });

  it('gets a page node in every branch, from a command that is killed and run again', async () => {
    await rig.underLoad(async () => {
      await rig.killedAt(/joins/, 'storage', 'add');
      assert.match(await rig.aurora('storage', 'add'), /continuing[^]*storage node 4 added, as a page node/);
    });
    assert.deepEqual(await rig.members(), ['1 2 3 (4)']);
    await rig.refuses(/balancer is paused/, 'storage', 'remove', '1');
    await rig.refuses(/more votes than any zone/, 'storage', 'vote', '4', '--from', '2');
    await rig.refuses(/has a vote already/, 'storage', 'vote', '2', '--from', '1');
  });

  it("passes a dead node's vote under load, with a command that is killed halfway and run again", async () => {
    await rig.underLoad(async () => {
      await cluster.killStorage('1');
      await rig.killedAt(/gets its vote/, 'storage', 'vote', '4', '--from', '1');
      await rig.aurora('storage', 'vote', '4', '--from', '1');
    });
    assert.deepEqual(await rig.members(), ['(1) 2 3 4']);
    await rig.aurora('storage', 'vote', '4', '--from', '1');
    // Nodes 3 and 4 are a write quorum now.
    await cluster.killStorage('2');
    for (const server of [cluster, dev]) await server.sql('create table after_the_vote ()');
    for (const id of ['1', '2']) await cluster.startStorage(id);
  });

  it('passes it back while one server is stopped and one sleeps, and starts neither the stopped one nor a cluster', async () => {
    await cluster.stopPrimary();
    await rig.aurora('compute', 'suspend', 'primary', '--branch', 'dev');
    await rig.aurora('storage', 'vote', '1', '--from', '4');
    assert.deepEqual(await rig.members(), ['1 2 3 (4)']);
    assert.equal(cluster.computePid(), null);
    await cluster.stop();
    await rig.refuses(/not one storage node/, 'storage', 'vote', '4', '--from', '1');
    assert.equal(cluster.storagePid('1'), null);
    await cluster.start();
    await rig.audit();
  });
});
