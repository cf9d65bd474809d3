/** npm run soak -- walk: episodes (episode.ts), which take turns with the default pool, a tiny one, and none. */
import { mkdtempSync, rmSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { comparedBy } from '../../src/engine/pages/pool/check.js';
import { soak } from '../soak/walker.js';
import { ModelEpisode } from './episode.js';
import { STEPS } from './themes.js';

const checks = mkdtempSync(path.join(os.tmpdir(), 'oa-walk-'));
process.on('exit', () => rmSync(checks, { recursive: true, force: true }));
const poolCheck = process.env['AURORA_POOL_CHECK'] ?? path.join(checks, 'pool');

await soak({
  steps: () => Object.keys(STEPS),
  flags: ['program', 'keep'],
  open: (trail) => ModelEpisode.open(trail, poolCheck),
});
if (!process.exitCode) {
  const { hits, droppedWrites, adoptedBlocks } = comparedBy(poolCheck);
  console.log(
    `at least ${hits} hits, ${droppedWrites} dropped writes and ${adoptedBlocks} adopted blocks were right`,
  );
}
