/** The SQL session in which settings are read and changed. It must work even when a bad setting is in effect. */
import type pg from 'pg';
import { sessionOptions, SUPERUSER_SESSION_SETTINGS } from '../../postgres/session-settings.js';
import { inSomeDatabase, openDatabase, sqlstateOf } from '../../postgres/some-database.js';
import { errorMessage, isDbError } from '../../base/errors.js';
import { connect } from '../../pgwire/client/connect.js';
import { resolveConnection, type ConnectionOptions } from '../../pgwire/client/options.js';
import { defaultServer } from '../default-server.js';
import { runsHere } from './here.js';

const PROGRAM = 'aurora config';
const INSUFFICIENT_PRIVILEGE = '42501';

export class SettingsSession {
  /** The server is the one that `connection` or `env` names, or else that of the cluster in `root`. */
  constructor(
    private readonly root: string | undefined,
    private readonly connection: ConnectionOptions,
    private readonly env: NodeJS.ProcessEnv,
    private readonly warn: (line: string) => void,
  ) {}

  /**
   * Runs `use` in a session that begins with `settings`. If that fails because of a default of the server,
   * role or database, it runs again with those defaults overridden, so that the user can find and reset it.
   */
  async run<T>(use: (client: pg.Client) => Promise<T>, settings: readonly string[] = []): Promise<T> {
    try {
      return await this.attempt(use, settings);
    } catch (err) {
      if (!mayBeDueToDefaults(err)) throw err;
      const result = await this.attempt(use, SUPERUSER_SESSION_SETTINGS).catch((again: unknown) =>
        Promise.reject(sqlstateOf(again) === INSUFFICIENT_PRIVILEGE ? err : again),
      );
      if (settings.length === 0)
        this.warn(
          `note: settings whose source is "client" are overridden in this session, because of: ${errorMessage(err)}`,
        );
      return result;
    }
  }

  /** Returns the cluster's directory if `client` is connected to its server, and null for any other server. */
  clusterOf({ host, port }: pg.Client): string | null {
    const ours = defaultServer(this.root);
    return this.root && ours?.host === host && ours.port === port ? this.root : null;
  }

  /** Returns the cluster's directory if the session would be with its server, and that is stopped. */
  async stoppedCluster(): Promise<string | null> {
    const ours = defaultServer(this.root);
    if (!this.root || !ours) return null;
    const meant = resolveConnection({ ...this.connection, dbname: 'postgres' }, this.env, ours);
    return meant.host === ours.host && !runsHere(this.root) ? this.root : null;
  }

  private async attempt<T>(use: (client: pg.Client) => Promise<T>, settings: readonly string[]): Promise<T> {
    const resolve = (options: ConnectionOptions) =>
      resolveConnection(options, this.env, defaultServer(this.root));
    const common = { ...this.connection, applicationName: PROGRAM, sessionOptions: sessionOptions(settings) };
    const client = await inSomeDatabase(
      async (dbname) => {
        const options = { ...common, dbname };
        return connect(resolve(options), options);
      },
      async () => {
        const { host, port, user } = resolve(this.connection);
        return openDatabase({ host, port, user, application_name: PROGRAM });
      },
    );
    client.on('error', () => undefined); // the statement in progress throws the same error
    try {
      return await use(client);
    } finally {
      await client.end();
    }
  }
}

/**
 * Whether a default setting may have caused an error. A login trigger can make a login fail with any error. A
 * statement can fail because of a default timeout, role or isolation level.
 */
function mayBeDueToDefaults(err: unknown): boolean {
  const state = sqlstateOf(err);
  // idle_session_timeout ends a session between two statements, and the driver reports that without a code.
  if (state === null) return !isDbError(err);
  return isDbError(err, 'PSQL_CONNECT')
    ? !/^(28|08|53300|57P03)/.test(state)
    : /^(57|25|42501|0A)/.test(state);
}
