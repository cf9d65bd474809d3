/**
 * Restore of a branch to a moment of itself, its parent or another branch: plans it, and makes the new volume. The previous
 * state is deleted, or kept under another name so that a wrong restore can be undone.
 */
import { randomUUID } from 'node:crypto';
import { DbError } from '../../base/errors.js';
import { parseMoment } from '../../engine/moment.js';
import { makeBranch, type CreateBranchOptions, type CreatedBranch } from '../branches/create/create.js';
import { assertDeletable, assertUnused } from '../branches/delete/delete.js';
import { assertInitSql, digestOf, storedInitSql } from '../branches/init-sql/stored-script.js';
import { homeOf, type BranchAt } from '../branches/registry/branch-directory.js';
import { syncBranches } from '../branches/registry/hosts.js';
import { withSuffix } from '../branches/registry/names.js';
import {
  directoryOf,
  MAIN,
  needsSetUp,
  readRegistry,
  type Branch,
  type BranchRegistry,
} from '../branches/registry/registry.js';
import { withCluster, type Context } from '../operation/context.js';
import type { Operation, OperationRequest } from '../operation/operation.js';
import { isMasked, masks, type Lasting } from '../records/branch-entries.js';
import { whileChanging, whileResetting } from '../directory/lock.js';
import { nodeSettingsOf } from '../branches/backups/node-settings.js';
import { shellWord } from '../../base/shell-word.js';
import { exchangeBranch, type ChangedBranch, type OnDirectory } from '../replace/change-branch.js';
import { Journal } from '../replace/journal.js';
import { finishReplacements, replaceVolume } from '../replace/replace-volume.js';
import { isName } from './in-place.js';

const WATCH_MS = 1000;

export interface RestoreBranchOptions extends OperationRequest, Pick<CreateBranchOptions, 'onCreated'> {
  readonly name: string;
  /** `^self` and `^parent` stand for the branch itself and for its parent. */
  readonly source: BranchAt;
  /** The previous state is kept under this name. Default: it is deleted. */
  readonly preserveAs?: string | undefined;
  /** Keep it also without `preserveAs`, under a name that is chosen here. */
  readonly keeps?: boolean;
  /** Changes the copy before any client can see it, and answers for its unlogged rows. If it fails, the branch stays as it was. */
  readonly onCopy?: (made: CreatedBranch) => Promise<void>;
  /** Init SQL that replaces the branch's, now and for later resets. */
  readonly initSql?: string | undefined;
  /** Stops its init SQL, and nothing after that. */
  readonly initSqlSignal?: AbortSignal | undefined;
  readonly onDirectory?: OnDirectory | undefined;
}

export interface RestoredBranch extends ChangedBranch {
  /** The name of the branch that it was restored from. */
  readonly from: string;
  /** The name of the previous state; null: it was deleted. */
  readonly keptAs: string | null;
  /** For -D. */
  readonly root: string;
}

/** What a restore is going to do, by the registry as it is now. */
interface Plan {
  readonly old: Branch;
  readonly oldRoot: string;
  readonly from: BranchAt;
  readonly isOwnHistory: boolean;
  readonly keepsPreviousState: boolean;
}

/** Its warnings are among its progress lines. Throws BRANCH_*, MOMENT_*, USAGE_INIT_SQL, and as createBranch. */
export async function restoreBranch(options: RestoreBranchOptions): Promise<RestoredBranch> {
  const home = homeOf(options.root);
  await syncBranches(home);
  return withCluster({ ...options, root: home, warn: options.progress }, async (context) => {
    const { layout } = context;
    if (Journal.interrupted(home).length > 0) await whileChanging(layout, () => finishReplacements(context));
    const first = planOf(home, options);
    await options.onDirectory?.(first.oldRoot);
    await assertNoBackupsOfMask(home, first, options);
    const temporary = withSuffix(first.old.name, `_new_${randomUUID().slice(0, 8)}`);
    const planned = { identity: first.old.id, temporary, isLocked: false };
    return replaceVolume(context, planned, async (journal) => {
      const prepared = await prepare(context, first, temporary, options);
      if (prepared) await options.onCopy?.(prepared);
      return whileChanging(layout, () =>
        whileResetting(layout, async () => {
          const plan = planOf(home, options, temporary);
          assertSameBranch(first, plan);
          await assertUnused(plan.oldRoot);
          const made = prepared ?? (await makeBranch(home, wishesOf(context, plan, temporary, options)));
          return exchange(context, journal, plan, made, options);
        }),
      );
    });
  });
}

/** Resolves what restoreMain() takes, for a branch. Throws USAGE_MOMENT. */
export function sourceInPlace(root: string, name: string, to: string): BranchAt {
  const isBranch = to === MAIN || isName(homeOf(root), to);
  return isBranch ? { name: to, moment: null } : { name, moment: parseMoment(to, new Date()) };
}

/** `replacement`: the name of the new volume, if it exists already. */
function planOf(home: string, options: RestoreBranchOptions, replacement?: string): Plan {
  const { name, source, preserveAs } = options;
  if (name === MAIN)
    throw new DbError('BRANCH_PROTECTED', 'cannot reset or restore the main branch with this command', {
      hint: 'Restore it with: aurora restore --to MOMENT',
    });
  const registry = readRegistry(home);
  const old = registry.getReady(name);
  if (preserveAs !== undefined) registry.assertFree(preserveAs);
  const from = sourceOf(registry, old, source);
  const isOwnHistory = from.name === name || registry.isOfLine(old, registry.find(from.name));
  // The new one would share pages with it.
  const keepsPreviousState = preserveAs !== undefined || options.keeps === true || from.name === name;
  if (!keepsPreviousState || old.isProtected) assertDeletable(registry, old, replacement);
  return { old, oldRoot: directoryOf(home, old), from, isOwnHistory, keepsPreviousState };
}

/** The new volume would take over the branch's backups, and send its pages there. Throws BRANCH_MASKED. */
async function assertNoBackupsOfMask(
  home: string,
  { old, oldRoot, from }: Plan,
  { initSql }: RestoreBranchOptions,
): Promise<void> {
  const registry = readRegistry(home);
  const willBeMasked =
    masks(initSql === undefined ? old : { initSqlDigest: digestOf(initSql) }) ||
    isMasked(registry.stored, (registry.find(from.name) ?? registry.main).volumeId);
  if (!willBeMasked || !(await nodeSettingsOf(oldRoot, old.volumeId)).backups?.place) return;
  throw new DbError(
    'BRANCH_MASKED',
    `the backups of branch "${old.name}" would contain the rows from before the init SQL that masks it`,
    { hint: `End them first, with: aurora backup configure --off --branch ${shellWord(old.name)}` },
  );
}

/** The set-up was chosen by the first plan, without the lock. Throws CLUSTER_CHANGED. */
function assertSameBranch(first: Plan, now: Plan): void {
  const essence = ({ old, isOwnHistory }: Plan): string =>
    JSON.stringify([old.id, old.initSqlDigest, needsSetUp(old) && isOwnHistory]);
  if (essence(first) !== essence(now))
    throw new DbError('CLUSTER_CHANGED', `another command has changed branch "${now.old.name}" meanwhile`, {
      hint: 'Run the command again.',
    });
}

function wishesOf(
  { root, progress }: Operation,
  { old, from }: Plan,
  name: string,
  options: RestoreBranchOptions,
): CreateBranchOptions {
  const { database, password, allowedDestinations } = old;
  const initSqlDigest = options.initSql === undefined ? old.initSqlDigest : digestOf(options.initSql);
  const lasting: Lasting = { database, password, initSqlDigest, allowedDestinations };
  const expiresAt = old.expiresAt === null ? null : new Date(old.expiresAt);
  return { root, name, from, expiresAt, lasting, progress, onCreated: options.onCreated };
}

/**
 * Makes the new volume if it needs a password, init SQL or `onCopy`. That may take long, so it comes before the locks,
 * and the branch serves its clients meanwhile. Null: it needs none of them.
 */
async function prepare(
  context: Context,
  plan: Plan,
  name: string,
  options: RestoreBranchOptions,
): Promise<CreatedBranch | null> {
  if (options.initSql !== undefined) await assertInitSql(options.initSql);
  const initSql = initSqlFor(plan, options.initSql);
  const isSetUp = initSql !== undefined || plan.old.password !== undefined;
  if (!isSetUp && !options.onCopy) return null;
  await assertUnused(plan.oldRoot);
  if (!isSetUp)
    return whileChanging(context.layout, () =>
      makeBranch(context.root, wishesOf(context, plan, name, options)),
    );
  const { createAndSetUp } = await import('../branches/create/set-up.js');
  const { root: home, timeoutMs, cancellation } = context;
  // A kept state has the branch's password of the time in its history, and a new one at its end.
  const registry = readRegistry(home);
  const formerPasswords = registry.all.flatMap((one) =>
    plan.isOwnHistory && registry.isOfLine(plan.old, one) ? (one.password ?? []) : [],
  );
  const deletion = watchDeletion(home, plan.old);
  const initSqlSignal = AbortSignal.any([deletion.signal, options.initSqlSignal ?? []].flat());
  try {
    return await createAndSetUp({
      ...wishesOf(context, plan, name, options),
      initSql,
      initSqlSignal,
      formerPasswords,
      isOwnHistory: plan.isOwnHistory,
      timeoutMs,
      cancellation,
    });
  } finally {
    deletion.end();
  }
}

/** The deletion of a branch knows nothing of the new volume, whose init SQL would run on to no purpose. */
function watchDeletion(home: string, branch: Branch): { signal: AbortSignal; end: () => void } {
  const deleted = new AbortController();
  const timer = setInterval(() => {
    try {
      const registry = readRegistry(home);
      if (!registry.withId(branch.id)) throw registry.unknown(branch.name);
    } catch (err) {
      deleted.abort(err);
    }
  }, WATCH_MS);
  return { signal: deleted.signal, end: () => clearInterval(timer) };
}

/**
 * Returns the script to run, if any. The branch's own history has been through its script already. Throws
 * USAGE_INIT_SQL, BRANCH_NO_INIT_SQL.
 */
function initSqlFor({ old, oldRoot, isOwnHistory }: Plan, given: string | undefined): string | undefined {
  if (given !== undefined) {
    if (!isOwnHistory) return given;
    throw new DbError('USAGE_INIT_SQL', 'a restore from the history of the branch itself takes no init SQL');
  }
  if (isOwnHistory || old.initSqlDigest === undefined) return undefined;
  const stored = storedInitSql(oldRoot, old.initSqlDigest);
  if (stored !== null) return stored;
  throw new DbError('BRANCH_NO_INIT_SQL', `this host does not have the init SQL of branch "${old.name}"`, {
    hint: `Without it the data would not be masked. Give it again, as in: aurora branch reset ${shellWord(old.name)} --init-sql FILE`,
  });
}

async function exchange(
  context: Context,
  journal: Journal,
  { old, from, isOwnHistory, ...plan }: Plan,
  made: CreatedBranch,
  options: RestoreBranchOptions,
): Promise<RestoredBranch> {
  const { root: home } = context;
  const aside = options.preserveAs ?? freeName(home, old.name);
  // The source's history may have led to the old one, whose pages are shared then.
  const keepsPreviousState = plan.keepsPreviousState || readRegistry(home).sharing(old.volumeId).length > 0;
  const change = {
    old,
    made,
    aside,
    keepsPreviousState,
    isOwnHistory,
    onDirectory: options.onDirectory,
    lacksUnlogged: !options.onCopy,
  };
  const { branch, ran, notice } = await exchangeBranch(context, journal, change);
  return { branch, from: from.name, keptAs: keepsPreviousState ? aside : null, root: made.root, ran, notice };
}

/** Throws BRANCH_UNKNOWN, BRANCH_NO_PARENT. */
function sourceOf(registry: BranchRegistry, branch: Branch, { name: wanted, moment }: BranchAt): BranchAt {
  if (wanted === '^self') return { name: branch.name, moment };
  if (wanted !== '^parent') return { name: wanted === MAIN ? MAIN : registry.get(wanted).name, moment };
  const parent = registry.withId(branch.parentBranchId);
  if (parent) return { name: parent.name, moment };
  throw new DbError('BRANCH_NO_PARENT', `the parent of branch "${branch.name}" no longer exists`);
}

/** Returns an unused name with the present time: dev_old_20261221_101503. */
function freeName(home: string, name: string): string {
  const stamp = new Date().toISOString().replace(/\..*/, '').replace(/[-:]/g, '').replace('T', '_');
  const registry = readRegistry(home);
  for (let n = 1; ; n++) {
    const candidate = withSuffix(name, `_old_${stamp}${n === 1 ? '' : `_${n}`}`);
    if (!registry.find(candidate)) return candidate;
  }
}
