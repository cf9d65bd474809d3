/**
 * The cluster's secret file, which every daemon and tool of a cluster reads. Its first line authenticates the
 * members. Its last line signs the files in the volume's WAL (engine/pages/effects/files.ts). A new cluster
 * has one line for both; a copied cluster gets a first line of its own, while its WAL stays signed as it is.
 */
import { statSync } from 'node:fs';
import { randomBytes } from 'node:crypto';
import { DbError, errnoWords } from '../../base/errors.js';
import { replaceFileNow } from '../../base/replace-file.js';
import { readUserText } from '../../base/user-file.js';

const SECRET_BYTES_MIN = 16;
const SECRET_BYTES = 32;

/**
 * Returns the secret that authenticates members. Throws USAGE_SECRET if the file is missing, open to other
 * users, or too short.
 */
export function loadSecret(file: string): Buffer {
  return Buffer.from(secretLines(file)[0]!);
}

/** Returns the secret that signs files in the volume's WAL. Throws the same errors as loadSecret. */
export function loadFileSecret(file: string): Buffer {
  return Buffer.from(secretLines(file).at(-1)!);
}

/**
 * Writes a new secret for authenticating members, and keeps the one that signs files in the WAL. The file is
 * replaced atomically and durably. Throws the errors of loadSecret.
 */
export function renewSecret(file: string): void {
  const signing = loadFileSecret(file).toString();
  replaceFileNow(file, `${newSecret()}\n${signing}\n`);
}

export function newSecret(): string {
  return randomBytes(SECRET_BYTES).toString('hex');
}

function secretLines(file: string): string[] {
  let text: string;
  let mode: number;
  try {
    mode = statSync(file).mode;
    text = readUserText(file).trim();
  } catch (cause) {
    throw new DbError('USAGE_SECRET', `could not read the cluster secret "${file}": ${errnoWords(cause)}`, {
      cause,
    });
  }
  if ((mode & 0o077) !== 0)
    throw new DbError(
      'USAGE_SECRET',
      `the cluster secret ${file} is open to other users (mode ${(mode & 0o777).toString(8)})`,
      {
        hint: `chmod 600 ${file}`,
      },
    );
  const lines = text.split(/\s*\n\s*/);
  if (lines.some((line) => Buffer.byteLength(line) < SECRET_BYTES_MIN))
    throw new DbError('USAGE_SECRET', `the cluster secret ${file} is shorter than ${SECRET_BYTES_MIN} bytes`);
  return lines;
}
