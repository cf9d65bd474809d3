/** The pool as a page store sees it, and the names by which readers find pages there. */
import { writeLsn, type Lsn } from '../../lsn.js';
import type { RelFileLocator } from '../../wal/types.js';
import type { PoolCheck } from './check.js';
import type { PoolFile, WantedVersion } from './pool-file.js';

/** A compute asks for the names of this many blocks at once, from a multiple of it on. */
export const REGION_BLOCKS = 512;
/** A volume and its ancestors, as far as their pages are shared in the pool. */
export const SPACES_MAX = 8;
/** See packNames(). */
export const PACKED_NAMES_BYTES = 16 * SPACES_MAX + 8 * REGION_BLOCKS;

/** The pool of the host on which a store is. */
export interface Pool {
  /** Null while there is none. It may be another file at each turn of the event loop. */
  file(): PoolFile | null;
  /** The volume's space in that file; the same object each time. */
  space(volumeId: string): Buffer;
  /** Whether pages may be added now. */
  readonly hasRoom: boolean;
  /** Whether the file can outlast this process. */
  readonly outlastsProcess: boolean;
  /** Whether a volume's own pages are added at their first read: the pool is set up for a later start, or other hosts. */
  readonly takesAll: boolean;
  /** If set, every hit is compared with the page that is built, and a difference is reported here. */
  readonly checked: Pick<PoolCheck, 'differs'> | null;
  /** Told how many pages were written. */
  added(pages: number): void;
  /** Discards all pages, because some may be wrong. */
  discard(): void;
  /** Told when the file cannot be read or written. */
  failed(err: unknown): void;
}

export interface PoolOptions {
  readonly pool: Pool;
  readonly volumeId: string;
}

/** `depth`: 0 for the volume's own space, 1 for its parent's, and so on. */
export interface StoredName extends WantedVersion {
  readonly depth: number;
}

export interface NameSource {
  /** The names of blocks of a main fork as of `at`. `depth`: that of this volume, for the one that asks. */
  of(rel: RelFileLocator, first: number, count: number, at: Lsn, depth: number): StoredName[];
}

/** A region's names as the page-in library reads them: `struct packed_names` in its pool/pool.c. */
export function packNames(names: readonly StoredName[]): Buffer {
  const packed = Buffer.alloc(PACKED_NAMES_BYTES);
  let last = -1;
  names.forEach(({ space, since, at, depth }, i) => {
    if (depth !== last) {
      space.copy(packed, 16 * depth);
      writeLsn(packed, at, 16 * depth + 8);
      last = depth;
    }
    const offset = 16 * SPACES_MAX + 8 * i;
    writeLsn(packed, since, offset);
    packed[offset + 7] = depth;
  });
  return packed;
}
