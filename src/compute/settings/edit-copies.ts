/**
 * Copies of edits that could not be applied. They stay in the compute's directory until the user removes
 * them.
 */
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { isAbsent } from '../../base/errors.js';
import { syncPath } from '../../base/sync-path.js';
import { listed, writeFiles } from '../files/file-bundle.js';
import { digest, type Edit } from './edits.js';

export const COPY_NAME = /^edit-[0-9a-f]{8}$/;
const REASON_FILE = 'why-not-taken.txt';

export interface EditCopy {
  readonly directory: string;
  /** The message for the status and the log. */
  readonly text: string;
}

/**
 * Copies edits durably, since their data directory is about to go. A start that is repeated makes no second
 * copy.
 */
export async function copyEdits(root: string, edits: readonly Edit[], why: string): Promise<void> {
  const directory = path.join(root, `edit-${digest(listed(edits)).slice(0, 8)}`);
  const names = edits.map(({ name, content }) => (content === null ? `${name} (removed)` : name));
  const reason = Buffer.from(`the edit of ${names.join(', ')} was not taken: ${why}\n`);
  // The user may have corrected the files of an earlier copy: these are not replaced.
  const files = edits.filter(({ content }) => content !== null);
  if (!existsSync(path.join(directory, REASON_FILE)))
    await fs.rm(directory, { recursive: true, force: true });
  await fs.mkdir(directory, { recursive: true, mode: 0o700 });
  await writeFiles(directory, files, null, false);
  for (const { name, content } of files) {
    if (Buffer.isBuffer(content)) await syncPath(path.join(directory, name));
    await syncPath(path.join(directory, path.dirname(name)));
  }
  await writeFiles(directory, [{ name: REASON_FILE, content: reason }], null, true);
  for (const made of [path.join(directory, REASON_FILE), directory, root]) await syncPath(made);
}

export async function editCopies(root: string): Promise<EditCopy[]> {
  const copies: EditCopy[] = [];
  for (const name of (await fs.readdir(root)).filter((one) => COPY_NAME.test(one))) {
    const directory = path.join(root, name);
    try {
      const reason = (await fs.readFile(path.join(directory, REASON_FILE), 'utf8')).trim();
      const advice = `Edit the primary's files again, run "aurora reload", and remove the copy`;
      copies.push({ directory, text: `${reason}. A copy is in "${directory}". ${advice}` });
    } catch (err) {
      if (!isAbsent(err)) throw err;
    }
  }
  return copies;
}
