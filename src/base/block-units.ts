/**
 * The unit in which a file system counts its blocks. Node.js 20 reports only `bsize`, the preferred size of a transfer,
 * which in a Mac's shared folder is 256 times the unit. net/disk-space.ts finds the unit out, and records it here.
 */
import type { StatsFs } from 'node:fs';

/** No file system with blocks up to this size counts in another unit. */
const USUAL_BYTES = 4096;

const units = new Map<string, number>();
const kindOf = ({ type, bsize }: StatsFs): string => `${type} ${bsize}`;

/** Undefined if it has yet to be found out. */
export function knownUnit(disk: StatsFs & { frsize?: number }): number | undefined {
  return disk.frsize ?? (disk.bsize <= USUAL_BYTES ? disk.bsize : units.get(kindOf(disk)));
}

export function recordUnit(disk: StatsFs, bytes: number): void {
  units.set(kindOf(disk), bytes);
}

export function availableBytes(disk: StatsFs): number {
  return disk.bavail * (knownUnit(disk) ?? disk.bsize);
}
