/**
 * All that a store says of one LSN, as a map from each question to a digest of the answer: for comparing
 * stores.
 */
import { isDbError } from '../../../src/base/errors.js';
import type { Lsn } from '../../../src/engine/lsn.js';
import { BLCKSZ } from '../../../src/engine/page/constants.js';
import type { PageStore } from '../../../src/engine/pages/store.js';
import type { RelFileLocator } from '../../../src/engine/wal/types.js';
import { digest, forkName } from './replay-model.js';
import type { SlruName } from '../../../src/engine/page/slru.js';

/** At least this many pages are read in bulk. */
const MANY = 8;

/** Extra questions, beside the objects that the volume lists. */
export interface Questions {
  /** Forks, with blocks that may or may not exist. */
  readonly forks: readonly (RelFileLocator & { fork: number; blocks: number })[];
  readonly slru: readonly { slru: SlruName; pageno: number }[];
}

export type VolumeState = Map<string, string>;

/** The answer to one question: its result, or the code that it failed with. */
function answer(ask: () => string): string {
  try {
    return ask();
  } catch (err) {
    if (isDbError(err)) return `! ${err.code}`;
    throw err;
  }
}

/** Everything at `at`, where all history must be there. */
export function stateOf(store: PageStore, at: Lsn, extra: Questions = { forks: [], slru: [] }): VolumeState {
  const manifest = store.manifest(at);
  const state: VolumeState = pagesOf(store, at, {
    forks: [...extra.forks, ...manifest.relations.map((rel) => ({ ...rel, blocks: rel.nblocks }))],
    slru: [
      ...extra.slru,
      ...manifest.slrus.flatMap(({ slru, ranges }) =>
        ranges.flatMap(([first, last]) =>
          Array.from({ length: last - first + 1 }, (_, i) => ({ slru, pageno: first + i })),
        ),
      ),
    ],
  });
  state.set('manifest', JSON.stringify(manifest));
  state.set('control', JSON.stringify(store.controlSnapshot(at)));
  return state;
}

/** Pages and sizes only, which may also be asked for before the horizon. */
export function pagesOf(store: PageStore, at: Lsn, questions: Questions): VolumeState {
  const state: VolumeState = new Map();
  for (const { fork, blocks, ...rel } of questions.forks) {
    const name = forkName(rel, fork);
    state.set(
      `${name} size`,
      answer(() => String(store.relationSize(rel, fork, at))),
    );
    const together = manyOf(store, rel, fork, blocks, at);
    for (let blkno = 0; blkno < blocks; blkno++) {
      const page = answer(() => digest(store.getPage({ ...rel, fork, blkno }, at)));
      const same = together === null || together[blkno] === page;
      state.set(`${name} ${blkno}`, same ? page : `${page} alone, ${together[blkno]} with others`);
    }
  }
  for (const { slru, pageno } of questions.slru)
    state.set(
      `${slru} ${pageno}`,
      answer(() => {
        const page = store.getSlruPage(slru, pageno, at);
        return page ? digest(page) : 'none';
      }),
    );
  return state;
}

/** Pages that are read at once, in another way than one by one; null where one of them cannot be had. */
function manyOf(
  store: PageStore,
  rel: RelFileLocator,
  fork: number,
  blocks: number,
  at: Lsn,
): string[] | null {
  const pages: string[] = [];
  const read = answer(() => {
    const bytes = store.getPages(rel, fork, 0, blocks + MANY, at);
    for (let blkno = 0; blkno < blocks; blkno++)
      pages.push(digest(bytes.subarray(blkno * BLCKSZ, (blkno + 1) * BLCKSZ)));
    return 'read';
  });
  return read === 'read' ? pages : null;
}

/** The first difference, for a message; null if there is none. */
export function difference(expected: VolumeState, actual: VolumeState): string | null {
  for (const [what, value] of expected)
    if (actual.get(what) !== value) return `${what}: expected ${value}, got ${actual.get(what)}`;
  for (const what of actual.keys()) if (!expected.has(what)) return `${what}: not expected`;
  return null;
}
