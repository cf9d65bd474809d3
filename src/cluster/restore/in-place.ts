/**
 * Restore in place: creates a branch at a point in the cluster's history, and makes it main (change-main.ts).
 * The previous state is kept as a branch, which can become main in the same way, so a wrong restore can be
 * undone by another one.
 */
import { parseMoment } from '../../engine/moment.js';
import { makeBranch, type CreateBranchOptions, type CreatedBranch } from '../branches/create/create.js';
import { deleteBranch } from '../branches/delete/delete.js';
import type { BranchAt } from '../branches/registry/branch-directory.js';
import { syncBranches } from '../branches/registry/hosts.js';
import { withCluster } from '../operation/context.js';
import { Interrupt } from '../operation/interrupt.js';
import { operationOf, type Operation, type OperationRequest } from '../operation/operation.js';
import { changeMain, withStorage } from '../replace/change-main.js';
import { isInterrupted } from '../replace/journal.js';
import { finishReplacements, replaceVolume } from '../replace/replace-volume.js';
import { MAIN, readRegistry, type Branch } from '../branches/registry/registry.js';
import { Cluster } from '../records/cluster.js';
import type { KeptVolume } from '../records/cluster-info.js';
import { KeptVolumes } from '../records/kept-volumes.js';
import { whileChanging } from '../directory/lock.js';
import { localTime } from '../point-in-time/start.js';
import { useSpareSpace } from '../directory/spare-space.js';
import { shellWord } from '../../base/shell-word.js';
import { withComputes } from '../status/all-computes.js';
import { DbError } from '../../base/errors.js';
import type { MainPeriod } from '../../engine/main-periods.js';
import { bringBack, removeKept } from './kept-nodes.js';

export interface RestoreOptions extends OperationRequest, Pick<CreateBranchOptions, 'onCreated'> {
  /** The name of the branch that becomes main, such as a state that an earlier restore has kept; or what to copy. */
  readonly to: string | BranchAt;
  /** The name of the previous state. Default: one with the present time. */
  readonly preserveAs?: string;
  /** Changes the copy before any client can see it. If it fails, main stays as it was. */
  readonly onCopy?: (made: CreatedBranch) => Promise<void>;
  /**
   * Cancels the restore, and leaves the cluster as it was. It is ignored once the server is being stopped.
   */
  readonly stop: AbortSignal;
}

export interface RestoredInPlace {
  /** Null if the target was a branch or a kept state. */
  readonly lsn: string | null;
  /** The name under which the previous state is kept. */
  readonly keptAs: string;
  /** Whether the server is running. It is restarted if it was running before. */
  readonly running: boolean;
  /** Absent unless a wrong clock affects the requested time. */
  readonly clockWarning?: string;
  /** The timeline that begins. Absent for a state that a release without branches has kept. */
  readonly timeline?: number;
  /** Lines about the timeline, and about subscriptions and jobs that are disabled. */
  readonly notice?: readonly string[];
}

export interface KeptState {
  readonly name: string;
  /** When a restore replaced it, in ISO 8601. */
  readonly keptAt: string;
}

type Turn = <T>(work: () => Promise<T>) => Promise<T>;

/** As restoreInPlace(), to a name, a time or an LSN as the user has written it. */
export function restoreMain(operation: Operation, text: string): Promise<RestoredInPlace> {
  return Interrupt.during(operation.cancellation, async ({ signal: stop }) => {
    const to = isName(operation.root, text) ? text : { name: MAIN, moment: parseMoment(text, new Date()) };
    return restoreInPlace({ ...operationOf(operation), to, stop });
  });
}

/** Its warnings are among its progress lines. Throws RESTORE_*, MOMENT_*, BRANCH_*, CLUSTER_*, INSPECT_NO_NODE. */
export async function restoreInPlace(options: RestoreOptions): Promise<RestoredInPlace> {
  const { root: home, to, stop } = options;
  return withCluster({ ...options, warn: options.progress }, async (context) => {
    const locked: Turn = (work) =>
      whileChanging(context.layout, async () => {
        stop.throwIfAborted();
        await syncBranches(home);
        if (isInterrupted(home)) await withStorage(context, () => finishReplacements(context));
        return work();
      });
    // `onCopy` may take long, so the lock is then held only for the steps before and after it.
    const [whole, step]: [Turn, Turn] = options.onCopy
      ? [(work) => work(), locked]
      : [locked, (work) => work()];
    return whole(async () => {
      const keptAs = options.preserveAs ?? freeName(home);
      const old = KeptVolumes.use(home, (kept) => kept.all.find(({ name }) => name === to));
      if (old) {
        await requireAllHere(context);
        const running = await step(() => bringBack(context, old, keptAs));
        return { lsn: null, keptAs, running };
      }
      const found = typeof to === 'string' ? branchOf(home, to) : null;
      const temporary = freeName(home).replace(PREFIX, 'restoring-');
      const planned = { identity: MAIN, ...(!found && { temporary }), isLocked: !options.onCopy };
      return replaceVolume(context, planned, async (journal) => {
        const { branch: next, clockWarning } = found
          ? { branch: found, clockWarning: null }
          : await branchAt(context, to as BranchAt, temporary, options, step);
        stop.throwIfAborted();
        const { timeline, notice, running } = await step(() =>
          withStorage(context, () => changeMain(context, journal, { next, aside: keptAs })),
        );
        const lsn = found ? null : next.lsn;
        return { lsn, keptAs, timeline, notice, running, ...(clockWarning && { clockWarning }) };
      });
    });
  });
}

/** Lists the states that earlier restores have kept, the newest last. */
export function keptStates(root: string): KeptState[] {
  const former = keptVolumes(root).map(({ name, keptAt }) => ({ name, keptAt }));
  const registry = readRegistry(root);
  const branches = registry.all.flatMap(({ name, volumeId }) => {
    const keptAt = registry.mainUntil(volumeId);
    return keptAt === undefined ? [] : { name, keptAt };
  });
  return [...former, ...branches].sort((a, b) => (a.keptAt < b.keptAt ? -1 : 1));
}

/** Throws what Cluster.open() throws if there is no cluster. */
function keptVolumes(root: string): KeptVolume[] {
  return Cluster.use(root, () => KeptVolumes.use(root, ({ all }) => all));
}

export interface ShownPeriod extends MainPeriod {
  /** ISO 8601; null: it has not ended. */
  readonly until: string | null;
  /** The branch that has the volume now; null: that was deleted, or is not known. */
  readonly branch: string | null;
}

/** Main's history, the earliest period first. */
export function shownHistory(root: string): ShownPeriod[] {
  const registry = readRegistry(root);
  return registry.history.map((period, i, history) => ({
    ...period,
    until: history[i + 1]?.since ?? null,
    branch: registry.holderOf(period.volumeId ?? '')?.name ?? null,
  }));
}

/** Whether restoreInPlace treats this text as a name rather than as a time or an LSN. */
export function isName(root: string, text: string): boolean {
  return [...keptStates(root), ...readRegistry(root).all].some(({ name }) => name === text);
}

/**
 * Permanently deletes the state that is kept under this name. Throws RESTORE_UNKNOWN, and what deleteBranch
 * throws.
 */
export async function deleteKept(
  root: string,
  name: string,
  warn: (line: string) => void = () => undefined,
): Promise<void> {
  const former = keptVolumes(root).find((other) => other.name === name);
  if (former) {
    await Cluster.use(root, ({ layout }) => {
      useSpareSpace(layout);
      return whileChanging(layout, () => removeKept(layout, former));
    });
    return;
  }
  if (!keptStates(root).some((other) => other.name === name)) throw unknown(root, name);
  await deleteBranch({ root, name, progress: warn });
}

/** Makes the branch that is to become main, under a temporary name. */
async function branchAt(
  { root, progress }: Operation,
  from: BranchAt,
  name: string,
  { onCreated, onCopy, stop }: RestoreOptions,
  step: Turn,
): Promise<CreatedBranch> {
  const made = await step(() => makeBranch(root, { root, name, from, stop, progress, onCreated }));
  await onCopy?.(made);
  const { lsn, committedAt } = made.branch;
  const newest = committedAt === null ? '' : `; its newest commit is of ${localTime(committedAt)}`;
  progress(`the cluster as of ${lsn} is a branch now${newest}`);
  return made;
}

function branchOf(home: string, name: string): Branch {
  const branch = readRegistry(home).find(name);
  if (branch?.state !== 'ready') throw unknown(home, name);
  if (!branch.password) return branch;
  throw new DbError('RESTORE_OWN_PASSWORD', `the password of branch "${name}" would then open main`, {
    hint: `Make a branch of it, set main's passwords there, and restore to that one: aurora branch create NAME --parent ${shellWord(name)}`,
  });
}

function unknown(root: string, name: string): DbError {
  const kept = keptStates(root);
  return new DbError('RESTORE_UNKNOWN', `nothing is kept under the name "${name}"`, {
    hint:
      kept.length === 0
        ? 'No restore has put anything aside.'
        : `There is: ${kept.map((other) => other.name).join(', ')}`,
  });
}

/**
 * Checks that all daemons are on this host. A state that an earlier release has kept has its own storage
 * nodes, which all ran here.
 */
async function requireAllHere(cluster: Cluster): Promise<void> {
  const away = cluster.manifest.storageNodes
    .filter(({ dir }) => dir === '')
    .map(({ id }) => `storage node ${id}`);
  const computes = await withComputes(cluster, (_, all) =>
    Promise.resolve(all.flatMap(({ name, isHere }) => (isHere ? [] : `compute ${name}`))),
  );
  if (away.length + computes.length === 0) return;
  throw new DbError(
    'RESTORE_HOSTS',
    `a state that a former release has kept can be brought back on one host only, and there is ${[...away, ...computes].join(', ')} on another one`,
    {
      hint: 'Make a branch of that moment, and work there: aurora branch create NAME --parent "main@MOMENT"',
    },
  );
}

const PREFIX = 'before-';

/** Returns an unused name with the present time: before-20261221-101503. */
export function freeName(home: string): string {
  const [date, time] = new Date()
    .toISOString()
    .replace(/[-:]|\..*/g, '')
    .split('T');
  const name = `${PREFIX}${date}-${time}`;
  for (let n = 1; ; n++) {
    const candidate = n === 1 ? name : `${name}-${n}`;
    if (!isName(home, candidate)) return candidate;
  }
}
