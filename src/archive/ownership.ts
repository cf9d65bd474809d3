/**
 * The owner of a volume's backups: the one cluster that may write them. A copied or moved cluster has another identity.
 * It can take them over only on request, and only if its WAL continues theirs, which shows that the former owner has archived nothing of
 * its own since. That one then finds another owner, fails the same test, and writes nothing more.
 */
import { createHmac } from 'node:crypto';
import path from 'node:path';
import { DbError, isDbError } from '../base/errors.js';
import type { MainPeriod } from '../engine/main-periods.js';
import { loadSecret } from '../net/security/secret.js';
import {
  VolumeStore,
  writeVolumeFacts,
  type NOT_CLOSED,
  type Owner,
  type VolumeFacts,
} from './format/volume.js';
import { compareLog, otherHistory, type CommittedSource } from './log/log-archive.js';
import type { ObjectStore } from './stores/object-store.js';
import { readableFacts } from './volumes.js';

const ELSEWHERE_HINT = 'Send backups to another destination: aurora backup configure --to URL';
const TAKE_OVER_HINT = `${ELSEWHERE_HINT}. If this cluster replaces the other for good, add --take-over instead.`;

/** The identity of the cluster that has this secret. Throws USAGE_SECRET. */
export function ownerOf(secretFile: string, secret = loadSecret(secretFile)): Owner {
  const id = createHmac('sha256', secret).update('owner of backups').digest('hex');
  return { id: id.slice(0, 32), secretFile };
}

export interface Claim {
  readonly owner: Owner;
  readonly key: Buffer | null;
  /** The claimant's WAL of that volume; null if it has none. */
  readonly log: CommittedSource | null;
  /** The number of periods in its history of main. */
  readonly periods?: number;
  /** The user has named this destination for the cluster. A storage node takes nothing over by itself. */
  readonly isRequested?: boolean;
  /** The user has said that the former owner is gone for good. Only WAL that does not continue is refused then. */
  readonly isForced?: boolean | undefined;
  /** The claimant is known to be a copy, or moved. It matters for backups that record no owner. */
  readonly isCopy?: boolean;
}

/**
 * Makes the claimant the owner of a volume's backups, and of those of main's earlier volumes. Throws
 * BACKUP_OTHER_OWNER, BACKUP_OTHER_HISTORY, and the errors of VolumeStore.
 */
export async function claimVolume(
  place: ObjectStore,
  facts: VolumeFacts,
  claim: Claim,
): Promise<VolumeFacts> {
  const { owner, log, isForced } = claim;
  const former = facts.owner;
  if (former?.id === owner.id) return facts;
  const isDoubted = former !== undefined || claim.isCopy;
  if (former && !isForced && isStillThere(former)) throw otherOwner(place, path.dirname(former.secretFile));
  if (former && !claim.isRequested)
    throw new DbError(
      'BACKUP_OTHER_OWNER',
      `the backups in ${place.url} belong to another copy of this cluster: if this one replaces it, run "aurora backup configure --to" again`,
    );
  if (isDoubted && (facts.mainHistory?.length ?? 0) > (claim.periods ?? 0))
    throw new DbError(
      'BACKUP_OTHER_HISTORY',
      `${place.url} has the backups of a cluster whose main has changed since this one was copied from it`,
      { hint: ELSEWHERE_HINT },
    );
  const store = new VolumeStore(place, facts.volumeId, claim.key);
  const { verdict, end } = log ? await compareLog(store, facts, log) : { verdict: 'unknown', end: null };
  if (end !== null && (verdict === 'differs' || (verdict === 'behind' && isDoubted)))
    throw otherHistory(store, end);
  // A storage node may be catching up with its peers.
  if (verdict === 'behind') return facts;
  if (verdict === 'unknown' && isDoubted && !isForced)
    throw new DbError(
      'BACKUP_OTHER_OWNER',
      `the backups in ${place.url} were made before this cluster was copied or moved, and it no longer has the WAL that would show that it continues them`,
      { hint: TAKE_OVER_HINT },
    );
  // The volume itself is last, so that a retry repeats the others.
  for (const id of new Set((facts.mainHistory ?? []).flatMap(({ volumeId }) => volumeId ?? []))) {
    const earlier = former && id !== facts.volumeId ? await readableFacts(place, id) : null;
    if (earlier && earlier.owner?.id === former?.id) await writeVolumeFacts(place, { ...earlier, owner });
  }
  return writeVolumeFacts(place, { ...facts, owner });
}

export function otherOwner({ url }: ObjectStore, directory: string): DbError {
  return new DbError('BACKUP_OTHER_OWNER', `the backups in ${url} belong to the cluster in "${directory}"`, {
    hint: TAKE_OVER_HINT,
  });
}

/**
 * For a cluster that reads backups as its own. A copy has the same volume id, but other commits. Throws
 * BACKUP_OTHER_OWNER.
 */
export function assertOwner(place: ObjectStore, facts: VolumeFacts, reader: Owner): void {
  if (isForeign(facts, reader)) throw ofAnotherCopy(place);
}

/** Backups of an earlier release may record no owner. */
export function isForeign({ owner }: VolumeFacts, reader: Owner): boolean {
  return owner !== undefined && owner.id !== reader.id;
}

export function ofAnotherCopy({ url }: ObjectStore): DbError {
  return new DbError('BACKUP_OTHER_OWNER', `the backups in ${url} belong to another copy of this cluster`, {
    hint: 'If this cluster was moved or has a new secret, run "aurora backup configure --to" again. To read them anyway, give their URL to "aurora restore" or "aurora backup list".',
  });
}

/**
 * Call it before a longer history of main is written: restores follow the longest, whoever wrote it. Throws
 * BACKUP_OTHER_OWNER, and the errors of ObjectStore.
 */
export async function assertOwnsFormerMain(
  place: ObjectStore,
  history: readonly MainPeriod[],
  writer: Owner,
): Promise<void> {
  for (const { volumeId } of history.slice(0, -1).toReversed()) {
    const former = volumeId === null ? null : await readableFacts(place, volumeId);
    if (former) return assertOwner(place, former, writer);
  }
}

/** Changes a volume's volume.json, if it has one. Throws BACKUP_OTHER_OWNER, and the errors of ObjectStore. */
export async function amendVolumeFacts(
  place: ObjectStore,
  volumeId: string,
  writer: Owner,
  change: Pick<VolumeFacts, 'mainHistory' | keyof typeof NOT_CLOSED>,
): Promise<void> {
  const there = await readableFacts(place, volumeId);
  if (!there) return;
  assertOwner(place, there, writer);
  await writeVolumeFacts(place, { ...there, ...change });
}

/** Whether an error says that the backups are another cluster's. */
export function isRefusal(err: unknown): err is DbError {
  return isDbError(err, 'BACKUP_OTHER_OWNER') || isDbError(err, 'BACKUP_OTHER_HISTORY');
}

function isStillThere({ id, secretFile }: Owner): boolean {
  try {
    return ownerOf(secretFile).id === id;
  } catch (err) {
    if (!isDbError(err, 'USAGE_SECRET')) throw err;
    // A file that this account may not read is that of another account's cluster.
    return (err.cause as NodeJS.ErrnoException | undefined)?.code === 'EACCES';
  }
}
