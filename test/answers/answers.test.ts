/**
 * Query results of a compute whose pages are evicted in the middle of statements. SEED=n repeats a run; the
 * long run is `npm run soak -- answers`.
 */
import assert from 'node:assert/strict';
import { Trial } from './trial.js';
import { Twins } from './twins.js';

const seed = Number(process.env['SEED'] ?? 1);

describe('a compute with a cache of 8 MB, compared with plain PostgreSQL,', function () {
  this.timeout(400_000);
  let twins: Twins;

  before(async () => (twins = await Twins.start()));
  after(async () => twins?.destroy());

  it('lets VACUUM find B-tree pages that split behind it and were evicted', () =>
    Trial.run(twins, { seed, rows: 0, ballast: 1 }, (trial) => trial.splitBehindGc()));

  it('returns the same rows to random sessions, and each index agrees with a scan', () =>
    Trial.run(twins, { seed, rows: 3000, ballast: 1 }, async (trial) => {
      const before = twins.counters.blocksAbsent;
      await trial.play(120);
      await trial.check();
      assert.ok(twins.counters.blocksAbsent > before + 500, 'pages left the disk');
    }));
});
