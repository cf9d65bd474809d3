/**
 * Removing a branch: deleting its volume, or emptying that when others share its pages, and the name, expiry and
 * protection that decide about it.
 */
import { existsSync } from 'node:fs';
import { writeOn } from '../../../compute/primary/write-on.js';
import { DbError, errorMessage, isDbError, reworded } from '../../../base/errors.js';
import { databaseDrop } from '../../../engine/pages/effects/clusterwide.js';
import type { DataDirManifest } from '../../../engine/pages/types.js';
import { Rmgr } from '../../../engine/wal/types.js';
import { NO_HISTORY } from '../../../net/node-status.js';
import { closeBackups } from './close-backups.js';
import type { BranchRecord, Entry, Volume } from '../../records/branch-entries.js';
import { Cluster } from '../../records/cluster.js';
import { clusterLayout } from '../../directory/layout.js';
import { isBeingSetUp, whileChanging, whileNaming } from '../../directory/lock.js';
import { keepSpareSpace, useSpareSpace } from '../../directory/spare-space.js';
import { configureHistory } from '../../members/history-window.js';
import { shellWord } from '../../../base/shell-word.js';
import { withComputes } from '../../status/all-computes.js';
import { withNodes, type NodeClients } from '../../connections/node-clients.js';
import { homeOf, nameOfRoot, removeDirectory, stopComputes } from '../registry/branch-directory.js';
import { expiring, recordNextExpiry, unfinishedVolumes } from '../registry/expiry.js';
import { changeBranches, changeVolume, syncBranches } from '../registry/hosts.js';
import { directoryOf, MAIN, readRegistry, type Branch, type BranchRegistry } from '../registry/registry.js';
import { shownBranch, type ShownBranch } from '../registry/shown.js';
import { stopForGood } from './stop-for-good.js';
import { removeCaches } from '../../computes/here.js';
import { whileWritten } from '../../computes/own-writer.js';

const DROP_MS = 30_000;
/** A list is not worth a long wait for another command. */
const EXPIRY_WAIT_MS = 10_000;

export interface DeleteBranchOptions {
  readonly root: string;
  readonly name: string;
  /** Treat it like a state that a restore has kept, if other branches share its pages. */
  readonly evenIfShared?: boolean;
  readonly progress: (line: string) => void;
}

/**
 * Deletes a branch: its computes end, the storage nodes drop its volume, its name goes last. A
 * state that a restore has kept is deleted even while others share its pages, as main does. Throws
 * BRANCH_UNKNOWN, BRANCH_PROTECTED, BRANCH_HAS_CHILDREN, CLUSTER_BUSY, INSPECT_NO_NODE.
 */
export async function deleteBranch(options: DeleteBranchOptions): Promise<ShownBranch> {
  const { root, name, evenIfShared = false, progress } = options;
  const home = homeOf(root);
  useSpareSpace(clusterLayout(home));
  await syncBranches(home);
  return Cluster.use(home, ({ layout }) =>
    whileChanging(layout, async () => {
      await removeUnfinishedChild(home, name);
      if (name === MAIN) throw new DbError('BRANCH_PROTECTED', 'cannot delete the main branch');
      const registry = readRegistry(home);
      const branch = assertUnprotected(registry.get(name));
      const wasMain = registry.mainUntil(branch.volumeId) !== undefined;
      const isShared = (evenIfShared || wasMain) && registry.sharing(branch.volumeId).length > 0;
      if (!isShared) assertDeletable(registry, branch);
      await assertUnused(directoryOf(home, branch));
      if (wasMain) await closeFormerMain(home, branch, isShared, progress);
      const shown = shownBranch(registry, branch);
      await (isShared ? emptyBranch(home, branch) : removeBranch(home, branch));
      await removeExpired(home, progress);
      keepSpareSpace(layout);
      return shown;
    }),
  );
}

/**
 * Whatever the removal of a former main writes into it must not reach its backups, and must not come before main has
 * its settings. Throws CLUSTER_BUSY, BACKUP_FAILED, QUORUM_LOST.
 */
async function closeFormerMain(
  home: string,
  branch: Branch,
  isShared: boolean,
  warn: (line: string) => void,
): Promise<void> {
  const root = directoryOf(home, branch);
  if (readRegistry(home).main.settingsFrom === branch.volumeId)
    throw new DbError('CLUSTER_BUSY', `main has not got its settings from "${branch.name}" yet`, {
      hint: 'Finish that change of main with: aurora start',
    });
  // The nodes may have dropped the volume already.
  if (branch.state === 'deleting' && !isShared) return;
  await stopComputes(root);
  await closeBackups(root, { timeoutMs: EMPTY_MS, warn }).catch((err: unknown) => {
    if (!isDbError(err, 'BACKUP_FAILED')) throw err;
    const hint = `Run the command again later, or do without the rest: aurora backup configure --off --branch ${shellWord(branch.name)}`;
    throw reworded(err, err.message, { reaction: 'usage', hint });
  });
}

/** Deletes the branches that have expired, and returns their names. A failure is a warning. */
export async function deleteExpired(home: string, warn: (line: string) => void): Promise<string[]> {
  const layout = clusterLayout(home);
  let deleted: string[] = [];
  try {
    if (expired(home).length > 0) {
      useSpareSpace(layout);
      deleted = await whileChanging(layout, () => removeExpired(home, warn), EXPIRY_WAIT_MS);
    }
    // A stored cluster may have no marker yet.
    await whileNaming(layout, async () => recordNextExpiry(home));
  } catch (err) {
    warn(`warning: expired branches are not deleted: ${errorMessage(err)}`);
  }
  return deleted;
}

/** As deleteExpired, for a caller that holds the lock of changes. */
export async function removeExpired(home: string, warn: (line: string) => void): Promise<string[]> {
  const tried = new Set<string>();
  const deleted: string[] = [];
  for (;;) {
    // The deletion of one may free its parent.
    const entry = expired(home).find(({ volumeId }) => !tried.has(volumeId));
    if (!entry) return deleted;
    const { volumeId, branch } = entry;
    tried.add(volumeId);
    const what = branch ? `expired branch "${branch.name}"` : `volume ${volumeId}, which no branch needs,`;
    await removeBranch(home, entry).then(
      () => branch && deleted.push(branch.name),
      (err: unknown) => warn(`warning: ${what} is not deleted: ${errorMessage(err)}`),
    );
  }
}

/** Also lists what a command has left that was killed during a set-up or a deletion. */
function expired(home: string): Entry[] {
  const [registry, now] = [readRegistry(home), new Date().toISOString()];
  const due = expiring(registry).filter(({ expiresAt }) => expiresAt <= now);
  return [...unfinishedVolumes(registry), ...due.map(({ volumeId }) => registry.entry(volumeId)!)].filter(
    (entry) => !isBeingSetUp(clusterLayout(directoryOf(home, entry))),
  );
}

/** Frees a name that a killed creation or deletion still holds. The caller holds the lock of changes. */
export async function removeRemains(home: string, name: string): Promise<void> {
  await removeUnfinishedChild(home, name);
  const registry = readRegistry(home);
  const branch = registry.find(name);
  if (!branch || branch.state === 'ready' || registry.sharing(branch.volumeId).length > 0) return;
  if (!isBeingSetUp(clusterLayout(directoryOf(home, branch))) && !registry.mainUntil(branch.volumeId))
    await removeBranch(home, branch);
}

/** Deletes the branch that an unfinished replacement has made, if any. The caller holds the lock of changes. */
export async function removeTemporary(
  home: string,
  name: string,
  warn: (line: string) => void,
): Promise<void> {
  await removeUnfinishedChild(home, name);
  const registry = readRegistry(home);
  const branch = registry.find(name);
  const isInUse = branch && (branch.isProtected || registry.sharing(branch.volumeId).length > 0);
  if (isInUse) warn(`warning: branch "${name}" is left over: it has been protected, or has children`);
  else if (branch) await removeBranch(home, branch);
}

/**
 * A set-up ends by making a child of its volume (set-up.ts), under the lock of changes. The caller holds that lock, so
 * such a child was left by a command that was killed.
 */
async function removeUnfinishedChild(home: string, name: string): Promise<void> {
  const unfinished = readRegistry(home).all.filter(({ state }) => state === 'creating');
  const parent = unfinished.find((branch) => branch.name === name);
  for (const child of unfinished) if (child.parentId === parent?.volumeId) await removeBranch(home, child);
}

/** Throws CLUSTER_ELSEWHERE when another host has a compute of it that runs or sleeps. */
export async function assertUnused(root: string): Promise<void> {
  if (!existsSync(clusterLayout(root).manifest)) return;
  await Cluster.use(root, async (cluster) => {
    if (!cluster.manifest.volume.network) return;
    await withComputes(cluster, async (computes, all) => {
      for (const compute of all)
        if (!compute.isHere && (compute.isRunning || (await computes.sleepsElsewhere(compute)))) {
          const branch = nameOfRoot(root);
          throw new DbError(
            'CLUSTER_ELSEWHERE',
            `compute "${compute.name}" of branch "${branch}" is on another host, ${compute.host}`,
            {
              hint: `Stop it first, from any host: aurora compute stop ${compute.name} --branch ${shellWord(branch)}`,
            },
          );
        }
    });
  });
}

/**
 * Checks that it is not protected, and that no branch shares its pages but the one named `except`. Throws BRANCH_PROTECTED,
 * BRANCH_HAS_CHILDREN.
 */
export function assertDeletable(registry: BranchRegistry, branch: Branch, except?: string): void {
  const { name, volumeId } = assertUnprotected(branch);
  const others = registry.sharing(volumeId).filter((other) => other !== except);
  if (others.length > 0)
    throw new DbError(
      'BRANCH_HAS_CHILDREN',
      `branch "${name}" shares pages with branches made from it: ${others.join(', ')}`,
      {
        hint: 'Delete these first. A reset or restore can instead keep the previous state for them, with --preserve-under-name NAME.',
      },
    );
}

function assertUnprotected(branch: Branch): Branch {
  const { name, isProtected } = branch;
  if (!isProtected) return branch;
  throw new DbError('BRANCH_PROTECTED', `branch "${name}" is protected`, {
    hint: `Remove the protection with: aurora branch protect ${shellWord(name)} --off`,
  });
}

/** Removes a volume with its branch; the caller holds the lock of changes. The next removal resumes one that was interrupted. */
export async function removeBranch(home: string, volume: Volume): Promise<void> {
  // Other hosts do not know an unfinished volume, and would learn of it by this change.
  if (volume.state !== 'creating') await changeVolume(home, volume.volumeId, { state: 'deleting' });
  await withNodes(home, 'branch delete', (nodes) => discardBranch(home, volume, nodes));
  const registry = readRegistry(home);
  const parent = registry.entry(volume.parentId);
  if (parent && registry.isNeedless(parent)) await removeBranch(home, parent);
}

/** `nodes`: of the cluster, or of the volume's parent. */
export async function discardBranch(home: string, { volumeId }: Volume, nodes: NodeClients): Promise<void> {
  const root = directoryOf(home, { volumeId });
  await stopForGood(root);
  const { writeQuorum, membership } = nodes.members().volume;
  const [answers] = await Promise.all([
    nodes.askAllSettled((client) => client.dropBranch(volumeId, DROP_MS)),
    removeDirectory(root),
  ]);
  const failed = answers.filter(({ problem }) => problem !== null);
  const votes = (id: string): boolean => !membership?.members.some((m) => m.id === id && !m.voter);
  // The other nodes learn of it from these.
  if (answers.filter(({ id, problem }) => problem === null && votes(id)).length < writeQuorum)
    throw failed[0]!.cause;
  await changeBranches(home, (registry) => registry.remove(volumeId));
}

/**
 * Renames a branch; its directory, sockets and port stay. Throws BRANCH_UNKNOWN, BRANCH_EXISTS,
 * USAGE_BRANCH_NAME.
 */
export function renameBranch(root: string, name: string, newName: string): Promise<void> {
  return change(root, name, { name: newName });
}

/** Null: it stays until it is deleted. */
export function setExpiration(root: string, name: string, expiresAt: Date | null): Promise<void> {
  return change(root, name, { expiresAt: expiresAt?.toISOString() ?? null });
}

export function protectBranch(root: string, name: string, isProtected: boolean): Promise<void> {
  return change(root, name, { isProtected });
}

async function change(root: string, name: string, wanted: Partial<BranchRecord>): Promise<void> {
  if (name === MAIN)
    throw new DbError(
      'BRANCH_PROTECTED',
      'cannot rename the main branch, or change its protection or expiry',
    );
  const home = homeOf(root);
  await syncBranches(home);
  await whileChanging(clusterLayout(home), () =>
    changeBranches(home, (registry) =>
      registry.changeBranch(registry.getReady(name).volumeId, {
        ...wanted,
        updatedAt: new Date().toISOString(),
      }),
    ),
  );
}

const EMPTY_MS = 60_000;

/**
 * Deletes a branch that others share pages with. The storage nodes keep its volume, and the pages that
 * those read. All else is dropped as a server drops a database: through its WAL. The caller holds the lock of
 * changes; the next call resumes one that was interrupted. Throws CLUSTER_*, QUORUM_LOST.
 */
async function emptyBranch(home: string, branch: Branch): Promise<void> {
  const { volumeId } = branch;
  await changeVolume(home, volumeId, { state: 'deleting' });
  const root = directoryOf(home, branch);
  await stopComputes(root);
  // The drop is a commit. By this window, nodes on a full disk know that it may use their reserve.
  await configureHistory(root, NO_HISTORY);
  await removeCaches(root);
  await dropDatabases(root);
  await changeBranches(home, (registry) => registry.release(volumeId));
}

/** Drops all databases. That is committed on return, and reaches every storage node sooner or later. */
async function dropDatabases(root: string): Promise<void> {
  await withNodes(root, 'branch delete', async (nodes) => {
    await whileWritten(root, EMPTY_MS, async (epoch) => {
      const { lsn } = epoch!.point;
      const manifest = await nodes.askOne(
        async (client) => {
          await client.waitApplied({ lsn, timeoutMs: EMPTY_MS });
          return client.manifest({ lsn });
        },
        (err) => !isDbError(err) || err.reaction !== 'usage',
      );
      const { point } = writeOn(
        epoch!,
        [...placesOf(manifest)].map(([dbOid, spcOids]) => ({
          rmid: Rmgr.Database,
          xid: 0,
          ...databaseDrop(dbOid, [...spcOids]),
        })),
      );
      await epoch!.writer.committed(point.lsn, EMPTY_MS);
    });
  });
}

/** Lists tablespaces by database. The shared catalogs stay; they are small. */
function placesOf({ databases, relations }: DataDirManifest): Map<number, Set<number>> {
  const places = new Map<number, Set<number>>();
  for (const { dbOid, spcOid } of [...databases, ...relations])
    if (dbOid !== 0) places.set(dbOid, (places.get(dbOid) ?? new Set()).add(spcOid));
  return places;
}
