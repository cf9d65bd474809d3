/** Which branches are due for deletion, and the file from which storage nodes learn when the next one is. */
import { writeExpiryFile } from '../../storage/node/expiry-alarm.js';
import { clusterLayout } from '../directory/layout.js';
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

/** Lists the branches whose set-up has not ended. A child comes before its parent. */
export function settingUp({ all }: BranchRegistry): Branch[] {
  const unfinished = all.filter((branch) => branch.state === 'creating' && needsSetUp(branch));
  return unfinished.sort((a, b) => b.createdAt.localeCompare(a.createdAt));
}

/** To be called after each change of the registry. */
export function recordNextExpiry(home: string): void {
  const times = BranchRegistry.use(home, (registry) => [
    ...expiring(registry).map(({ expiresAt }) => expiresAt),
    ...settingUp(registry).map(({ createdAt }) => new Date(Date.parse(createdAt) + SET_UP_MS).toISOString()),
  ]);
  writeExpiryFile(clusterLayout(home).run, times.sort()[0] ?? null);
}
