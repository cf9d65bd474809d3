/**
 * A first start and a join are killed at random moments, and one cluster with three copies results. `npm run soak -- forming`
 * repeats that. SEED chooses the steps, the delays and the ways of killing. Several kills share a cluster, as in a crash loop.
 */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { Random } from '../chaos/random.js';
import { PATIENCE_MS } from '../helpers/cluster.js';
import { whyNoHosts } from '../hosts/network.js';
import { MEMBERS, ServedHosts } from '../hosts/served.js';
import { Budget, IS_SOAK, SEED, SOAK_MS } from '../soak/budget.js';
import { printOnFailure } from '../helpers/fixture.js';

const KILLS_PER_CLUSTER = 5;
/** Of each kind, at least. */
const KILLS = 2;
const DELAY_MS_MAX = 1500;
const STARTED = /Z started$/m;

/** The lines that begin the steps, in their order. */
const STEPS = {
  'first start': [
    /creating a PostgreSQL/,
    /importing it/,
    /made a new cluster/,
    /starting storage node/,
    /starting the compute/,
  ],
  join: [
    /joining the cluster as/,
    /starting the compute/,
    /joins, without a vote/,
    /starting storage node/,
    /storage node \d: /,
    /gets its vote/,
  ],
};

describe('aurora serve, killed while it forms a cluster', function () {
  this.timeout(PATIENCE_MS * 10 + SOAK_MS);
  let served: ServedHosts | null = null;
  const random = new Random(SEED);
  const kills = { 'first start': 0, join: 0 };

  before(function () {
    const why = whyNoHosts();
    if (why === null) return;
    process.stderr.write(`skipped, aurora serve on three hosts: ${why}\n`);
    this.skip();
  });

  printOnFailure(() => served?.describe());
  afterEach(() => served?.destroy());

  /** Counts only kills that come before the host has started. */
  async function killDuring(what: keyof typeof STEPS, host: number, count: number): Promise<void> {
    const steps = STEPS[what];
    const chosen = Array.from({ length: count }, () => ({
      step: random.below(steps.length),
      delayMs: Math.floor(random.next() ** 2 * DELAY_MS_MAX),
      way: random.pick(['power', 'power', 'SIGKILL', 'SIGTERM'] as const),
    })).sort((a, b) => a.step - b.step);
    for (const { step, delayMs, way } of chosen) {
      await served!.says(
        host,
        new RegExp([...steps.slice(step), STARTED].map(({ source }) => source).join('|'), 'm'),
      );
      await sleep(delayMs);
      if (STARTED.test(served!.output(host))) return;
      if (way === 'power') await served!.powerOff(host);
      else assert.equal(await served!.signal(host, way), way === 'SIGTERM' ? 0 : null);
      const last = served!
        .output(host)
        .match(/(?<=^serve \| \S+ )(?!stopp).*/gm)
        ?.at(-1);
      if (IS_SOAK) console.log(`${what} ${++kills[what]}: ${way}, host ${host}, after "${last}"`);
      else kills[what]++;
      served!.start(host);
    }
  }

  it(`ends with one cluster and three copies, after kills of each (seed ${SEED})`, async () => {
    const budget = new Budget();
    const hasTime = (): boolean => IS_SOAK && !budget.isOver;
    const left = (what: keyof typeof STEPS): number =>
      hasTime() ? KILLS_PER_CLUSTER : Math.max(0, KILLS - kills[what]);
    for (let round = 0; left('first start') + left('join') > 0; round++) {
      assert.ok(hasTime() || round < 3 * KILLS, 'the kills keep coming too late');
      await served?.destroy();
      served = await ServedHosts.create();
      for (const host of MEMBERS) served.start(host);
      const joins = left('join');
      await Promise.all([
        killDuring('first start', 1, left('first start')),
        killDuring('join', 2, Math.ceil(joins / 2)),
        killDuring('join', 3, Math.floor(joins / 2)),
      ]);
      await served.ready(...MEMBERS);
      await served.assertOneCluster();
      await served.sql(2, 'create table written as select 7 as id');
      assert.equal(await served.sql(3, 'table written'), '7');
      if (IS_SOAK) console.log(`one cluster with three copies, after ${JSON.stringify(kills)}`);
    }
  });
});
