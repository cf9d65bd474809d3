/** The short form of `npm run soak -- walk`: three episodes on fixed routes, whose seeds choose the data and the mishaps. */
import { runEpisode } from '../soak/walker.js';
import { ModelEpisode } from './episode.js';
import type { StepName } from './themes.js';

const walk = (seed: number, route: StepName[]): Promise<void> =>
  runEpisode(ModelEpisode.open, { seed, route });

describe('the random walk', function () {
  this.timeout(900_000);

  it('reads back every state after an upgrade, a restore and an undo', () =>
    walk(5, ['table restore', 'upgrade', 'restore --to MOMENT', 'upgrade --undo', 'give up']));

  it('reads back every state from backups that are not copied first', () =>
    walk(1, ['backup start', 'restore --instant', 'before the window']));

  it('reads back every state after a move into a cluster, and back', () =>
    walk(3, ['follow a plain server', 'crash', 'follow promote', 'the way back']));
});
