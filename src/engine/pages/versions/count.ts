/**
 * Counts the stored versions of a relation's pages.
 */
import { lsn, type Lsn } from '../../lsn.js';
import type { RelFileLocator } from '../../wal/types.js';
import type { VersionInfo } from '../types.js';

/** The most chains that are followed back through a page's history; older versions are not counted. */
const CHAINS_MAX = 10_000;
/** The kinds that are base versions; all others are deltas. */
const WHOLE: ReadonlySet<string> = new Set(['coalesced', 'image', 'zero']);

interface ForkOfRelation extends RelFileLocator {
  readonly fork: number;
}

export interface VersionSource {
  /** History before it is gone. */
  readonly horizon: Lsn;
  /** Null when the fork does not exist at `at`. */
  relationSize(fork: ForkOfRelation, at: Lsn): Promise<number | null>;
  /** Newest first, from `at` back to the version that the page is built from. */
  versions(page: ForkOfRelation & { readonly blkno: number }, at: Lsn): Promise<readonly VersionInfo[]>;
}

export interface VersionCounts {
  /** Pages that have any version. */
  storedPages: number;
  images: number;
  deltas: number;
  bytes: number;
  /** The most versions of one page, and the first block with that many. */
  longest: number;
  longestBlock: number;
}

/** Counts the versions of `count` blocks from `first` on, as of `at` and before. */
export async function countVersions(
  source: VersionSource,
  fork: ForkOfRelation,
  { first, count, at }: { first: number; count: number; at: Lsn },
): Promise<VersionCounts> {
  const counts = { storedPages: 0, images: 0, deltas: 0, bytes: 0, longest: 0, longestBlock: first };
  for (let blkno = first; blkno < first + count; blkno++) {
    const versions = await allVersions(source, { ...fork, blkno }, at);
    if (versions.length > 0) counts.storedPages++;
    for (const { kind, bytes } of versions) {
      if (WHOLE.has(kind)) counts.images++;
      else counts.deltas++;
      counts.bytes += bytes;
    }
    if (versions.length > counts.longest) {
      counts.longest = versions.length;
      counts.longestBlock = blkno;
    }
  }
  return counts;
}

/**
 * The chain that the page is built from at `at`, then the one that it was built from before that, back to the
 * horizon.
 */
async function allVersions(
  source: VersionSource,
  page: ForkOfRelation & { readonly blkno: number },
  at: Lsn,
): Promise<VersionInfo[]> {
  const all: VersionInfo[] = [];
  let from = at;
  for (let i = 0; i < CHAINS_MAX && from >= source.horizon; i++) {
    if (i > 0 && (await source.relationSize(page, from)) === null) break;
    const chain = await source.versions(page, from);
    all.push(...chain);
    const oldest = chain.at(-1)?.lsn;
    if (oldest === undefined || oldest === 0) break;
    from = lsn(oldest - 1);
  }
  return all;
}
