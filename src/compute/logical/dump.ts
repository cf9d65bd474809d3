/** Runs pg_dump for the schema of the source, or of main. */
import { constants } from 'node:buffer';
import { execFile } from 'node:child_process';
import path from 'node:path';
import { promisify } from 'node:util';
import { DbError, errorMessage } from '../../engine/errors.js';
import { serverEnvironment } from '../../net/daemon/environment.js';
import { connectionString, parseConnectionString } from '../../pgwire/client/connection-string.js';
import { sessionOptions } from '../postgres/session-settings.js';
import { readArchive, type Entry } from './archive.js';
import type { Scope } from './catalog.js';
import { AT_MAIN, MAIN_SESSIONS, type Connections } from './connections.js';
import { identifier, type Side } from './session.js';

const OPTIONS = [
  ...['--schema-only', '--format=custom', '--encoding=UTF8', '--no-password'],
  ...['--no-publications', '--no-subscriptions', '--no-security-labels'],
];
/** Entries about the session and the database itself. */
const NO_OBJECTS = ['ENCODING', 'STDSTRINGS', 'SEARCHPATH', 'DATABASE', 'DATABASE PROPERTIES'];

/** pg_dump takes quoted text literally. */
const patternOf = (text: string): string =>
  text
    .split('*')
    .map((part) => part && identifier(part))
    .join('*');

/** As of an exported snapshot. Throws SQL_FAILED. */
export function dumpSource(
  bindir: string,
  connections: Connections,
  scope: Scope,
  snapshot: string,
): Promise<Entry[]> {
  const { connection, name } = connections.servers.source!;
  const { password, ...parameters } = parseConnectionString(connection);
  const target = connectionString({ ...parameters, application_name: name, target_session_attrs: 'primary' });
  const args = [
    `--dbname=${target}`,
    `--snapshot=${snapshot}`,
    '--lock-wait-timeout=3s',
    ...scope.schemas.map((pattern) => `--exclude-schema=${patternOf(pattern)}`),
    ...scope.tables.map((parts) => `--exclude-table-and-children=${parts.map(patternOf).join('.')}`),
  ];
  const env = { PGPASSWORD: password, PGOPTIONS: '-c standard_conforming_strings=on' };
  return dump('the source', bindir, args, env, connections.signal);
}

/** Throws SQL_FAILED. */
export function dumpMain(bindir: string, connections: Connections): Promise<Entry[]> {
  const { socketDir: host, port, superuser: user, database: dbname } = connections.servers.main!;
  const target = connectionString({
    host,
    port: String(port),
    user,
    dbname,
    application_name: MAIN_SESSIONS,
  });
  return dump(
    'main',
    bindir,
    [`--dbname=${target}`],
    { PGOPTIONS: sessionOptions(AT_MAIN) },
    connections.signal,
  );
}

async function dump(
  side: Side,
  bindir: string,
  args: readonly string[],
  variables: NodeJS.ProcessEnv,
  signal: AbortSignal,
): Promise<Entry[]> {
  const env = { ...serverEnvironment(), ...variables };
  const options = { env, signal, encoding: 'buffer', maxBuffer: constants.MAX_LENGTH } as const;
  const { stdout } = await promisify(execFile)(
    path.join(bindir, 'pg_dump'),
    [...OPTIONS, ...args],
    options,
  ).catch((cause: unknown) => {
    const firstLine = (cause as { stderr?: Buffer }).stderr?.toString().trim().split('\n')[0];
    const isLasting = /invalid byte sequence|has no equivalent in encoding/.test(firstLine ?? '');
    throw new DbError('SQL_FAILED', `${side}: ${firstLine || errorMessage(cause)}`, {
      cause,
      details: { side, isLasting },
      ...(isLasting && {
        hint: 'A name, default or comment there is not valid UTF-8. Change it, or exclude its table.',
      }),
    });
  });
  const isOfDatabase = ({ kind, name }: Entry): boolean =>
    NO_OBJECTS.includes(kind) || (['ACL', 'COMMENT'].includes(kind) && name.startsWith('DATABASE '));
  return (await readArchive(stdout)).filter((entry) => !isOfDatabase(entry));
}
