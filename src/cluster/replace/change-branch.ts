/**
 * The steps of replace-volume.ts for a branch other than main. The next volume takes over all that is not data: name,
 * computes, ports, settings, password, history window and backups.
 */
import { errorMessage, ignoring } from '../../base/errors.js';
import type { CreatedBranch } from '../branches/create/create.js';
import { closeBackups } from '../branches/delete/close-backups.js';
import { removeBranch } from '../branches/delete/delete.js';
import { storedInitSql, storeInitSql } from '../branches/init-sql/stored-script.js';
import { stopComputes } from '../branches/registry/branch-directory.js';
import { copyComputes, retireComputes } from '../branches/registry/carry-over.js';
import { changeBranches } from '../branches/registry/hosts.js';
import { isKept, readRegistry, type Branch } from '../branches/registry/registry.js';
import { readShown, type ShownBranch } from '../branches/registry/shown.js';
import { runningDaemons, startOrUndo } from '../daemons/undo-start.js';
import type { Context } from '../operation/context.js';
import { onlyWarnings, operationOf } from '../operation/operation.js';
import { putAside, takeOver } from './take-over.js';
import { applySettings } from '../branches/settings.js';
import { withSpares } from '../daemons/daemon-process.js';
import { Cluster } from '../records/cluster.js';
import { branchDirectory } from '../directory/layout.js';
import { computePid } from '../directory/running.js';
import { adoptNodeSettings, nodeSettingsOf } from '../branches/backups/node-settings.js';
import type { Journal, Replacement } from './journal.js';

/** Gets a branch's directory when that is known, and again when it has changed. */
export type OnDirectory = (root: string) => Promise<void>;

export interface BranchChange {
  readonly old: Branch;
  readonly made: CreatedBranch;
  /** The new name of the previous state. */
  readonly aside: string;
  readonly keepsPreviousState: boolean;
  /** `made` comes from the branch itself, or from one of its former states. */
  readonly isOwnHistory: boolean;
  readonly onDirectory: OnDirectory | undefined;
  /** See TakeOverOptions. */
  readonly lacksUnlogged?: boolean;
}

export interface ChangedBranch {
  readonly branch: ShownBranch;
  /** Its server ran before, and so runs again. */
  readonly ran: boolean;
  /** Those of its progress lines that say what is disabled or empty now. */
  readonly notice: readonly string[];
}

/** The caller holds the locks for changes and for resets. */
export function exchangeBranch(
  context: Context,
  journal: Journal,
  change: BranchChange,
): Promise<ChangedBranch> {
  const running = runningDaemons(branchDirectory(context.layout, change.old.volumeId));
  return withSpares(change.made.root, running, () => takePlace(context, journal, change));
}

async function takePlace(
  context: Context,
  journal: Journal,
  { old, made, aside, keepsPreviousState, isOwnHistory, onDirectory, lacksUnlogged }: BranchChange,
): Promise<ChangedBranch> {
  const { root: home, progress } = context;
  const oldRoot = branchDirectory(context.layout, old.volumeId);
  const { notice } = await takeOver(context, {
    next: made.branch,
    replacedId: old.volumeId,
    lacksUnlogged,
  });
  const script = isOwnHistory && old.initSqlDigest ? storedInitSql(oldRoot, old.initSqlDigest) : null;
  if (script !== null) await storeInitSql(made.root, script);
  await copyComputes(oldRoot, made.root);
  await applySettings({ ...context, root: made.root }, old.settings);
  await adoptNodeSettings(made.root, await nodeSettingsOf(made.root, old.volumeId));

  await Cluster.use(oldRoot, ({ layout, manifest: { volume, computes } }) =>
    journal.record({
      running: computes.map(({ name }) => name).filter((name) => computePid(layout, name) !== null),
      settings: volume.autostart?.settings,
      exchange: { formerId: old.volumeId, nextId: made.branch.volumeId, isDiscarded: !keepsPreviousState },
      warnings: notice,
    }),
  );
  await stopComputes(oldRoot);
  if (keepsPreviousState) await putAside(context, oldRoot);
  // A failover, or a command, may have changed them meanwhile.
  await copyComputes(oldRoot, made.root);

  const { volumeId } = made.branch;
  await changeBranches(home, (registry) =>
    registry.replace(old.id, volumeId, { aside, reason: 'restore', isOwnHistory }),
  );
  const branch = readShown(home, volumeId);
  for (const line of notice) progress(line);
  const ran = journal.entry.running.length > 0;
  await completeBranchChange(context, journal, onDirectory);
  return { branch, ran, notice };
}

/** The steps after the exchange, which may be repeated. The caller holds the same locks. */
export async function completeBranchChange(
  context: Context,
  journal: Journal,
  onDirectory?: OnDirectory,
): Promise<void> {
  const { root: home, timeoutMs, progress } = context;
  const { formerId, nextId, isDiscarded } = journal.entry.exchange!;
  const registry = readRegistry(home);
  const [former, next] = [registry.holderOf(formerId), registry.holderOf(nextId)];
  const [oldRoot, root] = [formerId, nextId].map((id) => branchDirectory(context.layout, id));
  const isWhole = former?.state === 'ready';
  if (isWhole) await retireComputes(oldRoot!, root!);
  await onDirectory?.(root!);
  try {
    await resumeBranch(context, next!, journal.entry);
  } finally {
    await journal.record({ running: [], warnings: [] });
    // Before its volume is deleted, or gets another password.
    if (isWhole && (isDiscarded || former.password))
      await closeBackups(oldRoot!, { timeoutMs, warn: progress, isForced: true }).catch((err: unknown) =>
        progress(`warning: the backups of the previous state were not closed: ${errorMessage(err)}`),
      );
    // A branch may have been made from it since a kill.
    const isShared = readRegistry(home).sharing(formerId).length > 0;
    if (former && isDiscarded && !isShared) await removeBranch(home, former);
    else if (isWhole) await keep(context, former, next!);
    await journal.end();
  }
}

/** Starts the branch's server, if the replacement has stopped it. */
export async function resumeBranch(
  context: Context,
  { volumeId }: Branch,
  { running, settings }: Replacement,
): Promise<void> {
  if (running.length === 0) return;
  const root = branchDirectory(context.layout, volumeId);
  // Such as the warning of a replica that failed.
  const progress = onlyWarnings(context.progress);
  await startOrUndo({ ...operationOf(context), root, settings, progress }).catch(ignoring('CLUSTER_RUNNING'));
}

/** Takes the branch's password from its previous state, and says who still has that state's data. */
export async function keep(context: Context, kept: Branch, { id, name }: Branch): Promise<void> {
  const { root: home, progress } = context;
  progress(`the previous state is kept as branch "${kept.name}"`);
  const children = readRegistry(home).all.filter((one) => !isKept(one) && one.parentBranchId === id);
  if (children.length > 0)
    progress(
      `branches made from "${name}" keep their data until they are reset: ${children.map((one) => one.name).join(', ')}`,
    );
  if (!kept.password) return;
  const { replacePasswords } = await import('../branches/passwords/kept-password.js');
  await replacePasswords(context, kept.volumeId, kept.password).catch((err: unknown) =>
    progress(`warning: the password of "${name}" may still open branch "${kept.name}": ${errorMessage(err)}`),
  );
}
