/**
 * Pages move while clients work and nodes are added, drained, taken back, replaced and removed, in a cluster that was
 * spread after it had a branch.
 */
import assert from 'node:assert/strict';
import { configurePlacement } from '../../src/cluster/spread/configure.js';
import { namedGroups, type Placement } from '../../src/engine/placement/placement.js';
import { SMALL_STRIPES, TestCluster } from '../helpers/cluster.js';
import { MembersRig } from '../helpers/members-rig.js';
import { settled } from '../helpers/spread.js';
import { printOnFailure } from '../helpers/fixture.js';

const SUM = `select count(*) || ' ' || md5(string_agg(filler, '' order by id)) from ballast`;

describe('e2e: in a spread cluster,', function () {
  this.timeout(900_000);
  let cluster: TestCluster;
  let rig: MembersRig;
  let sum: string;

  before(async () => {
    cluster = await TestCluster.start({ zones: ['a', 'b', 'c'] });
    rig = await MembersRig.of(cluster);
    await cluster.sql(
      'create table ballast as select g as id, repeat(md5(g::text), 20) as filler from generate_series(1, 5000) g',
    );
    sum = await cluster.psql(['-Atc', SUM]);
    await rig.aurora('branch', 'create', 'dev', '--no-compute');
    await configurePlacement(cluster.layout.root, { copies: 3, striping: SMALL_STRIPES });
  });
  after(() => rig?.destroy());
  printOnFailure(() => cluster?.logs(12));

  const has = (id: string) => (placement: Placement) => namedGroups(placement, id).length > 0;

  it('no node may leave while there are only as many as copies', () =>
    rig.refuses(/2 storage nodes would be left for 3 copies/, 'storage', 'remove', '1'));

  it('a page node gets a share of the pages of its zone', async () => {
    await rig.underLoad(async () => {
      assert.match(await rig.aurora('storage', 'add'), /4 in zone a joins[^]*inspect placement/);
      await settled(cluster, has('4'));
    });
    await rig.refuses(/2 copies of a page would be in one zone/, 'storage', 'remove', '2');
  });

  it('a draining node is taken back', async () => {
    await rig.killedAt(/draining storage node 4/, 'storage', 'remove', '4');
    assert.match(await rig.aurora('storage', 'add', '4'), /no longer being removed/);
    await settled(cluster, (placement) => has('4')(placement) && placement.draining.length === 0);
  });

  it("a replacement gets a voter's vote and groups, and no other group moves", async () => {
    const { placement: before } = await settled(cluster);
    await rig.underLoad(async () => {
      assert.match(await rig.aurora('storage', 'replace', '2', '--delete-data'), /2 replaced by 5/);
    });
    const { placement: after } = await settled(cluster);
    assert.deepEqual(await rig.members(), ['1 3 (4) 5']);
    assert.deepEqual(
      ['1', '3', '4', '5'].map((id) => namedGroups(after, id)),
      ['1', '3', '4', '2'].map((id) => namedGroups(before, id)),
    );
  });

  it('a dead voter is removed once the others have its pages, and a page node has its vote', async () => {
    await rig.underLoad(async () => {
      await cluster.killStorage('1');
      assert.match(await rig.aurora('storage', 'remove', '1'), /left to copy[^]*4 gets its vote/);
    });
    assert.deepEqual(await rig.members(), ['3 4 5']);
    await cluster.killStorage('3');
    assert.equal(await rig.aurora('psql', '--branch', 'dev', '-Atc', SUM), sum);
    await rig.audit();
  });
});
