/** npm run soak -- walk: episodes (episode.ts), which take turns with the default pool, a tiny one, and none. */
import { mkdtempSync, rmSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { assertPoolChecked } from '../../src/engine/pages/pool/check.js';
import { soak } from '../soak/walker.js';
import { ModelEpisode, usesPool } from './episode.js';
import { STEPS } from './themes.js';

const checks = mkdtempSync(path.join(os.tmpdir(), 'oa-walk-'));
process.on('exit', () => rmSync(checks, { recursive: true, force: true }));
const poolCheck = process.env['AURORA_POOL_CHECK'] ?? path.join(checks, 'pool');
let hasCounts = false;

await soak({
  steps: () => Object.keys(STEPS),
  flags: ['program', 'keep'],
  open(trail) {
    // Another release may have no counts.
    hasCounts ||= usesPool(trail.plan.seed) && !trail.plan.program;
    return ModelEpisode.open(trail, poolCheck);
  },
});
if (hasCounts && !process.exitCode) {
  const { hits, droppedWrites, adoptedBlocks } = assertPoolChecked(poolCheck);
  console.log(
    `at least ${hits} hits, ${droppedWrites} dropped writes and ${adoptedBlocks} adopted blocks were right`,
  );
}
