/** The exports of `import ... from 'openaurora/policies'`. It loads little, since it runs in the daemons. */
export { defaultCache } from './cache.js';
export { defaultImages } from './images.js';
export { defaultReadAhead } from './read-ahead.js';
export { defaultRouting } from './routing.js';
export type * from './types.js';
