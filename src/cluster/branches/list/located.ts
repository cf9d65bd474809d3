/** Finds branches with their directories on this host, as this host knows them. No daemon is asked. */
import { directoryOf, MAIN, readRegistry, type Branch } from '../registry/registry.js';

export interface LocatedBranch {
  /** The branch's ID. It stays the same when the branch gets another name or volume. */
  readonly key: string;
  readonly entry: Branch;
  /** That of its computes, for every command's -D. */
  readonly directory: string;
}

/** Main comes first. `home`: the cluster's directory. */
export function locateBranches(home: string): LocatedBranch[] {
  const { main, all } = readRegistry(home);
  return [main, ...all].map((entry) => ({
    key: entry.id,
    entry,
    directory: entry.id === MAIN ? home : directoryOf(home, entry),
  }));
}

/** Whether other branches share pages with this one. */
export const isShared = (home: string, { volumeId }: Branch): boolean =>
  readRegistry(home).sharing(volumeId).length > 0;
