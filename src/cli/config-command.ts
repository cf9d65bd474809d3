/** Base class and flags of the `aurora config` commands. */
import type pg from 'pg';
import {
  sessionOptions,
  OUR_SESSION_SETTINGS,
  SUPERUSER_SESSION_SETTINGS,
} from '../compute/postgres/session-settings.js';
import { inSomeDatabase, openDatabase, sqlstateOf } from '../compute/postgres/some-database.js';
import { errorMessage, isDbError } from '../engine/errors.js';
import { resolveConnection } from '../psql/connection/options.js';
import { clientFlags, connectWith } from './client-flags.js';
import { AuroraCommand, clusterFlag } from './command.js';
import { recordSettings } from '../cluster/branches/settings.js';
import { defaultServer } from '../cluster/default-server.js';
import {
  assertPrimary,
  changeSettings,
  isStopped,
  type ChangedSettings,
  type SettingChange,
} from '../cluster/computes/settings.js';
import { reloadReplicas } from '../cluster/computes/reload.js';
import { restartAdvice } from '../cluster/computes/restart-advice.js';

type Flags = Parameters<typeof connectWith>[0];

const PROGRAM = 'aurora config';
const INSUFFICIENT_PRIVILEGE = '42501';

/** -D and the connection flags. */
export const configFlags = { ...clusterFlag, ...clientFlags };

/** Returns the cluster of -D or AURORA_HOME, if the session is with its server. */
export function clusterOf(flags: { pgdata?: string | undefined }, { host, port }: pg.Client): string | null {
  const root = flags.pgdata ?? process.env['AURORA_HOME'];
  const ours = defaultServer(root);
  return root && ours?.host === host && ours.port === port ? root : null;
}

/** A command that works through a session with the primary, or on a stopped cluster. */
export abstract class ConfigCommand extends AuroraCommand {
  static override enableJsonFlag = true;

  /**
   * Runs `use` in a session with `settings`. If a default of the server, the role or the database is in its
   * way, it runs again in one that overrides all of these, so that such a default can be found and undone.
   */
  protected async inSession<T>(
    flags: Flags,
    use: (client: pg.Client) => Promise<T>,
    settings: readonly string[] = [],
  ): Promise<T> {
    try {
      return await withSettings(flags, use, settings);
    } catch (err) {
      if (!mayBeDueToDefaults(err)) throw err;
      const result = await withSettings(flags, use, SUPERUSER_SESSION_SETTINGS).catch((again: unknown) =>
        Promise.reject(sqlstateOf(again) === INSUFFICIENT_PRIVILEGE ? err : again),
      );
      if (settings.length === 0)
        this.printNotice(
          `note: settings whose source is "client" are overridden in this session, because of: ${errorMessage(err)}`,
        );
      return result;
    }
  }

  /** The cluster of -D or AURORA_HOME, if that is where `flags` lead, and it is stopped. */
  protected async stoppedCluster(flags: Flags): Promise<string | null> {
    const root = flags.pgdata ?? process.env['AURORA_HOME'];
    const ours = defaultServer(root);
    if (!root || !ours) return null;
    const { host, port, username: user } = flags;
    const meant = resolveConnection({ host, port, user, dbname: 'postgres' }, process.env, ours);
    return meant.host === ours.host && (await isStopped(root)) ? root : null;
  }

  /**
   * Changes settings on the primary; replicas of the cluster named by -D or AURORA_HOME, if it is that one,
   * take them as well.
   */
  protected async change(flags: Flags, changes: readonly SettingChange[]): Promise<{ restart: string[] }> {
    const change = async (client: pg.Client): Promise<ChangedSettings & { root: string | null }> => {
      const root = clusterOf(flags, client);
      await assertPrimary(client, root);
      return { ...(await changeSettings(client, changes)), root };
    };
    const { restart, unchecked, lsn, root } = await this.inSession(flags, change, OUR_SESSION_SETTINGS);
    if (root !== null) await recordSettings(root, changes);
    if (root !== null) await reloadReplicas(root, lsn, (line) => this.printNotice(line));
    if (unchecked.length > 0)
      this.printNotice(`note: no loaded library defines ${unchecked.join(', ')}: set without a check`);
    if (changes.some(({ name, value }) => name === 'wal_level' && value?.toLowerCase() === 'logical'))
      this.printNotice(
        'note: with wal_level=logical an UPDATE logs the whole new row: several times as much WAL for wide rows',
      );
    if (restart.length > 0)
      this.log(`a restart is needed for ${restart.join(', ')}: ${await restartAdvice(root)}`);
    return { restart };
  }
}

async function withSettings<T>(
  flags: Flags,
  use: (client: pg.Client) => Promise<T>,
  settings: readonly string[],
): Promise<T> {
  const lookUp = async (): Promise<string> => {
    const named = { host: flags.host, port: flags.port, user: flags.username };
    const ours = defaultServer(flags.pgdata ?? process.env['AURORA_HOME']);
    const { host, port, user } = resolveConnection(named, process.env, ours);
    return openDatabase({ host, port, user, application_name: PROGRAM });
  };
  const options = sessionOptions(settings);
  const client = await inSomeDatabase((database) => connectWith(flags, database, PROGRAM, options), lookUp);
  client.on('error', () => undefined); // the statement that it breaks throws
  try {
    return await use(client);
  } finally {
    await client.end();
  }
}

/**
 * A login can fail in any way, by a trigger; a statement by a timeout, another role, or an isolation level.
 */
function mayBeDueToDefaults(err: unknown): boolean {
  const state = sqlstateOf(err);
  // A timeout of an idle session ends it between two statements, which the driver reports without a code.
  if (state === null) return !isDbError(err);
  return isDbError(err, 'PSQL_CONNECT')
    ? !/^(28|08|53300|57P03)/.test(state)
    : /^(57|25|42501|0A)/.test(state);
}
