/** A branch as callers see it: without its encrypted password, and without the init volume behind it. */
import { DbError } from '../../../base/errors.js';
import { UNRECORDED_MAJOR } from '../../../engine/majors.js';
import { isMasked } from '../../records/branch-entries.js';
import {
  creationOf,
  isKept,
  labelOf,
  MAIN,
  readRegistry,
  type Branch,
  type BranchRegistry,
} from './registry.js';

const HIDDEN = [
  ...(['id', 'parentBranchId', 'history', 'password', 'settingsFrom'] as const),
  ...(['origin', 'hasMask', 'ordinaryOwner', 'timeline'] as const),
];

export interface ShownBranch extends Omit<Branch, (typeof HIDDEN)[number]> {
  /** Its major version of PostgreSQL. */
  readonly postgresMajor: number;
  /** A DNS label that names it to a gateway. It stays the same over renames, resets and restores. */
  readonly label: string;
  /** The role that has the branch's own password; null: it has none. */
  readonly passwordRole: string | null;
  /** Its data has been through init SQL, its own or an ancestor's. */
  readonly isMasked: boolean;
  /** Its creation, if a reset or restore has since given it another volume, or has kept it; absent: `createdAt`. */
  readonly existsSince?: string | undefined;
  /** Until then it was the main branch, ISO 8601; absent: it never was. */
  readonly keptAt?: string | undefined;
  /** It is the previous state of a branch other than main, which a reset or restore has kept. */
  readonly isPutAside?: boolean;
  /** Shared with its former states, if it was restored from its own history; absent: it never was. */
  readonly lineId?: string | undefined;
  /** Stays with a branch other than main when a reset or restore gives it another volume; absent: `volumeId`. */
  readonly identity?: string | undefined;
}

/** The branch that has a volume now. Throws CLUSTER_CHANGED. */
export function readShown(home: string, volumeId: string): ShownBranch {
  const registry = readRegistry(home);
  const branch = registry.holderOf(volumeId);
  if (branch) return shownBranch(registry, branch);
  throw new DbError('CLUSTER_CHANGED', 'another command has deleted the branch meanwhile');
}

export function shownBranch(registry: BranchRegistry, branch: Branch): ShownBranch {
  const { id, volumeId, history, password, postgresMajor = UNRECORDED_MAJOR } = branch;
  const [keptAt, lineId] = [registry.mainUntil(volumeId), registry.lineOf(branch)];
  const shown = Object.entries(branch).filter(([key]) => !HIDDEN.some((hidden) => hidden === key));
  return {
    ...(Object.fromEntries(shown) as Omit<Branch, (typeof HIDDEN)[number]>),
    ...registry.originOf(branch),
    ...((history.length > 1 || isKept(branch)) && { existsSince: creationOf(branch) }),
    ...(keptAt ? { keptAt } : isKept(branch) && { isPutAside: true }),
    ...(lineId && { lineId }),
    ...(id !== MAIN && id !== volumeId && { identity: id }),
    postgresMajor,
    label: labelOf(branch),
    passwordRole: password?.role ?? null,
    isMasked: isMasked(registry.stored, volumeId),
  };
}
