/** Finds the page of another database that stands for a deferred copy's image (rows/deferred-copies.ts). */
import type { Lsn } from '../../lsn.js';
import type { DeferredCopies, DeferredCopy } from '../rows/deferred-copies.js';
import type { Holdings } from '../rows/holdings.js';
import { KeySpace, PageVersionKey, REL_PREFIX, type VersionedKey } from '../rows/keys.js';
import type { PageKey } from '../types.js';
import { forkOf, oldestVisible, type ForkTable, type ForkVersion } from './forks.js';

/** The source's page, which is read as of `copy.from`. */
export interface SourcePage {
  readonly copy: DeferredCopy;
  readonly key: PageVersionKey;
  readonly target: PageKey;
  readonly oldest: Lsn;
}

export class CopiedPages {
  /** The source's fork that was last looked up. It never changes. */
  private last: {
    copy: DeferredCopy;
    relNumber: number;
    fork: number;
    version: ForkVersion | undefined;
  } | null = null;

  constructor(
    private readonly copies: DeferredCopies,
    private readonly forks: ForkTable,
    private readonly holdings: Holdings,
  ) {}

  /** For a page without a base version from `oldest` to `at`. Null if no deferred copy has an image of it. */
  sourceOf({ bytes }: VersionedKey, oldest: Lsn, at: Lsn): SourcePage | null {
    if (bytes[0] !== KeySpace.page) return null;
    const copy = this.copies.find(bytes.readUInt32BE(5), bytes.readUInt32BE(9), oldest, at);
    if (!copy) return null;
    const { relNumber, fork } = forkOf(bytes, null);
    const target = { ...copy.source, relNumber, fork, blkno: bytes.readUInt32BE(REL_PREFIX) };
    if (!this.covers(copy, target)) return null;
    let { last } = this;
    if (last?.copy !== copy || last.relNumber !== relNumber || last.fork !== fork)
      last = this.last = {
        copy,
        relNumber,
        fork,
        version: this.forks.rowAt(target, fork, copy.from)?.version,
      };
    if (!last.version?.exists || target.blkno >= last.version.nblocks) return null;
    const key = new PageVersionKey().setPage(target, fork, target.blkno);
    return { copy, key, target, oldest: oldestVisible(last.version, target.blkno) };
  }

  /** A group that was copied from another node later has come with the copy's images, and without the source's history. */
  private covers({ from }: DeferredCopy, { relNumber, fork, blkno }: PageKey): boolean {
    const { holdings } = this;
    return holdings.holds(relNumber, fork, blkno) && holdings.heldSince(relNumber, fork, blkno, 1) <= from;
  }
}
