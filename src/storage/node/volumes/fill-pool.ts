/**
 * Builds the pages that a new branch's parent is using into the pool, before the branch asks for them. In a run a page
 * costs a small part of what a request for it would. But many branches are deleted after a few queries, so the node
 * works slowly unless this one is missing those pages.
 */
import { setTimeout as sleep, setImmediate as turn } from 'node:timers/promises';
import { isDbError } from '../../../engine/errors.js';
import { PooledPages, type BlockRun } from '../../../engine/pages/pooled-pages.js';
import { ForkNumber } from '../../../engine/wal/types.js';
import type { Volume } from '../../volume/volume.js';
import { FillUrgency } from './fill-urgency.js';

/** Other requests wait for a slice. With shorter ones, the branch's own misses take the time that would end them. */
const SLICE_MS = 7;
/** Unless the fill is urgent, each slice is followed by a pause of this many times its duration. */
const PAUSE_FACTOR = 4;
const PAUSE_MS_MAX = 1000;

/** This node's number among those that fill the same pool. */
export interface Share {
  readonly index: number;
  readonly count: number;
}

const filling = new WeakSet<object>();

/** `runs`: the most wanted first. It ends when the branch is closed. Rejects only for a bug. */
export async function fillPool(
  volume: Pick<Volume, 'pages' | 'prefetcher' | 'isStopping'>,
  runs: readonly BlockRun[],
  share: Share,
): Promise<void> {
  const { pages, prefetcher } = volume;
  const { names } = pages.parts;
  const lsn = pages.sharedFrom?.lsn;
  if (!names || lsn === undefined || filling.has(volume)) return;
  filling.add(volume);
  const { pool } = names.options;
  const pooled = new PooledPages(pages, names);
  const goesOn = (): boolean => !volume.isStopping && pool.hasRoom;
  let begunMs = performance.now();
  const isTimeUp = (): boolean => performance.now() - begunMs >= SLICE_MS;
  try {
    const listed = within(runs, (pool.file()?.pages ?? 0) / 2);
    const urgency = new FillUrgency(listed);
    for (const run of ownFirst(listed, share)) {
      if (!goesOn()) return;
      const fetched = prefetcher.fetch({ ...run, fork: ForkNumber.main, blkno: run.first, lsn }, true, true);
      if (fetched) await fetched;
      for (let done = 0; done < run.count && goesOn();) {
        const rest = { ...run, first: run.first + done, count: run.count - done };
        done += prefetcher.watch(() => pooled.fill(rest, lsn, isTimeUp));
        if (!isTimeUp()) continue;
        const nowMs = performance.now();
        const pauseMs = Math.min((nowMs - begunMs) * PAUSE_FACTOR, PAUSE_MS_MAX);
        await (urgency.update(names.lastRead, nowMs) ? turn() : sleep(pauseMs, undefined, { ref: false }));
        begunMs = performance.now();
      }
    }
  } catch (err) {
    if (!isDbError(err)) throw err; // a compute that needs the pages gets this error itself
  } finally {
    filling.delete(volume);
  }
}

/** The first runs, with at most so many blocks. More would push each other out of the pool. */
function within(runs: readonly BlockRun[], blocks: number): BlockRun[] {
  let left = blocks;
  return runs.filter(({ count }) => (left -= count) >= 0);
}

/**
 * The others' shares follow, from their ends, in case those nodes are slower or do not hold the pages. Two nodes that
 * took them in the same order would both build each page, so each run has a second node that takes it before the rest.
 */
function ownFirst(runs: readonly BlockRun[], { index, count }: Share): BlockRun[] {
  const own: BlockRun[] = [];
  const second: BlockRun[] = [];
  const rest: BlockRun[] = [];
  runs.forEach((run, i) => {
    if (i % count === index) own.push(run);
    else if ((i + 1 + (Math.floor(i / count) % (count - 1))) % count === index) second.push(run);
    else rest.push(run);
  });
  return [...own, ...second.reverse(), ...rest.reverse()];
}
