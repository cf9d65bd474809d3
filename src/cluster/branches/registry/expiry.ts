/** Which branches are due for deletion, and the file from which storage nodes learn when the next one is. */
import { writeExpiryFile } from '../../../storage/node/expiry-alarm.js';
import { clusterLayout } from '../../directory/layout.js';
import { BranchRegistry, needsSetUp, type Branch } from './registry.js';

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
 * Lists the volumes that need a command to be at work on them: branches whose set-up has not ended, and init
 * volumes whose branch is already deleted. A child comes before its parent.
 */
export function unfinishedVolumes(registry: BranchRegistry): Branch[] {
  const unfinished = registry.volumes.filter((branch) =>
    branch.isInitVolume
      ? registry.sharing(branch.volumeId).length === 0
      : branch.state === 'creating' && needsSetUp(branch),
  );
  return unfinished.sort((a, b) => b.createdAt.localeCompare(a.createdAt));
}

/** To be called after each change of the registry. */
export function recordNextExpiry(home: string): void {
  const times = BranchRegistry.use(home, (registry) => [
    ...expiring(registry).map(({ expiresAt }) => expiresAt),
    ...unfinishedVolumes(registry).map(({ createdAt }) =>
      new Date(Date.parse(createdAt) + SET_UP_MS).toISOString(),
    ),
  ]);
  writeExpiryFile(clusterLayout(home).run, times.sort()[0] ?? null);
}
