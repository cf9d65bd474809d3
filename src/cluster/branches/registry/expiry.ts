/** Which branches are due for deletion, and the file from which storage nodes learn when the next one is. */
import { writeExpiryFile } from '../../../storage/node/expiry-alarm.js';
import { clusterLayout } from '../../directory/layout.js';
import type { Entry } from '../../records/branch-entries.js';
import { needsSetUp, readRegistry, type Branch, type BranchRegistry } from './registry.js';

/**
 * Lists the branches that will be deleted, the earliest first. A protected one stays, and so does a parent.
 */
export function expiring(registry: BranchRegistry): (Branch & { readonly expiresAt: string })[] {
  return registry.all
    .flatMap(({ expiresAt, ...branch }) => (expiresAt === null ? [] : { ...branch, expiresAt }))
    .filter(({ isProtected, volumeId }) => !isProtected && registry.sharing(volumeId).length === 0)
    .sort((a, b) => a.expiresAt.localeCompare(b.expiresAt));
}

/** The time after which a node checks whether the command that sets a branch up was killed. */
const SET_UP_MS = 30_000;

/**
 * Lists the volumes that need a command to be at work on them: those whose set-up has not ended, and those that
 * nothing needs any more. A child comes before its parent.
 */
export function unfinishedVolumes(registry: BranchRegistry): Entry[] {
  return registry.stored
    .filter((one) => registry.isNeedless(one) || (one.state === 'creating' && needsSetUp(one.branch!)))
    .sort((a, b) => b.createdAt.localeCompare(a.createdAt));
}

/** To be called after each change of the registry. */
export function recordNextExpiry(home: string): void {
  const registry = readRegistry(home);
  const times = [
    ...expiring(registry).map(({ expiresAt }) => expiresAt),
    ...unfinishedVolumes(registry).map(({ createdAt }) =>
      new Date(Date.parse(createdAt) + SET_UP_MS).toISOString(),
    ),
  ];
  writeExpiryFile(clusterLayout(home).run, times.sort()[0] ?? null);
}
