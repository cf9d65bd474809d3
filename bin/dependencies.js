/** Installs the dependencies of a clone, for the quick start and the test scripts. Only Node's built-ins. */
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

const ROOT = path.dirname(path.dirname(fileURLToPath(import.meta.url)));

/** npm's arguments. Every package contains its binaries. */
export const INSTALL = [
  'ci',
  '--ignore-scripts',
  '--include=dev',
  '--include=optional',
  '--no-audit',
  '--no-fund',
];

/** Whether every package that the lock file demands here is unpacked in its version. */
export function dependenciesComplete() {
  const lock = JSON.parse(readFileSync(path.join(ROOT, 'package-lock.json'), 'utf8'));
  return Object.entries(lock.packages).every(([place, wanted]) => {
    if (place === '' || wanted.link || wanted.optional) return true;
    try {
      return (
        JSON.parse(readFileSync(path.join(ROOT, place, 'package.json'), 'utf8')).version === wanted.version
      );
    } catch {
      return false; // missing, or half unpacked
    }
  });
}
