/** The settings of `aurora serve` for a new cluster, most of which are the variables of PostgreSQL's container image. */
import { existsSync, readdirSync } from 'node:fs';
import path from 'node:path';
import { clusterLayout } from '../../cluster/directory/layout.js';
import { unlessAbsentNow } from '../../base/absent-files.js';
import { DbError } from '../../base/errors.js';
import type { CreationSettings } from '../../serve/settings.js';
import { passwordIn, textIn } from '../flags/input-files.js';
import { wordsOf } from '../flags/server-options.js';

export const SCRIPT_DIRECTORY = '/docker-entrypoint-initdb.d';
const HOST_AUTH_METHODS = ['scram-sha-256', 'md5', 'trust'];
/** PostgreSQL's limit for a name, in bytes. */
const NAME_BYTES_MAX = 63;

interface CreationFlags {
  readonly username?: string | undefined;
  readonly database?: string | undefined;
  readonly 'password-file'?: string | undefined;
  readonly 'init-dir'?: string | undefined;
  readonly 'pg-version'?: number | undefined;
}

/** Throws USAGE_PASSWORD, USAGE_CONFIG. */
export function creationOf(
  root: string,
  flags: CreationFlags,
  warn: (line: string) => void,
): CreationSettings {
  // An interrupted creation may have left a manifest, but no daemon has written a log then.
  const exists = existsSync(clusterLayout(root).manifest) && existsSync(path.join(root, 'log'));
  const orFile = (value: string | undefined, variable: string): string | undefined => {
    const file = process.env[variable];
    if (!file || exists) return value;
    if (value !== undefined) {
      warn(
        `warning: ${variable} has no effect, because ${variable.replace(/_FILE$/, '')} or its flag is given too`,
      );
      return value;
    }
    const text = textIn(file, 'USAGE_CONFIG').trim();
    if (text === '') warn(`warning: ${variable} has no effect, because "${file}" is empty`);
    return text || undefined;
  };
  const superuser = orFile(flags.username, 'POSTGRES_USER_FILE') ?? 'postgres';
  const database = orFile(flags.database, 'POSTGRES_DB_FILE') ?? superuser;
  for (const name of [superuser, database])
    if (name === '' || /\p{Cc}/u.test(name) || Buffer.byteLength(name) > NAME_BYTES_MAX)
      throw new DbError('USAGE_CONFIG', `invalid name of a role or database "${name}"`, {
        hint: `Use 1 to ${NAME_BYTES_MAX} bytes, without control characters.`,
      });
  const hostAuth = process.env['POSTGRES_HOST_AUTH_METHOD'] || 'scram-sha-256';
  if (!HOST_AUTH_METHODS.includes(hostAuth))
    throw new DbError('USAGE_CONFIG', `POSTGRES_HOST_AUTH_METHOD=${hostAuth} is not supported`, {
      hint: `Use one of ${HOST_AUTH_METHODS.join(', ')}, or add a line to pg_hba.conf in an initialization script.`,
    });
  if (exists && hostAuth === 'trust')
    warn('note: the cluster exists, so POSTGRES_HOST_AUTH_METHOD changes nothing; pg_hba.conf decides');
  const named = flags['init-dir'] ?? (existsSync(SCRIPT_DIRECTORY) ? SCRIPT_DIRECTORY : null);
  if (
    exists &&
    named !== null &&
    unlessAbsentNow(() => readdirSync(named), [], 'EACCES', 'ENOTDIR').length > 0
  )
    warn(`note: the cluster exists, so the scripts in ${named} are not run`);
  return {
    superuser,
    password: passwordOf(flags['password-file']),
    database,
    postgresMajor: flags['pg-version'],
    initdbArgs: wordsOf(orFile(process.env['POSTGRES_INITDB_ARGS'], 'POSTGRES_INITDB_ARGS_FILE') ?? ''),
    hostAuth,
    scriptDirectory: named === null ? null : path.resolve(named),
  };
}

function passwordOf(file: string | undefined): string | null {
  const variable = process.env['POSTGRES_PASSWORD'] || null;
  if (file !== undefined && variable !== null)
    throw new DbError('USAGE_PASSWORD', 'both POSTGRES_PASSWORD and a file with the password are given');
  if (/[\r\n]/.test(variable ?? ''))
    throw new DbError('USAGE_PASSWORD', 'POSTGRES_PASSWORD has a line break');
  return file === undefined ? variable : passwordIn(file);
}
