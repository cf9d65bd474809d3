/** The directory of this package, for finding the files that come with the code, and its release. */
import { existsSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

/** The package's root directory, from the sources as well as from dist/. */
export function packageRoot(): string {
  let dir = path.dirname(fileURLToPath(import.meta.url));
  while (!existsSync(path.join(dir, 'package.json'))) dir = path.dirname(dir);
  return dir;
}

/**
 * The version and the commit that was built, as "0.2.0+2d8c38b4"; only the version if the commit is unknown.
 * Call it at a daemon's start: an upgrade replaces the files under running daemons.
 */
export function ownRelease(): string {
  const root = packageRoot();
  const { version } = JSON.parse(readFileSync(path.join(root, 'package.json'), 'utf8')) as {
    version: string;
  };
  const commit = path.join(root, 'dist', 'commit');
  return existsSync(commit) ? `${version}+${readFileSync(commit, 'utf8').trim()}` : version;
}
