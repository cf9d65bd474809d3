/**
 * Settings files that were changed while the volume follows another server, whose WAL cannot carry them. They are
 * kept in the cluster's directory, and take the place of the volume's. A promotion logs them, and so does a new branch.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { unlessAbsent } from '../../base/absent-files.js';
import type { NewRecord } from '../../engine/control/append.js';
import { fileMessageRecord, isolatingRecords, type Copy } from '../../engine/copies/inherited.js';
import { syncPath } from '../../base/sync-path.js';
import { CONFIG_FILES, NAMED_FILES, OPEN_FILES } from '../files/volume-files.js';
import { writePrivate } from '../replication/private-files.js';

type Files = Copy['files'];

/** Settings come after the files that they name. */
const NAMES = [OPEN_FILES, NAMED_FILES, ...CONFIG_FILES];

/** `directory`: ComputeConfig.followDir. */
export async function readLocalFiles(directory: string | null): Promise<Files> {
  if (directory === null) return [];
  const files = NAMES.map(async (name) => {
    const content = await unlessAbsent(fs.readFile(path.join(directory, name)), null);
    return content ? [{ name, content }] : [];
  });
  return (await Promise.all(files)).flat();
}

export async function writeLocalFile(directory: string, name: string, content: Buffer): Promise<void> {
  await writePrivate(path.join(directory, name), content);
}

export async function copyLocalFiles(from: string, to: string): Promise<void> {
  for (const { name, content } of await readLocalFiles(from)) await writeLocalFile(to, name, content);
}

export async function removeLocalFiles(directory: string): Promise<void> {
  const files = await readLocalFiles(directory);
  for (const { name } of files) await fs.rm(path.join(directory, name), { force: true });
  if (files.length > 0) await syncPath(directory);
}

export function withLocalFiles(files: Files, local: Files): Files {
  return [...files.filter(({ name }) => !local.some((one) => one.name === name)), ...local];
}

/** The records that give a copy of the followed server the local files, and disable what it has inherited. */
export async function recordsOfOwnUse(copy: Copy, local: Files, secret: Buffer): Promise<NewRecord[]> {
  return [
    ...local.map((file) => fileMessageRecord(secret, file)),
    ...(await isolatingRecords({ ...copy, files: withLocalFiles(copy.files, local) }, secret)),
  ];
}
