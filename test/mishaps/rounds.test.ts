/** A few rounds of the soak of mishaps (rounds.ts). SEED chooses others. */
import { Random } from '../chaos/random.js';
import { thorough } from '../helpers/thorough.js';
import { allMishaps, Rounds } from './rounds.js';
import { UserCluster } from './user-cluster.js';

const SEED = Number(process.env['SEED'] ?? 1);
const ROUNDS = 12;

describe(`one mishap at a time, with seed ${SEED}`, function () {
  this.timeout(ROUNDS * 120_000);
  const random = new Random(SEED);
  let cluster: UserCluster;
  let rounds: Rounds;

  before(async () => {
    cluster = await UserCluster.place();
    await (rounds = new Rounds(cluster, random)).begin();
  });
  after(() => cluster.destroy());

  it("costs no data if it is the removal of the primary's cache", () =>
    rounds.round('db/compute/computeN/term-N', 'remove'));

  thorough('costs no data if its victim is drawn from a listing', async () => {
    for (const [kind, action] of allMishaps(rounds, random).slice(0, ROUNDS))
      await rounds.round(kind, action).catch((cause: unknown) => {
        throw new Error(`${action} ${kind}`, { cause });
      });
  });
});
