/**
 * A branch's own settings. PostgreSQL's settings are in the volume, and so are replaced with the data. Those
 * that `aurora config` has changed in a branch are also in its registry entry, and are set again in each new
 * volume.
 */
import type pg from 'pg';
import { sessionOptions, SUPERUSER_SESSION_SETTINGS } from '../../postgres/session-settings.js';
import { inSomeDatabase, openDatabase } from '../../postgres/some-database.js';
import { errorMessage, isDbError } from '../../base/errors.js';
import { connect } from '../../pgwire/client/connect.js';
import { resolveConnection, type DefaultServer } from '../../pgwire/client/options.js';
import { changeSettings, type SettingChange } from '../computes/settings.js';
import { Cluster } from '../records/cluster.js';
import type { Operation } from '../operation/operation.js';
import { homeOf } from './registry/branch-directory.js';
import { changeBranch } from './registry/hosts.js';
import { withPrivateServer } from './private-server.js';
import type { Branch } from './registry/registry.js';

/**
 * Notes changes that were made in the branch of the directory `root`. Does nothing for main. Throws
 * DOCUMENT_*.
 */
export async function recordSettings(root: string, changes: readonly SettingChange[]): Promise<void> {
  const { isBranch, volumeId } = Cluster.use(root, ({ manifest }) => manifest.volume);
  const changed = Object.fromEntries(changes.map(({ name, value }) => [name.toLowerCase(), value]));
  if (isBranch)
    await changeBranch(homeOf(root), volumeId, (now) => ({ settings: { ...now.settings, ...changed } }));
}

/**
 * Stores settings in the stopped branch of `root`. Its primary runs for this where no client reaches it,
 * so that the first client finds all of them in effect. A setting that PostgreSQL refuses is a warning.
 * Throws as startCompute.
 */
export async function applySettings(
  { root, timeoutMs, progress }: Operation,
  settings: Branch['settings'],
): Promise<void> {
  const changes = Object.entries(settings ?? {}).map(([name, value]) => ({ name, value }));
  if (changes.length === 0) return;
  await withPrivateServer({ root, timeoutMs }, (server) =>
    withSettingsClient(server, async (client) => {
      for (const change of changes)
        await changeSettings(client, [change]).catch((err: unknown) => {
          if (!isDbError(err, 'USAGE_SETTING') && !isDbError(err, 'SQL_FAILED')) throw err;
          progress(`warning: the branch loses its setting "${change.name}": ${errorMessage(err)}`);
        });
    }),
  );
}

/** Runs `work` in a session for changeSettings(). */
export async function withSettingsClient<T>(
  server: DefaultServer,
  work: (client: pg.Client) => Promise<T>,
): Promise<T> {
  const options = {
    ...server,
    applicationName: 'aurora config',
    sessionOptions: sessionOptions(SUPERUSER_SESSION_SETTINGS),
    neverPassword: true,
  };
  const client = await inSomeDatabase(
    (database) => connect({ ...resolveConnection(options, {}, null), database }, options),
    () => openDatabase(server),
  );
  try {
    return await work(client);
  } finally {
    await client.end();
  }
}
