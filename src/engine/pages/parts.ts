/** The components of a page store; each open store has one of each. */
import type { PageBuilder } from './versions/builder.js';
import type { PageCache } from './versions/cache.js';
import type { PageNames } from './versions/page-names.js';
import type { ChangeList } from './rows/changes.js';
import type { CopiedPages } from './versions/copied-pages.js';
import type { DeferredCopies } from './rows/deferred-copies.js';
import type { Facts } from './rows/facts.js';
import type { ForkTable } from './versions/forks.js';
import type { Holdings } from './rows/holdings.js';
import type { Origin } from './versions/origin.js';
import type { RelationList } from './versions/relation-list.js';
import type { Points } from './rows/points.js';
import type { RedoContext } from '../redo/types.js';
import type { Rocks } from './rows/rocks.js';
import type { Unfetched } from './rows/unfetched.js';
import type { Counters } from './types.js';
import type { CommitTimes } from './rows/times.js';

export interface StoreParts {
  readonly db: Rocks;
  readonly forks: ForkTable;
  readonly relations: RelationList;
  readonly facts: Facts;
  readonly changes: ChangeList;
  readonly times: CommitTimes;
  readonly cache: PageCache;
  readonly builder: PageBuilder;
  /** A builder that bypasses the readers' cache, for upkeep and copies. */
  readonly uncached: PageBuilder;
  /** LSNs at which other stores read this one. */
  readonly points: Points;
  /** The copies of databases whose pages are not written yet, and the pages that stand for those. */
  readonly copies: DeferredCopies;
  readonly copied: CopiedPages;
  /** The source of pages that this store does not have itself. */
  readonly origin: Origin;
  /** The groups of pages that this store holds. */
  readonly holdings: Holdings;
  /** The pages of an instant restore that are still in its base backup. */
  readonly unfetched: Unfetched;
  /** The names of its pages in the host's pool; null if it uses none. */
  readonly names: PageNames | null;
  readonly counters: Counters;
  readonly redo: RedoContext;
}
