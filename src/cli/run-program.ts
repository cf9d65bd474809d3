/** Runs another program in place of this one. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import os from 'node:os';

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR2'] as const;

/**
 * Runs the program, forwards signals to it, and exits with its status or signal. `hasGot` tells whether the program has
 * received a signal by itself. `cleanUp` runs when it has ended. Throws the error of a program that cannot be started.
 */
export async function runToItsEnd(
  program: string,
  args: readonly string[],
  env: NodeJS.ProcessEnv,
  hasGot: (signal: NodeJS.Signals) => boolean = () => false,
  cleanUp?: (hasFailed: boolean) => Promise<void>,
): Promise<void> {
  const passOn = (signal: NodeJS.Signals): void => void (hasGot(signal) || child.kill(signal));
  for (const signal of SIGNALS) process.on(signal, passOn);
  const child = spawn(program, args, { env, stdio: 'inherit' });
  const [status, signal] = (await once(child, 'exit').finally(async () => {
    await cleanUp?.(child.exitCode !== 0);
    for (const one of SIGNALS) process.off(one, passOn);
  })) as [number | null, NodeJS.Signals | null];
  process.exitCode = status ?? 128 + os.constants.signals[signal!];
  // A shell breaks out of a loop only if the command was killed by the signal.
  if (signal === 'SIGINT' || signal === 'SIGTERM' || signal === 'SIGHUP') process.kill(process.pid, signal);
}
