/** The checks of a restart's new options, made while a mistake in them still leaves the server running. */
import { existsSync, realpathSync } from 'node:fs';
import { computeDirs } from '../../compute/dirs.js';
import { postgresOf, type PgInstall } from '../../compute/postgres/install.js';
import { AT_LEAST_ONE } from '../../compute/run/start-settings.js';
import { checkServerSettings } from '../../compute/settings/check.js';
import { refusalOf } from '../../compute/settings/refusal.js';
import { DbError, isDbError } from '../../engine/errors.js';
import { Cluster } from '../directory/cluster.js';
import { assertUnassigned } from '../directory/cluster-ports.js';
import { computePid } from '../directory/running.js';
import { assertPortFree } from '../ports.js';
import { lastStartOf, type LastStart } from './last-start.js';
import type { StartOptions } from './start.js';

const UNCHANGED = 'The server was not stopped.';

/** Throws CLUSTER_MISSING, CLUSTER_PORT_IN_USE, COMPUTE_PG_START. */
export function checkRestart(
  root: string,
  { port, settings }: Pick<StartOptions, 'port' | 'settings'>,
): Promise<void> {
  return Cluster.use(root, async ({ layout, manifest: { computes, volume } }) => {
    const [compute] = computes;
    // Otherwise there is nothing to lose, and the start makes these checks itself.
    if (!compute || computePid(layout, compute.name) === null) return;
    if (port !== undefined && port !== compute.port) {
      await assertPortFree(port, `${UNCHANGED} Choose another port.`);
      assertUnassigned(layout.root, port);
    }
    if (settings === undefined || Object.keys(settings).length === 0) return;
    const install = await postgresOf(volume);
    const { current } = computeDirs(compute.dir, volume.socketDir, compute.name);
    const zero = AT_LEAST_ONE.find((name) => Number(settings[name]) === 0);
    const reason =
      (await refusalOf(install, settings)) ??
      (zero ? `"${zero}" is 0, and one is needed to ship the WAL` : null) ??
      (await failureOfTrial(install, current, lastStartOf(layout, compute.name), settings));
    if (reason !== null)
      throw new DbError('COMPUTE_PG_START', `PostgreSQL cannot start with these options: ${reason}`, {
        reaction: 'usage',
        hint: UNCHANGED,
      });
  });
}

/** Finds missing libraries and certificates, and values that contradict each other. */
async function failureOfTrial(
  install: PgInstall,
  current: string,
  { settings = {}, startOptions = {} }: LastStart,
  options: Readonly<Record<string, string>>,
): Promise<string | null> {
  if (!existsSync(current)) return null;
  const failureWith = (given: Readonly<Record<string, string>>): Promise<string | null> =>
    checkServerSettings(install, realpathSync(current), given).then(
      () => null,
      (err: unknown) => {
        if (isDbError(err) && ['COMPUTE_BAD_SETTINGS', 'COMPUTE_CUSTOM_RMGR'].includes(err.code))
          return err.message;
        throw err;
      },
    );
  const kept = Object.fromEntries(Object.entries(settings).filter(([name]) => !(name in startOptions)));
  const failure = await failureWith({ ...kept, ...options });
  // A start does without the settings in the files that would make it fail.
  return failure !== null && (await failureWith(kept)) === null ? failure : null;
}
