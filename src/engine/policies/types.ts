/**
 * The interfaces of policies: the decisions of the read path that users may replace. docs/research/POLICIES.md introduces
 * them. A policy only advises. All of its methods are synchronous, and run in the daemon's main thread.
 */

/** Consecutive blocks of one file of the data directory. */
export interface Blocks {
  /** As pg_relation_filepath() names it, with the suffixes of the fork and the segment: `base/5/16384.1`. */
  readonly file: string;
  /** Counted from the start of that file. */
  readonly first: number;
  readonly count: number;
}

/** Blocks that PostgreSQL asks the compute's daemon for, because they are not on its disk. */
export interface BlockRequest extends Blocks {
  /** Tells apart the processes that ask: sessions, and I/O workers. It is not a pid. A compute always sets it. */
  readonly process?: number;
  /** Milliseconds that only grow. */
  readonly timeMs: number;
  /** The most blocks in one request to a node at present. It follows the speed of the network. */
  readonly fetchBlocks: number;
}

/**
 * Blocks to fetch before they are asked for, the most urgent first: at most 256 ranges, with 4096 blocks in all.
 * Blocks that are on the disk, under way, or outside the file are left out. `file` defaults to that of the request.
 */
export type Prefetch = readonly (Omit<Blocks, 'file'> & { readonly file?: string })[];

export interface ReadAheadPolicy {
  /** A process waits for these blocks. */
  onRead(request: BlockRequest): Prefetch;
  /** PostgreSQL has announced that it will read these blocks, perhaps not for the first time. Default: nothing is fetched. */
  onHint?(request: BlockRequest): Prefetch;
  /**
   * A process needs one block in a region that has been read densely, and offers to fetch these neighbours with it.
   * Null declines: the block then comes to onRead() alone. That is the default.
   */
  onNeighbours?(request: BlockRequest): Prefetch | null;
  /** All that was read ahead has been discarded, because storage has newer pages. */
  onReset?(): void;
}

/** Blocks that are being fetched, and that the compute's disk has space for. */
export interface Admission extends Blocks {
  /** They are part of a sequential scan, or are only fetched along with another block. */
  readonly isScan: boolean;
  /** Blocks had to be evicted recently. */
  readonly isFull: boolean;
  /** The size of the cache. */
  readonly limitBlocks: number;
}

export interface EvictionRequest {
  /** The number of blocks to evict. If the answer frees too few, the policy is asked again. */
  readonly blocks: number;
  /** The files that may have blocks to evict. Each is given whole, with its absent blocks. */
  readonly files: readonly Blocks[];
}

export interface Victim extends Blocks {
  /** Spares the blocks that the kernel has in memory, which were used recently. */
  readonly onlyCold?: boolean;
}

export interface CachePolicy {
  /** Whether to write these blocks to the disk. Those of catalogs always are, and it is not asked. */
  keeps(blocks: Admission): boolean;
  /**
   * Names blocks to evict, the least useful first: at most 1,048,576 ranges. The cache goes through them until it has
   * enough space. Blocks that storage does not have yet stay.
   */
  evict(request: EvictionRequest): readonly Victim[];
  /** The ranges of the last answer that the cache went through. `stayed` blocks of each are still on the disk. */
  onEvicted?(done: readonly (Blocks & { readonly stayed: number })[]): void;
  /**
   * PostgreSQL has read these blocks into its buffers; `isHit`: from the disk. The events arrive some milliseconds
   * later, but before the next evict(). They cost some processor time, and only if this method exists.
   */
  onRead?(read: Blocks & { readonly isHit: boolean }): void;
  /**
   * PostgreSQL has written these blocks, if only for hint bits. They are on the disk now, without keeps(), and stay until
   * storage has them. The events arrive like those of reads.
   */
  onWrite?(blocks: Blocks): void;
}

/** What a compute has observed of a storage node. */
export interface NodeView {
  readonly id: string;
  /** Requests without an answer. */
  readonly inFlight: number;
  /** The average over recent reads, and the time since the last of them. */
  readonly latencyMs: number;
  readonly latencyAgeMs: number;
  /** The latency of its quicker short reads, which reflects its distance. Null before the first. */
  readonly usualMs: number | null;
  /** From 0 to 1, as gossip reports it. */
  readonly load: number;
}

export interface RoutedRead {
  /** Null unless it reads pages of a relation. */
  readonly blocks: Blocks | null;
  /** The group of its pages, if one node should cache them, as in a spread cluster. Otherwise null. */
  readonly group: number | null;
  /** It reads at most 16 pages. */
  readonly isShort: boolean;
}

export interface RoutingPolicy {
  /** Returns the id of one of at least two nodes. All can serve the read, and none is in more trouble than another. */
  choose(nodes: readonly NodeView[], read: RoutedRead): string;
  /** A node has answered a read, or has failed to. */
  onAnswer?(answer: { readonly node: string; readonly ms: number; readonly hasFailed: boolean }): void;
}

/** A page of a relation. */
export interface PageName {
  readonly spcOid: number;
  readonly dbOid: number;
  readonly relNumber: number;
  readonly fork: number;
  readonly blkno: number;
}

/** When a page gets its next image: with the WAL that is being ingested, when ingest is idle, or not yet. */
export type ImageTime = 'now' | 'idle' | 'later';

export interface ImagesPolicy {
  /**
   * A record has changed the page. `changes` counts them since its last image, this one included, but only those that the
   * node remembers: it forgets all counts when it starts, and when it has them for 200,000 pages.
   */
  onChange(page: PageName & { readonly changes: number }): ImageTime;
  /** A read has built the page by applying `deltas` changes. Default: later. */
  onRead?(page: PageName & { readonly deltas: number }): ImageTime;
  /**
   * The page's changes are spread over many rows of the store: `weight` is 32 or more, counting 1 for each row and for
   * every 2 KiB. Default: later, which leaves them to garbage collection.
   */
  onHeavy?(page: PageName & { readonly weight: number }): ImageTime;
}

/** When pages are rebuilt. Any policy produces the same pages; they trade write work for read work. */
export type CoalescePolicy =
  /** An image of every page that a batch changed, as part of ingesting it. */
  | { readonly kind: 'eager' }
  /**
   * An image for a page with `pageDeltas` deltas (an SLRU page `slruDeltas`) since its last one, when ingest
   * is idle; at 8 times as many, at once.
   */
  | { readonly kind: 'background'; readonly pageDeltas: number; readonly slruDeltas: number }
  /**
   * An image for a page that a read had to build from `pageDeltas` deltas or more, when ingest is idle; for
   * any page at 32 times as many, at once. SLRU pages get one without a read.
   */
  | { readonly kind: 'demand'; readonly pageDeltas: number; readonly slruDeltas: number }
  /** Never: only reads rebuild pages. */
  | { readonly kind: 'lazy' };

/** Any that is left out stays the default. */
export interface Policies {
  readonly readAhead?: ReadAheadPolicy;
  readonly cache?: CachePolicy;
  readonly routing?: RoutingPolicy;
  readonly images?: ImagesPolicy;
  /** Returns up to 100 numbers of your own, by name. It is called whenever the daemon's metrics are read. */
  figures?(): Readonly<Record<string, number>>;
}

/** What a module exports as `policies`. Each compute calls it once, and each storage node once for each branch. */
export type PoliciesFactory<Options = Readonly<Record<string, unknown>>> = (options: Options) => Policies;
