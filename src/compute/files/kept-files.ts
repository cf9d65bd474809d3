/**
 * Files that extensions leave in the data directory at a clean stop and expect at the next start: their own
 * statistics (such as pg_stat_statements) and the list of blocks that pg_prewarm reloads. They are stored in
 * the volume like the cumulative statistics, together with the smaller of the other files (other-files.ts).
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { packFiles } from './file-bundle.js';
import { namedFiles, type NamedFile } from './named-files.js';
import { entriesIn, isOther } from './other-files.js';
import { readInside } from './read-inside.js';
import { KEPT_FILES, STATISTICS_FILE } from './volume-files.js';

const STATISTICS_DIR = 'pg_stat';
const ELSEWHERE = ['autoprewarm.blocks'];
/** What PostgreSQL itself keeps in the directory of shared catalogs. Some extensions put their statistics there. */
const OWN_SHARED = /^global\/(\d|pg_control$|pg_filenode\.map|pg_internal\.init|config_exec_params)/;
/** The logs of an imported server. */
const LOGS = /^(pg_)?log$/;
/** Size limits of one file, and of the compressed bundle, which every start fetches. */
const FILE_BYTES_MAX = 256 * 1024 * 1024;
const PACKED_BYTES_MAX = 8 * 1024 * 1024;
const NAMES_SHOWN = 5;

/**
 * Statistics are valid only after the stop that wrote them. The prewarm list is a good guess after any stop.
 */
export function outlivesCrash(name: string): boolean {
  return path.dirname(name) !== STATISTICS_DIR;
}

/** Reads the files and the cumulative statistics, apart from `except` and those that are too large. */
export async function readKeptFiles(
  dataDir: string,
  onLeftOut: (file: string) => void,
  except?: string,
): Promise<(NamedFile & { content: Buffer })[]> {
  const statistics = (await fs.readdir(path.join(dataDir, STATISTICS_DIR))).map(
    (n) => `${STATISTICS_DIR}/${n}`,
  );
  const shared = await entriesIn(dataDir, 'global', (name) => !OWN_SHARED.test(name));
  const names = [
    ...ELSEWHERE,
    ...shared.map(({ name }) => name),
    ...statistics.filter((name) => name !== except),
  ];
  const files: (NamedFile & { content: Buffer })[] = [];
  for (const name of names) {
    const size = (await fs.lstat(path.join(dataDir, name)).catch(() => null))?.size ?? 0; // most servers have none
    if (size > FILE_BYTES_MAX) onLeftOut(name);
    const content =
      size > 0 && size <= FILE_BYTES_MAX ? await readInside(dataDir, name, FILE_BYTES_MAX) : null;
    if (Buffer.isBuffer(content)) files.push({ name, content });
  }
  return files;
}

/**
 * Packs the files, sealed and compressed. Above the limit the largest are left out (`onLeftOut`). Null when
 * there are no files, unless the last stop had some (`before`): an empty bundle replaces those.
 */
export async function packKeptFiles(
  secret: Buffer,
  dataDir: string,
  before: boolean,
  onLeftOut: (file: string) => void,
): Promise<Buffer | null> {
  const kept = await readKeptFiles(dataDir, onLeftOut, STATISTICS_FILE);
  const others = await readOtherFiles(dataDir, onLeftOut);
  if (kept.length + others.length === 0 && !before) return null;
  const files: NamedFile[] = [...kept.sort((a, b) => a.content.length - b.content.length), ...others];
  for (;;) {
    const packed = await packFiles(secret, KEPT_FILES, files);
    if (packed.length <= PACKED_BYTES_MAX) return packed;
    // The other files go first, because the compute's own directory still has them.
    for (const { name, content } of files.splice(Math.min(kept.length, files.length - 1)))
      if (content !== null) onLeftOut(name);
  }
}

/** The warning of a stop about the files that packKeptFiles() has left out. */
export function tooLarge(files: readonly string[]): string {
  const more = files.length > NAMES_SHOWN ? ` and ${files.length - NAMES_SHOWN} more` : '';
  return `some files in the data directory exceed the 4 MB that the volume keeps, so another compute or a new disk will lack them: ${files.slice(-NAMES_SHOWN).join(', ')}${more}`;
}

/** Reads the smallest of the other files, up to half of a bundle's size. The volume has those that settings name anyway. */
async function readOtherFiles(dataDir: string, onLeftOut: (file: string) => void): Promise<NamedFile[]> {
  const entries = await entriesIn(dataDir, '.', (name) => isOther(name) && !LOGS.test(name));
  if (entries.length === 0) return [];
  const named = new Set((await namedFiles(dataDir, {})).files.map(({ name }) => name));
  const sized: { name: string; isDirectory: boolean; size: number }[] = [];
  for (const entry of entries.filter(({ name }) => !named.has(name))) {
    const size = entry.isDirectory ? 0 : (await fs.lstat(path.join(dataDir, entry.name))).size;
    sized.push({ ...entry, size: size + entry.name.length });
  }
  const files: NamedFile[] = [];
  let left = PACKED_BYTES_MAX / 2;
  for (const { name, isDirectory, size } of sized.sort((a, b) => a.size - b.size)) {
    if ((left -= size) < 0) {
      if (!isDirectory) onLeftOut(name);
      continue;
    }
    const content = isDirectory ? null : await readInside(dataDir, name);
    if (isDirectory || content !== null) files.push({ name, content });
  }
  return files;
}
