/**
 * A directory with links to the programs of a database's PostgreSQL, for the front of a command's PATH. Their own
 * directory could be /usr/bin, whose other programs must not hide the user's.
 */
import { createHash } from 'node:crypto';
import { existsSync, mkdtempSync, readdirSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import path from 'node:path';
import { primaryHere } from '../cluster/computes/here.js';
import { lastInstall } from '../compute/run/tried-postgres.js';
import type { Project } from './project.js';

const OF_POSTGRES =
  /^(pg_\w+|psql|pgbench|postgres|initdb|(create|drop)(db|user)|(cluster|reindex|vacuum)db|\w+2pgsql|pgsql2shp)$/;

function linksOf({ directory }: Project, bindir: string): string {
  return path.join(directory, `bin-${createHash('sha256').update(bindir).digest('hex').slice(0, 8)}`);
}

/** The file that records that the PostgreSQL of these links has an extension. */
export const extensionMark = (links: string, name: string): string => path.join(links, `.has-${name}`);

/** Null if they have yet to be made. `root`: the directory of a branch, or of main. */
export function readyLinks(project: Project, root: string): string | null {
  const install = lastInstall(primaryHere(root).volume);
  const links = install && linksOf(project, install.bindir);
  return links !== null && existsSync(links) ? links : null;
}

/** The caller holds the lock of the records. */
export function makeLinks(project: Project, bindir: string): string {
  const links = linksOf(project, bindir);
  if (existsSync(links)) return links;
  const draft = mkdtempSync(`${links}.`);
  try {
    for (const name of readdirSync(bindir))
      if (OF_POSTGRES.test(name)) symlinkSync(path.join(bindir, name), path.join(draft, name));
    renameSync(draft, links);
  } finally {
    rmSync(draft, { recursive: true, force: true });
  }
  return links;
}
