/**
 * Entry point of the compute daemon: main.js CONFIG.json. Logs JSON lines to standard output. If there is an
 * IPC channel, it tells its parent that it is ready, or why it is not. SIGTERM and SIGINT request a fast
 * shutdown, SIGQUIT an immediate one, and SIGHUP a reload.
 *
 * Exit status: 0 stopped or asleep, 1 could not start or continue, 3 fenced by another writer. The daemon kills itself
 * if the directory of its cluster or branch is moved, replaced or deleted.
 */
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import { DbError, errorMessage } from '../base/errors.js';
import { daemonLogger, logCrashes, LogOutput } from '../base/daemon/daemon-log.js';
import { writeOwnPid } from '../base/daemon/pid-file.js';
import { mayBegin, sendToParent } from '../base/daemon/spare.js';
import { cleanOwnEnvironment } from '../base/daemon/environment.js';
import { exitWithoutWriting, holdOwnDirectory } from '../base/daemon/held-directory.js';
import { recordUnwanted } from '../base/daemon/wanted-file.js';
import { loadComputeConfig, unknownComputeSettings, type ComputeConfig } from './config.js';
import type { ComputeDaemon } from './daemon.js';
import { endRemovals } from './dirs.js';
import type { PointInTimeDaemon } from './point-in-time-daemon.js';
import { endPostgresNow } from '../postgres/former.js';
import { Activator } from './sleep/activator.js';

const EXIT_FAILED = 1;
const EXIT_FENCED = 3;

/** Runs until it is stopped, and returns the exit status. */
export async function run(args: readonly string[]): Promise<number> {
  process.umask(0o022); // PostgreSQL's account must read some of our files; no other account may write them
  cleanOwnEnvironment();
  if (!(await mayBegin(() => import('./daemon.js')))) return EXIT_FAILED;
  const home = holdOwnDirectory();
  const log = daemonLogger('compute', process.env['AURORA_LOG_LEVEL'] ?? 'info', {}, new LogOutput());
  logCrashes(log);
  const activator = new Activator(log, home);
  let daemon: ComputeDaemon | PointInTimeDaemon | undefined;
  const checkPlace = (): void => {
    const loss = home?.loss;
    if (!loss) return;
    log.fatal({ code: 'CLUSTER_MOVED' }, `${loss}: this compute exits`);
    endPostgresNow(daemon?.status().postgresPid ?? null);
    exitWithoutWriting();
  };
  home?.watch(checkPlace);
  const [configFile = ''] = args;
  // The order may have come from another host, or by a signal, so no command has recorded it here.
  const stayDown = (): void => recordUnwanted(path.dirname(configFile), path.basename(configFile, '.json'));
  try {
    checkPlace();
    writeOwnPid();
    const config = activator.resumed(loadComputeConfig(configFile));
    log.level = config.logLevel;
    for (const name of unknownComputeSettings(config)) log.warn(`unknown setting "${name}" has no effect`);
    const start = async (config: ComputeConfig): Promise<ComputeDaemon | PointInTimeDaemon> =>
      config.past === null
        ? (await import('./daemon.js')).ComputeDaemon.create(config, log, activator, checkPlace)
        : (await import('./point-in-time-daemon.js')).PointInTimeDaemon.create(
            config,
            config.past,
            configFile,
            log,
          );
    daemon = await start(config);
    const stop = (mode: 'fast' | 'immediate') => (): void => {
      checkPlace();
      daemon!.stop(mode);
    };
    for (const name of ['SIGTERM', 'SIGINT'] as const) process.on(name, stop('fast'));
    process.on('SIGQUIT', stop('immediate'));
    process.on('SIGHUP', () => {
      daemon!.reload().catch((err: unknown) => log.error({ err: errorMessage(err) }, 'reload failed'));
    });
    if (config.past?.session) endWithStarter(daemon);
    const onReady = (): void =>
      void sendToParent({ type: 'ready', pid: process.pid, past: daemon!.status().past });
    for (let next = await daemon.serve(onReady); next; next = await daemon.serve(onReady))
      daemon = await start(next);
    checkPlace();
    const isAsleep = daemon.status().state === 'asleep';
    if (!isAsleep) stayDown();
    await endRemovals();
    log.info(isAsleep ? 'asleep' : 'stopped');
    await (isAsleep ? activator.leaveAsleep() : activator.leaveForGood(0));
    return 0;
  } catch (err) {
    checkPlace();
    const code = err instanceof DbError ? err.code : 'INTERNAL';
    log.fatal({ code, stack: err instanceof DbError ? undefined : (err as Error).stack }, errorMessage(err));
    if (code === 'EPOCH_FENCED') stayDown();
    await sendToParent({
      type: 'failed',
      code,
      message: errorMessage(err),
      hint: err instanceof DbError ? err.hint : undefined,
    });
    await endRemovals();
    // The next client may try again, but must not take the volume back from another writer.
    await (code === 'EPOCH_FENCED'
      ? activator.leaveForGood(EXIT_FENCED)
      : activator.leaveAsleep(errorMessage(err)));
    return code === 'EPOCH_FENCED' ? EXIT_FENCED : EXIT_FAILED;
  }
}

/** The channel to the parent closes when the parent exits, for whatever reason. */
function endWithStarter(daemon: Pick<PointInTimeDaemon, 'stop'>): void {
  process.once('disconnect', () => daemon.stop('immediate'));
  if (!process.connected) daemon.stop('immediate');
}

if (process.argv[1] && import.meta.url === pathToFileURL(process.argv[1]).href)
  void run(process.argv.slice(2)).then((status) => {
    if (process.connected) process.disconnect!();
    process.exit(status);
  });
