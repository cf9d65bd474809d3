/** The public interface of redo. */
export { applyRecord, applyReplayable, assertReplayable, changesBlock, type RedoResult } from './apply.js';
export { recordTypeName, redoTables } from './tables.js';
export { applyVmClear, implicitVmClears } from './vm-clear.js';
export { compareWithImage, type PageMismatch } from './verify.js';
export type { RedoContext } from './types.js';
