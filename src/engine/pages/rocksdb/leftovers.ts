/**
 * The blob files of a flush or compaction that has failed, or that a crash has ended. RocksDB removes the tables of such
 * work, but keeps its blob files, even when the store is opened again. They may be all that fills a disk.
 */
import { readdirSync, statSync } from 'node:fs';
import path from 'node:path';
import { removeFile, unlessAbsentNow } from '../../../base/absent-files.js';
import { checkPlaces } from '../../../base/held-paths.js';
import type { Family } from './family.js';

const isBlobFile = (name: string): boolean => name.endsWith('.blob');

export function blobFilesIn(dir: string): string[] {
  return unlessAbsentNow(() => readdirSync(dir), []).filter(isBlobFile);
}

/** Those of `names` that the store does not use. No work that is in progress may have created one of them. */
export function unusedOf(names: readonly string[], families: readonly Family[]): string[] {
  const count = families.reduce((sum, family) => sum + family.count('num-blob-files'), 0);
  if (names.length <= count) return [];
  const live = new Set(families.flatMap(({ files }) => files.map(({ name }) => name)));
  const unused = names.filter((name) => !live.has(name));
  // A mistake would cost pages: the names are parsed from a text, and the directory may have been replaced.
  return names.length - unused.length === count ? unused : [];
}

/** Returns none while RocksDB is at work: the files that it is writing look the same. */
export function findLeftovers(dir: string, families: readonly Family[]): string[] {
  const names = blobFilesIn(dir);
  const isIdle = (family: Family): boolean =>
    family.count('num-running-flushes') === 0 &&
    family.count('num-running-compactions') === 0 &&
    family.count('num-live-versions') === 1;
  return families.every(isIdle) ? unusedOf(names, families) : [];
}

/**
 * A write to the MANIFEST that has failed may be on the disk all the same, and name files that the open store does not
 * use. It cannot name one that was written later. The others may go once a flush has succeeded.
 */
export function newerThanManifest(dir: string, names: readonly string[]): string[] {
  if (names.length === 0) return [];
  const changedMs = (name: string): number | undefined =>
    statSync(path.join(dir, name), { throwIfNoEntry: false })?.mtimeMs;
  const manifests = readdirSync(dir).filter((name) => name.startsWith('MANIFEST-'));
  const manifestMs = Math.max(...manifests.map((name) => changedMs(name) ?? Infinity));
  return names.filter((name) => (changedMs(name) ?? 0) > manifestMs);
}

export function removeFiles(dir: string, names: readonly string[]): void {
  if (names.length > 0) checkPlaces();
  for (const name of names) removeFile(path.join(dir, name));
}
