/** The messages between the main thread and a read thread. */
import type { Lsn } from '../../../../engine/lsn.js';
import type { SharedStore } from '../../../../engine/pages/rocksdb/gate.js';
import type { RelFileLocator } from '../../../../engine/wal/types.js';

/** A thread's `workerData`. */
export interface ThreadData {
  /** Its number at the stores' gates. */
  readonly thread: number;
  /** The file of RocksDB's add-on that the main thread has loaded. */
  readonly addonFile: string;
}

/** Consecutive pages whose rows are to be read. */
export interface Job extends RelFileLocator {
  readonly fork: number;
  readonly first: number;
  readonly count: number;
  /** Versions before this LSN do not count. */
  readonly oldest: Lsn;
  /** The volume's store, and then those of its ancestors, each with the LSN that it is read at. */
  readonly stores: readonly (SharedStore & { readonly at: Lsn })[];
}

/** Null tells the thread to end. */
export type Order = Job | null;

/** The answer to a job: the milliseconds for which it waited for the disk, or its error. Null: the thread has started. */
export type Report = number | string | null;
