/**
 * Daemon processes: starting one and waiting until it is ready, signalling it, and waiting for it to exit.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import { openSync, closeSync } from 'node:fs';
import path from 'node:path';
import { createRequire } from 'node:module';
import { fileURLToPath, pathToFileURL } from 'node:url';
import type { PointInTimeStatus } from '../../compute/control/status.js';
import { makeSubdirectory, removeFile } from '../../base/absent-files.js';
import { packageRoot } from '../../base/package-root.js';
import { replaceFileNow } from '../../base/replace-file.js';
import { DbError, isDbError, type ErrorCode } from '../../base/errors.js';
import {
  gone,
  LOG_FILE_VARIABLE,
  PID_FILE_VARIABLE,
  SPARE_VARIABLE,
  watchdogFile,
  writePid,
} from '../../base/daemon/pid-file.js';
import { signalGroup, signalTo } from '../../base/daemon/signals.js';
import { serverEnvironment } from '../../base/daemon/environment.js';
import { DIRECTORY_VARIABLE } from '../../base/daemon/held-directory.js';
import { INSTALLATION_VARIABLE } from '../../base/daemon/installation.js';
import { recordUnwanted, recordWanted } from '../../base/daemon/wanted-file.js';
import { answerStarts, askService } from './service-link.js';
import { unwritableIn } from '../files/file-trouble.js';
import { clusterLayout, daemonLogFile, homeLayout, type ClusterLayout } from '../directory/layout.js';
import {
  computeDaemonName,
  pidFile,
  configFile,
  readPid,
  runningPid,
  runningProcess,
  watchdogProcess,
} from '../directory/running.js';
import { keepSpare, takeSpare } from './spare-process.js';

/**
 * Local daemons, pg_ctl style: each runs detached, its pid in run/NAME.pid, its output in
 * log/NAME.log. A daemon reports over the IPC channel that it is ready, or why it is not.
 */
export type DaemonKind = 'storage' | 'compute' | 'reader';

export interface StartedDaemon {
  readonly pid: number;
  readonly port?: number;
  /** The moment, for a point-in-time compute. */
  readonly past?: PointInTimeStatus | null;
}

export type DaemonMessage =
  | ({ type: 'ready' } & StartedDaemon)
  | { type: 'failed'; code: string; message: string; hint?: string };

export interface DaemonSpec {
  readonly kind: DaemonKind;
  /** Unique in the cluster: names its pid, config and log files. */
  readonly name: string;
  readonly runDir: string;
  readonly logFile: string;
  readonly config: Record<string, unknown>;
  /** The start is not recorded as wanted: it repeats one that is, or its command ends the daemon again. */
  readonly isUnrecorded?: boolean | undefined;
  /** Variables besides those of the process that spawns it. */
  readonly variables?: NodeJS.ProcessEnv;
  /** The daemon keeps its IPC channel open, and so notices when this process exits for any reason. */
  readonly isTied?: boolean;
  /** Closes the channel of a tied daemon, which then stops as if this process had ended. */
  readonly done?: AbortSignal;
  /** Called as soon as the process exists, so that the caller can do other work while the daemon starts. */
  readonly onSpawned?: (() => void) | undefined;
}

const KILLED_MS = 5000;

/**
 * Node.js options for each kind of daemon.
 *
 * A storage node under load allocates millions of short-lived objects, and keeps records until their batch is
 * written. If both fit in the young generation, ingest takes a tenth less time.
 *
 * A daemon's heap is small, and buffers count towards its limit, so load would trigger a full collection
 * every few megabytes. To prevent that, the limit has a minimum, and a node's may always grow fourfold, which
 * is the largest factor that V8 itself uses.
 *
 * A daemon that has just started compiles a lot of code. With V8's default of four threads for that, the daemons of one
 * machine would take most of its processors from their own main threads, for instance while they replay after a crash.
 */
export const NODE_FLAGS: Readonly<Record<DaemonKind, readonly string[]>> = {
  storage: [
    '--max-semi-space-size=32',
    '--initial-old-space-size=64',
    '--heap-growing-percent=300',
    '--v8-pool-size=1',
  ],
  compute: ['--initial-old-space-size=64', '--v8-pool-size=1'],
  reader: ['--max-semi-space-size=32', '--initial-old-space-size=64'],
};

/**
 * Settings for glibc's malloc in a storage node. By default it keeps freed blocks of up to 32 MiB in a heap
 * that can only shrink at its end. With these settings, large blocks are mapped individually and return to
 * the system when they are freed. RocksDB's 1 MiB blocks stay below the threshold: they are allocated
 * constantly, and faulting in their pages each time would cost a tenth of ingest's time.
 */
export const STORAGE_ENVIRONMENT: Readonly<Record<string, string>> = {
  MALLOC_ARENA_MAX: '2',
  MALLOC_MMAP_THRESHOLD_: '4194304',
  MALLOC_TRIM_THRESHOLD_: '67108864',
};

/**
 * Arguments for a daemon's entry point: compiled, or straight from the sources under a loader. A caller that
 * runs from the sources but has built them (npm test, npm run bench) sets AURORA_COMPILED_DAEMONS=1 and gets
 * the code that users run. AURORA_NODE_OPTIONS adds options of Node.js that NODE_OPTIONS does not take, such
 * as --cpu-prof.
 */
function entryPoint(kind: DaemonKind): string[] {
  const extra = [
    ...NODE_FLAGS[kind],
    ...(process.env['AURORA_NODE_OPTIONS'] ?? '').split(/\s+/).filter(Boolean),
  ];
  const self = fileURLToPath(import.meta.url);
  if (!self.endsWith('.ts') || process.env['AURORA_COMPILED_DAEMONS'] === '1')
    return [...extra, path.join(packageRoot(), 'bin', 'daemon.js'), kind];
  const loader = pathToFileURL(createRequire(self).resolve('tsx')).href;
  const main = kind === 'reader' ? 'cluster/point-in-time/reader-main.ts' : `${kind}/main.ts`;
  return [...extra, '--import', loader, path.join(packageRoot(), 'src', main)];
}

type Spawned = Pick<DaemonSpec, 'kind' | 'name' | 'runDir' | 'logFile' | 'variables'>;

function openLog(root: string, file: string): number {
  try {
    makeSubdirectory(path.dirname(file), 0o700);
    return openSync(file, 'a', 0o600);
  } catch (err) {
    const layout = clusterLayout(root);
    throw unwritableIn(layout, file, 0) ?? unwritableIn(layout, path.dirname(file), 0) ?? err;
  }
}

function spawnDaemon(spec: Spawned, config: string, isSpare = false): ChildProcess {
  const root = path.dirname(spec.runDir);
  const log = openLog(root, spec.logFile);
  try {
    return spawn(process.execPath, [...entryPoint(spec.kind), config], {
      detached: true,
      cwd: root,
      env: {
        ...(spec.kind === 'compute' ? {} : STORAGE_ENVIRONMENT),
        ...serverEnvironment(),
        ...spec.variables,
        [PID_FILE_VARIABLE]: pidFile(spec.runDir, spec.name),
        [LOG_FILE_VARIABLE]: spec.logFile,
        [DIRECTORY_VARIABLE]: root,
        [INSTALLATION_VARIABLE]: homeLayout(clusterLayout(root)).run,
        ...(isSpare && { [SPARE_VARIABLE]: '1' }),
      },
      stdio: ['ignore', log, log, 'ipc'],
    });
  } finally {
    closeSync(log);
  }
}

/** Spawns the process for the next startDaemon() of that name; see spare-process.ts. Returns as keepSpare(). */
export function spawnSpare(layout: ClusterLayout, name: string): () => void {
  const kind = name.startsWith(computeDaemonName('')) ? 'compute' : 'storage';
  const spec = { kind, name, runDir: layout.run, logFile: daemonLogFile(layout, name) } as const;
  const config = configFile(layout.run, name);
  return keepSpare(config, () => spawnDaemon(spec, config, true));
}

/** Runs `work`, which is going to start these daemons, while their processes load. */
export async function withSpares<T>(
  root: string,
  names: readonly string[],
  work: () => Promise<T>,
): Promise<T> {
  const drops: (() => void)[] = [];
  try {
    for (const name of names) drops.push(spawnSpare(clusterLayout(root), name));
    return await work();
  } finally {
    for (const drop of drops) drop();
  }
}

/**
 * Starts a daemon and waits until it reports that it is ready or, when `until` is 'spawned', until its
 * process exists. Throws CLUSTER_DAEMON_RUNNING, the daemon's error, CLUSTER_DAEMON_DIED if it ended without
 * one, and CLUSTER_TIMEOUT after the time-out or when `enough` fires: the daemon then continues to start by
 * itself. Under `aurora serve`, that process spawns it.
 */
export async function startDaemon(
  spec: DaemonSpec,
  timeoutMs: number,
  until: 'ready' | 'spawned' = 'ready',
  enough?: AbortSignal,
): Promise<StartedDaemon> {
  if (!spec.isTied) {
    const request: StartRequest = { spec: { ...spec, variables: ownSettings() }, timeoutMs, until };
    const started = await askService<StartedDaemon>(spec.runDir, request, enough);
    if (started) return started;
  }
  return startHere({ spec, timeoutMs, until }, enough);
}

interface StartRequest {
  readonly spec: DaemonSpec;
  readonly timeoutMs: number;
  readonly until: 'ready' | 'spawned';
}

/** Makes this process spawn the daemons that any command starts in the cluster. Returns the function that ends that. */
export function spawnForCommands(root: string): Promise<() => void> {
  return answerStarts(clusterLayout(root).run, startHere);
}

/** The command's variables that are meant for a daemon, such as AURORA_LOG_LEVEL. */
function ownSettings(): NodeJS.ProcessEnv {
  const isSetting = (name: string): boolean => /^AWS_|^AURORA_(?!.*(SECRET|PASS|KEY))/.test(name);
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => isSetting(name)));
}

async function startHere(
  { spec, timeoutMs, until }: StartRequest,
  enough?: AbortSignal,
): Promise<StartedDaemon> {
  const isRecorded = !spec.isTied && !spec.isUnrecorded;
  await cancelPendingRestart(spec.runDir, spec.name);
  const running = runningPid(spec.runDir, spec.name);
  if (running !== null)
    throw new DbError('CLUSTER_DAEMON_RUNNING', `${spec.name} is already running (PID: ${running})`);
  const config = configFile(spec.runDir, spec.name);
  // A failed write must leave the options of the last start (last-start.ts).
  replaceFileNow(config, JSON.stringify(spec.config, null, 2), { isDurable: false, isShared: true });
  const spare = takeSpare(config);
  const child = spare ?? spawnDaemon(spec, config);
  let timer: NodeJS.Timeout | undefined;
  let onEnough = (): void => undefined;
  let isUp = false;
  try {
    const started = await new Promise<StartedDaemon>((resolve, reject) => {
      child.once('error', (cause) =>
        reject(
          new DbError('CLUSTER_DAEMON_DIED', `could not start ${spec.name}: ${cause.message}`, { cause }),
        ),
      );
      const onSpawned = (): void => {
        // A tied daemon removes its files if this process is killed, so a file that is being written here at
        // that moment would be left behind.
        try {
          if (!spec.isTied) writePid(pidFile(spec.runDir, spec.name), child.pid!);
          if (isRecorded) recordWanted(spec.runDir, spec.name);
          spec.onSpawned?.();
        } catch (err) {
          return reject(err);
        }
        if (until === 'spawned') resolve({ pid: child.pid! });
        else if (enough?.aborted) onEnough();
      };
      if (spare) spare.send('begin', onSpawned); // if that fails, it has ended
      else child.once('spawn', onSpawned);
      child.once('exit', (code, signal) =>
        reject(
          new DbError(
            'CLUSTER_DAEMON_DIED',
            `${spec.name} ended (${signal ?? `exit code ${code}`}) while starting`,
            { hint: `Examine the log: ${spec.logFile}` },
          ),
        ),
      );
      child.on('message', (message: DaemonMessage) => {
        if (message.type === 'ready') resolve(message);
        else if (message.type === 'failed')
          reject(
            new DbError(message.code as ErrorCode, message.message, {
              reaction: 'usage',
              ...(message.hint ? { hint: message.hint } : {}),
            }),
          );
      });
      onEnough = () =>
        reject(
          new DbError('CLUSTER_TIMEOUT', `${spec.name} did not start in time`, {
            hint: `It continues to start. Examine the log: ${spec.logFile}`,
          }),
        );
      timer = setTimeout(onEnough, timeoutMs);
      enough?.addEventListener('abort', onEnough, { once: true });
    });
    isUp = true;
    return started;
  } catch (err) {
    if (isDbError(err, 'CLUSTER_TIMEOUT')) throw err;
    child.kill('SIGKILL');
    // Another daemon of this name, which may be why ours did not start, keeps its file.
    if (readPid(spec.runDir, spec.name) === child.pid) {
      if (isRecorded) recordUnwanted(spec.runDir, spec.name);
      removeFile(pidFile(spec.runDir, spec.name));
      await cancelRestart(spec.runDir, spec.name);
    }
    throw err;
  } finally {
    clearTimeout(timer);
    enough?.removeEventListener('abort', onEnough);
    const untie = (): void => {
      if (child.connected) child.disconnect();
    };
    if (isUp && spec.isTied && !spec.done?.aborted) {
      child.channel?.unref();
      spec.done?.addEventListener('abort', untie, { once: true });
    } else untie();
    child.unref();
  }
}

/** Stops the daemon's watchdog, so that the daemon is not restarted when it exits. */
export async function cancelRestart(runDir: string, name: string): Promise<void> {
  const watchdog = watchdogProcess(runDir, name);
  removeFile(watchdogFile(pidFile(runDir, name)));
  // Without /proc, a pid from before a reboot may belong to any process. The watchdog exits by itself when it
  // finds its file missing.
  if (watchdog === null || process.platform !== 'linux') return;
  signalGroup(watchdog, 'SIGKILL');
  await gone(watchdog, KILLED_MS);
}

/** Cancels the restart of a daemon that is down, for a caller that starts it now. */
export async function cancelPendingRestart(runDir: string, name: string): Promise<void> {
  if (runningPid(runDir, name) === null) await cancelRestart(runDir, name);
}

/**
 * Sends a signal and waits for the daemon to exit; it will not be restarted. Returns false if it is still
 * running at the deadline.
 */
export async function endDaemon(
  runDir: string,
  name: string,
  signal: NodeJS.Signals,
  timeoutMs: number,
): Promise<boolean> {
  recordUnwanted(runDir, name);
  await cancelRestart(runDir, name);
  const daemon = runningProcess(runDir, name);
  if (daemon !== null) {
    signalTo(daemon, signal);
    if (!(await gone(daemon, timeoutMs))) return false;
  }
  removeFile(pidFile(runDir, name));
  // A daemon that was just starting may have started its watchdog meanwhile.
  await cancelRestart(runDir, name);
  return true;
}
