/** Errors that a module of policies throws outside its methods, as in a timer. They must not end the daemon. */
import { realpathSync } from 'node:fs';
import { pathToFileURL } from 'node:url';

/** By the names that a module has in stack traces. A node has a guard for each branch, which may have been closed. */
const owners = new Map<string, Set<WeakRef<Owner>>>();

interface Owner {
  strayError(err: Error): void;
}

function ownersOf(err: unknown): Set<WeakRef<Owner>> | undefined {
  const stack = err instanceof Error ? String(err.stack) : '';
  return [...owners].find(([name]) => stack.includes(`${name}:`))?.[1];
}

/** Whether an uncaught error comes from a policy, so that the daemon continues. */
export const isOfPolicy = (err: unknown): boolean => ownersOf(err) !== undefined;

/** The daemon calls a policy only inside `try`, so an uncaught error with the module in its stack interrupted none of its work. */
export function catchStrayErrors(module: string, owner: Owner): void {
  if (owners.size === 0) process.on('uncaughtException', onUncaught);
  const file = realpathSync(module);
  const all = owners.get(file) ?? new Set();
  for (const one of all) if (!one.deref()) all.delete(one);
  for (const name of [file, pathToFileURL(file).href]) owners.set(name, all);
  all.add(new WeakRef(owner));
}

function onUncaught(err: Error): void {
  const all = ownersOf(err);
  if (all) return all.forEach((owner) => owner.deref()?.strayError(err));
  // As without a handler.
  console.error(err);
  process.exit(1);
}
