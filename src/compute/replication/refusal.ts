/**
 * The file that remembers where a volume's follower has refused WAL, so that this is known after a restart while the
 * source is away. A volume without one may hold WAL that an older release has stored unchecked, which is searched once.
 */
import path from 'node:path';
import { DbError } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import { orNull, TEXT, whole } from '../../base/rules.js';
import { withFields } from '../../base/stored-json.js';
import { readPrivate, writePrivate } from './private-files.js';

export interface Refusal {
  /** The end of the last record that is accepted. */
  readonly lsn: Lsn;
  /** The volume has the refused WAL, so its states after `lsn` are wrong. */
  readonly isStored: boolean;
  readonly message: string;
  readonly hint: string;
}

const nameOf = (volumeId: string): string => `refusal-${volumeId}.json`;

/** Null: nothing is refused. Undefined: the volume's WAL has not been searched yet. Throws USAGE_CONFIG. */
export async function readRefusal(
  directory: string | null,
  volumeId: string,
): Promise<Refusal | null | undefined> {
  if (directory === null) return undefined;
  const schema = orNull(withFields({ lsn: whole(0), message: TEXT }));
  return readPrivate(path.join(directory, nameOf(volumeId)), schema, 'Remove it.');
}

export async function writeRefusal(
  directory: string | null,
  volumeId: string,
  refusal: Refusal | null,
): Promise<void> {
  if (directory === null) return;
  await writePrivate(path.join(directory, nameOf(volumeId)), JSON.stringify(refusal));
}

export function errorOf({ message, hint }: Refusal): DbError {
  return new DbError('FOLLOW_REFUSED', message, { reaction: 'usage', hint });
}

/** Throws FOLLOW_REFUSED if the volume's state at this LSN is known to be wrong. */
export async function assertNotRefused(directory: string | null, volumeId: string, at: Lsn): Promise<void> {
  const refusal = await readRefusal(directory, volumeId);
  if (refusal?.isStored && at > refusal.lsn) throw errorOf(refusal);
}

/** `lsn`: the end of the record before the one that says so. */
export function storedMinimalWal(lsn: Lsn): Refusal {
  const at = formatLsn(lsn);
  return {
    lsn,
    isStored: true,
    message: `main has stored WAL that was written with wal_level = minimal, so it may lack rows after ${at}, as may the branches and backups that were made since`,
    hint: `Make a new copy: aurora follow start URL -D NEW_DIR. For the last complete state: aurora branch create NAME --parent main@${at}`,
  };
}
