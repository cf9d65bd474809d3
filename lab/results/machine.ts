/** The machine on which experiments run: figures mean nothing without it. */
import { closeSync, fsyncSync, mkdtempSync, openSync, rmSync, statfsSync, writeSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { readIfThere } from '../../src/engine/absent-files.js';
import { median } from '../statistics.js';

export interface Machine {
  readonly processors: number;
  readonly processor: string;
  readonly memoryBytes: number;
  readonly system: string;
  readonly node: string;
  /** Where the servers' files are. */
  readonly folder: string;
  readonly fileSystem: string;
  /** Median time of a write of 8 kB there with its sync. */
  readonly syncMs: number;
  /** Load average of the minute before the run. */
  readonly load: number;
}

const SYNCS = 21;
const BLOCK = 8192;
/** The type in statfs(2) of a file system in memory, whose syncs cost nothing. */
const TMPFS = 0x01021994;

export function machine(directory = os.tmpdir()): Machine {
  const processors = os.cpus();
  return {
    processors: os.availableParallelism(),
    processor: processors[0]?.model ?? 'unknown',
    memoryBytes: os.totalmem(),
    system: `${os.type()} ${os.release()}`,
    node: process.version,
    folder: directory,
    fileSystem: fileSystemOf(directory),
    syncMs: syncMs(directory),
    load: os.loadavg()[0]!,
  };
}

/** Whether the directory's files are in memory only: commits look faster than on any disk. */
export function isInMemory(directory = os.tmpdir()): boolean {
  return statfsSync(directory).type === TMPFS;
}

/** Finds the file system's type by the mount that is closest above the directory. */
function fileSystemOf(directory: string): string {
  let found = { point: '', type: 'unknown' };
  for (const line of (readIfThere('/proc/self/mounts') ?? '').split('\n')) {
    const [, point, type] = line.split(' ');
    if (point === undefined || type === undefined) continue;
    const isAbove = point === '/' || directory === point || directory.startsWith(`${point}/`);
    if (isAbove && point.length >= found.point.length) found = { point, type };
  }
  return found.type;
}

function syncMs(directory: string): number {
  const dir = mkdtempSync(path.join(directory, 'oa-sync-'));
  const file = openSync(path.join(dir, 'probe'), 'w');
  try {
    const block = Buffer.alloc(BLOCK, 1);
    const times = Array.from({ length: SYNCS }, (_, i) => {
      const begun = performance.now();
      writeSync(file, block, 0, BLOCK, i * BLOCK);
      fsyncSync(file);
      return performance.now() - begun;
    });
    return median(times);
  } finally {
    closeSync(file);
    rmSync(dir, { recursive: true });
  }
}

/** Where the results of a run come from. */
export interface Provenance {
  readonly machine: Machine;
}
