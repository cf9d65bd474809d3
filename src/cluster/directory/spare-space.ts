/**
 * A few files that a cluster keeps only to delete them when its disk is full. A command that frees space must first
 * record its intent, which takes a lock file and a journal of cluster.db.
 */
import { readdirSync, statfsSync, writeFileSync } from 'node:fs';
import { randomBytes } from 'node:crypto';
import path from 'node:path';
import { makeSubdirectory, removeFile, unlessAbsentNow } from '../../base/absent-files.js';
import { hasErrno } from '../../base/errors.js';
import { homeLayout, type ClusterLayout } from './layout.js';

/** With the default reserve, a storage node whose disk has less free may be refusing WAL. */
export const FULL_BYTES = 80 * 1024 * 1024;
const FILES = 32;
const FILE_BYTES = 32 * 1024;
/** The files that one command gets. Daemons' logs may use up what it leaves, so the rest is kept for later commands. */
const PORTION = 4;
/** The files are made only while the disk has this many times their space. */
const AMPLE = 8;

/** A branch uses the files of its cluster. */
function spareDirectory(layout: ClusterLayout): string {
  return path.join(homeLayout(layout).run, 'spare-space');
}

/** The number of such files that would fit on the disk. Some file systems report no size, or no inodes. */
function roomIn(dir: string): number {
  const { bavail, blocks, frsize, files, ffree } = statfsSync(dir);
  return Math.min(blocks > 0 ? (bavail * frsize) / FILE_BYTES : Infinity, files > 0 ? ffree : Infinity);
}

/** Whether the disk of a directory lacks this many bytes, or inodes for them. False if the directory is missing. */
export function hasLessFree(dir: string, bytes: number): boolean {
  const room = unlessAbsentNow(() => roomIn(dir), Infinity);
  return room * FILE_BYTES < bytes;
}

/** Creates the files that are missing, unless the disk is nearly full. */
export function keepSpareSpace(layout: ClusterLayout): void {
  const dir = spareDirectory(layout);
  if (unlessAbsentNow(() => roomIn(path.dirname(dir)), 0) < AMPLE * FILES) return;
  const there = unlessAbsentNow(() => readdirSync(dir), [] as string[]);
  if (there.length >= FILES) return;
  try {
    makeSubdirectory(dir, 0o700);
    // A file system that compresses would store nothing for zeros.
    for (let i = 0; i < FILES; i++)
      if (!there.includes(String(i)))
        writeFileSync(path.join(dir, String(i)), randomBytes(FILE_BYTES), { mode: 0o600 });
  } catch (err) {
    // A quota does not show in the free space.
    if (!hasErrno(err, 'ENOSPC', 'EDQUOT')) throw err;
  }
}

/** Call it before a command that frees space writes anything. On a full disk, it deletes some of the files. */
export function useSpareSpace(layout: ClusterLayout): void {
  const dir = spareDirectory(layout);
  if (unlessAbsentNow(() => roomIn(dir), Infinity) >= PORTION) return;
  for (const name of readdirSync(dir).slice(0, PORTION)) removeFile(path.join(dir, name));
}
