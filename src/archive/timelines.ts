/**
 * Chooses the number of a new timeline, so that no other history in a backup destination has it. A restore
 * leaves an empty object there, as PostgreSQL's recovery leaves a history file in its archive.
 */
import { randomBytes, randomInt } from 'node:crypto';
import { DbError, errorMessage, isDbError } from '../engine/errors.js';
import { claimedTimeline, claimName, CLAIMS } from './format/names.js';
import { isLoss, readVolumeFacts, type VolumeFacts } from './format/volume.js';
import { listAll, type ObjectStore } from './stores/object-store.js';
import { volumeGone, volumesIn } from './volumes.js';

const ATTEMPTS = 10;

export interface ClaimedTimeline {
  readonly timeline: number;
  /** Null unless the destination could not be read or written. */
  readonly warning: string | null;
}

/**
 * Takes a number from `lowest` on, for a restore of this volume. A destination that is read-only or unreachable
 * must not prevent a restore, so the result is then the first number that is not known to be used.
 */
export async function claimTimeline(
  store: ObjectStore,
  volumeId: string,
  lowest: number,
): Promise<ClaimedTimeline> {
  let timeline = lowest;
  try {
    const own = await readVolumeFacts(store, volumeId);
    if (!own) throw volumeGone(store, volumeId);
    let used = await usedTimelines(store, own);
    for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
      // Restores that have collided skip different numbers, so that they do not collide again.
      timeline = Math.max(lowest - 1, ...used) + 1 + randomInt(attempt * attempt + 1);
      await store.put(`${volumeId}/${claimName(timeline, randomBytes(8).toString('hex'))}`, Buffer.alloc(0));
      // Not every store has conditional writes. Of two restores that write and then list, one sees the other.
      used = await usedTimelines(store, own);
      if (used.filter((other) => other === timeline).length <= 1) return { timeline, warning: null };
    }
    throw new DbError('BACKUP_CHANGED', 'other restores have taken each timeline that was tried', {
      reaction: 'bug',
    });
  } catch (err) {
    if (!isDbError(err) || !err.code.startsWith('BACKUP_')) throw err;
    return {
      timeline,
      warning: `warning: timeline ${timeline} is not recorded with the backups, so another restore may have the same number: ${errorMessage(err)}`,
    };
  }
}

/** The timelines that were claimed, once for each claim, and those that only a volume.json names. */
async function usedTimelines(store: ObjectStore, { systemIdentifier }: VolumeFacts): Promise<number[]> {
  const claimed: number[] = [];
  const archived: number[] = [];
  for (const id of await volumesIn(store)) {
    const facts = await readVolumeFacts(store, id).catch((err: unknown) => {
      if (isLoss(err) || isDbError(err, 'BACKUP_FORMAT')) return null;
      throw err;
    });
    if (facts && facts.systemIdentifier !== systemIdentifier) continue;
    if (facts) archived.push(facts.timeline);
    for (const { name } of await listAll(store, `${id}/${CLAIMS}`)) claimed.push(claimedTimeline(name));
  }
  return [...claimed, ...archived.filter((timeline) => !claimed.includes(timeline))];
}
