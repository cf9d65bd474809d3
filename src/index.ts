/**
 * The exports of `import ... from 'openaurora'`: the management of clusters and branches, and the engine as a
 * library. docs/use/LIBRARY.md says how its parts fit together. All other names are private, and change without
 * notice.
 */

/** Clusters and their branches, on this host or through the HTTP API. */
export { connectCluster, createCluster, openCluster, openOrCreateCluster } from './library/clusters.js';
export type {
  ApiOptions,
  Branch,
  BranchOptions,
  Closable,
  Cluster,
  ClusterOptions,
  Gateway,
  LocalCluster,
} from './library/types.js';

/** Positions in the WAL, and the one type of error. */
export { formatLsn, lsn, parseLsn, readPageLsn, type Lsn } from './engine/lsn.js';
export { isDbError, type Reaction } from './base/errors.js';
export { DbError } from './library/error.js';

/** WAL: decoding records from a directory or from a stream of bytes. */
export { openWalDirectory, type WalDirectory, type WalDirectoryOptions } from './engine/wal/segments.js';
export { WalReader, type WalEnd, type WalReaderOptions, type WalSource } from './engine/wal/reader.js';
export { WalStreamDecoder, type WalStreamOptions } from './engine/wal/stream.js';
export { decodeRecord, type DecodeOptions } from './engine/wal/decode.js';
export { restoreImage } from './engine/wal/compression.js';
export {
  describeRecord,
  formatRecord,
  recordTypeName,
  rmgrName,
  type RecordDescription,
} from './engine/wal/describe.js';
export { ForkNumber, Rmgr, type BlockRef, type RelFileLocator, type WalRecord } from './engine/wal/types.js';

/** Redo: what a record does to a page. */
export { applyRecord, assertReplayable, type RedoContext, type RedoResult } from './engine/redo/index.js';

/** Pages as of any position of the WAL. */
export { PageStore } from './engine/pages/store.js';
export { Ingester, type IngesterOptions } from './engine/pages/ingest.js';
export type {
  BaseImport,
  DataDirManifest,
  PageKey,
  PageStoreOptions,
  PageChain,
  ReplayPolicy,
  RelationFork,
  VersionInfo,
} from './engine/pages/types.js';
export {
  importCluster,
  openSourceCluster,
  type ImportResult,
  type ImportTarget,
  type SourceCluster,
} from './storage/import/import.js';

/** Policies of the read path, and their defaults. They are also in 'openaurora/policies', which loads faster. */
export * from './engine/policies/index.js';

/** Traces of page reads and commits. */
export { readTrace } from './engine/trace/file.js';
export { Trace } from './engine/trace/trace.js';
export type {
  TraceData,
  TraceEvent,
  TracedCommit,
  TracedPrefetch,
  TracedRead,
} from './engine/trace/types.js';

/** The gateway's choice of a replica for a client. */
export { fewestSessions, type BalancingPolicy, type ReaderLoad } from './gateway/routing.js';

/** A custom experiment, for `aurora lab run FILE`. */
export type {
  AuroraServer,
  Bench,
  Chart,
  Distribution,
  Experiment,
  Figures,
  FillOptions,
  LoadOptions,
  LoadResult,
  Metrics,
  Plan,
  Point,
  Reader,
  Replica,
  Round,
  Server,
  Session,
  TransactionFunction,
  Trial,
} from './experiment/index.js';

/** The durable WAL of a storage node. */
export { LogStore, type Damage, type LogOptions } from './engine/log/index.js';

/** The quorum protocol, which decides who may write and what is committed: state machines without I/O. */
export { Acceptor, QuorumConfig, WriterCore, type QuorumOptions } from './engine/quorum/index.js';
export type {
  AcceptorState,
  AppendStep,
  Donor,
  IdentityRecord,
  LogPosition,
  LogState,
  NodeProgress,
  PromiseStep,
  StartEpochStep,
  WriterPhase,
} from './engine/quorum/index.js';
export type {
  Append,
  AppendAnswer,
  CommitNotice,
  Epoch,
  EpochEntry,
  EpochHistory,
  PromiseAnswer,
  PromiseRequest,
  StartEpoch,
  StartEpochAnswer,
} from './engine/quorum/index.js';
