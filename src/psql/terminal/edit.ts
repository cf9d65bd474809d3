/** The user's editor, as \e, \ef and \ev open it. */
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { errnoWords } from '../../base/errors.js';
import { readLimited } from '../../base/user-file.js';
import { canonicalPath, expandTilde, runShell } from '../io.js';
import { STATEMENT_BYTES_MAX } from '../line-source.js';
import type { Session } from '../session.js';
import { bytesOf } from '../../pgwire/text/text.js';

/**
 * Opens $PSQL_EDITOR, $EDITOR, $VISUAL or vi on a file, or on the text in a temporary one.
 * Null, with a message, when that failed.
 */
export async function editText(
  session: Session,
  text: string,
  fileArg: string | null,
  line: number | null,
): Promise<{ text: string; isChanged: boolean } | null> {
  const { env } = session.io;
  const editor = env['PSQL_EDITOR'] ?? env['EDITOR'] ?? env['VISUAL'] ?? 'vi';
  const lineFlag = line === null ? '' : `${env['PSQL_EDITOR_LINENUMBER_ARG'] ?? '+'}${line} `;
  const directory =
    fileArg === null ? fs.mkdtempSync(path.join(env['TMPDIR'] ?? os.tmpdir(), 'psql.edit.')) : null;
  const file =
    directory === null ? canonicalPath(expandTilde(fileArg!, env)) : path.join(directory, 'query.sql');
  try {
    if (directory !== null)
      fs.writeFileSync(file, bytesOf(text === '' || text.endsWith('\n') ? text : `${text}\n`), {
        mode: 0o600,
      });
    const before = modified(file);
    const status = await runShell(`exec ${editor} ${lineFlag}'${file}'`, session.io);
    if (status === 127) {
      session.error(`could not start editor "${editor}"`);
      return null;
    }
    if (status !== 0) return null; // the editor has said why
    const isChanged = modified(file) !== before;
    return { text: isChanged ? session.decode(readLimited(file, STATEMENT_BYTES_MAX)) : text, isChanged };
  } catch (err) {
    session.error(`${file}: ${errnoWords(err)}`);
    return null;
  } finally {
    if (directory !== null) fs.rmSync(directory, { recursive: true, force: true });
  }
}

/** Identifies a version of a file; a file that does not exist yet counts as one too. */
function modified(file: string): string {
  const stat = fs.statSync(file, { throwIfNoEntry: false });
  return stat ? `${stat.mtimeMs}/${stat.size}` : '';
}
