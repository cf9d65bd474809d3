/** The schema of one database as text, from pg_dump: it knows every kind of object and property. */
import { execFile } from 'node:child_process';
import { constants } from 'node:buffer';
import { promisify } from 'node:util';
import { sessionOptions, SUPERUSER_SESSION_SETTINGS } from '../../postgres/session-settings.js';
import { DbError, errorMessage } from '../../base/errors.js';
import { serverEnvironment } from '../../base/daemon/environment.js';
import type { DefaultServer } from '../../pgwire/client/options.js';
import { bytesOf } from '../../pgwire/text/text.js';

const OPTIONS = [
  '--schema-only',
  // The database's own privileges and settings.
  '--create',
  '--encoding=UTF8',
  '--no-password',
  // A migration may hold a lock for long, and a prepared transaction in a point-in-time compute does so for ever.
  '--lock-wait-timeout=30s',
  // By default the key is random, and so differs. It protects those who run a dump; this text is only compared.
  '--restrict-key=diff',
];

/** The comment before each object, which repeats its statement. */
const HEADING = /^--\n-- Name: .*; Type: .*; Schema: .*; Owner: .*\n--\n\n/gm;

/** The socket is one of ours, which means nothing to the user. */
const CONNECTION_FAILED = /connection to server on socket ".*?" failed: /;

/** pg_dump has no option that leaves out user mappings. */
function dropSecrets(dump: string): string {
  const entries = dump.split(/^(?=--\n-- (?:Name: .*; Type: |PostgreSQL database dump complete))/m);
  return entries.filter((entry) => !/^--\n.*; Type: (?:USER MAPPING|SUBSCRIPTION); /.test(entry)).join('');
}

/** Removes the comment that names the server's version, which is no part of the schema. */
export function withoutVersion(dump: string): string {
  return dump.replace(/^-- Dumped from database version .*\n/m, '');
}

/** Throws SQL_FAILED in pg_dump's words. */
export async function dumpSchema(
  pgDump: string,
  { host, port, user }: DefaultServer,
  database: string,
  withoutSecrets: boolean,
): Promise<string> {
  // Only a URI can have a name that is not UTF-8.
  const uri = `postgresql:///${bytesOf(database).toString('hex').replace(/../g, '%$&')}`;
  const env = {
    ...serverEnvironment(),
    PGHOST: host,
    PGPORT: String(port),
    PGUSER: user,
    PGOPTIONS: sessionOptions(SUPERUSER_SESSION_SETTINGS),
  };
  try {
    const { stdout } = await promisify(execFile)(pgDump, [...OPTIONS, uri], {
      env,
      maxBuffer: constants.MAX_STRING_LENGTH,
    });
    return (withoutSecrets ? dropSecrets(stdout) : stdout).replace(HEADING, '');
  } catch (cause) {
    const reason =
      (cause as { stderr?: string }).stderr?.trim().replace(CONNECTION_FAILED, '') || errorMessage(cause);
    throw new DbError('SQL_FAILED', `could not read the schema of database "${database}": ${reason}`, {
      cause,
    });
  }
}
