/** The public interface of gossip between storage nodes. */
export { Gossip } from './gossip.js';
export { firstIncarnation } from './members.js';
export { suspicionRounds } from './members.js';
export * from './types.js';
