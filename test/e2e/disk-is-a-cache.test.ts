/**
 * The disk is a cache: kill -9 of the whole compute under load, its disk erased, started again from
 * storage. Every acknowledged commit is there, nothing half done is, prepared transactions wait for
 * their end, and amcheck finds nothing. Every second round kills all storage nodes at the same moment.
 * `npm run soak -- crash` runs more rounds.
 */
import { strict as assert } from 'node:assert';
import { createBank, runBank, auditBank } from '../helpers/bank.js';
import { TestCluster } from '../helpers/cluster.js';
import { THOROUGH } from '../helpers/thorough.js';
import { IS_SOAK, rounds, SOAK_MS } from '../soak/budget.js';
import { printOnFailure } from '../helpers/fixture.js';

const ROUNDS = THOROUGH ? 3 : 2;
const LOAD_MS = IS_SOAK ? 3000 : 1500;
const CLIENTS = 8;

describe('e2e: a compute whose disk is only a cache', function () {
  this.timeout(60_000 + ROUNDS * 60_000 + SOAK_MS);
  let cluster: TestCluster;

  before(async () => {
    cluster = await TestCluster.start({ settings: { max_prepared_transactions: '20' } });
  });
  after(async () => cluster?.destroy());
  printOnFailure(() => cluster?.logs());

  it('survives rounds of kill -9, erase, start', async () => {
    const setUp = await cluster.client();
    await createBank(setUp);
    const acknowledged = new Set<number>();
    const unknown = new Set<number>();
    let prepared = 0;
    for (const earlier of rounds(ROUNDS)) {
      const round = earlier + 1;
      const clients = await Promise.all(Array.from({ length: CLIENTS }, () => cluster.client()));
      const stop = new AbortController();
      const load = runBank(clients, round * 1_000_000, stop.signal);
      const twoPhase = await cluster.client();
      // The server holds only so many at a time.
      if (round > ROUNDS + 1) await twoPhase.query(`rollback prepared 'round-${round - 1}'`);
      else prepared++;
      await twoPhase.query(
        `begin; insert into journal values (${-round}, 1, 2, 0); prepare transaction 'round-${round}'`,
      );
      await new Promise((resolve) => setTimeout(resolve, LOAD_MS)); // lets load build up; nothing depends on how much
      const nodes = round % 2 === 0 ? cluster.storageNodes : [];
      await Promise.all([cluster.killCompute(), ...nodes.map(({ id }) => cluster.killStorage(id))]);
      stop.abort();
      const result = await load;
      for (const id of result.acknowledged) acknowledged.add(id);
      for (const id of result.unknown) unknown.add(id);
      assert.ok(result.acknowledged.size > 0, `round ${round}: nothing was committed: ${result.errors[0]}`);

      await cluster.eraseCompute();
      await cluster.start();
      const client = await cluster.client();
      const total = await auditBank(client, acknowledged, unknown);
      assert.ok(total >= acknowledged.size);
      const { rows } = await client.query('select count(*)::int as n from pg_prepared_xacts');
      assert.equal(rows[0].n, prepared, 'prepared transactions must still be there');
      const checked = await cluster.amcheck();
      assert.ok(checked.indexes > 100 && checked.heaps > 50);
    }
    const client = await cluster.client();
    await client.query(`commit prepared 'round-1'`);
    acknowledged.add(-1);
    await client.query(`rollback prepared 'round-2'`);
    await auditBank(client, acknowledged, unknown);
  });
});
