/**
 * The volume's file that says whether storage has the contents of unlogged relations. A clean stop stores their changed
 * blocks and then writes this file; the next primary empties the file once PostgreSQL runs. Without a valid file, the
 * forks that storage has of such relations are outdated, and only their init forks count.
 * docs/architecture/compute.md explains why outdated pages are never used.
 */
import type { DatabaseEntry, DataDirFrame } from '../pages/types.js';
import type { ControlState } from '../control/state.js';

/** JSON of StoredUnlogged, or empty. */
export const UNLOGGED_FILE = 'aurora.unlogged';

export interface StoredUnlogged {
  /** A branch or a restored backup has the file too, and must not use it. */
  readonly volumeId: string;
  /** The next transaction ID at the stop. A later one shows that a server has run since, whether or not it emptied the file. */
  readonly nextXid: number;
  /** pg_control's counter of fake LSNs, which must stay ahead of those in GiST's pages. */
  readonly fakeLsn: number;
  /** The directories of which storage has all unlogged relations. Those of any other directory are empty. */
  readonly places: readonly DatabaseEntry[];
}

type VolumeFiles = DataDirFrame['files'];

export function unloggedFile({ volumeId, nextXid, fakeLsn, places }: StoredUnlogged): VolumeFiles[number] {
  const stored = {
    volumeId,
    nextXid,
    fakeLsn,
    places: places.map(({ spcOid, dbOid }) => ({ spcOid, dbOid })),
  };
  return { name: UNLOGGED_FILE, content: Buffer.from(JSON.stringify(stored)) };
}

/** What storage has of the volume's unlogged relations in this state; null if they are all empty. */
export function storedUnlogged(
  files: VolumeFiles,
  volumeId: string,
  { checkpoint }: Pick<ControlState, 'checkpoint'>,
): StoredUnlogged | null {
  const content = files.find(({ name }) => name === UNLOGGED_FILE)?.content;
  if (!content?.length) return null;
  const stored = JSON.parse(content.toString()) as StoredUnlogged;
  return stored.volumeId === volumeId && stored.nextXid === checkpoint.nextXid ? stored : null;
}

/** Whether storage has the contents of the unlogged relations of this directory. */
export function hasContents(stored: StoredUnlogged | null, { spcOid, dbOid }: DatabaseEntry): boolean {
  return stored?.places.some((place) => place.spcOid === spcOid && place.dbOid === dbOid) ?? false;
}
