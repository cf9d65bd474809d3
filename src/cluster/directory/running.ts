/** Running daemons, found by their files in a directory: NAME.pid, and NAME.json with their configuration. */
import path from 'node:path';
import { removeFile } from '../../base/absent-files.js';
import { pidIn, runsWith, watchdogFile } from '../../base/daemon/pid-file.js';
import { processOf, type KnownProcess } from '../../base/daemon/signals.js';
import { realPath } from './place.js';
import type { ClusterLayout } from './layout.js';

export const storageDaemonName = (id: string): string => `storage-${id}`;
export const computeDaemonName = (name: string): string => `compute-${name}`;

export const pidFile = (runDir: string, name: string): string => path.join(runDir, `${name}.pid`);
export const configFile = (runDir: string, name: string): string => path.join(runDir, `${name}.json`);

/** Removes the files of a daemon that has ended and will not come back. Its log stays. */
export function forgetDaemon(runDir: string, name: string): void {
  for (const file of [pidFile, configFile]) removeFile(file(runDir, name));
}

export function readPid(runDir: string, name: string): number | null {
  return pidIn(pidFile(runDir, name));
}

/**
 * Returns the daemon's pid, or null if it is not running. A pid that another program has reused does not
 * count.
 */
export function runningPid(runDir: string, name: string): number | null {
  return runningProcess(runDir, name)?.pid ?? null;
}

/** As runningPid(), for a caller that will signal the daemon or wait for it. */
export function runningProcess(runDir: string, name: string): KnownProcess | null {
  return ifRunning(readPid(runDir, name), configFile(runDir, name));
}

/** Returns the pid of the process that restarts the daemon after its death; null when there is none. */
export function watchdogPid(runDir: string, name: string): number | null {
  return watchdogProcess(runDir, name)?.pid ?? null;
}

export function watchdogProcess(runDir: string, name: string): KnownProcess | null {
  return ifRunning(pidIn(watchdogFile(pidFile(runDir, name))), configFile(runDir, name));
}

function ifRunning(pid: number | null, config: string): KnownProcess | null {
  const known = processOf(pid);
  // Compare the whole argument, because one cluster's path may be a suffix of another's.
  return known && runsWith(known.pid, (word) => isSameFile(word, config)) ? known : null;
}

function isSameFile(a: string, b: string): boolean {
  return a === b || (path.basename(a) === path.basename(b) && realPath(a) === realPath(b));
}

/** Pid of a compute's daemon; null when it does not run here. */
export function computePid({ run }: Pick<ClusterLayout, 'run'>, name: string): number | null {
  return runningPid(run, computeDaemonName(name));
}

/** Pid of a storage node of the cluster; null when it does not run here. */
export function storagePid({ run }: Pick<ClusterLayout, 'run'>, id: string): number | null {
  return runningPid(run, storageDaemonName(id));
}

/** Tells whether a daemon runs, or has died and is about to be restarted by its watchdog: either needs a stop. */
export function isActive(runDir: string, name: string): boolean {
  // The watchdog first, because it may become the daemon between the two checks.
  return watchdogPid(runDir, name) !== null || runningPid(runDir, name) !== null;
}

export function isStorageActive({ run }: Pick<ClusterLayout, 'run'>, id: string): boolean {
  return isActive(run, storageDaemonName(id));
}
