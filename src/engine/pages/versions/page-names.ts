/**
 * Names the pages of a store's main forks for the pool, without building them. docs/architecture/pool.md explains
 * why the names are right.
 */
import type { Lsn } from '../../lsn.js';
import { ForkNumber, type RelFileLocator } from '../../wal/types.js';
import type { LastChanges } from '../pool/last-changes.js';
import { SPACES_MAX, type NameSource, type PoolOptions, type StoredName } from '../pool/names.js';
import type { Holdings } from '../rows/holdings.js';
import { OLDEST, PageVersionKey, versionPageno } from '../rows/keys.js';
import type { Rocks } from '../rows/rocks.js';
import { oldestVisible, type ForkTable } from './forks.js';
import type { Origin } from './origin.js';

interface NamedParts {
  readonly db: Rocks;
  readonly forks: ForkTable;
  readonly origin: Origin;
  readonly holdings: Holdings;
}

export class PageNames implements NameSource {
  private readonly key = new PageVersionKey();

  constructor(
    readonly options: PoolOptions,
    readonly changes: LastChanges,
    private readonly parts: NamedParts,
    private readonly applied: () => Lsn,
  ) {}

  /** The names of blocks as of `at`. The store need neither hold them nor have their history. */
  of(rel: RelFileLocator, first: number, count: number, at: Lsn, depth = 0): StoredName[] {
    const { changes } = this;
    const space = this.options.pool.space(this.options.volumeId);
    const unknown: StoredName = { space, since: at, at, depth };
    const names = new Array<StoredName>(count).fill(unknown);
    if (at > this.applied()) return names;
    // The newest state of the fork may be after `at`. That only makes `since` later.
    const fork = this.parts.forks.current(rel, ForkNumber.main);
    const end = fork.exists ? Math.min(first + count, fork.nblocks) : first;
    const parent = depth + 1 < SPACES_MAX ? this.parent(at) : null;
    let inherited: StoredName[] | undefined;
    let nextOwn = -1;
    for (let blkno = first; blkno < end; blkno++) {
      const changed = Math.max(changes.of(rel, blkno), oldestVisible(fork, blkno));
      let isInherited = parent !== null && changed <= parent.at;
      if (isInherited && changes.from > parent!.at) {
        if (nextOwn < blkno) nextOwn = this.nextWithVersions(rel, blkno, end);
        isInherited = nextOwn > blkno && this.hasHistory(rel, blkno, parent!.at);
      }
      const since = Math.max(changed, changes.from) as Lsn;
      if (isInherited) {
        inherited ??= parent!.names.of(rel, first, count, parent!.at, depth + 1);
        names[blkno - first] = inherited[blkno - first]!;
      } else if (since < at) names[blkno - first] = { space, since, at, depth };
    }
    return names;
  }

  /** The store that has the same history up to an LSN, and whose pages as of that one are inherited. */
  private parent(at: Lsn): { names: NameSource; at: Lsn } | null {
    const { origin } = this.parts;
    if (!origin.isRetainedByParent) return null;
    const { ancestor, point } = origin.kept();
    const isUsable = point.lsn === point.upTo && point.lsn <= at && ancestor.db.isWritable;
    return isUsable && ancestor.names ? { names: ancestor.names, at: point.lsn } : null;
  }

  /** The first block from `blkno` on that has a version in this store; `end` if none before it has. */
  private nextWithVersions(rel: RelFileLocator, blkno: number, end: number): number {
    const key = this.key.setPage(rel, ForkNumber.main, end - 1);
    const after = Buffer.from(key.endOf(OLDEST));
    const [found] = this.parts.db.keys(key.setBlock(blkno).newest(Number.MAX_SAFE_INTEGER), after, 1);
    return found ? versionPageno(found) : end;
  }

  private hasHistory({ relNumber }: RelFileLocator, blkno: number, from: Lsn): boolean {
    const { holdings } = this.parts;
    return (
      holdings.holds(relNumber, ForkNumber.main, blkno) &&
      holdings.heldSince(relNumber, ForkNumber.main, blkno, 1) <= from
    );
  }
}
