/** ~/.pgpass: a password for each server and user, as libpq looks it up. */
import fs from 'node:fs';
import os from 'node:os';
import { errorMessage, hasErrno } from '../../base/errors.js';
import { readUserText } from '../../base/user-file.js';

/**
 * Finds the password of the first line that fits "host:port:database:user"; null without one. `warn` is called for a
 * file that others can read.
 */
export function passwordFromFile(
  place: { host: string; port: number; database: string; user: string },
  file: string | undefined,
  env: NodeJS.ProcessEnv,
  warn: (message: string) => void,
): string | null {
  const name = file || `${env['HOME'] ?? os.homedir()}/.pgpass`;
  let text: string;
  try {
    const stat = fs.statSync(name);
    if (!stat.isFile()) {
      warn(`WARNING: password file "${name}" is not a plain file`);
      return null;
    }
    if ((stat.mode & 0o077) !== 0) {
      warn(
        `WARNING: password file "${name}" has group or world access; permissions should be u=rw (0600) or less`,
      );
      return null;
    }
    text = readUserText(name);
  } catch (err) {
    if (hasErrno(err, 'EFBIG')) warn(`WARNING: password file ${errorMessage(err)}`);
    return null; // no such file, or none that we may read: no password
  }
  // A socket directory goes by its path. libpq knows the usual one as localhost; no directory is the usual
  // one here, so any does.
  const hosts = place.host.startsWith('/') ? [place.host, 'localhost'] : [place.host];
  const wanted = [hosts, [String(place.port)], [place.database], [place.user]];
  for (const line of text.split(/\r?\n/)) {
    if (line.startsWith('#')) continue;
    const fields = fieldsOf(line);
    if (fields.length < 5) continue;
    if (wanted.every((values, i) => fields[i] === '*' || values.includes(unescape(fields[i]!))))
      return unescape(fields[4]!);
  }
  return null;
}

/** Split at unescaped colons; the fifth field is the remainder. */
function fieldsOf(line: string): string[] {
  const fields = [...line.matchAll(/((?:\\.|[^:\\])*)(:|\\?$)/g)].map((match) => match[1]!);
  return [...fields.slice(0, 4), ...(fields.length > 4 ? [fields[4]!] : [])];
}

const unescape = (text: string): string => text.replace(/\\(.)/g, '$1');
