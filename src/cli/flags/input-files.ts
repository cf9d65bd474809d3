/** Reads the files that flags and variables name: secrets, which must not be on a command line, and init SQL. */
import { isUtf8 } from 'node:buffer';
import { DbError, errnoWords, hasErrno, type ErrorCode } from '../../base/errors.js';
import { readUserFile } from '../../base/user-file.js';
import { printWarning } from '../output/messages.js';

const STANDARD_INPUT = 0;

/** Throws an error with `code`. */
export function textIn(file: string | typeof STANDARD_INPUT, code: ErrorCode): string {
  let bytes: Buffer;
  try {
    bytes = readUserFile(file);
  } catch (cause) {
    throw new DbError(code, `could not open file "${file}" for reading: ${errnoWords(cause)}`, { cause });
  }
  if (!isUtf8(bytes) || bytes.includes(0))
    printWarning(`file "${file}" is neither UTF-8 nor UTF-16 text, so some of its characters are misread`);
  return bytes.toString();
}

/** The first line. Throws USAGE_PASSWORD. */
export function passwordIn(file: string): string {
  const [line, ...others] = textIn(file, 'USAGE_PASSWORD').split(/\r*\n|\r+$/);
  if (!line) throw new DbError('USAGE_PASSWORD', `password file "${file}" is empty`);
  // "echo secret > file" in cmd.exe keeps the space.
  if (line !== line.trim())
    printWarning(`the password in "${file}" begins or ends with a space, which counts`);
  if (others.some((other) => other.trim() !== '')) printWarning(`only the first line of "${file}" counts`);
  return line;
}

/** The last word, because the file may have the whole line of "aurora token create". Throws USAGE_TOKEN. */
export function tokenIn(file: string): string {
  return textIn(file === '-' ? STANDARD_INPUT : file, 'USAGE_TOKEN')
    .trim()
    .split(/\s+/)
    .at(-1)!;
}

/** From AURORA_API_KEY_FILE, or else AURORA_API_KEY. Throws USAGE_SECRET. */
export function apiKey(): string | undefined {
  const file = process.env['AURORA_API_KEY_FILE'];
  if (!file) return process.env['AURORA_API_KEY']?.trim() || undefined;
  const key = textIn(file, 'USAGE_SECRET').trim();
  if (key === '') printWarning(`AURORA_API_KEY_FILE has no effect, because "${file}" is empty`);
  return key || undefined;
}

/** Undefined if no file is named. Throws USAGE_INIT_SQL. */
export async function initSqlIn(file: string | undefined): Promise<string | undefined> {
  if (file === undefined) return undefined;
  const { INIT_SQL_BYTES_MAX } = await import('../../cluster/branches/init-sql/stored-script.js');
  let bytes: Buffer;
  try {
    bytes = readUserFile(file, INIT_SQL_BYTES_MAX);
  } catch (cause) {
    if (hasErrno(cause, 'EFBIG'))
      throw new DbError('USAGE_INIT_SQL', `file "${file}" is larger than 4 MiB, the limit for init SQL`, {
        hint: 'Load large amounts of data into a branch, and create the others from it with --parent.',
      });
    throw new DbError('USAGE_INIT_SQL', `could not open file "${file}" for reading: ${errnoWords(cause)}`, {
      cause,
    });
  }
  if (isUtf8(bytes) && !bytes.includes(0)) return bytes.toString();
  const lines = bytes.toString('latin1').split('\n');
  const line = lines.findIndex((text) => !isUtf8(Buffer.from(text, 'latin1'))) + 1;
  const [problem, encoding] = bytes.includes(0)
    ? ['it has zero bytes', 'UTF-32']
    : [`line ${line} has an invalid byte sequence`, 'WINDOWS-1252'];
  throw new DbError('USAGE_INIT_SQL', `file "${file}" is not UTF-8 text: ${problem}`, {
    hint: `Save it as UTF-8, or convert it, as with: iconv -f ${encoding} -t UTF-8`,
  });
}
