/**
 * Stores the pages of a base backup in a store that is already in use (rows/unfetched.ts). Each image goes under its
 * original LSN, below all that ingest has added, so it changes the result of no read, and may be stored twice.
 */
import { lsn, type Lsn } from '../../lsn.js';
import type { RelFileLocator } from '../../wal/types.js';
import { ChangeList } from '../rows/changes.js';
import { Kind, OLDEST, PageVersionKey, REL_PREFIX } from '../rows/keys.js';
import type { PageStore } from '../store.js';
import { oldestVisible } from '../versions/forks.js';
import { assertVersion, type BaseImage } from './base.js';

type Fork = RelFileLocator & { readonly fork: number };

/** Enough for one entry of the change list. */
const ENTRY_BYTES = 64;

/**
 * Returns a test of whether any read can still need the base backup's image of a block. Drops and truncations only ever
 * hide more, so the horizon and the points before it decide.
 */
export function wantedBlocks(store: PageStore, rel: Fork): (blkno: number) => boolean {
  const { forks, points, unfetched } = store.parts;
  const { relNumber, fork } = rel;
  const versions = [store.horizon, ...points.before(store.horizon)]
    .map((at) => forks.rowAt(rel, fork, at)?.version)
    .flatMap((version) => (version?.exists ? [version] : []));
  return (blkno) =>
    versions.some((version) => unfetched.counts({ relNumber, fork, blkno }, oldestVisible(version, blkno)));
}

/** Runs `ask` on the store of the branch that holds a point. True if there is none to ask. */
export type AskBranch = (point: string, ask: (store: PageStore) => Promise<boolean>) => Promise<boolean>;

/**
 * Whether the history of a store or of any descendant has one of these blocks as of `base`. Unlike wantedBlocks(), it
 * does not count a point whose branch has dropped them. False is durable.
 */
export async function isReadable(
  store: PageStore,
  blocks: readonly { readonly rel: Fork; readonly pages: readonly { readonly blkno: number }[] }[],
  base: Lsn,
  askBranch: AskBranch,
): Promise<boolean> {
  if (store.appliedLsn === 0) return true; // it is being rebuilt
  const assertSame = store.watchReopening();
  const { forks, points } = store.parts;
  const isSeenAt = (at: Lsn): boolean =>
    blocks.some(({ rel, pages }) => {
      const version = forks.rowAt(rel, rel.fork, at)?.version;
      return version?.exists && pages.some(({ blkno }) => oldestVisible(version, blkno) <= base);
    });
  if (isSeenAt(lsn(Math.max(store.horizon, base, store.sharedFrom?.upTo ?? 0)))) return true;
  for (const { name } of points.all.filter((point) => isSeenAt(point.lsn)))
    if (await askBranch(name, (branch) => isReadable(branch, blocks, base, askBranch))) return true;
  await store.flush();
  assertSame();
  return false;
}

/** Writes those of a fork's images that are wanted. They must be in the order of their blocks. Throws PAGE_BAD_IMPORT. */
export function putLatePages(store: PageStore, rel: Fork, all: readonly BaseImage[]): void {
  const { db, forks, counters, unfetched } = store.parts;
  const isWanted = wantedBlocks(store, rel);
  const images = all.filter(({ blkno }) => isWanted(blkno));
  if (images.length === 0) return;
  const [first, last] = [images[0]!.blkno, images.at(-1)!.blkno];
  const key = new PageVersionKey().setPage(rel, rel.fork, last);
  const end = Buffer.from(key.endOf(OLDEST));
  const batch = db.batch();
  const now = forks.rowAt(rel, rel.fork, store.appliedLsn)?.version;
  const isHidden = !now?.exists || oldestVisible(now, last) > unfetched.lsn!;
  // Garbage collection may have visited a changed or hidden page already, and would not come back for this image.
  if (isHidden || db.keys(key.setBlock(first).newest(Number.MAX_SAFE_INTEGER), end, 1).length > 0) {
    const changes = new ChangeList(ENTRY_BYTES);
    changes.pages(key.bytes, REL_PREFIX, first, last);
    // Records end at even LSNs, so this row never shares its key with that of a batch.
    changes.append(db, batch, store.appliedLsn + 1);
  }
  for (const { blkno, version, image } of images) {
    assertVersion(version, unfetched.lsn!);
    batch.put(key.setBlock(blkno).set(version, Kind.coalesced), image);
  }
  batch.write(false);
  counters.versionsWritten += images.length;
}
