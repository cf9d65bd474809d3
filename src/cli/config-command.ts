/** Base class and flags of the `aurora config` commands. */
import type pg from 'pg';
import {
  sessionOptions,
  OUR_SESSION_SETTINGS,
  SUPERUSER_SESSION_SETTINGS as WITHOUT_LIBRARIES,
} from '../compute/postgres/session-settings.js';
import { isDbError } from '../engine/errors.js';
import { resolveConnection } from '../psql/connection/options.js';
import { clientFlags, connectWith } from './client-flags.js';
import { AuroraCommand, clusterFlag } from './command.js';
import { noteSettings } from '../cluster/branches/settings.js';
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

/** -D and the connection flags. */
export const configFlags = { ...clusterFlag, ...clientFlags };

/** Gives the cluster of -D or AURORA_HOME, if the session is with its server. */
export function clusterOf(flags: { pgdata?: string | undefined }, { host, port }: pg.Client): string | null {
  const root = flags.pgdata ?? process.env['AURORA_HOME'];
  const ours = defaultServer(root);
  return root && ours?.host === host && ours.port === port ? root : null;
}

/** A command that works through a session with the primary, or on a stopped cluster. */
export abstract class ConfigCommand extends AuroraCommand {
  static override enableJsonFlag = true;

  protected async inSession<T>(
    flags: Parameters<typeof connectWith>[0],
    use: (client: pg.Client) => Promise<T>,
    options?: string,
  ): Promise<T> {
    const client = await connectWith(flags, 'postgres', 'aurora config', options);
    try {
      return await use(client);
    } finally {
      await client.end();
    }
  }

  /** The cluster of -D or AURORA_HOME, if that is where `flags` lead, and it is stopped. */
  protected async stoppedCluster(flags: Parameters<typeof connectWith>[0]): Promise<string | null> {
    const root = flags.pgdata ?? process.env['AURORA_HOME'];
    const ours = defaultServer(root);
    if (!root || !ours) return null;
    const { host, port, username: user } = flags;
    const meant = resolveConnection({ host, port, user, dbname: 'postgres' }, process.env, ours);
    return meant.host === ours.host && (await isStopped(root)) ? root : null;
  }

  /**
   * Changes settings on the primary; replicas of the cluster named
   * by -D or AURORA_HOME, if it is that one, take them as well.
   */
  protected async change(
    flags: Parameters<typeof connectWith>[0],
    changes: readonly SettingChange[],
  ): Promise<{ restart: string[] }> {
    const change = async (client: pg.Client): Promise<ChangedSettings & { root: string | null }> => {
      const root = clusterOf(flags, client);
      await assertPrimary(client, root);
      return { ...(await changeSettings(client, changes)), root };
    };
    // Our own session settings override the cluster's, so a setting that blocks all other sessions can be undone.
    const changed = (settings: readonly string[]): ReturnType<typeof change> =>
      this.inSession(flags, change, sessionOptions(settings));
    const { restart, unchecked, lsn, root } = await changed(OUR_SESSION_SETTINGS).catch((err: unknown) => {
      if (!isLibraryMissing(err)) throw err;
      return changed(WITHOUT_LIBRARIES);
    });
    if (root !== null) await noteSettings(root, changes);
    if (root !== null) await reloadReplicas(root, lsn, (line) => this.note(line));
    if (unchecked.length > 0)
      this.note(`note: no loaded library defines ${unchecked.join(', ')}: set without a check`);
    if (changes.some(({ name, value }) => name === 'wal_level' && value?.toLowerCase() === 'logical'))
      this.note(
        'note: with wal_level=logical an UPDATE logs the whole new row: several times as much log for wide rows',
      );
    if (restart.length > 0)
      this.log(`a restart is needed for ${restart.join(', ')}: ${await restartAdvice(root)}`);
    return { restart };
  }
}

/** No session can begin: session_preload_libraries names a file that is not there (undefined_file). */
function isLibraryMissing(err: unknown): boolean {
  return isDbError(err, 'PSQL_CONNECT') && (err.cause as { code?: string } | undefined)?.code === '58P01';
}
