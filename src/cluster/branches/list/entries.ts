/** Quick answers about branches, for callers that ask often: unlike list.ts, they measure no sizes. */
import { asleepSince } from '../../computes/sleep.js';
import { Cluster } from '../../records/cluster.js';
import { isDbError } from '../../../base/errors.js';
import { accessAt, addressElsewhere, addressHere, type Access, type AccessOptions } from '../access.js';
import { homeOf, rootOfBranch } from '../registry/branch-directory.js';
import { syncBranches } from '../registry/hosts.js';
import { MAIN, readRegistry } from '../registry/registry.js';
import { shownBranch, type ShownBranch } from '../registry/shown.js';
import { runsHere } from '../../computes/here.js';

export interface BranchEntry extends ShownBranch {
  /** The branch that a reset copies; null for main, and if that is gone. */
  readonly parent: ShownBranch | null;
}

/** A branch's primary. */
export interface BranchServer {
  readonly host: string;
  readonly port: number;
  /** It runs, or is asleep. */
  readonly isUp: boolean;
  /** ISO 8601; null unless it is asleep on this host. */
  readonly asleepSince: string | null;
  /** Null: it never sleeps by itself. */
  readonly suspendAfterMs: number | null;
}

/** Main comes first. Throws CLUSTER_MISSING. */
export async function branchEntries(root: string): Promise<BranchEntry[]> {
  const home = homeOf(root);
  await syncBranches(home);
  const registry = readRegistry(home);
  const branches = [registry.main, ...registry.all];
  const shown = new Map(branches.map((branch) => [branch.id, shownBranch(registry, branch)]));
  return branches.map(({ id, parentBranchId = '' }) => ({
    ...shown.get(id)!,
    parent: id === MAIN ? null : (shown.get(parentBranchId) ?? null),
  }));
}

/** Null if the branch is unfinished or gone, or this host knows no server of it. */
export async function branchServer(root: string, name: string): Promise<BranchServer | null> {
  try {
    const directory = rootOfBranch(root, name);
    const elsewhere = await addressElsewhere(directory);
    const address = elsewhere ?? addressHere(directory);
    if (!address) return null;
    return await Cluster.use(directory, async ({ manifest }) => {
      const own = manifest.computes[0]?.name;
      return {
        ...address,
        isUp: elsewhere !== null || runsHere(directory),
        asleepSince: own === undefined || elsewhere ? null : await asleepSince(manifest.volume, own),
        suspendAfterMs: own === undefined ? null : (manifest.computeOptions(own).suspendAfterMs ?? null),
      };
    });
  } catch (err) {
    if (['BRANCH_UNKNOWN', 'BRANCH_UNFINISHED', 'CLUSTER_MISSING'].some((code) => isDbError(err, code)))
      return null;
    throw err;
  }
}

/** Null if this host knows no server of the branch. Throws BRANCH_UNKNOWN, BRANCH_UNFINISHED, USAGE_NAME. */
export async function branchAccess(
  root: string,
  name: string,
  wanted: AccessOptions,
): Promise<Access | null> {
  const directory = rootOfBranch(root, name);
  const address = (await addressElsewhere(directory)) ?? addressHere(directory);
  return address && accessAt(directory, address, wanted);
}
