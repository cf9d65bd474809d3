/**
 * The history of a branch from before it was set back: that stays with the branch that the restore has put
 * aside. For main, its history says which one that is.
 */
import { DbError, isDbError, reworded } from '../../../base/errors.js';
import { parseLsn } from '../../../engine/lsn.js';
import { overlapWarning, periodAt, type MainPeriod } from '../../../engine/main-periods.js';
import { microsOf, type Moment } from '../../../engine/moment.js';
import { shellWord } from '../../../base/shell-word.js';
import { homeOf, nameOfRoot, rootOfBranch } from '../registry/branch-directory.js';
import { hasCommitBy } from '../registry/main-times.js';
import { MAIN, readRegistry, type Branch, type BranchRegistry } from '../registry/registry.js';

/**
 * Runs `work` with the directory of the volume that was main at that time, if `root` is main. Otherwise it runs it
 * with `root` and, while the moment is too old there, with its former states. Throws MOMENT_TOO_OLD.
 */
export async function inHistory<T>(
  root: string,
  moment: Moment,
  work: (root: string) => Promise<T>,
  printNotice?: (line: string) => void,
): Promise<T> {
  const then = mainAt(root, moment);
  if (then === MAIN) return work(root);
  if (then) {
    const history = historyIfMain(root)!;
    if (moment.kind === 'time' && (await hasCommitBy(root, history.at(-1)!, moment))) {
      printNotice?.(
        `warning: ${overlapWarning(periodAt(history, moment.micros).volumeId)}, in branch "${then}"`,
      );
      return work(root);
    }
    const result = await work(rootOfBranch(root, then));
    printNotice?.(`main has changed since that moment, so it is taken from branch "${then}"`);
    return result;
  }
  if (then === null) printNotice?.(UNRECORDED);
  try {
    return await work(root);
  } catch (err) {
    if (!isDbError(err, 'MOMENT_TOO_OLD')) throw err;
    let oldest: DbError | undefined;
    for (const name of formerNames(root, moment))
      try {
        const result = await work(rootOfBranch(root, name));
        printNotice?.(`that moment precedes a restore, so it is taken from branch "${name}"`);
        return result;
      } catch (other) {
        if (!isDbError(other, 'MOMENT_TOO_OLD')) throw other;
        oldest ??= other;
      }
    throw oldest ?? err;
  }
}

/** A branch's creation is recorded before its storage exists, whose times begin later. So that time means its first LSN. */
export function creationAsLsn(root: string, moment: Moment): Moment {
  const name = nameOfRoot(root);
  if (moment.kind !== 'time' || name === MAIN) return moment;
  const branch = readRegistry(homeOf(root)).find(name);
  const isCreation = branch?.parentId && moment.micros === microsOf(new Date(branch.createdAt));
  return isCreation ? { kind: 'lsn', lsn: parseLsn(branch.lsn) } : moment;
}

const UNRECORDED =
  'warning: an earlier release has not recorded which volume was main at that moment, so this may be another; "aurora restore" lists the kept states';

/** Main's history; undefined if `root` is the directory of another branch. */
export function historyIfMain(root: string): readonly MainPeriod[] | undefined {
  return nameOfRoot(root) === MAIN ? readRegistry(homeOf(root)).history : undefined;
}

/**
 * The present name of the volume that was main at a moment. Null: that is not known. Undefined: `root` is not main, or
 * the moment is an LSN. Throws MOMENT_TOO_OLD if the volume is gone.
 */
function mainAt(root: string, moment: Moment): string | null | undefined {
  if (moment.kind !== 'time' || nameOfRoot(root) !== MAIN) return undefined;
  const registry = readRegistry(homeOf(root));
  const { history } = registry;
  const period = periodAt(history, moment.micros);
  if (period.volumeId === null) return null;
  const holder = registry.holderOf(period.volumeId);
  if (holder?.state === 'ready') return holder.name;
  const until = history[history.indexOf(period) + 1]!.since;
  throw new DbError('MOMENT_TOO_OLD', `the state that was main until ${until} has been given up`, {
    hint: 'Choose a later moment, or use backups: aurora restore URL -D DIRECTORY --target-time TIME',
  });
}

/** For work that cannot move to another branch. Throws MOMENT_TOO_OLD if another volume was main at that moment. */
export function assertNoFormer(root: string, moment: Moment, warn?: (line: string) => void): void {
  const then = mainAt(root, moment);
  if (then === null) warn?.(UNRECORDED);
  if (then && then !== MAIN)
    throw new DbError('MOMENT_TOO_OLD', `main has changed since that moment, which is in branch "${then}"`, {
      hint: `Try with: --branch ${shellWord(then)}`,
    });
}

/**
 * Adds a hint to MOMENT_TOO_OLD that names a branch which may have the moment. Other errors stay as they are.
 */
export function withFormerHint(err: unknown, root: string, moment: Moment): unknown {
  if (!isDbError(err, 'MOMENT_TOO_OLD')) return err;
  const [name] = formerNames(root, moment);
  if (name === undefined) return err;
  const hint = `That moment precedes a restore. Try with: --branch ${shellWord(name)}`;
  return reworded(err, err.message, { reaction: 'usage', hint });
}

function formerNames(root: string, moment: Moment): string[] {
  const registry = readRegistry(homeOf(root));
  const branch = registry.find(nameOfRoot(root)) ?? registry.main;
  return formerStates(registry, branch, moment).map(({ name }) => name);
}

/** Lists the branches whose volumes `branch` may have had at a moment, the likeliest first. */
export function formerStates(registry: BranchRegistry, branch: Branch, moment: Moment): Branch[] {
  // A state of its line has lasted until the next one was made.
  const line = registry.volumes
    .filter((one) => registry.isOfLine(branch, one) && one.createdAt <= branch.createdAt)
    .sort((a, b) => a.createdAt.localeCompare(b.createdAt));
  const ends = new Map(line.map(({ volumeId }, i) => [volumeId, line[i + 1]?.createdAt]));
  const states = registry.all.flatMap((state) => {
    const until = branch.id === MAIN ? registry.mainUntil(state.volumeId) : ends.get(state.volumeId);
    return until !== undefined && state.state === 'ready' ? { state, until } : [];
  });
  if (moment.kind === 'time')
    // A state that was put aside before that time would answer, too: with its last data.
    return states
      .filter(({ until }) => moment.micros < microsOf(new Date(until)))
      .sort((a, b) => a.until.localeCompare(b.until))
      .map(({ state }) => state);
  // After a fork the same LSN names different WAL in each branch.
  let holder = registry.entry(branch.volumeId);
  while (holder && moment.lsn < parseLsn(holder.lsn)) holder = registry.entry(holder.parentId);
  return states.flatMap(({ state }) => (state.volumeId === holder?.volumeId ? state : []));
}
