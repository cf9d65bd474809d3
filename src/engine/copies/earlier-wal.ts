/**
 * Where a restored volume's earlier WAL is. Its own WAL begins with the segment of its branch point. What a
 * standby needs from before that stays with the volumes that it was made from, so a restore copies none of it.
 */
import type { Lsn } from '../lsn.js';
import type { DataDirFrame } from '../pages/types.js';

export const EARLIER_WAL_FILE = 'aurora.earlier-wal';

export interface EarlierWal {
  readonly volumeId: string;
  /** That volume has the same WAL up to here. */
  readonly end: Lsn;
}

interface EarlierWalJson {
  readonly volumeId: string;
  readonly volumes: readonly EarlierWal[];
}

/** `volumes`: the parent first. */
export function earlierWalFile(
  volumeId: string,
  volumes: readonly EarlierWal[],
): DataDirFrame['files'][number] {
  const json: EarlierWalJson = { volumeId, volumes };
  return { name: EARLIER_WAL_FILE, content: Buffer.from(JSON.stringify(json)) };
}

/** A branch inherits the file, but must not use it: the WAL has the rows that its init SQL has removed. */
export function earlierWalOf(files: DataDirFrame['files'], volumeId: string): readonly EarlierWal[] {
  const content = files.find(({ name }) => name === EARLIER_WAL_FILE)?.content;
  const json = content && (JSON.parse(content.toString()) as EarlierWalJson);
  return json?.volumeId === volumeId ? json.volumes : [];
}
