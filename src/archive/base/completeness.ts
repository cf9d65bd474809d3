/**
 * Checks that a base backup has every block of every relation. The sizes are those in its rows. Its index omits the
 * blocks that were never written, which a restore reads as zeros, so an absent block alone proves nothing.
 *
 * A manifest's `blocks` says how many blocks the writer has read. For one without it, see migrations/uncounted-blocks.ts.
 */
import { setImmediate as turn } from 'node:timers/promises';
import { DbError, isDbError } from '../../base/errors.js';
import { contentsInSteps, type BaseContents } from '../../engine/pages/upkeep/base-contents.js';
import type { RebuildStep } from '../../engine/pages/upkeep/rebuild.js';
import { findShortFork } from '../../migrations/uncounted-blocks.js';
import { decodeBaseRows } from '../../net/codecs.js';
import type { SegmentForm } from '../format/names.js';
import type { VolumeStore } from '../format/volume.js';
import { ArchivedLog } from '../log/log-archive.js';
import { CHUNK_PAGES, chunkName, IndexReader, manifestName, type BaseManifest } from './page-index.js';

const PARTS_PER_TURN = 1000;
/** Up to release 0.5, the backups of a kept state continued after it was emptied. */
const EMPTIED = 'has no databases: it was taken after its volume was given up';

/** What each base backup lacks, or null. The key is its id and its time: it never changes afterwards. */
const verdicts = new WeakMap<VolumeStore, Map<string, string | null>>();

/** Reads the rows and the index, once for each store. Throws BACKUP_DAMAGED, and the errors of VolumeStore. */
export async function assertComplete(
  store: VolumeStore,
  form: SegmentForm,
  base: BaseManifest,
): Promise<void> {
  const known = verdicts.get(store) ?? new Map<string, string | null>();
  verdicts.set(store, known);
  const key = `${base.id} ${base.finishedAt}`;
  if (!known.has(key)) known.set(key, await findLack(store, form, base));
  const lack = known.get(key);
  if (!lack) return;
  if (lack === EMPTIED)
    throw new DbError('BACKUP_DAMAGED', `base backup ${base.id} ${EMPTIED}`, {
      reaction: 'corrupt',
      details: { object: manifestName(base.id), isEmptied: true },
      hint: 'Restore from an earlier one.',
    });
  throw new DbError('BACKUP_DAMAGED', `the backup is incomplete: ${lack}`, {
    reaction: 'corrupt',
    details: { object: manifestName(base.id) },
    hint: 'If the cluster is still running, "aurora backup start" takes a complete one. A restore uses an earlier one, if there is any.',
  });
}

/** Whether assertComplete() has refused a base backup that never had anything to restore. */
export function isEmptied(err: unknown): boolean {
  return isDbError(err) && err.details?.['isEmptied'] === true;
}

async function findLack(store: VolumeStore, form: SegmentForm, base: BaseManifest): Promise<string | null> {
  const index = new IndexReader(store, base.index, true);
  const { parts, forks } = await readContents(store, base);
  if (forks.every(({ rel }) => rel.dbOid === 0)) return EMPTIED;
  /** For each fork, the block after its last one in the index. */
  const ends: number[] = [];
  let [blocks, pages] = [0, 0];
  for (const [i, part] of parts.entries()) {
    const { count, end } = await indexed(index, part);
    if (part.kind === 'pages') ends.push(end);
    else if (count < part.count && base.blocks === undefined)
      return `it has ${count} of ${part.count} pages of ${part.slru}`;
    blocks += part.count;
    pages += count;
    if ((i + 1) % PARTS_PER_TURN === 0) await turn();
  }
  if (pages !== base.pages) return `it has ${base.pages} pages, but its relations account for ${pages}`;
  if (base.blocks === undefined)
    return findShortFork(
      { segmentSize: form.segmentSize, from: (at) => ArchivedLog.open(store, form, at) },
      forks,
      ends,
    );
  return base.blocks === blocks ? null : `it has ${base.blocks} of the ${blocks} blocks of its relations`;
}

async function readContents(store: VolumeStore, { rows }: BaseManifest): Promise<BaseContents> {
  const steps = contentsInSteps(await decodeBaseRows(await store.read(rows.name, rows)));
  for (; ; await turn()) {
    const step = steps.next();
    if (step.done) return step.value;
  }
}

/** The number of a part's pages in the index, and the block after the last of them; 0 without any. */
async function indexed(index: IndexReader, part: RebuildStep): Promise<{ count: number; end: number }> {
  const found = { count: 0, end: 0 };
  const partEnd = part.first + part.count;
  for (let first = part.first; first < partEnd; first += CHUNK_PAGES - (first % CHUNK_PAGES)) {
    const entries = await index.chunk(chunkName(part, first));
    const [from, to] = [entries.countBefore(first), entries.countBefore(partEnd)];
    found.count += to - from;
    if (to > from) found.end = entries.at(to - 1).blkno + 1;
  }
  return found;
}

/** Like assertComplete(), but leaves the index unread if the manifest counts all blocks of `contents`. */
export async function assertCounted(
  store: VolumeStore,
  form: SegmentForm,
  base: BaseManifest,
  { parts, forks }: BaseContents,
): Promise<void> {
  const blocks = parts.reduce((sum, { count }) => sum + count, 0);
  if (base.blocks !== blocks || forks.every(({ rel }) => rel.dbOid === 0))
    await assertComplete(store, form, base);
}
