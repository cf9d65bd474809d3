/** Runs the fabric program (program/fabric.h), and starts it again when it ends. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import type { Logger } from 'pino';
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { pause } from '../../base/timers.js';

export const SECRET_BYTES = 32;
const RETRY_MS = { least: 500, most: 30_000 };
/** After a run of this length, the next attempt follows quickly again. */
const STABLE_MS = 10_000;

export interface FabricRun {
  readonly program: string;
  readonly args: readonly [mode: 'serve' | 'read', provider: string, ...rest: (string | number)[]];
  /** For `serve`. */
  readonly poolFile?: string;
  readonly secret: Buffer;
  readonly signal: AbortSignal;
  /** Gets each line that the program prints, as a word and numbers. */
  readonly onLine: (word: string, numbers: number[]) => void | Promise<void>;
}

/** Resolves once the signal has ended the program. Throws FABRIC_FAILED if it ends by itself. */
export async function runFabric({
  program,
  args,
  poolFile,
  secret,
  signal,
  onLine,
}: FabricRun): Promise<void> {
  if (signal.aborted) return;
  // Libraries of other providers would otherwise handle signals, and write files when they get one.
  const env = { ...process.env, FI_PROVIDER: args[1], IPATH_NO_BACKTRACE: '1', HFI_NO_BACKTRACE: '1' };
  const child = spawn(program, args.map(String), { env: { ...env, POOL_FILE: poolFile }, cwd: '/' });
  const kill = (): void => void child.kill('SIGKILL');
  let said = '';
  const note = (text: string): void => void (said = (said + text).slice(-1000));
  child.on('error', (err) => note(err.message));
  const closed = once(child, 'close').catch(() => undefined);
  signal.addEventListener('abort', kill);
  try {
    child.stderr.setEncoding('utf8').on('data', note);
    child.stdin.on('error', () => undefined).write(secret); // if it has exited, its own message says why
    for await (const line of createInterface(child.stdout)) {
      const [word, ...numbers] = line.split(' ');
      await onLine(word!, numbers.map(Number));
    }
  } finally {
    kill();
    await closed;
    signal.removeEventListener('abort', kill);
  }
  if (!signal.aborted)
    throw new DbError('FABRIC_FAILED', said.trim() || `it ended with ${child.signalCode ?? child.exitCode}`);
}

/** Repeats `attempt` until the signal, less and less often. A failure is logged unless it is the same as the last. */
export async function keepTrying(
  { what, log, signal }: { what: string; log: Logger; signal: AbortSignal },
  attempt: () => Promise<void>,
): Promise<void> {
  let waitMs = RETRY_MS.least;
  let lastFailure = '';
  do {
    const begunMs = performance.now();
    const failure = await attempt().catch((err: unknown) => err);
    const wasStable = performance.now() - begunMs > STABLE_MS;
    if (failure && !signal.aborted && (wasStable || errorMessage(failure) !== lastFailure)) {
      lastFailure = errorMessage(failure);
      log.warn(isDbError(failure) && failure.hint ? { hint: failure.hint } : {}, `${what}: ${lastFailure}`);
    }
    waitMs = wasStable ? RETRY_MS.least : Math.min(RETRY_MS.most, 2 * waitMs);
  } while (await pause(waitMs, signal));
}
