/** The short form of `npm run soak -- walk`: three episodes on fixed routes, whose seeds choose the data and the mishaps. */
import { Episode } from './episode.js';

describe('the random walk', function () {
  this.timeout(900_000);

  it('reads back every state after an upgrade, a restore and an undo', () =>
    new Episode({
      seed: 5,
      route: ['table restore', 'upgrade', 'restore --to MOMENT', 'upgrade --undo', 'give up'],
    }).run());

  it('reads back every state from backups that are not copied first', () =>
    new Episode({ seed: 1, route: ['backup start', 'restore --instant', 'before the window'] }).run());

  it('reads back every state after a move into a cluster, and back', () =>
    new Episode({
      seed: 3,
      route: ['follow a plain server', 'crash', 'follow promote', 'the way back'],
    }).run());
});
