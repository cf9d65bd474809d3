/** npm run soak -- states: random operations on a cluster that has every kind of state, checked against docs/reference/STATE.md. */
import { soak } from '../soak/walker.js';
import { drawn, StatesEpisode } from './walk.js';

await soak({ open: (trail) => StatesEpisode.open(trail), steps: drawn, flags: ['program'] });
