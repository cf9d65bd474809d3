/**
 * Files that a user or an extension has put into the data directory. Each start links them from the last data directory
 * into the new one, so they stay with the compute as they would with a server. A primary's clean stop also stores them in
 * the volume, as far as they fit (kept-files.ts), for a compute that has no last directory.
 */
import { isUtf8 } from 'node:buffer';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { isThere, unlessAbsent } from '../../base/absent-files.js';
import { hasErrno } from '../../base/errors.js';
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

/**
 * Lists the entries below `directory` that are `wanted`, each directory before its contents. It follows no link.
 * The paths that are not UTF-8 go to `undecodable` instead, as bytes.
 */
export async function entriesIn(
  dataDir: string,
  directory: string,
  wanted: (name: string) => boolean = () => true,
  undecodable: Buffer[] = [],
): Promise<Entry[]> {
  const listing = fs.readdir(path.join(dataDir, directory), { withFileTypes: true, encoding: 'buffer' });
  const entries: Entry[] = [];
  for (const one of await unlessAbsent(listing, [], ...UNREACHABLE)) {
    const [name, isDirectory] = [path.join(directory, one.name.toString()), one.isDirectory()];
    if (!wanted(name) || !(isDirectory || one.isFile() || one.isSymbolicLink())) continue;
    if (!isUtf8(one.name)) {
      undecodable.push(below(directory, one.name));
      continue;
    }
    entries.push({ name, isDirectory });
    if (isDirectory)
      for (const inner of await entriesIn(dataDir, name, wanted, undecodable)) entries.push(inner);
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

const below = (directory: string | Buffer, name: Buffer): Buffer =>
  Buffer.concat([Buffer.from(directory), Buffer.from('/'), name]);

/** The same for a path that only bytes can name, and all that is below it. */
export async function linkUndecodable(
  from: string,
  to: string,
  name: Buffer,
  owner: FileOwner | null,
): Promise<void> {
  const [source, target] = [below(from, name), below(to, name)];
  if (!(await fs.lstat(source)).isDirectory()) return fs.link(source, target);
  await fs.mkdir(target, { mode: 0o700 });
  for (const inner of await fs.readdir(source, 'buffer'))
    await linkUndecodable(from, to, below(name, inner), owner);
  if (owner) await fs.lchown(target, owner.uid, owner.gid);
}
