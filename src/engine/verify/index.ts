/** The public interface of the verifier, which checks redo against PostgreSQL's own page images. */
export { formatMismatch, mismatchTitle } from './diff.js';
export { fileEffects } from './effects.js';
export { forkKey, MemoryPages } from './memory-pages.js';
export { LiveVerifier } from './live.js';
export { RedoVerifier } from './verifier.js';
export type { Application, BasePages, Database, ForkLocator, Mismatch, TypeCount } from './types.js';
