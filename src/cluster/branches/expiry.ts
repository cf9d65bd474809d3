/** Which branches are due for deletion, and the file from which storage nodes learn when the next one is. */
import { writeExpiryFile } from '../../storage/node/expiry-alarm.js';
import { clusterLayout } from '../directory/layout.js';
import { BranchRegistry, type Branch } from './registry.js';

/**
 * Lists the branches that will be deleted, the earliest first. A protected one stays, and so does a parent.
 */
export function expiring(registry: BranchRegistry): (Branch & { readonly expiresAt: string })[] {
  return registry.all
    .flatMap(({ expiresAt, ...branch }) => (expiresAt === null ? [] : { ...branch, expiresAt }))
    .filter(({ isProtected, volumeId }) => !isProtected && registry.sharing(volumeId).length === 0)
    .sort((a, b) => a.expiresAt.localeCompare(b.expiresAt));
}

/** To be called after each change of the registry. */
export function recordNextExpiry(home: string): void {
  const [next] = BranchRegistry.use(home, expiring);
  writeExpiryFile(clusterLayout(home).run, next?.expiresAt ?? null);
}
