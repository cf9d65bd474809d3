/** Runs pg_dump for the schema of the source, or of main. */
import { constants } from 'node:buffer';
import { execFile } from 'node:child_process';
import path from 'node:path';
import { promisify } from 'node:util';
import { DbError, errorMessage } from '../../../base/errors.js';
import { serverEnvironment } from '../../../base/daemon/environment.js';
import { connectionString } from '../../../pgwire/client/connection-string.js';
import { sessionOptions } from '../../../postgres/session-settings.js';
import { readArchive, type Entry } from './archive.js';
import type { Scope } from '../source/catalog.js';
import { AT_MAIN, MAIN_SESSIONS, type Connections } from '../sessions/connections.js';
import { lendToDump } from '../sessions/dump-session.js';
import { identifier, type Side } from '../sessions/session.js';
import { splitStorageSettings, withoutColumnVersions } from './storage-settings.js';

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

/** As of an exported snapshot, without the relations that have the quoted names in `skipped`. Throws SQL_FAILED. */
export function dumpSource(
  bindir: string,
  connections: Connections,
  scope: Scope,
  snapshot: string,
  skipped: readonly string[],
): Promise<Entry[]> {
  const args = [
    '--dbname=host=/proc/self/cwd port=1 user=aurora dbname=source',
    `--snapshot=${snapshot}`,
    ...skipped.map((name) => `--exclude-table=${name}`),
    ...scope.schemas.map((pattern) => `--exclude-schema=${patternOf(pattern)}`),
    ...scope.tables.map((parts) => `--exclude-table-and-children=${parts.map(patternOf).join('.')}`),
  ];
  return connections.during(async (inner) =>
    lendToDump(await inner.source(), (cwd) =>
      dump('the source', bindir, args, { cwd, signal: inner.signal }),
    ),
  );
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
  return dump('main', bindir, [`--dbname=${target}`], {
    variables: { PGOPTIONS: sessionOptions(AT_MAIN) },
    signal: connections.signal,
  });
}

async function dump(
  side: Side,
  bindir: string,
  args: readonly string[],
  { variables, cwd, signal }: { variables?: NodeJS.ProcessEnv; cwd?: string; signal: AbortSignal },
): Promise<Entry[]> {
  const env = { ...serverEnvironment(), ...variables };
  const options = { env, cwd, signal, encoding: 'buffer', maxBuffer: constants.MAX_LENGTH } as const;
  const { stdout } = await promisify(execFile)(
    path.join(bindir, 'pg_dump'),
    [...OPTIONS, ...args],
    options,
  ).catch((cause: unknown) => {
    const firstLine = (cause as { stderr?: Buffer }).stderr?.toString().trim().split('\n')[0];
    const isLasting = /invalid byte sequence|has no equivalent in encoding/.test(firstLine ?? '');
    const isInterrupted = /connection|lock timeout|snapshot|deadlock/.test(firstLine ?? '');
    throw new DbError('SQL_FAILED', `${side}: ${firstLine || errorMessage(cause)}`, {
      cause,
      details: { side, isLasting, isInterrupted },
      ...(isLasting && {
        hint: 'A name, default or comment there is not valid UTF-8. Change it, or exclude its table.',
      }),
    });
  });
  const isOfDatabase = ({ kind, name }: Entry): boolean =>
    NO_OBJECTS.includes(kind) || (['ACL', 'COMMENT'].includes(kind) && name.startsWith('DATABASE '));
  return (await readArchive(stdout))
    .filter((entry) => !isOfDatabase(entry))
    .map(withoutColumnVersions)
    .flatMap(splitStorageSettings);
}
