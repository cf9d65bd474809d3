/** The step of a start that launches PostgreSQL, with the page-in library preloaded. */
import { readFile } from 'node:fs/promises';
import { DbError, errorMessage } from '../../base/errors.js';
import { type RunDirs, activatorSocketPath, certificateCopyPath } from '../dirs.js';
import { settingValues } from '../files/named-files.js';
import { outboundEnvironment } from '../outbound.js';
import { pageinEnvironment, probePagein } from '../pagein/build.js';
import { createSweepCounter, type DiskCache } from '../pagein/disk-cache.js';
import { refuseCustomRmgrs } from '../postgres/custom-rmgr.js';
import { hasUsualWorkers, startWithOneWorker } from './io-workers.js';
import { PostgresProcess } from '../../postgres/process.js';
import { accessEnvironment, insteadOfRefused } from '../postgres/settings.js';
import { withoutEffect } from '../settings/without-effect.js';
import { untilStopped } from '../../base/time/waiting.js';
import type { RunContext } from './context.js';
import { markIfRestoring, unmarkAfterFill } from './restoring-marker.js';
import { withSettings } from './start-settings.js';
import { forgetTried } from './tried-postgres.js';
import { onDisk, type OnFailure } from './start-steps.js';
import { pageinOf } from './start-paging.js';

/**
 * Starts PostgreSQL with the page-in library, and returns once it accepts sessions. It is killed if the start
 * fails later. Throws COMPUTE_PG_START, COMPUTE_CUSTOM_RMGR, COMPUTE_STOPPED.
 */
export async function startPostgres(
  context: RunContext,
  dirs: RunDirs,
  wanted: Record<string, string>,
  onFailure: OnFailure,
  options: { walGate?: string; cache: DiskCache | null; stop: AbortSignal | undefined },
): Promise<PostgresProcess> {
  const { install, config } = context;
  const { walGate, cache, stop } = options;
  // Files need maps even if no block is ever evicted, or the next start could not adopt them.
  const sweeps = cache?.sweeps ?? (await onDisk(context, () => createSweepCounter(dirs.maps, install)));
  const paging = pageinEnvironment({
    ...pageinOf(context, dirs),
    dropsHints: !context.config.switches.keepFetched,
    gatewayKey: context.gatewayKey,
    superuser: config.superuser,
    ...(walGate === undefined ? {} : { walGate }),
    sweeps,
    keepCache: config.keepCache && !config.past,
    ...(config.past
      ? {}
      : {
          activatorSocket: activatorSocketPath(config.socketDir, config.name),
          certificate: certificateCopyPath(config.socketDir, config.name),
        }),
  });
  const env = {
    ...paging,
    ...accessEnvironment(config, dirs, install),
    ...outboundEnvironment(config, wanted['listen_addresses'] ?? ''),
    ...(config.isMasked && { AURORA_PAGEIN_MASKED: '1' }),
    ...(config.keepsPassword && { AURORA_PAGEIN_KEEPS_PASSWORD: '1' }),
  };
  const logFile = config.postgresLog ?? dirs.postgresLog;
  const values = await settingValues(dirs.data);
  const settings = { ...insteadOfRefused(values, context.log), ...wanted };
  const isSmallPrimary = (config.ofBranch || config.suspendAfterMs !== null) && walGate !== undefined;
  const where = "the compute's configuration";
  const given = Object.entries(config.settings).map(([name, value]) => [name, { value, where }] as const);
  context.warnings.set('given', withoutEffect(given, settings));
  const isRestoring = await untilStopped(markIfRestoring(context, dirs), stop);
  const postgres = await withSettings(context, dirs, settings, async (inUse) => {
    const server = { install, dataDir: dirs.data, settings: inUse };
    // The WAL of a point-in-time compute never reaches storage.
    if (!config.past) await untilStopped(refuseCustomRmgrs(server), stop);
    // The library opens a corrected copy in place of postgresql.conf, so that PostgreSQL names the file that a user can edit.
    const { config_file: fallback, ...others } = inUse;
    const withCopy = { ...env, ...(fallback !== undefined && { AURORA_PAGEIN_FALLBACK: fallback }) };
    const start = (): Promise<PostgresProcess> =>
      PostgresProcess.start({ ...server, settings: others, env: withCopy, logFile }, stop);
    if (!isSmallPrimary || !hasUsualWorkers(values, inUse)) return start();
    const onError = (err: unknown): void =>
      context.log.warn({ err: errorMessage(err) }, 'could not add I/O workers');
    return startWithOneWorker({ dataDir: dirs.data, given: inUse, pace: context.links.pace, onError }, start);
  }).catch(async (err: unknown) => {
    await forgetTried(config); // a part of it may be missing, which the next start fixes
    throw err;
  });
  onFailure(() => postgres.kill());
  if (isRestoring) unmarkAfterFill(context, dirs, postgres.exited);
  await assertPreloaded(context, postgres);
  return postgres;
}

/**
 * Without the library, absent blocks would read as zeros. It may not have been tested before this start, and
 * the dynamic linker only warns when it cannot preload a library. Throws CLUSTER_PAGEIN_UNUSABLE with the
 * linker's message, COMPUTE_PG_START.
 */
async function assertPreloaded(
  { config, install, pageinLibrary }: RunContext,
  { pid }: PostgresProcess,
): Promise<void> {
  if ((await readFile(`/proc/${pid}/maps`, 'latin1')).includes(pageinLibrary)) return;
  await forgetTried(config);
  await probePagein(pageinLibrary, install);
  throw new DbError('COMPUTE_PG_START', 'PostgreSQL runs without the page-in library', { reaction: 'retry' });
}
