/** A spread cluster starts without a page node, and is drained after a restore in place and the reset of a branch. */
import assert from 'node:assert/strict';
import { TestCluster } from '../helpers/cluster.js';
import { MembersRig } from '../helpers/members-rig.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { printOnFailure } from '../helpers/fixture.js';

const SUM = 'select sum(n) from numbers';
const EXPECTED = '200010000\n';

describe('e2e: a spread cluster of four nodes', function () {
  this.timeout(900_000);
  useColdStarts();
  let cluster: TestCluster;
  let rig: MembersRig;

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 4, copies: 3 });
    rig = await MembersRig.of(cluster);
    await cluster.sql('create table numbers as select generate_series(1, 20000) n');
    await rig.aurora('branch', 'create', 'dev', '--no-compute');
  });
  after(() => rig?.destroy());
  printOnFailure(() => cluster?.logs(12));

  it('restarts while its page node cannot start', async () => {
    await cluster.killStorage('4');
    await rig.withoutDirectoryOf('4', async () => {
      assert.match(await rig.aurora('restart'), /warning: storage node 4/);
      assert.equal(await cluster.psql(['-Atc', SUM]), EXPECTED);
    });
    await cluster.startStorage('4');
  });

  it('is restored in place, and has a branch reset', async () => {
    const [row] = await cluster.sql('select pg_current_wal_flush_lsn()::text as lsn');
    await cluster.sql('drop table numbers');
    await rig.aurora('restore', '--to', row!['lsn'] as string);
    await rig.aurora('branch', 'reset', 'dev');
    assert.deepEqual(await rig.members(), ['1 2 3 (4)']);
  });

  it('then drains a voter under load, in all of its volumes', async () => {
    await rig.underLoad(async () => {
      assert.match(await rig.aurora('storage', 'remove', '1'), /groups left[^]*4 gets its vote/);
    });
    assert.deepEqual(await rig.members(), ['2 3 4']);
    await cluster.killStorage('2');
    assert.equal(await rig.aurora('psql', '--branch', 'dev', '-Atc', SUM), EXPECTED);
    await rig.audit();
  });
});
