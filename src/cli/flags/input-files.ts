/** Reads the files that flags name: passwords, which must not be on a command line, and init SQL. */
import { isUtf8 } from 'node:buffer';
import { createReadStream, readFileSync } from 'node:fs';
import { buffer } from 'node:stream/consumers';
import { DbError, errnoWords } from '../../engine/errors.js';

/** The first line. Throws USAGE_PASSWORD. */
export function passwordIn(file: string): string {
  let text: string;
  try {
    text = readFileSync(file, 'utf8');
  } catch (cause) {
    throw new DbError('USAGE_PASSWORD', `could not open file "${file}" for reading: ${errnoWords(cause)}`, {
      cause,
    });
  }
  const line = text.split(/\r?\n/)[0];
  if (!line) throw new DbError('USAGE_PASSWORD', `password file "${file}" is empty`);
  return line;
}

/** Undefined if no file is named. Throws USAGE_INIT_SQL. */
export async function initSqlIn(file: string | undefined): Promise<string | undefined> {
  if (file === undefined) return undefined;
  const { INIT_SQL_BYTES_MAX } = await import('../../cluster/branches/init-sql/stored-script.js');
  // One byte beyond the limit is read, which shows that the file is too long.
  const bytes = await buffer(createReadStream(file, { end: INIT_SQL_BYTES_MAX })).catch((cause: unknown) => {
    throw new DbError('USAGE_INIT_SQL', `could not open file "${file}" for reading: ${errnoWords(cause)}`, {
      cause,
    });
  });
  if (bytes.length > INIT_SQL_BYTES_MAX)
    throw new DbError('USAGE_INIT_SQL', `file "${file}" is larger than 4 MiB, the limit for init SQL`, {
      hint: 'Load large amounts of data into a branch, and create the others from it with --parent.',
    });
  if (isUtf8(bytes) && !bytes.includes(0)) return bytes.toString();
  const lines = bytes.toString('latin1').split('\n');
  const line = lines.findIndex((text) => !isUtf8(Buffer.from(text, 'latin1'))) + 1;
  const [problem, encoding] = bytes.includes(0)
    ? ['it has zero bytes, as UTF-16 does', 'UTF-16']
    : [`line ${line} has an invalid byte sequence`, 'WINDOWS-1252'];
  throw new DbError('USAGE_INIT_SQL', `file "${file}" is not UTF-8 text: ${problem}`, {
    hint: `Save it as UTF-8, or convert it, as with: iconv -f ${encoding} -t UTF-8`,
  });
}
