/** The checks of a restart, made while whatever they find still leaves the server running. */
import { existsSync, realpathSync } from 'node:fs';
import path from 'node:path';
import { computeDirs } from '../../compute/dirs.js';
import { assertPageinAvailable } from '../../compute/pagein/build.js';
import { postgresOf, type PgInstall } from '../../postgres/install.js';
import { AT_LEAST_ONE } from '../../compute/run/start-settings.js';
import { lastInstall } from '../../compute/run/tried-postgres.js';
import { checkServerSettings } from '../../compute/settings/check.js';
import { refusalOf } from '../../compute/settings/refusal.js';
import { DbError, isDbError, reworded } from '../../base/errors.js';
import { isRestartOn } from '../../base/daemon/restart-policy.js';
import { loadStorageConfig, poolOverrides } from '../../storage/config.js';
import { assertSameProtocol } from '../connections/node-clients.js';
import { Cluster } from '../records/cluster.js';
import { assertUnassigned } from '../records/cluster-ports.js';
import { secretOf } from '../files/file-trouble.js';
import type { ClusterLayout } from '../directory/layout.js';
import type { Manifest } from '../records/manifest.js';
import { assertOwner } from '../directory/owner.js';
import { computeDaemonName, computePid, storageDaemonName } from '../directory/running.js';
import { assertPortFree } from '../ports.js';
import { lastStartOf, type LastStart } from './last-start.js';
import { assertNodeDirectory, type StartOptions } from './start.js';
import { namedPrograms, unwritableForStart } from './start-needs.js';

export const UNCHANGED = 'The server was not stopped.';

/** Throws CLUSTER_MISSING, CLUSTER_PORT_IN_USE, COMPUTE_PG_START, and as checkNeeds(). */
export function checkRestart(
  root: string,
  { port, settings, pgBindir }: Pick<StartOptions, 'port' | 'settings' | 'pgBindir'>,
): Promise<void> {
  return Cluster.use(root, async ({ layout, manifest }) => {
    const { computes, volume } = manifest;
    const [compute] = computes;
    assertOwner(layout);
    // Otherwise there is nothing to lose, and the start makes these checks itself.
    if (!compute || computePid(layout, compute.name) === null) return;
    const install = await checkNeeds(layout, manifest, pgBindir).catch((err: unknown) => {
      if (!isDbError(err)) throw err;
      throw reworded(err, err.message, { hint: `${UNCHANGED} ${err.hint ?? ''}`.trimEnd() });
    });
    if (port !== undefined && port !== compute.port) {
      await assertPortFree(port, `${UNCHANGED} Choose another port.`);
      assertUnassigned(layout.root, port);
    }
    if (settings === undefined || Object.keys(settings).length === 0) return;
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

/**
 * Checks what every start needs, and returns the programs that it will use. Throws USAGE_SECRET, USAGE_CONFIG,
 * CLUSTER_DENIED, CLUSTER_NODE_MISSING, and as findPostgres() and usablePagein().
 */
async function checkNeeds(
  layout: ClusterLayout,
  manifest: Manifest,
  pgBindir: string | undefined,
): Promise<PgInstall> {
  const { volume, storageNodes } = manifest;
  secretOf(layout);
  // The restart of a branch leaves the storage nodes running.
  if (volume.isBranch) await assertSameProtocol(layout.root);
  const unwritable = unwritableForStart(layout, manifest);
  if (unwritable) throw unwritable;
  const missing = storageNodes.filter(({ dir }) => dir !== '' && !existsSync(dir));
  if (missing.length > volume.copies - volume.writeQuorum) assertNodeDirectory(missing[0]!);
  await checkVariables(layout, manifest);
  isRestartOn();
  poolOverrides();
  const install = await (pgBindir === undefined
    ? (lastInstall(volume) ?? postgresOf(volume))
    : namedPrograms(volume, pgBindir));
  await assertPageinAvailable(install.bindir);
  return install;
}

/** Reads the settings of the last start as the daemons would, with this shell's variables. Throws USAGE_CONFIG. */
async function checkVariables({ run }: ClusterLayout, { computes, storageNodes }: Manifest): Promise<void> {
  const filesOf = (names: string[]): string[] =>
    names.map((name) => path.join(run, `${name}.json`)).filter((file) => existsSync(file));
  if (process.env['AURORA_STORAGE_SETTINGS'])
    filesOf(storageNodes.map(({ id }) => storageDaemonName(id))).forEach((file) => loadStorageConfig(file));
  if (!process.env['AURORA_COMPUTE_SETTINGS']) return;
  const { loadComputeConfig } = await import('../../compute/config.js');
  filesOf(computes.map(({ name }) => computeDaemonName(name))).forEach((file) => loadComputeConfig(file));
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
