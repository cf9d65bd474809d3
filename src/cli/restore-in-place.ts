/**
 * `aurora restore` without backups: restores the cluster in place, and lists or removes the states that restores kept.
 */
import { parseMoment } from '../engine/moment.js';
import { Interrupt } from '../cluster/daemons/interrupt.js';
import {
  giveUpKept,
  isName,
  keptStates,
  restoreInPlace,
  type KeptState,
  type RestoredInPlace,
} from '../cluster/restore/in-place.js';

export interface InPlaceOptions {
  readonly root: string;
  /** A moment, or the name of a kept state. Absent: the kept states are listed, and nothing is restored. */
  readonly to?: string | undefined;
  /** The name of a kept state to remove. */
  readonly giveUp?: string | undefined;
  readonly timeoutMs: number;
  say(line: string): void;
}

/** Throws as restoreInPlace, USAGE_MOMENT, INTERRUPTED. */
export async function runInPlace(options: InPlaceOptions): Promise<RestoredInPlace | { kept: KeptState[] }> {
  const { root, to, giveUp, say } = options;
  if (giveUp !== undefined) await giveUpKept(root, giveUp);
  else if (to !== undefined) return restore({ ...options, to });
  const kept = keptStates(root);
  if (kept.length === 0) say('No restore has kept a previous state.');
  for (const { name, keptAt } of kept) say(`${name}  the state of the cluster until ${keptAt}`);
  return { kept };
}

async function restore({
  root,
  to,
  timeoutMs,
  say,
}: InPlaceOptions & { to: string }): Promise<RestoredInPlace> {
  const interrupt = new Interrupt();
  try {
    const restored = await restoreInPlace({
      root,
      to: isName(root, to) ? to : parseMoment(to, new Date()),
      timeoutMs,
      stop: interrupt.signal,
      progress: say,
    });
    restored.notice?.forEach((line) => say(line));
    say(`\nRestored. To go back to the previous state:\n\n    aurora restore --to ${restored.keptAs}\n`);
    return restored;
  } finally {
    interrupt.release();
  }
}
