/**
 * A daemon's process that is spawned before its start, so that Node.js loads it while the command waits for something
 * else. It does nothing until it is told to begin, and ends when its channel closes before that.
 */
import type { ChildProcess } from 'node:child_process';

/** By the file of their configuration. */
const spares = new Map<string, ChildProcess>();

/** Spawns one, unless there is one. Returns the function that ends it, unless it was taken. */
export function keepSpare(config: string, spawn: () => ChildProcess): () => void {
  const child = spares.get(config) ?? spawn();
  const drop = (): void => {
    if (spares.get(config) !== child) return;
    spares.delete(config);
    child.kill('SIGKILL');
  };
  spares.set(config, child);
  // The start then spawns another, and reports what is wrong.
  child.once('error', drop).once('exit', drop);
  return drop;
}

export function takeSpare(config: string): ChildProcess | undefined {
  const child = spares.get(config);
  spares.delete(config);
  return child?.connected ? child : undefined;
}
