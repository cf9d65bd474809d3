/** Finds branches with their directories on this host, as this host knows them. No daemon is asked. */
import { directoryOf, MAIN, readRegistry, type Branch } from '../registry/registry.js';

export interface LocatedBranch {
  /** The branch's ID. It stays the same when the branch gets another name or volume. */
  readonly key: string;
  readonly entry: Branch;
  /** That of its computes, for every command's -D. */
  readonly directory: string;
}

/** Main, and the branches whose names begin with `prefix`. `home`: the cluster's directory. */
export function locateBranches(home: string, prefix = ''): LocatedBranch[] {
  const registry = readRegistry(home);
  return [registry.main, ...registry.all.filter(({ name }) => name.startsWith(prefix))].map((entry) =>
    located(home, entry),
  );
}

export function locateBranch(home: string, id: string | undefined): LocatedBranch | null {
  const entry = readRegistry(home).withId(id);
  return entry?.state === 'ready' ? located(home, entry) : null;
}

function located(home: string, entry: Branch): LocatedBranch {
  return { key: entry.id, entry, directory: entry.id === MAIN ? home : directoryOf(home, entry) };
}

/** Whether other branches share pages with this one. */
export const isShared = (home: string, { volumeId }: Branch): boolean =>
  readRegistry(home).sharing(volumeId).length > 0;
