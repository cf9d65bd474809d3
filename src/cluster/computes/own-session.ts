/** Sessions that commands open as the cluster's superuser, over the unix socket. */
import {
  sessionOptions,
  SUPERUSER_SESSION_SETTINGS,
  WITH_USERS_NAMES,
} from '../../postgres/session-settings.js';
import { inSomeDatabase, openDatabase } from '../../postgres/some-database.js';
import { connect } from '../../pgwire/client/connect.js';
import { resolveConnection, type DefaultServer } from '../../pgwire/client/options.js';
import { takeOver, Wire } from '../../pgwire/client/wire.js';
import { sql } from './wire-sql.js';

/** Values must have the same text form on both sides of a copy. */
const SETTINGS = [
  'xmloption=content',
  'client_min_messages=error',
  'row_security=off',
  // In a point-in-time compute, only prepared transactions hold locks for long, and they never release them.
  'lock_timeout=10s',
];

/** A user's script gets the settings that it would get in psql, except those that limit it or change its role. */
const SCRIPT_SETTINGS = SUPERUSER_SESSION_SETTINGS.filter((setting) =>
  /^(?:\w+_timeout|temp_file_limit|post_auth_delay|default_transaction_read_only|role)=/.test(setting),
);

export interface OwnSessionOptions {
  readonly applicationName?: string;
  /**
   * Keeps the user's search path, for resolving the user's names. A database's owner can set that path and put
   * functions and operators into it, so our own statements must then qualify theirs. Default: pg_catalog only.
   */
  readonly hasUsersPath?: boolean;
  /** The session runs the user's statements, and none of ours. */
  readonly isForScript?: boolean;
}

/** Throws PSQL_CONNECT. */
export async function ownSession(
  { host, port, user }: DefaultServer,
  dbname: string,
  { applicationName = 'aurora branch', hasUsersPath = false, isForScript = false }: OwnSessionOptions = {},
): Promise<Wire> {
  const overrides = hasUsersPath ? WITH_USERS_NAMES : SUPERUSER_SESSION_SETTINGS;
  const options = {
    host,
    port,
    user,
    dbname,
    applicationName,
    sessionOptions: sessionOptions(isForScript ? SCRIPT_SETTINGS : [...overrides, ...SETTINGS]),
    clientEncoding: 'UTF8',
  };
  const wires: Wire[] = [];
  const target = { ...resolveConnection({ ...options, dbname: undefined }, {}, null), database: dbname };
  const client = await connect(target, {
    ...options,
    neverPassword: true,
    onClient: (attempt) => wires.push(Wire.attach(attempt)),
  });
  const wire = wires.find((one) => one.client === client)!;
  takeOver(wire);
  // Event triggers were disabled only to skip login triggers.
  if (!isForScript) await sql(wire, 'set event_triggers = on');
  return wire;
}

/** Runs `work` in a session of its own. A null `database` means any that accepts connections. */
export async function inSession<T>(
  server: DefaultServer,
  database: string | null,
  work: (wire: Wire) => Promise<T>,
): Promise<T> {
  const open = (name: string): Promise<Wire> => ownSession(server, name);
  const wire = await (database === null ? inSomeDatabase(open, () => openDatabase(server)) : open(database));
  try {
    return await work(wire);
  } finally {
    await wire.close();
  }
}
