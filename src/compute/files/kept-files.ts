/**
 * Files that extensions leave in the data directory at a clean stop and expect at the next start: their own
 * statistics (such as pg_stat_statements) and the list of blocks that pg_prewarm reloads. They are stored in
 * the volume like the cumulative statistics.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { packFiles } from './file-bundle.js';
import type { NamedFile } from './named-files.js';
import { readInside } from './read-inside.js';
import { KEPT_FILES, STATISTICS_FILE } from './volume-files.js';

const STATISTICS_DIR = 'pg_stat';
const ELSEWHERE = ['autoprewarm.blocks'];
/** Size limits of one file, and of the compressed bundle, which every start fetches. */
const FILE_BYTES_MAX = 256 * 1024 * 1024;
const PACKED_BYTES_MAX = 8 * 1024 * 1024;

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
  const names = [...ELSEWHERE, ...statistics.filter((name) => name !== except)];
  const files: (NamedFile & { content: Buffer })[] = [];
  for (const name of names) {
    const size = (await fs.lstat(path.join(dataDir, name)).catch(() => null))?.size ?? 0; // most servers have none
    if (size > FILE_BYTES_MAX) onLeftOut(name);
    const content = size > 0 && size <= FILE_BYTES_MAX ? await readInside(dataDir, name) : null;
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
  const files = await readKeptFiles(dataDir, onLeftOut, STATISTICS_FILE);
  if (files.length === 0 && !before) return null;
  files.sort((a, b) => a.content.length - b.content.length);
  for (;;) {
    const packed = await packFiles(secret, KEPT_FILES, files);
    const largest = packed.length > PACKED_BYTES_MAX ? files.pop() : undefined;
    if (!largest) return packed;
    onLeftOut(largest.name);
  }
}
