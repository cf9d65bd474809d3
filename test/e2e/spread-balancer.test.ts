/**
 * A spread cluster heals itself without a command: the pages and the vote of a dead node go to the others, in main and
 * in branches, also while the servers sleep; and the nodes finish what a killed command has left.
 */
import assert from 'node:assert/strict';
import { sameMembers } from '../../src/cluster/records/members-document.js';
import { changeDocument, readDocument } from '../../src/cluster/connections/document.js';
import { withPlacementAccess } from '../../src/cluster/placement/change-placement.js';
import { namedGroups, type Placement } from '../../src/engine/placement/placement.js';
import { votersOf } from '../../src/engine/quorum/index.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { MembersRig } from '../helpers/members-rig.js';
import { settled, spreadOf } from '../helpers/spread.js';
import { printOnFailure } from '../helpers/fixture.js';

describe('e2e: the balancer', function () {
  this.timeout(600_000);
  let cluster: TestCluster;
  let dev: TestCluster;
  let rig: MembersRig;

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 4, copies: 3 });
    rig = await MembersRig.of(cluster);
    dev = await cluster.branch('dev');
  });
  after(() => rig?.destroy());
  printOnFailure(
    () => cluster.logs(12),
    async () =>
      JSON.stringify((await spreadOf(cluster))?.statuses?.map(({ balancer, moves }) => [balancer, moves])),
  );

  const isEmpty = (id: string) => (placement: Placement) => namedGroups(placement, id).length === 0;
  const hasShare = (id: string) => (placement: Placement) => namedGroups(placement, id).length >= 16;

  /** Waits until these are the voters, and the nodes have nothing left to do or to complain about. */
  async function votesAre(voters: string): Promise<void> {
    const probe = async (): Promise<boolean> =>
      (await spreadOf(cluster))?.statuses.every(
        ({ membership, balancer }) =>
          votersOf(membership.configuration!).join(' ') === voters &&
          balancer?.passesVotes === 'able' &&
          balancer.problems.length === 0,
      ) === true;
    await eventually(`the voters are ${voters}`, probe, 3 * PATIENCE_MS);
  }

  it('announces a placement whose proposer died', async () => {
    const { placement } = await settled(cluster);
    await withPlacementAccess(cluster.layout.root, (access) =>
      changeDocument(access, (now) => {
        const before = now?.placement ?? placement;
        const next = { ...before, version: before.version + 1, replaceAfterMs: 4000 };
        return { ...sameMembers(access.layout, access.record, now), placement: next, later: 'kept' };
      }),
    );
    const { statuses } = await settled(cluster, ({ replaceAfterMs }) => replaceAfterMs === 4000);
    assert.ok(statuses.every(({ disk }) => disk.totalBytes! > disk.pagesFreeBytes!));
  });

  it('finishes passing a vote after the command was killed', async () => {
    await rig.killedAt(/gets its vote/, 'storage', 'vote', '4', '--from', '3');
    await votesAre('1 2 4');
    assert.deepEqual(await rig.members(), ['1 2 (3) 4']);
  });

  it('gives the pages and the vote of a dead node to the others, while clients work', async () => {
    await rig.underLoad(async () => {
      await cluster.killStorage('1');
      await settled(cluster, isEmpty('1'));
      await votesAre('2 3 4');
    });
    assert.deepEqual(await rig.members(), ['(1) 2 3 4']);
    const { statuses } = await settled(cluster);
    assert.deepEqual(
      statuses.filter(({ balancer }) => balancer?.isActive).map(({ id }) => id),
      ['2'],
    );
    const { document } = await withPlacementAccess(cluster.layout.root, readDocument);
    assert.ok(document && 'later' in document, 'the other fields of the document stay');
  });

  it('gives the node a share again when it is back', async () => {
    await cluster.startStorage('1');
    await settled(cluster, hasShare('1'));
    await eventually('the balancer has nothing left to do', async () =>
      (await spreadOf(cluster))?.statuses.some(({ balancer }) => balancer?.isSettled),
    );
    await settled(cluster);
  });

  it('does the same while the servers sleep', async () => {
    await rig.aurora('compute', 'suspend', 'primary');
    await rig.aurora('compute', 'suspend', 'primary', '--branch', 'dev');
    await cluster.killStorage('3');
    await settled(cluster, isEmpty('3'));
    await votesAre('1 2 4');
    assert.deepEqual(await rig.members(), ['1 2 (3) 4']);
    await rig.audit();
    await dev.sql('create table after_the_votes ()');
  });
});
