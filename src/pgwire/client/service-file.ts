/** pg_service.conf: connection parameters under a name, read as libpq reads them. */
import os from 'node:os';
import path from 'node:path';
import { DbError, errnoWords, errorMessage, isAbsent } from '../../base/errors.js';
import { setParameter, type ConnectionParameters } from './connection-string.js';
import { readUserText } from '../../base/user-file.js';

/**
 * Where the packages of PostgreSQL keep the one for all users:
 * Debian's, those for Red Hat's systems, a build from source.
 */
const SYSTEM_DIRECTORIES = ['/etc/postgresql-common', '/etc/sysconfig/pgsql', '/usr/local/pgsql/etc'];

/**
 * Reads a service's section from PGSERVICEFILE or ~/.pg_service.conf, else from the system-wide file. Throws
 * USAGE_CONNECTION when it is missing or unusable: continuing would connect to the wrong server.
 */
export function serviceParameters(service: string, env: NodeJS.ProcessEnv): ConnectionParameters {
  const named = env['PGSERVICEFILE'];
  const own = named ?? path.join(env['HOME'] || os.homedir(), '.pg_service.conf');
  const directories = env['PGSYSCONFDIR'] === undefined ? SYSTEM_DIRECTORIES : [env['PGSYSCONFDIR']];
  const files = [own, ...directories.map((directory) => path.join(directory, 'pg_service.conf'))];
  const tried: string[] = [];
  for (const file of files) {
    const text = read(file, file === named);
    const found = text === null ? null : section(text, service, file);
    if (found) return found;
    tried.push(text === null ? `${file} (no such file)` : file);
  }
  throw new DbError('USAGE_CONNECTION', `definition of service "${service}" not found`, {
    hint: `Looked for a line [${service}] in ${tried.join(', ')}. PGSERVICEFILE names another file.`,
  });
}

/** Reads a file; null when it is missing, which is an error only if `isWanted`. */
function read(file: string, isWanted: boolean): string | null {
  try {
    return readUserText(file);
  } catch (err) {
    if (!isAbsent(err))
      throw new DbError('USAGE_CONNECTION', `could not read service file "${file}": ${errnoWords(err)}`);
    if (isWanted) throw new DbError('USAGE_CONNECTION', `service file "${file}" not found`);
    return null;
  }
}

/** The first section of that name; the first value of a parameter counts. */
function section(text: string, service: string, file: string): ConnectionParameters | null {
  let found: ConnectionParameters | null = null;
  for (const [i, untrimmed] of text.split('\n').entries()) {
    const line = untrimmed.trim();
    if (line === '' || line.startsWith('#')) continue;
    if (line.startsWith('[')) {
      if (found) break;
      if (line.startsWith(`[${service}]`)) found = {};
      continue;
    }
    if (!found) continue;
    const place = `in service file "${file}", line ${i + 1}`;
    const equals = line.indexOf('=');
    const keyword = line.slice(0, equals);
    if (equals < 0) throw new DbError('USAGE_CONNECTION', `syntax error ${place}: "=" is missing`);
    if (keyword === 'service')
      throw new DbError('USAGE_CONNECTION', `nested service specifications not supported ${place}`);
    if (Object.hasOwn(found, keyword)) continue;
    try {
      setParameter(found, keyword, line.slice(equals + 1));
    } catch (err) {
      throw new DbError('USAGE_CONNECTION', `${errorMessage(err)} ${place}`);
    }
  }
  return found;
}
