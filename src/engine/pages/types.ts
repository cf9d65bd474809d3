/**
 * The page store's types: page versions, options, counters, and the contents of a data directory.
 *
 * Everything is versioned by the end LSN of the record that made it (`endLsn`, as PostgreSQL stamps it on
 * pages): a read at LSN x sees the effect of all records that end at or before x.
 */
/** @internal */
import type { PolicyGuard } from '../policies/guard.js';
import type { CoalescePolicy, ImagesPolicy } from '../policies/types.js';
import type { ControlState } from '../control/state.js';
import type { ForeignLsn, Lsn } from '../lsn.js';
import type { RedoContext } from '../redo/types.js';
import type { RelFileLocator } from '../wal/types.js';
import type { SlruName } from '../page/slru.js';
import type { DbError } from '../../base/errors.js';

/** One block of one relation fork. */
export interface PageKey extends RelFileLocator {
  readonly fork: number;
  readonly blkno: number;
}

/**
 * How a page's version is stored. 'coalesced' is an image that ingest did not find in the WAL but made from
 * the versions before it.
 */
export type VersionKind =
  | 'coalesced'
  | 'image'
  | 'zero'
  | 'init'
  | 'delta'
  | 'vmClear'
  | 'vmTruncate'
  | 'slruDelta';

/** One entry of a page's version chain, for inspection. */
export interface VersionInfo {
  readonly lsn: Lsn;
  readonly kind: VersionKind;
  /** Bytes of the stored value. */
  readonly bytes: number;
  /** As pg_waldump names it, e.g. "Heap/INSERT"; only for 'delta' and 'init'. */
  readonly record?: string;
}

export type { CoalescePolicy };

/** A page that a record has just changed, as passed to a custom policy. */
export interface PageChain extends PageKey {
  /** Number of changes since its last image, this one included. */
  readonly changes: number;
}

/**
 * Decides when the page gets its next image: with the batch that is being ingested, when ingest is idle, or
 * not yet. Called after each change of a page of a relation; it must be fast and have no side effects.
 */
export type ReplayPolicy = (page: PageChain) => 'now' | 'idle' | 'later';

/**
 * A fault of the store itself. `space`: the disk is full; RocksDB then writes nothing more until space is
 * freed, but still reads. `damage`: blocks or files are corrupt or missing. `refused`: the system denies a
 * file for another reason, such as too many open files or a read-only mount.
 */
export type StoreFault = 'space' | 'damage' | 'refused';
export type OnStoreFault = (fault: StoreFault, err: DbError) => void;

export interface PageStoreOptions {
  /** Default: demand, 32 page deltas, 128 SLRU deltas. */
  readonly coalesce?: CoalescePolicy;
  /** A policy for the pages of relations, in place of `coalesce`. SLRU pages still follow that. */
  readonly images?: ImagesPolicy;
  /** An earlier form of `images`, with only its onChange(). Pages then get no image because they are read. */
  readonly replay?: ReplayPolicy;
  /**
   * Called if `images` or `replay` throws or gives an invalid answer. `coalesce` then takes its place. Default: a
   * warning of the process.
   */
  readonly onPolicyError?: (err: DbError) => void;
  /** A daemon's own policies. @internal */
  readonly guard?: PolicyGuard | null;
  /** Bytes of RocksDB's cache of uncompressed blocks. Default 64 MiB. */
  readonly blockCacheBytes?: number;
  /**
   * The size at which a large store flushes its memtable; a small one does so at a quarter of it. Default 128 MiB; up
   * to four times that where there would otherwise be too many files.
   */
  readonly memtableBytes?: number;
  /**
   * The process's limit on open files, which a node reads from the system. A large store makes larger files to stay
   * well below it. Default: no limit. @internal
   */
  readonly maxOpenFiles?: number;
  /** Built pages kept in this process: those that the pool does not take. Default 4096 (32 MiB). */
  readonly pageCachePages?: number;
  /** Relation forks whose current size is kept in memory. Default 50 000. */
  readonly relationCacheEntries?: number;
  /**
   * Properties of the cluster that redo depends on. Default: neither wal_log_hints nor checksums, as our
   * computes run.
   */
  readonly redoContext?: RedoContext;
  /** Called on a fault of the store, before the failing call throws. */
  readonly onFault?: OnStoreFault | undefined;
}

/** One fork of one relation at some LSN. */
export interface RelationFork extends RelFileLocator {
  readonly fork: number;
  /** Highest block logged + 1. */
  readonly nblocks: number;
}

export interface DatabaseEntry {
  readonly dbOid: number;
  readonly spcOid: number;
}

export interface RelmapEntry {
  readonly spcOid: number;
  /** 0 for the shared map in global/. */
  readonly dbOid: number;
  /** The file as logged (524 bytes). */
  readonly data: Buffer;
}

/** Pages of one SLRU that exist: ascending, disjoint, inclusive ranges of page numbers. */
export interface SlruPages {
  readonly slru: SlruName;
  readonly ranges: readonly (readonly [first: number, last: number])[];
}

/** Everything needed, besides the pages and the control state, to write a data directory as of `lsn`. */
export interface DataDirManifest {
  readonly lsn: Lsn;
  readonly relations: RelationFork[];
  readonly databases: DatabaseEntry[];
  readonly tablespaces: number[];
  readonly relmaps: RelmapEntry[];
  readonly slrus: SlruPages[];
  readonly twoPhase: { readonly fullXid: number; readonly data: Buffer }[];
  readonly origins: { readonly id: number; readonly remoteLsn: ForeignLsn }[];
  readonly files: { readonly name: string; readonly content: Buffer }[];
}

/** A manifest without relations: those of a database are fetched when it is first used. */
export type DataDirFrame = Omit<DataDirManifest, 'relations'>;

/** With all relation forks packed (rows/packed-forks.ts). */
export interface PackedManifest extends DataDirFrame {
  readonly relations: Buffer;
}

/** A control state with the LSN that it is exact for (its last record's end). */
export interface ControlSnapshot {
  readonly lsn: Lsn;
  readonly state: ControlState;
}

/**
 * Filling an empty store with the state of a data directory at `lsn` (initdb's result, a backup, another
 * node's pages). Nothing is readable before finish(), which makes all of it the state at `lsn`, and `lsn` the
 * applied LSN. After a crash in between, start over: the store still says that it is empty.
 */
export interface BaseImport {
  /** Declares a fork and its size. Blocks that get no page() read as zeros. */
  relation(rel: RelFileLocator, fork: number, nblocks: number): void;
  /** An 8192-byte page. All-zero pages need not be given. */
  page(key: PageKey, image: Buffer): void;
  slruPage(slru: SlruName, pageno: number, image: Buffer): void;
  database(dbOid: number, spcOid: number): void;
  tablespace(oid: number): void;
  relmap(spcOid: number, dbOid: number, data: Buffer): void;
  twoPhase(fullXid: number, data: Buffer): void;
  origin(id: number, remoteLsn: ForeignLsn): void;
  file(name: string, content: Buffer): void;
  /**
   * Makes everything durable (synced) and readable. `lastRecordLsn`: start of the record that ends at `lsn`
   * (0 if unknown).
   */
  finish(control: ControlState, lastRecordLsn: Lsn): void;
}

/** Counters for metrics; all since open. */
export class Counters {
  recordsIngested = 0;
  batchesWritten = 0;
  versionsWritten = 0;
  imagesCoalesced = 0;
  /** Pages whose chain is over the threshold and waits for an image. */
  coalesceBacklog = 0;
  /** Pages that could not be rebuilt when an image was due; reading them fails with the reason. */
  coalesceFailures = 0;
  pagesRead = 0;
  pageCacheHits = 0;
  deltasApplied = 0;
  /** The changes that were applied for reads, and not for images or checks. */
  deltasForReads = 0;
  /**
   * Deltas for a page that was never written (xlogutils' invalid page); legal only if it is dropped or
   * truncated later.
   */
  deltasWithoutPage = 0;
  /** Files in the WAL that were rejected for a wrong authentication code. */
  filesRefused = 0;
}

export type PageStoreStats = Readonly<Counters>;
