/**
 * Edits of access rules or TLS that may or may not be meant to replace the volume's version. Either version may
 * reject a client that the other admits, so the user decides. The volume's version is put beside the edited file,
 * and no start succeeds until the user has removed or renamed it.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { DbError } from '../../base/errors.js';
import { shellWord } from '../../base/shell-word.js';
import { syncPath } from '../../base/sync-path.js';
import type { FileOwner } from '../pagein/files.js';
import { writeFiles } from '../files/file-bundle.js';
import { confEntries, namedFiles } from '../files/named-files.js';
import { ACCESS_FILES } from '../files/volume-files.js';
import { isThere } from '../../base/absent-files.js';
import type { Edit } from './edits.js';

const SUFFIX = '.volume';
const OF_ACCESS = /^(ssl|krb_|hba_file|ident_file)/;
const NO_FILE = Buffer.from('# The volume has no such file.\n');

/**
 * Returns a test of whether an edit concerns who gets in. `dataDirs`: the directories with the edited files and
 * with the volume's.
 */
export async function accessTest(
  dataDirs: readonly string[],
  settings: Readonly<Record<string, string>>,
): Promise<(edit: Edit, stored: Edit) => boolean> {
  const named = await Promise.all(dataDirs.map((dataDir) => namedFiles(dataDir, settings)));
  const names = new Set([...ACCESS_FILES, ...named.flatMap(({ ofAccess }) => ofAccess)]);
  const [ours, theirs] = named.map(({ values }) =>
    linesOf(
      [...values].map(([name, { value }]) => ({ name, value })),
      OF_ACCESS,
    ),
  );
  // A directive may include a file from outside the data directory.
  const suspects = ours === theirs ? [OF_ACCESS] : [OF_ACCESS, /^include/];
  const linesIn = ({ content }: Edit): string => {
    const entries = confEntries(content?.toString() ?? '');
    return suspects.map((kind) => linesOf(entries, kind)).join();
  };
  // A file that was removed is named by no settings, but its directory is.
  return (edit, stored) =>
    names.has(edit.name) || names.has(path.dirname(edit.name)) || linesIn(edit) !== linesIn(stored);
}

function linesOf(entries: readonly { name: string; value: string }[], kind: RegExp): string {
  return entries
    .filter(({ name }) => kind.test(name))
    .map(({ name, value }) => `${name}=${value}`)
    .join('\n');
}

/** Puts the volume's versions beside the edited files, durably, because the baseline will no longer show the conflict. */
export async function markConflicts(
  dataDir: string,
  stored: readonly Edit[],
  owner: FileOwner | null,
): Promise<void> {
  for (const { name, content } of stored) {
    const mark = { name: name + SUFFIX, content: content ?? NO_FILE };
    await writeFiles(dataDir, [mark], owner, true);
    if (Buffer.isBuffer(mark.content)) await syncPath(path.join(dataDir, mark.name));
    await syncPath(path.join(dataDir, path.dirname(name)));
    // With a new time, the file is no longer suspected of having been cut off by a power failure.
    const file = path.join(dataDir, name);
    if (await isThere(file)) await fs.lutimes(file, new Date(), new Date());
  }
}

/** The error for those edits that wait for a decision, or null. `place`: the data directory, as the user is to name it. */
export async function undecided(place: string, edits: readonly Edit[]): Promise<DbError | null> {
  const marked = await Promise.all(edits.map(({ name }) => isThere(path.join(place, name + SUFFIX))));
  const names = edits.filter((_, i) => marked[i]).map(({ name }) => name);
  if (names.length === 0) return null;
  const file = shellWord(path.join(place, names[0]!));
  const mark = shellWord(path.join(place, names[0]! + SUFFIX));
  return new DbError(
    'COMPUTE_SETTINGS_CONFLICT',
    `edits on this compute change access rules or TLS, and the volume has another version of ${names.join(', ')}`,
    {
      reaction: 'usage',
      hint: `The volume's version of each file is beside it, as NAME${SUFFIX}. To use it, run: mv ${mark} ${file}. To keep yours, copy what you need into it, and run: rm ${mark}`,
    },
  );
}
