/** A branch as callers see it: without its encrypted password, and without the init volume behind it. Pure. */
import { UNRECORDED_MAJOR } from '../../../engine/majors.js';
import { isMasked } from '../../records/branch-rules.js';
import { labelOf, withoutInitVolume, type Branch } from './registry.js';

export interface ShownBranch extends Omit<
  Branch,
  | 'password'
  | 'isInitVolume'
  | 'timeline'
  | 'formerly'
  | 'history'
  | 'awaitsSettings'
  | 'wasMasked'
  | 'ordinaryOwner'
> {
  /** Its major version of PostgreSQL. */
  readonly postgresMajor: number;
  /** A DNS label that names it to a gateway. It stays the same over renames, resets and restores. */
  readonly label: string;
  /** The role that has the branch's own password; null: it has none. */
  readonly passwordRole: string | null;
  /** Its data has been through init SQL, its own or an ancestor's. */
  readonly isMasked: boolean;
}

export function shownBranch(volumes: readonly Branch[], branch: Branch): ShownBranch {
  const { password, ...rest } = withoutInitVolume(volumes, branch);
  delete rest.timeline;
  delete rest.formerly;
  delete rest.history;
  delete rest.awaitsSettings;
  delete rest.ordinaryOwner;
  return {
    ...rest,
    postgresMajor: branch.postgresMajor ?? UNRECORDED_MAJOR,
    label: labelOf(branch),
    passwordRole: password?.role ?? null,
    isMasked: isMasked(volumes, branch),
  };
}
