/** The public interface of a storage node's durable WAL. */
export { LogStore } from './store.js';
export type { LogOptions } from './store.js';
export type { Recovered } from './recover.js';
export type { Damage } from './extents.js';
export { describeDamage } from './reader.js';
export { nodeFs } from './fs.js';
export type { LogFs } from './fs.js';
