/**
 * The steps of replace-volume.ts for main: it stops the computes in the cluster's directory, points main at
 * another volume, and starts them again. They keep their ports, sockets and logs. The former main remains as an
 * ordinary branch.
 */
import { removeLastPrimary } from '../../compute/failover/last-primary.js';
import { NOT_CLOSED } from '../../archive/format/volume.js';
import { BRIEFLY } from '../../archive/stores/check.js';
import { openStore } from '../../archive/stores/open.js';
import { amendVolumeFacts, assertOwnsFormerMain, ownerOf } from '../../archive/ownership.js';
import { DbError, errorMessage, isDbError, reworded } from '../../base/errors.js';
import { canStart } from '../../engine/repair/condition.js';
import { announcedGateways } from '../../gateway/announcement.js';
import { warnIfUnprotected } from '../backup/unprotected.js';
import { closeBackups } from '../branches/delete/close-backups.js';
import { ensureDirectory, stopComputes } from '../branches/registry/branch-directory.js';
import { assertUnused } from '../branches/delete/delete.js';
import { changeBranches, syncBranches } from '../branches/registry/hosts.js';
import { periodBegin } from '../branches/registry/main-times.js';
import { MAIN, readRegistry, type Branch } from '../branches/registry/registry.js';
import { endDaemon } from '../daemons/daemon-process.js';
import { startCluster, startStorageNode } from '../daemons/start.js';
import { stopCompute } from '../daemons/stop.js';
import type { Context } from '../operation/context.js';
import type { Operation } from '../operation/operation.js';
import type { Cluster } from '../records/cluster.js';
import { branchDirectory, clusterLayout } from '../directory/layout.js';
import { computePid, storageDaemonName, storagePid } from '../directory/running.js';
import { adoptNodeSettings, nodeSettingsOf, untilAnswered } from '../branches/backups/node-settings.js';
import { shellWord } from '../../base/shell-word.js';
import { assertNotFollowing } from '../status/mode.js';
import { ASK_TIMEOUT_MS, withNodes } from '../connections/node-clients.js';
import type { Journal, Replacement } from './journal.js';
import { OtherHosts } from './other-hosts.js';
import { putAside, takeOver, type TakenOver } from './take-over.js';
import type { ComputeInfo } from '../records/manifest.js';

const STOP_MS = 30_000;
/** The server runs meanwhile. Backups that take longer continue until the previous state is deleted. */
const ARCHIVE_MS = 20_000;

interface Stopped {
  /** Those that are to run afterwards. */
  readonly computes: readonly ComputeInfo[];
  /** Called just before the names are exchanged. Throws if main has been written to since the stop. */
  assertIdle(): Promise<void>;
  readonly reason: 'upgrade' | 'undo-upgrade';
}

export interface MainOptions {
  readonly next: Branch;
  /** The new name of the current main. */
  readonly aside: string;
  /** Set for an upgrade or its undoing, which has stopped the computes. */
  readonly stopped?: Stopped;
  /** Set if `next` is to follow a server on this timeline. `prepare` then takes the place of takeOver(). */
  readonly following?: { readonly timeline: number; prepare(): Promise<void> };
}

/**
 * The caller holds the lock for changes. In the result, `running` means that the server was running, and has
 * been started again. Throws CLUSTER_*, RESTORE_HOSTS, RESTORE_TOO_FEW, and what startCluster throws.
 */
export async function changeMain(
  context: Context,
  journal: Journal,
  options: MainOptions,
): Promise<TakenOver & { running: boolean; startedAtMs: number }> {
  const { next, aside, stopped, following } = options;
  const { root, layout, manifest, progress } = context;
  const { volume } = manifest;
  const formerId = volume.volumeId;
  if (!following) await assertNotFollowing(root, 'replace main');
  const asideDirectory = await ensureDirectory(root, formerId);
  const nextDirectory = branchDirectory(layout, next.volumeId);
  await assertUnused(nextDirectory);
  const others = await OtherHosts.find(context);
  await assertHasLastSegment(root, next);
  await stopComputes(nextDirectory);
  const reason =
    stopped?.reason ??
    (following ? 'rewind' : readRegistry(root).mainUntil(next.volumeId) ? 'undo-restore' : 'restore');
  await following?.prepare();
  const taken = following
    ? { timeline: following.timeline, notice: [] }
    : await takeOver(context, { next, replacedId: formerId, isContinued: reason === 'upgrade' });
  const running =
    stopped?.computes ?? manifest.computes.filter(({ name }) => computePid(layout, name) !== null);
  const nodes = runningNodes(context);
  const exchange = { formerId, nextId: next.volumeId };
  await journal.record({ running: running.map(({ name }) => name), nodes, exchange });
  if (!stopped) await stop(context, running);
  const begin = await periodBegin(root, formerId, next.volumeId);
  await stopped?.assertIdle();
  // The former volume's epochs are meaningless in the next.
  removeLastPrimary(volume.socketDir);
  await changeBranches(root, (registry) => {
    registry.changeVolume(next.volumeId, { timeline: taken.timeline });
    registry.replace(MAIN, next.volumeId, { aside, reason, begin });
  });
  // This must happen before anybody starts it as a branch. With several hosts, its primary may still be
  // running. And the clients of an upgrade have waited long enough.
  const isIsolated = !others && !stopped;
  if (isIsolated) await putAside(context, asideDirectory);
  progress(`the previous state is kept as branch "${aside}"`);
  const startedAtMs = await completeChange(context, {
    journal,
    formerId,
    running,
    nodes,
    others,
    isIsolated,
  });
  return { ...taken, running: running.length > 0 || others?.isRunning === true, startedAtMs };
}

/** Refuses a branch that could not start: main would be down, and the branch too if it still runs. Throws LOG_GONE. */
async function assertHasLastSegment(root: string, { name, volumeId }: Branch): Promise<void> {
  const answers = await withNodes(root, { clientId: 'restore', volumeId }, (nodes) =>
    nodes.askAllSettled((node) => node.status(ASK_TIMEOUT_MS)),
  );
  const statuses = answers.flatMap(({ value }) => value ?? []);
  const lacking = statuses.filter(({ lacksLogIn }) => lacksLogIn?.includes(volumeId));
  if (canStart(statuses, lacking)) return;
  const silent = answers.flatMap(({ id, value }) => (value ? [] : id));
  throw new DbError(
    'LOG_GONE',
    `branch "${name}" cannot become main: it has lost WAL that it needs to start, and no storage node that answers has it`,
    {
      hint:
        silent.length > 0
          ? `Start the storage nodes that do not answer (${silent.join(', ')}), and try again.`
          : `If its primary still runs, run "SELECT pg_switch_wal()" there, commit something, and try again. Otherwise save its data with: aurora export --branch ${shellWord(name)}`,
    },
  );
}

/** Starts the daemons that an unfinished replacement has stopped. Throws what startCluster throws. */
export async function resumeMain(context: Context, entry: Replacement): Promise<void> {
  await resumeNodes(context, entry);
  await start(context, computesOf(context, entry));
}

/** Completes a change whose command was killed after the names were exchanged. Throws as changeMain(). */
export async function finishMainChange(context: Context, journal: Journal): Promise<void> {
  const { layout, manifest } = context;
  const { entry } = journal;
  const { formerId } = entry.exchange!;
  await resumeNodes(context, entry);
  // Release 0.5 had no mark for missing settings.
  const { volumeId, settingsFrom } = readRegistry(layout.root).main;
  if (settingsFrom === null)
    await changeBranches(layout.root, (registry) =>
      registry.changeBranch(volumeId, { settingsFrom: formerId }),
    );
  // An earlier release removes it only after the exchange.
  if (manifest.computes.every(({ name }) => computePid(layout, name) === null))
    removeLastPrimary(manifest.volume.socketDir);
  const [others, nodes] = [await OtherHosts.find(context), runningNodes(context)];
  const running = computesOf(context, entry);
  await completeChange(context, { journal, formerId, running, nodes, others, isIsolated: false });
}

/** Gives main the settings that a change on any host has not. Returns that change; null: main has them. */
export async function finishMainSettings(
  context: Context,
): Promise<NonNullable<Replacement['exchange']> | null> {
  const formerId = readRegistry(context.root).main.settingsFrom;
  if (!formerId) return null;
  context.progress('giving main the settings of history and backups that it had before its last change');
  // The daemons are left alone: a command on another host may still be starting them.
  const nothing = { journal: null, running: [], nodes: [], others: null, isIsolated: false };
  await completeChange(context, { ...nothing, formerId });
  return { formerId, nextId: context.manifest.cluster.mainId };
}

function computesOf({ manifest }: Cluster, { running }: Replacement): ComputeInfo[] {
  return manifest.computes.filter(({ name }) => running.includes(name));
}

async function resumeNodes(context: Context, { nodes = [] }: Replacement): Promise<void> {
  const { layout, manifest, progress } = context;
  for (const node of manifest.storageNodes)
    if (nodes.includes(node.id) && storagePid(layout, node.id) === null)
      await startStorageNode(context, node).catch((err: unknown) =>
        progress(`warning: ${errorMessage(err)}`),
      );
}

interface Exchanged {
  readonly journal: Journal | null;
  readonly formerId: string;
  /** The computes of this host that are to run. */
  readonly running: readonly ComputeInfo[];
  /** The storage nodes of this host that are to run. */
  readonly nodes: readonly string[];
  readonly others: OtherHosts | null;
  readonly isIsolated: boolean;
}

/**
 * The steps after the names are exchanged, which may be repeated. Returns performance.now() of when the server ran.
 * A failure does not keep the later steps from running. It also ends the journal, because a server that cannot start
 * must not hold up the change that leads away from it; missing settings stay marked in the registry.
 */
async function completeChange(context: Context, options: Exchanged): Promise<number> {
  const { formerId, running, nodes, others, isIsolated } = options;
  const { root, timeoutMs, progress } = context;
  const asideDirectory = branchDirectory(context.layout, formerId);
  const resume = async (): Promise<number> => {
    const startHere = (): Promise<void> => start(context, running);
    await (others?.resume({ running, start: startHere, asideDirectory }) ?? startHere());
    return performance.now();
  };
  // First, so that main commits nothing without backups.
  const [settings] = await Promise.allSettled([takeSettings(context)]);
  const [resumed] = await Promise.allSettled([resume()]);
  // Also if the server is late: gateways stay with the former main until the nodes name the new one.
  const [restarted] = await Promise.allSettled([restartNodes(context, others ? [] : nodes)]);
  if (restarted.status === 'rejected')
    progress(
      `warning: ${errorMessage(restarted.reason)}; gateways may stay with the former main until each storage node is restarted`,
    );
  if (!isIsolated) await putAside(context, asideDirectory);
  if (settings.status === 'fulfilled') {
    const closing = { timeoutMs: Math.min(timeoutMs, ARCHIVE_MS), warn: progress };
    await closeBackups(asideDirectory, closing).catch((err: unknown) =>
      progress(`warning: ${errorMessage(err)}; the storage nodes continue with them`),
    );
    await publishHistory(root).catch((err: unknown) =>
      progress(
        `warning: main's history is not with the backups until a storage node writes it: ${errorMessage(err)}`,
      ),
    );
    await warnIfUnprotected(root, progress);
  }
  await options.journal?.end();
  if (settings.status === 'rejected') throw withoutSettings(settings.reason);
  if (resumed.status === 'rejected') throw resumed.reason;
  if (restarted.status === 'rejected') throw restarted.reason;
  return resumed.value;
}

/** Gives main the settings of history and backups that the volume before it had, unless it has them. */
function takeSettings({ root: home, timeoutMs }: Operation): Promise<void> {
  return untilAnswered(timeoutMs, async () => {
    const source = readRegistry(home).main.settingsFrom;
    if (!source) return;
    const settings = await nodeSettingsOf(home, source);
    // Another host may have done this meanwhile, and closed the backups that were just read.
    await syncBranches(home);
    const { history, main } = readRegistry(home);
    if (main.settingsFrom !== source) return;
    await adoptNodeSettings(home, settings, history);
    await changeBranches(home, (registry) =>
      registry.changeBranch(main.volumeId, { settingsFrom: undefined }),
    );
  });
}

function withoutSettings(err: unknown): unknown {
  if (!isDbError(err)) return err;
  return reworded(err, `main has changed, but has no backups or history window yet: ${err.message}`, {
    hint: 'When the storage nodes answer, finish the change with: aurora start',
  });
}

/** The nodes do this too, but not before the command returns. */
async function publishHistory(home: string): Promise<void> {
  const { history, main } = readRegistry(home);
  const place = (await nodeSettingsOf(home, main.volumeId)).backups?.place;
  if (!place) return;
  const store = openStore(place, BRIEFLY);
  const owner = ownerOf(clusterLayout(home).secret);
  await assertOwnsFormerMain(store, history, owner);
  await amendVolumeFacts(store, main.volumeId, owner, { mainHistory: history, ...NOT_CLOSED });
  // A new volume may have no volume.json yet, and the former one must not pass for the latest.
  await amendVolumeFacts(store, history.at(-2)!.volumeId ?? main.volumeId, owner, { mainHistory: history });
}

/** The nodes that are to be restarted. All Git branches of a developer share one node, and only a gateway needs it to know. */
function runningNodes({ layout, manifest }: Cluster): string[] {
  if (manifest.cluster.isForDevelopment && announcedGateways(layout.run).length === 0) return [];
  return manifest.storageNodes.flatMap(({ id, dir }) =>
    dir !== '' && storagePid(layout, id) !== null ? id : [],
  );
}

async function stop(context: Context, running: readonly ComputeInfo[]): Promise<void> {
  if (running.length > 0) context.progress('stopping the server');
  await Promise.all(running.map((compute) => stopCompute({ ...context, warn: context.progress }, compute)));
}

async function start(context: Context, computes: readonly ComputeInfo[]): Promise<void> {
  if (computes.some(({ name }) => computePid(context.layout, name) === null))
    await startCluster({ ...context, asBefore: computes });
}

/**
 * Runs `work` with this host's storage nodes. Those of a stopped cluster are started for it, and stopped
 * again.
 */
export async function withStorage<T>(context: Context, work: () => Promise<T>): Promise<T> {
  const { layout, manifest } = context;
  const here = manifest.storageNodes.filter(({ dir }) => dir !== '');
  if (here.some(({ id }) => storagePid(layout, id) !== null)) return work();
  try {
    for (const node of here) await startStorageNode(context, node);
    return await work();
  } finally {
    for (const { id } of here) await endDaemon(layout.run, storageDaemonName(id), 'SIGTERM', STOP_MS);
  }
}

/**
 * Restarts the storage nodes of a single-host cluster. They learn from their configuration which volume is
 * main, and give it most of their memory. They restart one at a time, so clients notice nothing as long as
 * there is a node to spare.
 */
async function restartNodes(context: Context, ids: readonly string[]): Promise<void> {
  const { layout, manifest, timeoutMs } = context;
  for (const node of manifest.storageNodes) {
    if (!ids.includes(node.id)) continue;
    if (!(await endDaemon(layout.run, storageDaemonName(node.id), 'SIGTERM', STOP_MS)))
      throw new DbError('CLUSTER_TIMEOUT', `storage node ${node.id} does not shut down`);
    // A short limit for the server must not keep the other nodes from their restart.
    await startStorageNode({ ...context, timeoutMs: Math.max(timeoutMs, STOP_MS) }, node);
  }
}
