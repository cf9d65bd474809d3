/**
 * Chooses the number of a new timeline, so that no other history in a backup destination has it. A restore
 * leaves an empty object there, as PostgreSQL's recovery leaves a history file in its archive.
 */
import { randomBytes, randomInt } from 'node:crypto';
import { DbError, errorMessage, isDbError } from '../base/errors.js';
import { claimedTimeline, claimName, CLAIMS } from './format/names.js';
import { readVolumeFacts, type VolumeFacts } from './format/volume.js';
import { awaitedLater } from './stores/ahead.js';
import { listAll, type ObjectStore } from './stores/object-store.js';
import { askDirectories, volumeAt, volumeGone } from './volumes.js';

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
    const [own, before] = await Promise.all([readVolumeFacts(store, volumeId), readClaims(store)]);
    if (!own) throw volumeGone(store, volumeId);
    let used = usedTimelines(before, own);
    for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
      // Restores that have collided skip different numbers, so that they do not collide again.
      timeline = Math.max(lowest - 1, ...used) + 1 + randomInt(attempt * attempt + 1);
      await store.put(`${volumeId}/${claimName(timeline, randomBytes(8).toString('hex'))}`, Buffer.alloc(0));
      // Not every store has conditional writes. Of two restores that write and then list, one sees the other.
      used = usedTimelines(await readClaims(store), own);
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

interface Claims {
  /** Null: see Volumes. */
  readonly facts: VolumeFacts | null;
  readonly timelines: readonly number[];
}

/** Reads the claims of each volume in the destination. */
async function readClaims(store: ObjectStore): Promise<Claims[]> {
  const found = await askDirectories(store, async (id) => {
    const listing = awaitedLater(listAll(store, `${id}/${CLAIMS}`));
    const facts = await volumeAt(store, id);
    if (facts === undefined) return undefined;
    return { facts, timelines: (await listing).map(({ name }) => claimedTimeline(name)) };
  });
  return [...found.values()];
}

/** The timelines that were claimed, once for each claim, and those that only a volume.json names. */
function usedTimelines(all: readonly Claims[], { systemIdentifier }: VolumeFacts): number[] {
  const related = all.filter(({ facts }) => !facts || facts.systemIdentifier === systemIdentifier);
  const claimed = related.flatMap(({ timelines }) => timelines);
  const archived = related.flatMap(({ facts }) => facts?.timeline ?? []);
  return [...claimed, ...archived.filter((timeline) => !claimed.includes(timeline))];
}
