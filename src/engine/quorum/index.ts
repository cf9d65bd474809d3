/**
 * The public interface of the quorum protocol between a writer and the storage nodes. README.md in this
 * directory explains the protocol.
 */
export * from './types.js';
export { QuorumConfig, defaultQuorum, electQuorumOf, rejoinQuorumOf } from './config.js';
export type { QuorumOptions } from './config.js';
export { checkStep, parseConfiguration, quorumOf, sameConfiguration, votersOf } from './membership.js';
export { commonPoint, formatHistory } from './history.js';
export { hasModes, modeOf, modeSince, newestMode } from './mode.js';
export { Acceptor } from './acceptor.js';
export type {
  AcceptorState,
  AppendStep,
  IdentityRecord,
  LogPosition,
  LogState,
  PromiseStep,
  StartEpochStep,
} from './steps.js';
export { WriterCore } from './writer.js';
export type { Donor, NodeProgress, WriterPhase } from './writer.js';
