/** History from before the voters were added or rebuilt can be restored, and the result has all its copies. */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { eventually, TestCluster, type TestClusterOptions } from '../helpers/cluster.js';
import { MembersRig } from '../helpers/members-rig.js';
import { thoroughSuite } from '../helpers/thorough.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { printOnFailure } from '../helpers/fixture.js';

describe('e2e: a moment that the voters have no history of', function () {
  this.timeout(900_000);
  useColdStarts();
  let cluster: TestCluster;
  let rig: MembersRig;
  let moment: string;

  const sql = async (text: string, ...args: string[]): Promise<string> =>
    (await rig.aurora('psql', 'postgres', ...args, '-qXAtc', text)).trim();
  const rows = (...args: string[]): Promise<string> => sql('select count(*) from numbers', ...args);

  async function begin(options: TestClusterOptions): Promise<void> {
    cluster = await TestCluster.start(options);
    rig = await MembersRig.of(cluster);
    await sql('create table numbers as select generate_series(1, 1000) n');
    moment = await sql('select pg_current_wal_flush_lsn()');
    await sql('delete from numbers');
  }
  printOnFailure(() => cluster?.logs(12));

  thoroughSuite('after all votes have passed to new nodes', () => {
    const MEMBERS = ['(1) (2) (3) 4 5 6'];
    before(async () => {
      await begin({ storageNodes: 3, copies: 3 });
      await rig.aurora('branch', 'create', 'dev', '--no-compute');
      for (const id of [1, 2, 3]) {
        await rig.aurora('storage', 'add', String(id + 3));
        await rig.aurora('storage', 'vote', String(id + 3), '--from', String(id));
      }
      await rig.aurora('inspect', 'placement', '--wait');
    });
    after(() => rig?.destroy());

    it('becomes a branch, also after a command that was killed', async () => {
      const create = ['branch', 'create', 'past', '--parent', `main@${moment}`];
      await rig.killedAt(/without that history/, ...create);
      await rig.aurora(...create);
      assert.equal(await rows('--branch', 'past'), '1000');
      assert.deepEqual(await rig.members(), MEMBERS);
      await rig.aurora('branch', 'delete', 'past');
    });

    it('is restored into a branch', async () => {
      await rig.aurora('branch', 'restore', 'dev', `main@${moment}`);
      assert.equal(await rows('--branch', 'dev'), '1000');
      await rig.aurora('branch', 'delete', 'dev');
    });

    it('is restored in place twice, and outlasts a voter and the primary', async () => {
      await rig.aurora('replica', 'add', 'reader');
      await rig.aurora('restore', '--to', moment);
      await sql('delete from numbers where n > 10');
      await rig.aurora('restore', '--to', moment);
      assert.deepEqual(await rig.members(), MEMBERS);
      await cluster.killStorage('4');
      await sql('insert into numbers values (0)');
      await cluster.killCompute();
      await eventually('the replica has taken over', async () =>
        (await cluster.status()).computes.some(
          ({ name, role, state }) => name === 'reader' && role === 'primary' && state === 'running',
        ),
      );
      assert.equal(await sql('insert into numbers values (-1); select count(*) from numbers'), '1002');
    });
  });

  describe('in a cluster that is not spread, after two nodes were rebuilt in turn', () => {
    before(async () => {
      await begin({ storageNodes: 3 });
      await rig.aurora('storage', 'replace', '1');
      await cluster.killStorage('2');
      const { dir } = cluster.storageNodes.find(({ id }) => id === '2')!;
      for (const name of await fs.readdir(dir)) await fs.rm(path.join(dir, name), { recursive: true });
      await cluster.startStorage('2');
      await eventually('node 2 votes again', async () => (await cluster.status()).missingCopies.length === 0);
    });
    after(() => rig?.destroy());

    it('is restored from the third, which may then be lost', async () => {
      await rig.aurora('restore', '--to', moment);
      assert.deepEqual(await rig.members(), ['2 3 4']);
      await cluster.killStorage('3');
      await rig.aurora('compute', 'stop', 'primary', '-m', 'immediate');
      await rig.aurora('compute', 'start', 'primary');
      assert.equal(await sql('insert into numbers values (0); select count(*) from numbers'), '1001');
    });
  });
});
