/**
 * npm run soak:answers: answers.test.ts seed after seed, with tables up to three times as large as the cache,
 * rewrites and a replica. MINUTES (60), SEED (1; the first). Exits with 1 at the first difference, and prints
 * its seed.
 */
import { eventually } from '../helpers/cluster.js';
import { Computes } from '../helpers/computes.js';
import { ALL_ROWS, Trial } from './trial.js';
import { answerOf, assertSame, Twins, withSmallDisk } from './twins.js';

const SHAPES = [
  { rows: 3000, ballast: 1 },
  { rows: 9000, ballast: 0.5 },
  { rows: 1500, ballast: 1 },
  { rows: 36_000, ballast: 0 },
];
const ROUNDS = 3;
const until = Date.now() + Number(process.env['MINUTES'] ?? 60) * 60_000;

const twins = await Twins.start();
const computes = new Computes(twins.cluster);
try {
  // With feedback the replica would decide which dead rows VACUUM may remove, and a seed would not repeat.
  const settings = { shared_buffers: '4MB', hot_standby_feedback: 'off', max_standby_streaming_delay: '-1' };
  await withSmallDisk(() => computes.add('reader', { settings }));
  const [reader, primary] = [await computes.client('reader'), await twins.session()];

  const checkReplica = async (): Promise<void> => {
    const [lsn] = await answerOf(primary.ours, `select pg_logical_emit_message(false, '', '', true)`);
    const arrived = `select where pg_last_wal_replay_lsn() >= '${lsn}'`;
    await eventually('the replica has it', async () => (await reader.query(arrived)).rowCount === 1, 600_000);
    assertSame(await answerOf(reader, ALL_ROWS), await answerOf(primary.theirs, ALL_ROWS), 'the replica');
  };

  for (let seed = Number(process.env['SEED'] ?? 1); Date.now() < until; seed++) {
    await Trial.run(twins, { seed, ...SHAPES[seed % SHAPES.length]! }, async (trial) => {
      for (let round = 0; round < ROUNDS && Date.now() < until; round++) {
        if (round > 0) await trial.maintain();
        await trial.play(200);
        await trial.check();
        await checkReplica();
      }
      // The cache evicts no more than it must, and this needs a whole table evicted.
      await twins.setBallast(1);
      await trial.splitBehindGc();
      await twins.cluster.amcheck();
    });
    const { statements, rows, blocksAbsent } = twins.counters;
    console.log(
      `seed ${seed}: no difference in ${statements} statements and ${rows} rows; ${blocksAbsent} blocks seen absent`,
    );
  }
} catch (err) {
  console.error(await twins.cluster.logs());
  throw err;
} finally {
  await computes.close();
  await twins.destroy();
}
