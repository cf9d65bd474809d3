/**
 * Creates a branch that has a password of its own, init SQL or a later major version. Its entry stays in the state "creating" until
 * that is done, so nothing can name it. The lock of changes is free meanwhile, because a script may take long;
 * a lock of the branch's own shows that the command is alive, and delete.ts removes the branch if it is not.
 *
 * Init SQL and an upgrade run in a volume of its own, the init volume, which no branch keeps. The branch gets a child of
 * that volume, so its history begins after them, for every way of reading history.
 */
import { promises as fs } from 'node:fs';
import { DbError, errorMessage } from '../../../base/errors.js';
import { parseLsn } from '../../../engine/lsn.js';
import { majorOf } from '../../../engine/majors.js';
import type { DefaultServer } from '../../../pgwire/client/options.js';
import { removeCaches } from '../../computes/here.js';
import { inSession } from '../../computes/own-session.js';
import { startOrUndo } from '../../daemons/undo-start.js';
import { defaultServer } from '../../default-server.js';
import { Interrupt } from '../../operation/interrupt.js';
import type { Operation } from '../../operation/operation.js';
import type { OwnPassword } from '../../records/branch-entries.js';
import { branchRules } from '../../records/branch-rules.js';
import { Cluster } from '../../records/cluster.js';
import { assertUnassigned } from '../../records/cluster-ports.js';
import { clusterLayout } from '../../directory/layout.js';
import { lockSetUp, whileChanging } from '../../directory/lock.js';
import { shellWord } from '../../../base/shell-word.js';
import { firstOf, homeOf } from '../registry/branch-directory.js';
import { createBranch, makeFrom, type CreateBranchOptions, type CreatedBranch } from './create.js';
import { inheritUnlogged } from './inherit-unlogged.js';
import { removeBranch } from '../delete/delete.js';
import { changeBranches, changeVolume } from '../registry/hosts.js';
import { refreshMaterializedViews } from '../init-sql/materialized-views.js';
import { revokeReplication, warnIfPrivileged } from '../init-sql/rights.js';
import { flushCommits, runInitSql } from '../init-sql/run.js';
import { removeSavedStatistics, renewStatistics, resetStatementTexts } from '../init-sql/statistics.js';
import { storeInitSql } from '../init-sql/stored-script.js';
import { withSuffix } from '../registry/names.js';
import { withPrivateServer } from '../private-server.js';
import { readRegistry, type Branch, type BranchRegistry } from '../registry/registry.js';
import { removeInheritedPasswords } from '../passwords/inherited.js';
import { chooseMaskedRole, type MaskedRole } from '../passwords/masked-role.js';
import { setOwnPassword } from '../passwords/set-password.js';
import { DEFAULT_DATABASE } from '../url.js';

/** See upgrade/upgrade-volume.ts. */
export interface VolumeUpgrade {
  readonly postgresMajor: number;
  /** The volume's server is stopped, before and afterwards. */
  run(init: CreatedBranch, signal: AbortSignal): Promise<void>;
}

export interface SetUpOptions extends CreateBranchOptions, Pick<Operation, 'timeoutMs' | 'cancellation'> {
  /** Does nothing if the parent has that version. Absent: the branch has the parent's. */
  readonly upgrade?: VolumeUpgrade | undefined;
  /** The script to run. */
  readonly initSql?: string | undefined;
  /** Stops a set-up that has init SQL, which then throws the signal's reason. */
  readonly initSqlSignal?: AbortSignal | undefined;
  /** The passwords of the branch's former states, by which the source is known for its own history. */
  readonly formerPasswords?: readonly OwnPassword[];
  /** The source is the branch itself, or one of its former states. */
  readonly isOwnHistory?: boolean;
  /** For the command line of the server that runs on return. */
  readonly settings?: Record<string, string>;
}

/**
 * Makes the branch completely or not at all. With `isAwaited` and without an init volume, its server runs on return.
 * Throws UPGRADE_*, USAGE_PG_VERSION, USAGE_INIT_SQL, USAGE_PASSWORD, and as createBranch.
 */
export async function createAndSetUp(options: SetUpOptions): Promise<CreatedBranch> {
  const home = homeOf(options.root);
  const { initSql, upgrade } = options;
  const hasInitVolume = initSql !== undefined || upgrade !== undefined;
  const interrupt = new Interrupt(undefined, options.cancellation);
  const locks: (() => void)[] = [];
  let first: CreatedBranch | null = null;
  try {
    first = await createBranch({
      ...options,
      ...(hasInitVolume && { port: undefined, suspendAfterMs: undefined, expiresAt: null }),
      stop: interrupt.signal,
      leaveUnfinished: async (root) => void locks.push(await lockSetUp(clusterLayout(root))),
    });
    return await (hasInitVolume ? withInitVolume : withPassword)(home, first, options, interrupt);
  } catch (err) {
    const wasThere =
      first &&
      (await discard(home, first.branch.volumeId).catch((left: unknown) =>
        options.progress(
          `warning: "aurora branch delete ${shellWord(options.name)}" removes its remains: ${errorMessage(left)}`,
        ),
      ));
    interrupt.check();
    if (initSql !== undefined) options.initSqlSignal?.throwIfAborted();
    throw wasThere === false ? disturbed(options.name, 'the branch was deleted') : err;
  } finally {
    for (const release of locks) release();
    interrupt.release();
  }
}

/**
 * A server that is wanted anyway is started only once. Until it has the password, it shows the parent's data
 * to those who have the parent's passwords, which gives nothing away.
 */
async function withPassword(
  home: string,
  made: CreatedBranch,
  { timeoutMs, isAwaited, settings = {}, formerPasswords = [], isOwnHistory }: SetUpOptions,
  interrupt: Interrupt,
): Promise<CreatedBranch> {
  const { root, branch } = made;
  const { signal } = interrupt;
  const choosesRole = !isOwnHistory && branchRules(root).isMasked;
  const setPassword = (server: DefaultServer): Promise<MaskedRole> =>
    inSession(server, branch.database ?? null, async (wire) => {
      const chosen = choosesRole ? await chooseMaskedRole(wire, branch, server.user) : {};
      await removeInheritedPasswords(server, wire, [branch.password!, ...formerPasswords]);
      await resetStatementTexts(wire);
      await setOwnPassword(wire, home, chosen.password ?? branch.password!);
      return chosen;
    });
  if (isAwaited) await startOrUndo({ root, timeoutMs, settings, cancellation: signal });
  const chosen = await (isAwaited
    ? setPassword(defaultServer(root)!)
    : withPrivateServer({ root, timeoutMs, signal }, setPassword));
  await whileChanging(clusterLayout(home), async () => {
    interrupt.check();
    assertUndisturbed(home, made);
    await changeBranches(home, (registry) => finish(registry, branch, chosen));
  });
  return { ...made, branch: { ...branch, state: 'ready', ...chosen } };
}

async function withInitVolume(
  home: string,
  init: CreatedBranch,
  options: SetUpOptions,
  interrupt: Interrupt,
): Promise<CreatedBranch> {
  const { name, initSql, initSqlSignal, timeoutMs, port, progress } = options;
  const { password, database = DEFAULT_DATABASE } = init.branch;
  const signal = AbortSignal.any([interrupt.signal, ...(initSqlSignal ? [initSqlSignal] : [])]);
  if (options.upgrade) await upgradeIn(home, init, options.upgrade, signal);
  const { isMasked } = branchRules(init.root);
  const { end, chosen } = await withPrivateServer({ root: init.root, timeoutMs, signal }, async (server) => {
    // In this order the script can create the password's role, and give passwords to other roles.
    if (password) await inSession(server, null, (wire) => removeInheritedPasswords(server, wire, [password]));
    if (initSql !== undefined) {
      await inSession(server, null, (wire) => revokeReplication(wire, progress));
      await runInitSql(server, database, initSql);
      if (init.branch.hasMask) await refreshMaterializedViews(server, progress);
      await renewStatistics(server, progress);
      await removeSavedStatistics(init.root);
    }
    return inSession(server, null, async (wire) => {
      const chosen = isMasked ? await chooseMaskedRole(wire, init.branch, server.user) : {};
      const own = chosen.password ?? password;
      if (own) await setOwnPassword(wire, home, own);
      if (own && isMasked) await warnIfPrivileged(wire, own.role, progress);
      await resetStatementTexts(wire);
      return { end: await flushCommits(wire), chosen };
    });
  });
  // Its cache has pages from before the script, and its log may quote them.
  await emptyComputes(init.root);
  return whileChanging(clusterLayout(home), async () => {
    signal.throwIfAborted();
    assertUndisturbed(home, init);
    if (port !== undefined) assertUnassigned(home, port);
    const made = await makeFrom(home, init.root, {
      ...options,
      name: withSuffix(name, `_new_${init.branch.volumeId.slice(0, 8)}`),
      from: { name, moment: null },
      leaveUnfinished: async (root) => (initSql === undefined ? undefined : storeInitSql(root, initSql)),
    });
    if (parseLsn(made.branch.lsn) < end)
      throw new DbError('QUORUM_LOST', 'the storage nodes that answer lack the end of its set-up', {
        hint: 'Check them with "aurora storage status", and run the command again.',
      });
    await inheritUnlogged(made, timeoutMs);
    const { volumeId } = made.branch;
    await changeBranches(home, (registry) => {
      const { history, parentBranchId } = registry.holderOf(init.branch.volumeId)!;
      registry.release(init.branch.volumeId);
      registry.changeVolume(volumeId, { origin: 'set-up' });
      const creation = { ...made.branch.history[0]!, since: history[0]!.since };
      registry.changeBranch(volumeId, { name, parentBranchId, history: [creation] });
      finish(registry, made.branch, chosen);
    });
    const branch = readRegistry(home).holderOf(volumeId)!;
    return { ...made, branch, clockWarning: init.clockWarning, sourceNotice: init.sourceNotice };
  });
}

function finish(
  registry: BranchRegistry,
  { volumeId }: Branch,
  { password, ordinaryOwner }: MaskedRole,
): void {
  registry.changeVolume(volumeId, { state: 'ready', ordinaryOwner });
  if (password) registry.changeBranch(volumeId, { password });
}

/** Throws USAGE_PG_VERSION for an earlier version, and as the upgrade. */
async function upgradeIn(
  home: string,
  init: CreatedBranch,
  upgrade: VolumeUpgrade,
  signal: AbortSignal,
): Promise<void> {
  const { postgresMajor } = upgrade;
  const present = majorOf(init.branch).postgresMajor;
  if (postgresMajor === present) return;
  if (postgresMajor < present)
    throw new DbError(
      'USAGE_PG_VERSION',
      `a branch of PostgreSQL ${present} cannot have the earlier version ${postgresMajor}`,
    );
  await upgrade.run(init, signal);
  await emptyComputes(init.root);
  await changeVolume(home, init.branch.volumeId, { postgresMajor });
}

async function emptyComputes(root: string): Promise<void> {
  for (const dir of await removeCaches(root)) await fs.mkdir(dir, { mode: 0o711 });
}

/**
 * Other commands may have deleted the branch, or changed the storage nodes, which only finished branches
 * follow. Throws CLUSTER_CHANGED.
 */
function assertUndisturbed(home: string, { branch, root }: CreatedBranch): void {
  const members = (dir: string): string =>
    Cluster.use(dir, ({ manifest }) =>
      String(
        firstOf(manifest.served)
          .members.map(({ id, voter }) => `${id} ${voter}`)
          .sort(),
      ),
    );
  const isThere = readRegistry(home).holderOf(branch.volumeId) !== undefined;
  if (isThere && members(root) === members(home)) return;
  throw disturbed(branch.name, isThere ? 'the storage nodes were changed' : 'the branch was deleted');
}

function disturbed(name: string, what: string): DbError {
  return new DbError('CLUSTER_CHANGED', `${what} while branch "${name}" was being created`, {
    hint: 'Run the command again.',
  });
}

/** Removes an unfinished volume, after the child that it may have got. False: it was gone already. */
function discard(home: string, volumeId: string): Promise<boolean> {
  return whileChanging(clusterLayout(home), async () => {
    const unfinished = readRegistry(home).all.filter(({ state }) => state === 'creating');
    for (const key of ['parentId', 'volumeId'] as const)
      for (const branch of unfinished) if (branch[key] === volumeId) await removeBranch(home, branch);
    return unfinished.some((branch) => branch.volumeId === volumeId);
  });
}
