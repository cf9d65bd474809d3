/**
 * Gives main or a branch another volume, so that a kill at any line is repaired by the next command. Restores, upgrades,
 * undos, rewinds and resets all take these steps, and record each in the journal before it begins:
 *
 * 1. Prepare the next volume, as a branch under a temporary name.
 * 2. Stop the computes.
 * 3. Point the branch at the next volume, in one transaction of the registry.
 * 4. Complete the change: carry settings over, start the computes, and put the former volume aside.
 *
 * Invariant: the registry alone says whether step 3 has happened. If it has, step 4 is repeated. Otherwise the computes
 * start on the volume that they had, and the temporary branch is deleted.
 */
import { errorMessage } from '../../base/errors.js';
import { removeTemporary } from '../branches/delete/delete.js';
import { syncBranches } from '../branches/registry/hosts.js';
import { MAIN, readRegistry, type Branch } from '../branches/registry/registry.js';
import { whileChanging, whileResetting } from '../directory/lock.js';
import type { Context } from '../operation/context.js';
import { completeBranchChange, keep, resumeBranch } from './change-branch.js';
import { finishMainChange, finishMainSettings, resumeMain } from './change-main.js';
import { Journal, type Replacement } from './journal.js';

export interface Planned extends Pick<Replacement, 'identity' | 'temporary'> {
  /** The caller holds the lock for changes. Otherwise the work takes it for the exchange. */
  readonly isLocked: boolean;
}

/** Runs `work`, which takes the four steps. If it fails, the replacement is undone or completed as after a kill. */
export function replaceVolume<T>(
  context: Context,
  { isLocked, ...planned }: Planned,
  work: (journal: Journal) => Promise<T>,
): Promise<T> {
  const { layout, warn } = context;
  return Journal.use(layout.root, { ...planned, running: [] }, async (journal) => {
    try {
      const result = await work(journal);
      await journal.end();
      return result;
    } catch (err) {
      if (journal.isEnded) for (const line of journal.entry.warnings ?? []) warn(line);
      const settle = async (): Promise<void> => {
        // An exchange that has failed here may have reached the other hosts.
        if (journal.entry.exchange) await syncBranches(layout.root);
        await finish(context, journal);
      };
      const cleanUp = async (): Promise<void> => {
        if (!journal.isEnded && !hasBegun(layout.root, journal.entry)) await journal.end();
        if (!journal.isEnded) await (isLocked ? settle() : whileChanging(layout, settle));
      };
      await cleanUp().catch((again: unknown) =>
        warn(
          `warning: the server may be stopped; "aurora start" starts it, and cleans up: ${errorMessage(again)}`,
        ),
      );
      throw err;
    }
  });
}

/**
 * Undoes or completes what killed commands have left, and returns the replacements that it has completed. The caller
 * holds the lock for changes, and storage nodes run. Throws what starting a server and deleting a branch throw.
 */
export async function finishReplacements(context: Context): Promise<Replacement[]> {
  const home = context.root;
  const completed: Replacement[] = [];
  for (const journal of Journal.interrupted(home)) {
    const { entry } = journal;
    const [now, isDone] = [holderOf(home, entry), isExchanged(home, entry)];
    const what =
      entry.identity === MAIN ? 'change of main' : `reset or restore of branch "${now?.name ?? ''}"`;
    if (now) context.progress(`${isDone ? 'completing' : 'undoing'} an interrupted ${what}`);
    await finish(context, journal);
    if (isDone) completed.push(entry);
  }
  const exchange = await finishMainSettings(context);
  return exchange ? [...completed, { identity: MAIN, running: [], exchange }] : completed;
}

async function finish(given: Context, journal: Journal): Promise<void> {
  // The caller's signal may be the reason for this repair, so only a new signal to the process cancels it.
  const context: Context = { ...given, cancellation: 'process' };
  const { layout, warn } = context;
  const { entry } = journal;
  const isMain = entry.identity === MAIN;
  if (isExchanged(layout.root, entry)) {
    for (const line of entry.warnings ?? []) warn(line);
    if (isMain) await finishMainChange(context, journal);
    else await whileResetting(layout, () => completeBranchChange(context, journal));
    return;
  }
  const holder = holderOf(layout.root, entry);
  try {
    if (isMain) await resumeMain(context, entry);
    else if (holder) {
      await resumeBranch(context, holder, entry);
      // The exchange may have happened after all, if another host has replaced the volume again since.
      const kept = readRegistry(layout.root).holderOf(entry.exchange?.formerId ?? '');
      if (kept && kept.id !== holder.id && kept.password && kept.password.sealed === holder.password?.sealed)
        await keep(context, kept, holder);
    }
  } finally {
    // A server that cannot start must not hold up the replacement that leads away from it.
    await journal.record({ running: [], nodes: [], exchange: undefined });
    if (entry.temporary !== undefined) await removeTemporary(layout.root, entry.temporary, warn);
    await journal.end();
  }
}

/** Undefined if the branch was deleted. */
function holderOf(home: string, { identity }: Replacement): Branch | undefined {
  const branch = readRegistry(home).withId(identity);
  return branch?.state === 'ready' ? branch : undefined;
}

function isExchanged(home: string, entry: Replacement): boolean {
  return entry.exchange !== undefined && holderOf(home, entry)?.volumeId === entry.exchange.nextId;
}

/** Whether there is anything to undo. If not, a refusal need not wait for the lock. */
function hasBegun(home: string, { running, exchange, temporary }: Replacement): boolean {
  return (
    running.length > 0 || exchange !== undefined || readRegistry(home).find(temporary ?? '') !== undefined
  );
}
