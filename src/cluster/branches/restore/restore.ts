/**
 * Restore of a branch to a moment of itself, its parent or another branch. The result is a new volume, which
 * takes over all that is not data: name, computes, ports, settings, password, history window and backups. The previous
 * state is deleted, or kept under another name so that a wrong restore can be undone.
 */
import { randomUUID } from 'node:crypto';
import { DbError, errorMessage, isDbError } from '../../../engine/errors.js';
import { closeBackups } from '../delete/close-backups.js';
import { startOrUndo, type Cancellation } from '../../daemons/interrupt.js';
import { Cluster } from '../../directory/cluster.js';
import { clusterLayout } from '../../directory/layout.js';
import { whileChanging, whileResetting } from '../../directory/lock.js';
import { computePid } from '../../directory/running.js';
import { adoptNodeSettings, nodeSettingsOf } from '../../hosts/members/node-settings.js';
import { shellWord } from '../../shell-word.js';
import { putAside, takeOver, type TakenOver } from './take-over.js';
import { makeBranch, type CreateBranchOptions, type CreatedBranch } from '../create/create.js';
import { homeOf, stopComputes, type BranchAt } from '../registry/branch-directory.js';
import { copyComputes, retireComputes } from '../registry/carry-over.js';
import { assertGivenUp, assertUnused, deleteBranch, removeBranch } from '../delete/delete.js';
import { changeBranches, syncBranches } from '../registry/hosts.js';
import { assertInitSql, digestOf, storedInitSql, storeInitSql } from '../init-sql/stored-script.js';
import { withSuffix } from '../registry/names.js';
import {
  BranchRegistry,
  identityOf,
  isOfLine,
  MAIN,
  needsSetUp,
  parentOf,
  type Branch,
  type Lasting,
} from '../registry/registry.js';
import { applySettings } from '../settings.js';
import { shownBranch, type ShownBranch } from '../registry/shown.js';

const WATCH_MS = 1000;

export interface RestoreBranchOptions {
  readonly root: string;
  readonly name: string;
  /** `^self` and `^parent` stand for the branch itself and for its parent. */
  readonly source: BranchAt;
  /** The previous state is kept under this name; null: it is deleted. */
  readonly preserveAs: string | null;
  /** Keep it also without `preserveAs`, under a name that is chosen here. */
  readonly keeps?: boolean;
  /** Init SQL that replaces the branch's, now and for later resets. */
  readonly initSql?: string | undefined;
  /** Stops its init SQL, and nothing after that. */
  readonly initSqlSignal?: AbortSignal | undefined;
  /** For each start of its server. */
  readonly timeoutMs: number;
  readonly progress: (line: string) => void;
  /** Cancels the start of its server. Default: the signals of this process. */
  readonly cancellation?: Cancellation;
  /** Gets the branch's directory when that is known, and again when it has changed. */
  readonly onDirectory?: ((root: string) => Promise<void>) | undefined;
}

export interface RestoredBranch {
  readonly branch: ShownBranch;
  /** The name of the branch that it was restored from. */
  readonly from: string;
  /** The name of the previous state; null: it was deleted. */
  readonly keptAs: string | null;
  /** For -D. */
  readonly root: string;
  /** Its server ran before, and so runs again. */
  readonly ran: boolean;
}

/** What a restore is going to do, by the registry as it is now. */
interface Plan {
  readonly old: Branch;
  readonly oldRoot: string;
  readonly from: BranchAt;
  readonly isOwnHistory: boolean;
  readonly isKept: boolean;
}

/** Throws BRANCH_*, MOMENT_*, USAGE_INIT_SQL, and as createBranch. */
export async function restoreBranch(options: RestoreBranchOptions): Promise<RestoredBranch> {
  const home = homeOf(options.root);
  const layout = clusterLayout(home);
  await syncBranches(home);
  const first = planOf(home, options);
  await options.onDirectory?.(first.oldRoot);
  const prepared = await prepare(home, first, options);
  try {
    return await whileChanging(layout, () =>
      whileResetting(layout, async () => {
        const plan = planOf(home, options, prepared?.branch.name);
        assertSameBranch(first, plan);
        await assertUnused(plan.oldRoot);
        return exchange(
          home,
          plan,
          prepared ?? (await makeBranch(home, wishesOf(home, plan, options))),
          options,
        );
      }),
    );
  } catch (err) {
    if (prepared)
      await deleteBranch({ ...options, name: prepared.branch.name }).catch((left: unknown) => {
        if (!isDbError(left, 'BRANCH_UNKNOWN'))
          options.progress(`warning: branch "${prepared.branch.name}" is left over: ${errorMessage(left)}`);
      });
    throw err;
  }
}

/** `replacement`: the name of the new volume, if it exists already. */
function planOf(home: string, options: RestoreBranchOptions, replacement?: string): Plan {
  const { name, source, preserveAs } = options;
  if (name === MAIN)
    throw new DbError('BRANCH_PROTECTED', 'cannot reset or restore the main branch with this command', {
      hint: 'Restore it with: aurora restore --to MOMENT',
    });
  return BranchRegistry.use(home, (registry) => {
    const old = registry.getReady(name);
    if (preserveAs !== null) registry.assertFree(preserveAs);
    const from = sourceOf(registry, old, registry.main.volumeId, source);
    const other = registry.find(from.name);
    const isOwnHistory = from.name === name || (other !== undefined && isOfLine(old, other));
    // The new one would share pages with it.
    const isKept = preserveAs !== null || options.keeps === true || from.name === name;
    if (!isKept || old.isProtected) assertGivenUp(registry, old, replacement);
    return { old, oldRoot: registry.directory(old), from, isOwnHistory, isKept };
  });
}

/** The set-up was chosen by the first plan, without the lock. Throws CLUSTER_CHANGED. */
function assertSameBranch(first: Plan, now: Plan): void {
  const essence = ({ old, isOwnHistory }: Plan): string =>
    JSON.stringify([identityOf(old), old.initSqlDigest, needsSetUp(old) && isOwnHistory]);
  if (essence(first) !== essence(now))
    throw new DbError('CLUSTER_CHANGED', `another command has changed branch "${now.old.name}" meanwhile`, {
      hint: 'Run the command again.',
    });
}

function wishesOf(home: string, { old, from }: Plan, options: RestoreBranchOptions): CreateBranchOptions {
  const { database, password } = old;
  const initSqlDigest = options.initSql === undefined ? old.initSqlDigest : digestOf(options.initSql);
  const lasting: Lasting = { database, password, initSqlDigest };
  return {
    root: home,
    name: withSuffix(old.name, `_new_${randomUUID().slice(0, 8)}`),
    from,
    expiresAt: old.expiresAt === null ? null : new Date(old.expiresAt),
    lasting,
    progress: options.progress,
  };
}

/**
 * Makes the new volume if it needs a password or init SQL. That may take long, so it comes before the locks,
 * and the branch serves its clients meanwhile. Null: it needs neither.
 */
async function prepare(
  home: string,
  plan: Plan,
  options: RestoreBranchOptions,
): Promise<CreatedBranch | null> {
  if (options.initSql !== undefined) await assertInitSql(options.initSql);
  const initSql = initSqlFor(plan, options.initSql);
  if (initSql === null && !plan.old.password) return null;
  await assertUnused(plan.oldRoot);
  const { createAndSetUp } = await import('../create/set-up.js');
  const { timeoutMs, cancellation } = options;
  // A kept state has the branch's password of the time in its history, and a new one at its end.
  const formerPasswords = BranchRegistry.use(home, ({ all }) =>
    all.flatMap((one) => (plan.isOwnHistory && isOfLine(plan.old, one) ? (one.password ?? []) : [])),
  );
  const deletion = watchDeletion(home, plan.old);
  const initSqlSignal = AbortSignal.any([deletion.signal, options.initSqlSignal ?? []].flat());
  try {
    return await createAndSetUp({
      ...wishesOf(home, plan, options),
      initSql,
      initSqlSignal,
      formerPasswords,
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
      BranchRegistry.use(home, (registry) => {
        if (!registry.all.some((one) => identityOf(one) === identityOf(branch)))
          throw registry.unknown(branch.name);
      });
    } catch (err) {
      deleted.abort(err);
    }
  }, WATCH_MS);
  return { signal: deleted.signal, end: () => clearInterval(timer) };
}

/**
 * Returns the script to run; null: none. The branch's own history has been through its script already. Throws
 * USAGE_INIT_SQL, BRANCH_NO_INIT_SQL.
 */
function initSqlFor({ old, oldRoot, isOwnHistory }: Plan, given: string | undefined): string | null {
  if (given !== undefined) {
    if (!isOwnHistory) return given;
    throw new DbError('USAGE_INIT_SQL', 'a restore from the history of the branch itself takes no init SQL');
  }
  if (isOwnHistory || old.initSqlDigest === undefined) return null;
  const stored = storedInitSql(oldRoot, old.initSqlDigest);
  if (stored !== null) return stored;
  throw new DbError('BRANCH_NO_INIT_SQL', `this host does not have the init SQL of branch "${old.name}"`, {
    hint: `Without it the data would not be masked. Give it again, as in: aurora branch reset ${shellWord(old.name)} --init-sql FILE`,
  });
}

async function exchange(
  home: string,
  { old, oldRoot, from, isOwnHistory, isKept }: Plan,
  made: CreatedBranch,
  options: RestoreBranchOptions,
): Promise<RestoredBranch> {
  const { name, preserveAs, timeoutMs, progress } = options;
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
  const lineId = isOwnHistory ? (old.lineId ?? old.volumeId) : undefined;
  const oldName = preserveAs ?? freeName(home, name);
  // The source's history may have led to the old one, whose pages are shared then.
  const isShared = BranchRegistry.use(home, (registry) => registry.sharing(old.volumeId).length > 0);
  const keptAs = isKept || isShared ? oldName : null;
  const { settings, expiresAt } = old;
  const existsSince =
    old.existsSince ?? BranchRegistry.use(home, ({ volumes }) => shownBranch(volumes, old).createdAt);
  const takenOver = { name, lineId, identity: identityOf(old), existsSince, settings, expiresAt };
  let isStopped = false;
  let taken: TakenOver;
  try {
    taken = await takeOver({ home, next: made.branch, replacedId: old.volumeId, timeoutMs });
    const script = isOwnHistory && old.initSqlDigest ? storedInitSql(oldRoot, old.initSqlDigest) : null;
    if (script !== null) await storeInitSql(made.root, script);
    await copyComputes(oldRoot, made.root);
    await applySettings(made.root, old.settings, options);
    await adoptNodeSettings(made.root, await nodeSettingsOf(made.root, old.volumeId));
    await stopComputes(oldRoot);
    isStopped = true;
    if (keptAs !== null) await putAside(oldRoot, timeoutMs, progress);
    // A failover, or a command, may have changed them meanwhile.
    await copyComputes(oldRoot, made.root);
    await changeBranches(home, (registry) =>
      registry.change([
        {
          volumeId: old.volumeId,
          name: oldName,
          lineId: lineId ?? old.lineId,
          identity: randomUUID(),
          existsSince: new Date().toISOString(),
          isPutAside: true,
          formerly: [...(old.formerly ?? []), { identity: identityOf(old), until: new Date().toISOString() }],
        },
        { volumeId: made.branch.volumeId, ...takenOver },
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
    // Before its volume is deleted, or gets another password.
    if (keptAs === null || old.password)
      await closeBackups(oldRoot, { timeoutMs, warn: progress, isForced: true }).catch((err: unknown) =>
        progress(`warning: the backups of the previous state were not closed: ${errorMessage(err)}`),
      );
    if (keptAs === null) await removeBranch(home, { ...old, name: oldName });
    else await keep(home, { ...old, name: oldName }, options);
  }
  const branch = BranchRegistry.use(home, ({ volumes }) =>
    shownBranch(volumes, { ...made.branch, ...takenOver }),
  );
  return { branch, from: from.name, keptAs, root: made.root, ran };
}

/** Takes the branch's password from its previous state, and says who still has that state's data. */
async function keep(
  home: string,
  kept: Branch,
  { name, timeoutMs, progress }: RestoreBranchOptions,
): Promise<void> {
  progress(`the previous state is kept as branch "${kept.name}"`);
  const children = BranchRegistry.use(home, ({ all, volumes, main }) =>
    all.filter((one) => !one.isPutAside && parentOf(volumes, one, main.volumeId) === name),
  );
  if (children.length > 0)
    progress(
      `branches made from "${name}" keep their data until they are reset: ${children.map((one) => one.name).join(', ')}`,
    );
  if (!kept.password) return;
  const { replacePasswords } = await import('../passwords/kept-password.js');
  await replacePasswords(home, kept.volumeId, kept.password, timeoutMs).catch((err: unknown) =>
    progress(`warning: the password of "${name}" may still open branch "${kept.name}": ${errorMessage(err)}`),
  );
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
  throw new DbError('BRANCH_NO_PARENT', `the parent of branch "${branch.name}" no longer exists`);
}

/** Returns an unused name with the present time: dev_old_20261221_101503. */
function freeName(home: string, name: string): string {
  const stamp = new Date().toISOString().replace(/\..*/, '').replace(/[-:]/g, '').replace('T', '_');
  const taken = new Set(BranchRegistry.use(home, ({ all }) => all.map((branch) => branch.name)));
  for (let n = 1; ; n++) {
    const candidate = withSuffix(name, `_old_${stamp}${n === 1 ? '' : `_${n}`}`);
    if (!taken.has(candidate)) return candidate;
  }
}
