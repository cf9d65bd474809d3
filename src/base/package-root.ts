/** The directory of this package, for finding the files that come with the code, and its release. */
import { existsSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

// Both are looked up once: the package may be replaced or removed while a daemon runs.
let root: string | undefined;
let release: string | undefined;

/** The package's root directory, from the sources as well as from dist/. */
export function packageRoot(): string {
  return (root ??= packageAround(fileURLToPath(import.meta.url)));
}

function packageAround(file: string): string {
  for (let dir = path.dirname(file); dir !== path.dirname(dir); dir = path.dirname(dir))
    if (existsSync(path.join(dir, 'package.json'))) return dir;
  if (existsSync('/package.json')) return '/';
  throw new Error(`the package of "${file}" was removed; install OpenAurora again`);
}

/**
 * The version and the commit that was built, as "0.2.0+2d8c38b4"; only the version if the commit is unknown.
 * A daemon must call it at its start.
 */
export function ownRelease(): string {
  if (release !== undefined) return release;
  const { version } = JSON.parse(readFileSync(path.join(packageRoot(), 'package.json'), 'utf8')) as {
    version: string;
  };
  const commit = path.join(packageRoot(), 'dist', 'commit');
  return (release = existsSync(commit) ? `${version}+${readFileSync(commit, 'utf8').trim()}` : version);
}
