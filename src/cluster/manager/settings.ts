/**
 * The operations of a ClusterManager on PostgreSQL's settings. They work through an SQL session, so they can
 * also be used without a cluster directory, on a server that `connection` names.
 */
import type { SettingsSession } from '../computes/settings-session.js';
import type { Setting, SettingChange } from '../computes/settings.js';
import type { ConnectionOptions } from '../../pgwire/client/options.js';
import { assertNotCancelled } from '../operation/operation.js';
import type { OperationOptions } from './operation.js';

export interface SettingsOptions extends Pick<OperationOptions, 'warn' | 'signal'> {
  /** The server and the role. Default: the cluster's server on this host, and its superuser. */
  readonly connection?: ConnectionOptions;
  /** The environment in which to look for PGHOST and libpq's other variables. Default: none. */
  readonly env?: NodeJS.ProcessEnv;
}

export interface ListSettingsOptions extends SettingsOptions {
  /** Only settings whose names contain this text. */
  readonly pattern?: string;
  /** Include the settings that are at their defaults. */
  readonly all?: boolean;
}

export interface SettingsList {
  readonly settings: Setting[];
  /** The commands that apply the settings that wait for a restart; null if none does. */
  readonly restartAdvice: string | null;
}

export interface SettingsChanged extends Pick<SettingsList, 'restartAdvice'> {
  readonly changed: string[];
  /** The changed settings that take effect only after a restart. */
  readonly restart: string[];
  /** The cluster is stopped, and its next start will make the change. */
  readonly isDeferred: boolean;
}

export class Settings {
  /** `root` is the directory of the cluster or branch, if there is one. */
  constructor(private readonly root: string | undefined) {}

  async list(options: ListSettingsOptions = {}): Promise<SettingsList> {
    const session = await this.session(options);
    const { listSettings } = await import('../computes/settings.js');
    const { restartAdvice } = await import('../computes/restart-advice.js');
    const which = { pattern: options.pattern, changedOnly: !options.all };
    const { settings, root } = await session.run(async (client) => ({
      settings: await listSettings(client, which),
      root: session.clusterOf(client),
    }));
    const isPending = settings.some(({ pendingRestart }) => pendingRestart);
    return { settings, restartAdvice: isPending ? await restartAdvice(root) : null };
  }

  /** Returns the settings in the order of `names`. Throws USAGE_SETTING. */
  async get(names: readonly string[], options: SettingsOptions = {}): Promise<Setting[]> {
    const session = await this.session(options);
    const { getSettings } = await import('../computes/settings.js');
    return session.run((client) => getSettings(client, names));
  }

  /**
   * Runs ALTER SYSTEM on the primary, and reloads it and the replicas. If PostgreSQL refuses a change, the
   * earlier ones stay. Throws USAGE_SETTING, USAGE_ROLE, SQL_FAILED.
   */
  async set(changes: readonly SettingChange[], options: SettingsOptions = {}): Promise<SettingsChanged> {
    const session = await this.session(options);
    const { warn = () => undefined } = options;
    const { OUR_SESSION_SETTINGS } = await import('../../postgres/session-settings.js');
    const { recordSettings } = await import('../branches/settings.js');
    const { reloadReplicas } = await import('../computes/reload.js');
    const { restartAdvice } = await import('../computes/restart-advice.js');
    const { assertPrimary, changeSettings } = await import('../computes/settings.js');
    const { restart, unchecked, lsn, root } = await session.run(async (client) => {
      const ours = session.clusterOf(client);
      await assertPrimary(client, ours);
      return { ...(await changeSettings(client, changes)), root: ours };
    }, OUR_SESSION_SETTINGS);
    if (root !== null) {
      await recordSettings(root, changes);
      await reloadReplicas(root, lsn, warn);
    }
    if (unchecked.length > 0)
      warn(`note: no loaded library defines ${unchecked.join(', ')}: set without a check`);
    if (changes.some(({ name, value }) => name === 'wal_level' && value?.toLowerCase() === 'logical'))
      warn(
        'note: with wal_level=logical an UPDATE logs the whole new row: several times as much WAL for wide rows',
      );
    return {
      changed: changes.map(({ name }) => name),
      restart,
      restartAdvice: restart.length > 0 ? await restartAdvice(root) : null,
      isDeferred: false,
    };
  }

  /** Undoes set(). It also works on a stopped cluster, because a bad setting may keep that from starting. */
  async reset(names: readonly string[], options: SettingsOptions = {}): Promise<SettingsChanged> {
    const changes = names.map((name) => ({ name, value: null }));
    const stopped = await (await this.session(options)).stoppedCluster();
    if (stopped === null) return this.set(changes, options);
    await (await import('../computes/settings.js')).resetAtNextStart(stopped, names);
    await (await import('../branches/settings.js')).recordSettings(stopped, changes);
    return { changed: [...names], restart: [], restartAdvice: null, isDeferred: true };
  }

  private async session(options: SettingsOptions): Promise<SettingsSession> {
    assertNotCancelled(options.signal);
    const { connection = {}, env = {}, warn = () => undefined } = options;
    const { SettingsSession } = await import('../computes/settings-session.js');
    return new SettingsSession(this.root, connection, env, warn);
  }
}
