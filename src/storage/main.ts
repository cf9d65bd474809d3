/**
 * The storage node's process: one argument, its configuration file (see config.ts).
 *
 *   exit 0  clean shutdown, after SIGTERM or SIGINT
 *   exit 1  could not start: a used port, another process on the directory, an unreadable directory; one line on standard error
 *   exit 2  a wrong argument, configuration or secret file; one line on standard error
 *   exit 70 a broken invariant while running
 *
 * A node that a command has started is restarted after any exit other than 0 and 2, by its watchdog. A node kills
 * itself if its own directory or its cluster's is moved, replaced or deleted.
 *
 * It serves once it has sent {type: 'ready', pid, port} to its parent (when forked with an IPC channel) and
 * written the same to `readyFile`; a failed start is reported as {type: 'failed', code, message, hint}.
 */
import { existsSync, mkdirSync } from 'node:fs';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Logger } from 'pino';
import { DbError, errorMessage, isDbError } from '../base/errors.js';
import { withDirectoryNames } from '../base/held-paths.js';
import { replaceFileNow } from '../base/replace-file.js';
import { daemonLogger, logCrashes, LogOutput } from '../base/daemon/daemon-log.js';
import { exitWithoutWriting, HeldDirectory, holdOwnDirectory } from '../base/daemon/held-directory.js';
import { writeOwnPid, PID_FILE_VARIABLE } from '../base/daemon/pid-file.js';
import { mayBegin, sendToParent } from '../base/daemon/spare.js';
import { loadStorageConfig, unknownStorageSettings } from './config.js';
import { LOG_DIRECTORY, NODE_PID_FILE, WAL_LINK } from './directories.js';
import { StorageNode } from './node/node.js';
import { isRestartOn } from '../base/daemon/restart-policy.js';
import { IDENTITY_FILE } from './identity.js';
import { CertificateRenewal } from './node/certificate-renewal.js';
import { ExpiryAlarm } from './node/expiry-alarm.js';
import { OwnCommands } from './node/own-commands.js';
import { countStart } from './node/restart-count.js';
import { outlastStoppingPrimaries } from './node/stopping-primaries.js';
import { deathsBefore, Watchdog, takeOver } from './node/watchdog.js';

/** Runs the node until it is stopped or fails; returns the exit status. */
export async function run(args: readonly string[]): Promise<number> {
  if (!(await mayBegin())) return 1;
  // Installed first: the parent may stop this process the moment it learns that the node is ready.
  const signal = new Promise<NodeJS.Signals>((resolve) => {
    for (const name of ['SIGTERM', 'SIGINT'] as const) process.once(name, resolve);
  });
  let isStopped = false;
  void signal.then(() => (isStopped = true));
  process.on('SIGHUP', () => undefined); // closing the terminal must not stop a node
  process.umask(0o077); // the volume's bytes are for this account only
  let node: StorageNode;
  let logger: Logger | undefined;
  let watchdog: Watchdog | undefined;
  const pidFile = process.env[PID_FILE_VARIABLE];
  const home = holdOwnDirectory();
  const leave = (loss: string): never => {
    logger?.fatal({ code: 'CLUSTER_MOVED' }, `${loss}: this node exits`);
    return exitWithoutWriting();
  };
  const checkPlace = (): void => {
    const loss = home?.loss;
    if (loss) leave(loss);
  };
  checkPlace();
  const commands = pidFile === undefined ? null : new OwnCommands(path.dirname(pidFile), checkPlace);
  const isRestart = pidFile !== undefined && deathsBefore() > 0;
  try {
    if (!isRestart) writeOwnPid();
    else if (!takeOver(pidFile)) return 0;
    if (args.length !== 1)
      throw new DbError('USAGE_ARGUMENTS', 'one argument expected: the configuration file');
    const config = loadStorageConfig(args[0]!);
    logger = daemonLogger('storage', config.logLevel, { node: config.nodeId }, new LogOutput(config.logFile));
    logCrashes(logger);
    const warn = logger.warn.bind(logger);
    home?.watchClosely(leave, warn);
    for (const name of unknownStorageSettings(config)) logger.warn(`unknown setting "${name}" has no effect`);
    // A start would recreate the directory, perhaps where a disk is no longer mounted.
    if (isRestart && !existsSync(path.join(config.dir, IDENTITY_FILE)))
      throw new DbError('USAGE_DIR', `the node is not restarted: its data in ${config.dir} is gone`, {
        hint: `Restore the directory and start the node, or run: aurora storage replace ${config.nodeId}`,
      });
    if (pidFile !== undefined && isRestartOn()) watchdog = new Watchdog(pidFile, logger, home);
    // Under systemd, a crash is detected by the file that a clean shutdown removes.
    const isAfterDeath = pidFile === undefined ? existsSync(path.join(config.dir, NODE_PID_FILE)) : isRestart;
    checkPlace();
    mkdirSync(config.dir, { recursive: true, mode: 0o700 });
    const own = new HeldDirectory(config.dir);
    own.watchClosely(leave, warn);
    node = await StorageNode.start({ ...config, dir: own.path }, logger, commands);
    // A node whose files are all deleted would otherwise acknowledge WAL that is on no disk.
    own.keepsOneOf([IDENTITY_FILE, LOG_DIRECTORY, WAL_LINK]);
    countStart(own.path, isAfterDeath, logger);
    watchdog?.serving();
    await notifyReady(config.readyFile, node.port);
  } catch (err) {
    logger?.fatal({ err }, `cannot start: ${errorMessage(err)}`);
    const message = errorMessage(err);
    const hint = isDbError(err) && err.hint ? withDirectoryNames(err.hint) : undefined;
    process.stderr.write(`storage node: ${message}${hint ? `. ${hint}` : ''}\n`);
    const code = isDbError(err) ? err.code : 'INTERNAL';
    if (!isRestart || isStopped || code.startsWith('USAGE_')) await watchdog?.dismiss();
    await sendToParent({ type: 'failed', code, message, hint });
    return code.startsWith('USAGE_') ? 2 : 1;
  }
  const alarm = commands && new ExpiryAlarm(commands, logger);
  const renewal = commands && new CertificateRenewal(commands, logger);
  const stopCommands = (): void => {
    renewal?.stop();
    alarm?.stop();
    commands?.stop();
  };
  try {
    logger.info(`stopping on ${await Promise.race([signal, node.failure]).finally(stopCommands)}`);
    checkPlace();
    await watchdog?.dismiss();
    await outlastStoppingPrimaries(() => node.volumes.computes);
    await node.stop();
    return 0;
  } catch (err) {
    logger.fatal({ err }, `storage node failed: ${errorMessage(err)}`);
    return 70;
  }
}

async function notifyReady(readyFile: string, port: number): Promise<void> {
  const ready = { type: 'ready', pid: process.pid, port };
  if (readyFile !== '') replaceFileNow(readyFile, `${JSON.stringify(ready)}\n`, { isDurable: false });
  await sendToParent(ready);
}

if (process.argv[1] && import.meta.url === pathToFileURL(process.argv[1]).href)
  void run(process.argv.slice(2)).then((status) => process.exit(status));
