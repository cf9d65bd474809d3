/** The sizes of a store's memtables. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { unlessAbsent } from '../../../base/absent-files.js';

/** A flushed memtable is compressed to about half. While the store was small, its memtables were small too. */
const FILES_PER_BUDGET = 8;
/** The limit of the factor, because memory use grows with it. */
const BUDGET_FACTOR_MAX = 4;
/** The share of the limit of open files that the store may take when it is opened: it will grow. */
const SHARE_AT_OPENING = 0.25;
/** RocksDB starts a compaction after this many flushes. */
const FLUSHES_PER_COMPACTION = 4;
/** A smaller flush was not caused by the amount of writes, and says nothing about their rate. */
const BULK_BYTES_MIN = 16 * 1024 * 1024;
const BULK_BYTES_PER_SECOND = 8 * 1024 * 1024;

/**
 * The memtables' budget for the store in `dir`: `least`, or more when its files would be too many for a
 * process that may open `maxFiles`. RocksDB's add-on keeps an eighth of that many open, and must open others again for a read, so a
 * large store needs larger files.
 */
export async function memtableBudget(dir: string, least: number, maxFiles: number): Promise<number> {
  const bytes = Number.isFinite(maxFiles) ? await storedBytes(dir) : 0;
  let factor = 1;
  const files = (): number => bytes / ((least * factor) / FILES_PER_BUDGET);
  while (factor < BUDGET_FACTOR_MAX && files() > maxFiles * SHARE_AT_OPENING) factor *= 2;
  return least * factor;
}

/**
 * The size at which a memtable is flushed. A compaction rewrites up to a quarter of the blob files, however little was
 * flushed, so the flushes grow with the store, as far as the budget allows. They shrink again when the disk has little
 * `free` space: WAL can be deleted only after a flush, which must then fit into the node's reserve.
 */
export function flushSize(budget: number, stored: number, free: number): number {
  return Math.min(budget, Math.max(budget, Math.min(stored, free / 2)) / FLUSHES_PER_COMPACTION);
}

/**
 * Whether a memtable has filled so quickly that the store will soon be large. Its flushes are then those of a large store
 * at once. Otherwise compactions would write the same new pages several times, while the load needs the processors.
 */
export function isBulkWrite(bytes: number, fillingMs: number): boolean {
  return bytes >= Math.max(BULK_BYTES_MIN, (BULK_BYTES_PER_SECOND * fillingMs) / 1000);
}

export async function freeBytes(dir: string): Promise<number> {
  const disk = await unlessAbsent(fs.statfs(dir), null);
  return disk ? disk.bavail * disk.frsize : 0;
}

async function storedBytes(dir: string): Promise<number> {
  let bytes = 0;
  const names = await unlessAbsent(fs.readdir(dir), []);
  for (const name of names)
    if (/\.(sst|blob)$/.test(name)) bytes += (await fs.stat(path.join(dir, name))).size;
  return bytes;
}
