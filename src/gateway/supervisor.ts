/**
 * The supervisor of a gateway: `aurora gateway` runs itself again as a worker, and restarts that when it
 * dies. Shells, systemd and containers wait for the pid that they started, so this one has to stay.
 */
import { fork, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import {
  DEATHS_MAX,
  NO_RESTARTS,
  pauseSeconds,
  RECOVERED_MS,
  restartAfter,
  type Restarts,
} from '../base/daemon/restart-policy.js';
import { pause } from '../base/timers.js';
import type { GatewayRecord } from './record.js';
import type { GatewayRefusal } from './unmet-rules.js';

const WORKER_VARIABLE = 'AURORA_GATEWAY_WORKER';
export const STOP_SIGNALS = ['SIGINT', 'SIGTERM'] as const;

/**
 * `failed`: the worker ends with an error that it reports itself, and that a restart does not repair. `port-in-use`:
 * likewise, and other ports would. `refusals`: for `aurora status`.
 */
export type WorkerMessage = 'listening' | 'failed' | 'port-in-use' | { readonly refusals: GatewayRefusal[] };

/** Returns the restarts that led to this process; null when it is not a worker. */
export function workerRestarts(): Restarts | null {
  const text = process.env[WORKER_VARIABLE];
  return text === undefined ? null : (JSON.parse(text) as Restarts);
}

/** A worker reports over its IPC channel, and ends when that closes. */
export function workerEnvironment(restarts: Restarts = NO_RESTARTS): NodeJS.ProcessEnv {
  return { ...process.env, [WORKER_VARIABLE]: JSON.stringify(restarts) };
}

/**
 * Runs workers until one ends on purpose, and returns the exit status. `note`, the gateway's file in run/, is
 * null without a cluster directory.
 */
export async function superviseGateway(
  args: () => readonly string[],
  record: GatewayRecord | null,
  warn: (line: string) => void,
): Promise<number> {
  const stop = new AbortController();
  let worker: ChildProcess | undefined;
  let state: WorkerMessage | undefined;
  const onSignal = (signal: NodeJS.Signals): void => {
    stop.abort();
    // Terminals and systemd signal both processes, and a second signal would cut sessions off.
    if (state === 'listening') worker?.send('stop', (err) => err && worker?.kill(signal));
    else worker?.kill(signal);
  };
  for (const name of STOP_SIGNALS) process.on(name, onSignal);
  let restarts = record?.inherited() ?? NO_RESTARTS;
  try {
    for (let deaths = 1; !stop.signal.aborted; deaths++) {
      const begun = performance.now();
      worker = fork(process.argv[1]!, args(), { env: workerEnvironment(restarts) });
      worker.on('message', (message: WorkerMessage) => {
        if (typeof message === 'object') return record?.write(worker!.pid!, restarts, message.refusals);
        state = message;
        if (message === 'listening') record?.write(worker!.pid!, restarts);
      });
      const [status, signal] = (await once(worker, 'close')) as [number | null, NodeJS.Signals | null];
      if (status === 0 || STOP_SIGNALS.some((name) => name === signal)) return 0;
      if (stop.signal.aborted || (signal === null && state !== 'listening')) return status ?? 1;
      if (performance.now() - begun >= RECOVERED_MS) deaths = 1;
      const died = `the gateway died (${signal ?? `exit code ${status}`})`;
      if (deaths > DEATHS_MAX) {
        warn(`${died}, ${deaths} times in a row: giving up`);
        return 1;
      }
      warn(`${died}: restarting it in ${pauseSeconds(deaths)} s`);
      state = undefined;
      record?.write(null, restarts);
      await pause(pauseSeconds(deaths) * 1000, stop.signal);
      restarts = restartAfter(restarts.count);
    }
    return 0;
  } finally {
    record?.remove();
    for (const name of STOP_SIGNALS) process.off(name, onSignal);
  }
}
