/** The machine on which experiments run: figures mean nothing without it. */
import { closeSync, fsyncSync, mkdtempSync, openSync, rmSync, statfsSync, writeSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { findPostgres, type PgInstall } from '../../src/postgres/install.js';
import { readIfThere } from '../../src/base/absent-files.js';
import { isDbError } from '../../src/base/errors.js';
import { TMPFS } from '../servers/postgres-instance.js';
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

/** The PostgreSQL that servers would use here; null if there is none. Throws what else findPostgres throws. */
export async function installedPostgres(): Promise<PgInstall | null> {
  return findPostgres({ mayFetch: false }).catch((err: unknown) => {
    if (isDbError(err, 'CLUSTER_NO_POSTGRES')) return null;
    throw err;
  });
}

/** Where the results of a run come from. */
export interface Provenance {
  /** With `hosts`, that of the primary. */
  readonly machine: Machine;
  /** Only for a run on several hosts. */
  readonly hosts?: readonly Host[];
  /** The version of PostgreSQL, such as "18.4". Absent if none is installed, and from older releases. */
  readonly postgres?: string;
  /**
   * The text of a user's experiment, of its policies, and of the modules that they import by a relative path. Each
   * is named by its path from the experiment's directory.
   */
  readonly sources?: Readonly<Record<string, string>>;
}

export type HostRole = 'compute' | 'storage' | 'clients';

/** One of the hosts of `aurora lab run --hosts`. */
export interface Host {
  readonly name: string;
  readonly roles: readonly HostRole[];
  /** Its address in the experiment's network. */
  readonly address: string;
  readonly machine: Machine;
  /** The version of its PostgreSQL. A storage host need not have one. */
  readonly postgres?: string;
  /** Median time of a round trip over TCP to each other host, by that host's name. */
  readonly roundTripMs: Readonly<Record<string, number>>;
}
