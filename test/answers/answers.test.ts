/** Answers of a compute whose pages leave its disk in the middle of statements. SEED=n; the long run is `npm run soak:answers`. */
import assert from 'node:assert/strict';
import { Trial } from './trial.js';
import { Twins } from './twins.js';

const seed = Number(process.env['SEED'] ?? 1);

describe('answers with a cache of 8 MB, beside plain PostgreSQL', function () {
  this.timeout(400_000);
  let twins: Twins;

  before(async () => (twins = await Twins.start()));
  after(async () => twins?.destroy());

  it('VACUUM finds B-tree pages that split behind it and left the disk', () =>
    Trial.run(twins, { seed, rows: 0, ballast: 1 }, (trial) => trial.splitBehindGc()));

  it('random sessions get the same rows, and each index agrees with a scan', () =>
    Trial.run(twins, { seed, rows: 3000, ballast: 1 }, async (trial) => {
      const before = twins.counters.blocksAbsent;
      await trial.play(120);
      await trial.check();
      assert.ok(twins.counters.blocksAbsent > before + 500, 'pages left the disk');
    }));
});
