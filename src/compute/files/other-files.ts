/**
 * Files that a user or an extension has put into the data directory. Each start links them from the last data directory
 * into the new one, so they stay with the compute as they would with a server. A primary's clean stop also stores them in
 * the volume, as far as they fit (kept-files.ts), for a compute that has no last directory.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { isThere, unlessAbsent } from '../../engine/absent-files.js';
import { hasErrno } from '../../engine/errors.js';
import { SUBDIRS } from '../dirs.js';
import type { FileOwner } from '../pagein/files.js';
import { writeFiles } from './file-bundle.js';
import { CONFIG_FILES } from './volume-files.js';

/** The files that PostgreSQL or the daemon writes at the top of a data directory, besides the settings. */
const OWN_FILE =
  /^(PG_VERSION|postmaster\.(pid|opts)|(standby|recovery)\.signal|promote|backup_(label|manifest).*|tablespace_map.*|current_logfiles|autoprewarm\.blocks.*|postgresql\.(fallback\.conf|auto\.conf\.tmp)|lost\+found|aurora\..*)$/;
const UNREACHABLE = ['EACCES', 'ENOTDIR', 'ELOOP'];

/** A file, link or directory. */
export interface Entry {
  /** Relative to the data directory. */
  readonly name: string;
  readonly isDirectory: boolean;
}

/** Whether a path in a data directory is none of PostgreSQL's own. */
export function isOther(name: string): boolean {
  const top = name.split('/', 1)[0]!;
  return !SUBDIRS.includes(top) && !OWN_FILE.test(top) && !(CONFIG_FILES as readonly string[]).includes(top);
}

/** Lists the entries below `directory` that are `wanted`, each directory before its contents. It follows no link. */
export async function entriesIn(
  dataDir: string,
  directory: string,
  wanted: (name: string) => boolean = () => true,
): Promise<Entry[]> {
  const listing = fs.readdir(path.join(dataDir, directory), { withFileTypes: true });
  const entries: Entry[] = [];
  for (const one of await unlessAbsent(listing, [], ...UNREACHABLE)) {
    const [name, isDirectory] = [path.join(directory, one.name), one.isDirectory()];
    if (!wanted(name) || !(isDirectory || one.isFile() || one.isSymbolicLink())) continue;
    entries.push({ name, isDirectory });
    if (isDirectory) for (const inner of await entriesIn(dataDir, name, wanted)) entries.push(inner);
  }
  return entries;
}

/** Gives the data directory `to` those of these entries of `from` that it lacks, without copying their contents. */
export async function linkEntries(
  from: string,
  to: string,
  entries: readonly Entry[],
  owner: FileOwner | null,
): Promise<void> {
  for (const { name, isDirectory } of entries) {
    const [source, target] = [path.join(from, name), path.join(to, name)];
    if (await isThere(target)) continue;
    // This also refuses a link in the place of a directory.
    await writeFiles(to, [{ name: isDirectory ? name : path.dirname(name), content: null }], owner, false);
    if (isDirectory) continue;
    await fs.link(source, target).catch(async (err: unknown) => {
      // The kernel refuses a link to another account's file.
      if (!hasErrno(err, 'EPERM', 'EXDEV')) throw err;
      await fs.cp(source, target, { verbatimSymlinks: true });
    });
  }
}
