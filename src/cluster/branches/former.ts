/**
 * The history of a branch from before it was set back: that stays with the branch that the restore has put
 * aside.
 */
import { isDbError, reworded, type DbError } from '../../engine/errors.js';
import { parseLsn } from '../../engine/lsn.js';
import { microsOf, type Moment } from '../../engine/moment.js';
import { shellWord } from '../shell-word.js';
import { homeOf, nameOfRoot, rootOfBranch } from './branch-directory.js';
import { BranchRegistry, isOfLine, MAIN, type Branch } from './registry.js';

/**
 * Runs `work` with the directory `root` and, while the moment is too old there, with those of its former
 * states.
 */
export async function inHistory<T>(
  root: string,
  moment: Moment,
  work: (root: string) => Promise<T>,
  printNotice?: (line: string) => void,
): Promise<T> {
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
  const name = nameOfRoot(root);
  return BranchRegistry.use(homeOf(root), ({ volumes }) => formerStates(volumes, name, moment));
}

/** Names the branches that may have been `name` at a moment, the likeliest first. */
export function formerStates(volumes: readonly Branch[], name: string, moment: Moment): string[] {
  const branch = volumes.find((one) => one.name === name);
  if (!branch) return [];
  const states = replaced(volumes, branch).filter(({ state }) => state.state === 'ready' && !state.isGivenUp);
  if (moment.kind === 'time')
    // A state that was put aside before that time would answer, too: with its last data.
    return states
      .filter(({ until }) => moment.micros < microsOf(new Date(until)))
      .sort((a, b) => a.until.localeCompare(b.until))
      .map(({ state }) => state.name);
  // After a fork the same LSN names different WAL in each branch.
  let holder: Branch | undefined = branch;
  while (holder && moment.lsn < parseLsn(holder.lsn)) {
    const { parentId }: Branch = holder;
    holder = volumes.find(({ volumeId }) => volumeId === parentId);
  }
  return states.flatMap(({ state }) => (state === holder ? state.name : []));
}

/** Lists the former states of a branch, each with the time at which it was put aside. */
function replaced(volumes: readonly Branch[], branch: Branch): { state: Branch; until: string }[] {
  if (branch.name === MAIN)
    return volumes.flatMap((state) => (state.keptAt === undefined ? [] : { state, until: state.keptAt }));
  const line = volumes
    .filter((one) => isOfLine(branch, one) && one.createdAt <= branch.createdAt)
    .sort((a, b) => a.createdAt.localeCompare(b.createdAt));
  return line.slice(0, -1).map((state, i) => ({ state, until: line[i + 1]!.createdAt }));
}
