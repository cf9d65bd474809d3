/**
 * The file in which a replica notes how far it has replayed, for its next start. It is in the compute's
 * directory, so that it outlives those of the runs. Without it the replica starts like a new one.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { readJson } from '../../base/absent-files.js';
import type { Lsn } from '../../engine/lsn.js';
import { replaceFile } from '../../base/replace-file.js';
import type { ComputeDirs } from '../dirs.js';

type Root = Pick<ComputeDirs, 'root'>;

export interface ReplayPosition {
  readonly volumeId: string;
  readonly lsn: Lsn;
}

const fileIn = ({ root }: Root): string => path.join(root, 'replay-position.json');

/** Null if there is none for this volume. Throws the file system's error. */
export async function readPosition(dirs: Root, volumeId: string): Promise<Lsn | null> {
  const found = await readJson<Partial<ReplayPosition>>(fileIn(dirs));
  return found?.volumeId === volumeId && Number.isSafeInteger(found.lsn) ? found.lsn! : null;
}

/** `isDurable`: it must survive a power failure. Throws the file system's error. */
export async function writePosition(dirs: Root, position: ReplayPosition, isDurable: boolean): Promise<void> {
  await replaceFile(fileIn(dirs), JSON.stringify(position), { isDurable });
}

/** A primary shows all that is committed, so it must not resume from here. Throws the file system's error. */
export async function forgetPosition(dirs: Root): Promise<void> {
  await fs.rm(fileIn(dirs), { force: true });
}
