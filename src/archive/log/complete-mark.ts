/**
 * The mark by which backups prove that they lack no commit. The archived WAL cannot show that for the time after its
 * last commit: the cluster may have been idle, or unable to reach the store.
 */
import { STEP_MICROS, type Micros } from '../../engine/log-clock.js';
import type { Lsn } from '../../engine/lsn.js';
import { COMPLETE } from '../format/names.js';
import { isLoss, type VolumeStore } from '../format/volume.js';

/** Every commit that was acknowledged by `micros` lies before `lsn`. */
export interface CompleteMark {
  readonly micros: Micros;
  readonly lsn: Lsn;
}

/** Replaces the mark. Throws the same errors as VolumeStore. */
export async function writeCompleteMark(store: VolumeStore, mark: CompleteMark): Promise<void> {
  await store.write(COMPLETE, Buffer.from(JSON.stringify(mark)));
}

/** The time up to which WAL that ends at `end` has every commit, according to the mark; 0 if that is not known. */
export async function markedTime(store: VolumeStore, end: Lsn): Promise<Micros> {
  try {
    const [mark, stored] = await Promise.all([store.readJson<CompleteMark>(COMPLETE), store.has(COMPLETE)]);
    // A node whose clock is ahead must not vouch for the future.
    return stored && mark.lsn <= end
      ? Math.min(mark.micros, stored.modified.getTime() * 1000 + STEP_MICROS)
      : 0;
  } catch (err) {
    if (isLoss(err)) return 0;
    throw err;
  }
}
