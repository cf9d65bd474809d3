/** A branch as callers see it: without its encrypted password, and without the init volume behind it. Pure. */
import { labelOf, withoutInitVolume, type Branch } from './registry.js';

export interface ShownBranch extends Omit<Branch, 'password' | 'isInitVolume' | 'timeline' | 'formerly'> {
  /** A DNS label that names it to a gateway. It stays the same over renames, resets and restores. */
  readonly label: string;
  /** The role that has the branch's own password; null: it has none. */
  readonly passwordRole: string | null;
}

export function shownBranch(volumes: readonly Branch[], branch: Branch): ShownBranch {
  const { password, ...rest } = withoutInitVolume(volumes, branch);
  delete rest.timeline;
  delete rest.formerly;
  return { ...rest, label: labelOf(branch), passwordRole: password?.role ?? null };
}
