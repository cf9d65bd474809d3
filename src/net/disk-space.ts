/** statfs(), with `bsize` set to the unit of the counts of blocks (base/block-units.ts). */
import { spawnSync } from 'node:child_process';
import { promises as fs, statfsSync, type StatsFs } from 'node:fs';
import { knownUnit, recordUnit } from '../base/block-units.js';

const ASK_MS = 5000;

/** Throws the file system's error. */
export async function statDisk(file: string): Promise<StatsFs> {
  return withUnit(file, await fs.statfs(file));
}

/** Throws the file system's error. */
export function statDiskNow(file: string): StatsFs {
  return withUnit(file, statfsSync(file));
}

function withUnit(file: string, disk: StatsFs): StatsFs {
  if (knownUnit(disk) === undefined) {
    const { stdout } = spawnSync('stat', ['-f', '-c', '%S', '--', file], {
      encoding: 'utf8',
      timeout: ASK_MS,
    });
    // If the file has just been removed, the next call asks again.
    if (Number(stdout) > 0) recordUnit(disk, Number(stdout));
  }
  return { ...disk, bsize: knownUnit(disk) ?? disk.bsize };
}
