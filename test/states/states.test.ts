/**
 * docs/reference/STATE.md against the product: some operations once each, in an order that the seed chooses. THOROUGH runs all of
 * them. `npm run soak -- states` continues with other seeds; its `--spread` walks on a spread cluster.
 */
import assert from 'node:assert/strict';
import { Random } from '../chaos/random.js';
import { THOROUGH, thorough } from '../helpers/thorough.js';
import { OLD } from '../helpers/upgrade.js';
import { SEED } from '../soak/budget.js';
import { runEpisode } from '../soak/walker.js';
import { KINDS } from './kinds.js';
import { OPERATIONS } from './operations.js';
import { SPREAD_OPERATIONS } from './spread-operations.js';
import { StateTable, WORDS } from './table.js';
import { drawn, StatesEpisode } from './walk.js';

/** One restart, rewind or copy of each kind. */
const FEW = ['promote', 'reboot', 'restore --to', 'branch reset', 'branch create'];
const AROUND_UPGRADES = [
  'upgrade',
  'promote',
  'upgrade --undo',
  'upgrade',
  'branch reset',
  'restore --to',
  'reboot',
];

describe('the table of states and operations', function () {
  this.timeout(1_800_000);

  it('has the rows, columns and words that the test knows, and no others', () => {
    const table = new StateTable();
    assert.deepEqual([...table.kinds].sort(), Object.keys(KINDS).sort());
    assert.deepEqual(table.operations, Object.keys(OPERATIONS));
    assert.deepEqual(table.spreadOperations, Object.keys(SPREAD_OPERATIONS));
    assert.deepEqual([...table.explained].sort(), [...WORDS].sort());
    for (const kind of table.kinds)
      for (const operation of [...table.operations, ...table.spreadOperations]) table.cell(kind, operation);
  });

  it('holds after each of a random sequence of operations', () =>
    runEpisode(StatesEpisode.open, {
      seed: SEED,
      route: new Random(SEED).shuffle(THOROUGH ? drawn() : FEW),
    }));

  thorough('holds through an upgrade, back, and through another', () =>
    runEpisode((trail) => StatesEpisode.open(trail, ['--pg-version', String(OLD)]), {
      seed: SEED,
      route: AROUND_UPGRADES,
    }),
  );
});
