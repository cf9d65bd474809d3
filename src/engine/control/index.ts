/** The public interface of the control state, and of the codecs for the files that carry it. */
export { advance } from './advance.js';
export { encodeCheckpoint, parseCheckpoint, shutdownCheckpoint } from './checkpoint.js';
export {
  assertSupportedCluster,
  withChecksums,
  withFakeLsn,
  withoutChecksums,
  buildControlFile,
  DbState,
  initialControlState,
  parseControlFile,
  type ControlFile,
} from './control-file.js';
export {
  encodeOrigins,
  encodeTwoPhaseFile,
  parseOrigins,
  parseTwoPhaseFile,
  parseTwoPhaseFileName,
  twoPhaseFileName,
} from './files.js';
export * from './names.js';
export { parseRelmap, sealRelmap } from './relmap.js';
export { absentSlruPages } from './start-facts.js';
export type { CheckPoint, ControlParameters, ControlState } from './state.js';
export { parseTwoPhaseState } from './twophase.js';
export { epochOf, xidOf, xidPrecedes } from '../page/xid.js';
