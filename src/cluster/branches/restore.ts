/**
 * Restore of a branch to a moment of itself, its parent or another branch. The result is a new volume, which
 * takes over all that is not data: name, computes, ports, settings, history window and backups. The previous
 * state is deleted, or kept under another name so that a wrong restore can be undone.
 */
import { randomUUID } from 'node:crypto';
import { DbError } from '../../engine/errors.js';
import { startOrUndo, type Cancellation } from '../daemons/interrupt.js';
import { Cluster } from '../directory/cluster.js';
import { whileChanging, whileResetting } from '../directory/lock.js';
import { computePid } from '../directory/running.js';
import { copyNodeSettings } from '../hosts/members/node-settings.js';
import { putAside, takeOver, type TakenOver } from './take-over.js';
import { makeBranch } from './create.js';
import { homeOf, stopComputes, type BranchAt } from './branch-directory.js';
import { copyComputes, retireComputes } from './carry-over.js';
import { assertGivenUp, assertUnused, removeBranch } from './delete.js';
import { changeBranches, followBranches } from './hosts.js';
import {
  BranchRegistry,
  identityOf,
  isOfLine,
  MAIN,
  NAME_LENGTH_MAX,
  parentOf,
  type Branch,
} from './registry.js';
import { applySettings } from './settings.js';

export interface RestoreBranchOptions {
  readonly root: string;
  readonly name: string;
  /** `^self` and `^parent` stand for the branch itself and for its parent. */
  readonly source: BranchAt;
  /** The previous state is kept under this name; null: it is deleted. */
  readonly preserveAs: string | null;
  /** Keep it also without `preserveAs`, under a name that is chosen here. */
  readonly keeps?: boolean;
  /** For each start of its server. */
  readonly timeoutMs: number;
  readonly progress: (line: string) => void;
  /** Cancels the start of its server. Default: the signals of this process. */
  readonly cancellation?: Cancellation;
  /** Gets the branch's directory when that is known, and again when it has changed. */
  readonly onDirectory?: ((root: string) => Promise<void>) | undefined;
}

export interface RestoredBranch {
  readonly branch: Branch;
  /** The name of the branch that it was restored from. */
  readonly from: string;
  /** The name of the previous state; null: it was deleted. */
  readonly keptAs: string | null;
  /** For -D. */
  readonly root: string;
  /** Its server ran before, and so runs again. */
  readonly ran: boolean;
}

/** Throws BRANCH_*, MOMENT_*, and as createBranch. */
export async function restoreBranch(options: RestoreBranchOptions): Promise<RestoredBranch> {
  const home = homeOf(options.root);
  await followBranches(home);
  return Cluster.use(home, ({ layout, manifest }) =>
    whileChanging(layout, () =>
      whileResetting(layout, () => exchange(home, manifest.volume.volumeId, options)),
    ),
  );
}

async function exchange(
  home: string,
  mainId: string,
  options: RestoreBranchOptions,
): Promise<RestoredBranch> {
  const { name, source, preserveAs, timeoutMs, progress } = options;
  if (name === MAIN)
    throw new DbError('BRANCH_PROTECTED', `"${MAIN}" is the cluster itself`, {
      reaction: 'usage',
      hint: 'Restore it with: aurora restore --to MOMENT',
    });
  const { old, from, oldRoot, isOwnHistory } = BranchRegistry.use(home, (registry) => {
    const branch = registry.get(name);
    if (preserveAs !== null) registry.assertFree(preserveAs);
    const origin = sourceOf(registry, branch, mainId, source);
    const other = registry.find(origin.name);
    const isOwnHistory = origin.name === name || (other !== undefined && isOfLine(branch, other));
    return { old: branch, from: origin, oldRoot: registry.directory(branch), isOwnHistory };
  });
  // The new one would share pages with it.
  const isKept = preserveAs !== null || options.keeps === true || from.name === name;
  if (!isKept || old.isProtected) BranchRegistry.use(home, (registry) => assertGivenUp(registry, old));
  await options.onDirectory?.(oldRoot);
  await assertUnused(oldRoot);
  const { autostart, ran } = Cluster.use(oldRoot, ({ layout, manifest: { volume, computes } }) => ({
    autostart: volume.autostart,
    ran: computes.some((compute) => computePid(layout, compute.name) !== null),
  }));
  const start = async (root: string): Promise<void> => {
    if (ran)
      await startOrUndo(
        {
          root,
          timeoutMs,
          wait: true,
          settings: autostart?.settings ?? {},
          progress: warnings(progress),
        },
        options.cancellation,
      );
  };
  const made = await makeBranch(home, {
    root: home,
    name: freeName(home, name, 'new'),
    from,
    expiresAt: old.expiresAt === null ? null : new Date(old.expiresAt),
    progress,
  });
  const lineId = isOwnHistory ? (old.lineId ?? old.volumeId) : undefined;
  const oldName = preserveAs ?? freeName(home, name, 'old');
  // The source's history may have led to the old one, whose pages are shared then.
  const keptAs = isKept || made.branch.parentId === old.volumeId ? oldName : null;
  let isStopped = false;
  let taken: TakenOver;
  try {
    taken = await takeOver({ home, next: made.branch, replacedId: old.volumeId, timeoutMs });
    await copyComputes(oldRoot, made.root);
    await applySettings(made.root, old.settings, options);
    await copyNodeSettings(made.root, old.volumeId);
    await stopComputes(oldRoot);
    isStopped = true;
    if (keptAs !== null) await putAside(oldRoot, timeoutMs, progress);
    // A failover, or a command, may have changed them meanwhile.
    await copyComputes(oldRoot, made.root);
    await changeBranches(home, (registry) =>
      registry.change([
        { volumeId: old.volumeId, name: oldName, lineId: lineId ?? old.lineId, identity: randomUUID() },
        { volumeId: made.branch.volumeId, name, lineId, identity: identityOf(old), settings: old.settings },
      ]),
    );
  } catch (err) {
    try {
      await removeBranch(home, made.branch);
    } finally {
      if (isStopped) await start(oldRoot);
    }
    throw err;
  }
  await retireComputes(oldRoot, made.root);
  await options.onDirectory?.(made.root);
  for (const line of taken.notice) progress(line);
  try {
    await start(made.root);
  } finally {
    if (keptAs === null) await removeBranch(home, { ...old, name: oldName });
    else progress(`the previous state is kept as branch "${oldName}"`);
  }
  return { branch: { ...made.branch, name }, from: from.name, keptAs, root: made.root, ran };
}

/** Passes on only the warnings of a start, such as that of a replica that failed. */
function warnings(progress: (line: string) => void): (line: string) => void {
  return (line) => {
    if (line.startsWith('warning:')) progress(line);
  };
}

/** Throws BRANCH_UNKNOWN, BRANCH_NO_PARENT. */
function sourceOf(
  registry: BranchRegistry,
  branch: Branch,
  mainId: string,
  { name: wanted, moment }: BranchAt,
): BranchAt {
  if (wanted === '^self') return { name: branch.name, moment };
  if (wanted !== '^parent') return { name: wanted === MAIN ? MAIN : registry.get(wanted).name, moment };
  const parent = parentOf(registry.volumes, branch, mainId);
  if (parent !== null) return { name: parent, moment };
  throw new DbError('BRANCH_NO_PARENT', `the parent of branch "${branch.name}" no longer exists`, {
    reaction: 'usage',
  });
}

/** Returns an unused name with the present time: dev_old_20261221_101503. */
function freeName(home: string, name: string, label: 'old' | 'new'): string {
  const stamp = new Date().toISOString().replace(/\..*/, '').replace(/[-:]/g, '').replace('T', '_');
  const taken = new Set(BranchRegistry.use(home, ({ all }) => all.map((branch) => branch.name)));
  for (let n = 1; ; n++) {
    const suffix = `_${label}_${stamp}${n === 1 ? '' : `_${n}`}`;
    const candidate = name.slice(0, NAME_LENGTH_MAX - suffix.length) + suffix;
    if (!taken.has(candidate)) return candidate;
  }
}
