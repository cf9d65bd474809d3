/**
 * The clean-up after a reset or restore whose process was killed. The branch then has either its previous
 * data or its new data, but the other volume may be left under a temporary name, and its server may be down.
 */
import type { Cancellation } from '../../daemons/interrupt.js';
import { runsHere } from '../access.js';
import { homeOf } from '../registry/branch-directory.js';
import { deleteBranch, deleteExpired } from '../delete/delete.js';
import { syncBranches } from '../registry/hosts.js';
import { withSuffix } from '../registry/names.js';
import { BranchRegistry, identityOf, type Branch } from '../registry/registry.js';
import { ensureRunning } from '../start.js';

/** A branch as it was before the restore. It can be stored as JSON. */
export interface RestoreTrace {
  readonly name: string;
  readonly identity: string;
  readonly volumeId: string;
  readonly begunAt: string;
  /** The previous state was meant to stay, as a branch. */
  readonly keeps: boolean;
  readonly ran: boolean;
}

/** Throws BRANCH_UNKNOWN, BRANCH_UNFINISHED. */
export function traceRestore(root: string, name: string, keeps: boolean): RestoreTrace {
  return BranchRegistry.use(homeOf(root), (registry) => {
    const branch = registry.getReady(name);
    const ran = runsHere(registry.directory(branch));
    const { volumeId } = branch;
    return { name, identity: identityOf(branch), volumeId, begunAt: new Date().toISOString(), keeps, ran };
  });
}

/** Can be repeated. Throws as deleteBranch and ensureRunning. */
export async function cleanUpRestore(
  root: string,
  trace: RestoreTrace,
  warn: (line: string) => void,
  cancellation: Cancellation,
): Promise<void> {
  const home = homeOf(root);
  await syncBranches(home);
  await deleteExpired(home, warn); // and with them the volumes whose set-up was killed
  const { branch, remains } = BranchRegistry.use(home, (registry) => ({
    branch: registry.all.find((one) => identityOf(one) === trace.identity),
    remains: registry.all.filter(
      (one) => isLeftOver(one, trace) && registry.sharing(one.volumeId).length === 0,
    ),
  }));
  for (const { name } of remains) await deleteBranch({ root: home, name, progress: warn });
  if (branch && trace.ran) await ensureRunning(home, branch.name, undefined, cancellation);
}

/** restore.ts gives these names. */
function isLeftOver(branch: Branch, trace: RestoreTrace): boolean {
  const [suffix] = /_(?:new_[0-9a-f]{8}|old_\d{8}_\d{6}(?:_\d+)?)$/.exec(branch.name) ?? [];
  if (suffix === undefined || branch.name !== withSuffix(trace.name, suffix)) return false;
  return suffix.startsWith('_new_')
    ? branch.createdAt >= trace.begunAt
    : branch.volumeId === trace.volumeId && !trace.keeps;
}
