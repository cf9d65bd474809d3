/** Connection flags for the commands that are clients of PostgreSQL, and functions that connect with them. */
import { Flags } from '@oclif/core';
import type pg from 'pg';
import { resolveConnection, type ConnectionOptions } from '../../pgwire/client/options.js';
import { isDbError } from '../../base/errors.js';
import { defaultServer } from '../../cluster/default-server.js';
import { branchFlag } from '../command.js';
import { promptPassword } from '../../terminal/progress.js';
import { connect } from '../../pgwire/client/connect.js';

/** Connection flags that all client commands share, as in PostgreSQL's programs. */
export const clientFlags = {
  ...branchFlag,
  host: Flags.string({
    char: 'h',
    description: 'database server host or socket directory',
    helpValue: 'HOSTNAME',
  }),
  port: Flags.integer({
    char: 'p',
    description: 'database server port',
    helpValue: 'PORT',
    min: 1,
    max: 65535,
  }),
  username: Flags.string({ char: 'U', description: 'user name to connect as', helpValue: 'USERNAME' }),
  'no-password': Flags.boolean({ char: 'w', description: 'never prompt for password' }),
  password: Flags.boolean({ char: 'W', description: 'force password prompt' }),
};

export interface ClientFlagValues {
  /** The cluster to connect to when no server is named; default: AURORA_HOME. */
  pgdata?: string | undefined;
  host?: string | undefined;
  port?: number | undefined;
  username?: string | undefined;
  'no-password': boolean;
  password: boolean;
}

/** Returns the server, role and password prompt that the flags ask for. */
export function connectionOptions(flags: ClientFlagValues): ConnectionOptions {
  return {
    host: flags.host,
    port: flags.port,
    user: flags.username,
    forcePassword: flags.password,
    neverPassword: flags['no-password'],
    askPassword: () => promptPassword('Password: '),
    warn: (message) => void process.stderr.write(`${message}\n`),
  };
}

/** Connects as the flags and the environment say. */
async function connectWith(
  flags: ClientFlagValues,
  dbname: string | undefined,
  applicationName: string,
): Promise<pg.Client> {
  const options = { ...connectionOptions(flags), dbname, applicationName };
  const server = defaultServer(flags.pgdata ?? process.env['AURORA_HOME']);
  return connect(resolveConnection(options, process.env, server), options);
}

/**
 * SQLSTATEs after which another database is worth a try: undefined_database,
 * object_not_in_prerequisite_state, insufficient_privilege, too_many_connections.
 */
const OTHER_DATABASE: ReadonlySet<string | undefined> = new Set(['3D000', '55000', '42501', '53300']);

/**
 * Connects to a database from which `subject` can be created or dropped: --maintenance-db, else postgres,
 * else template1, as connectMaintenanceDatabase of connect_utils.c does.
 */
export async function connectForDatabase(
  flags: ClientFlagValues & { 'maintenance-db'?: string | undefined },
  subject: string | undefined,
  applicationName: string,
): Promise<pg.Client> {
  const given = flags['maintenance-db'];
  if (given !== undefined) return connectWith(flags, given, applicationName);
  if (subject !== 'postgres')
    try {
      return await connectWith(flags, 'postgres', applicationName);
    } catch (err) {
      const refusal = isDbError(err, 'PSQL_CONNECT')
        ? (err.cause as { code?: string } | undefined)
        : undefined;
      if (!OTHER_DATABASE.has(refusal?.code)) throw err;
    }
  return connectWith(flags, 'template1', applicationName);
}

/** Quotes a name only where it needs quotes, as PostgreSQL's programs do. The server knows its key words. */
export async function quoteName(client: pg.Client, name: string): Promise<string> {
  const { rows } = await client.query<{ name: string }>('SELECT pg_catalog.quote_ident($1) AS name', [name]);
  return rows[0]!.name;
}
