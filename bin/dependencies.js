/** Installs the dependencies of a clone, for the quick start and the test scripts. Only Node's built-ins. */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

const ROOT = path.dirname(path.dirname(fileURLToPath(import.meta.url)));
/** Whether SQLite's binary comes from an install script with this Node.js. */
export const SQLITE_NEEDS_SCRIPT = Number(process.versions.napi) < 10;
/** The package that src/base/sqlite.ts uses with this Node.js. */
const SQLITE = SQLITE_NEEDS_SCRIPT ? 'better-sqlite3' : 'better-sqlite3-13';

/** npm's arguments. Every package contains its binaries, except for the one that BUILD_SQLITE is for. */
export const INSTALL = [
  'ci',
  '--ignore-scripts',
  '--include=dev',
  '--include=optional',
  '--no-audit',
  '--no-fund',
];
/** npm's arguments to download the binary of better-sqlite3 12, or else to compile it. */
export const BUILD_SQLITE = ['rebuild', '--ignore-scripts=false', '--foreground-scripts', 'better-sqlite3'];
/** The environment for that. Optimizations take most of the compiler's time, and a cluster's few rows do not need them. */
export const QUICKLY = { JOBS: 'max', CFLAGS: '-O0', CXXFLAGS: '-O0' };

/** Whether every package that the lock file demands here is unpacked in its version. */
export function dependenciesComplete() {
  const lock = JSON.parse(readFileSync(path.join(ROOT, 'package-lock.json'), 'utf8'));
  return Object.entries(lock.packages).every(([place, wanted]) => {
    if (place === '' || wanted.link || (wanted.optional && place !== `node_modules/${SQLITE}`)) return true;
    try {
      return (
        JSON.parse(readFileSync(path.join(ROOT, place, 'package.json'), 'utf8')).version === wanted.version
      );
    } catch {
      return false; // missing, or half unpacked
    }
  });
}

/** Whether SQLite's binary is there, and loads in this Node.js. */
export function sqliteWorks() {
  return spawnSync(process.execPath, ['-e', `new (require('${SQLITE}'))()`], { cwd: ROOT }).status === 0;
}
