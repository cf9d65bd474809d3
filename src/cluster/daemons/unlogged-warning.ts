/** The warning that the end of a primary's run is about to empty unlogged tables and reset unlogged sequences. */
import type { UnloggedReport } from '../../compute/control/status.js';
import type { UnloggedData } from '../../compute/postgres/unlogged.js';
import { isDbError } from '../../engine/errors.js';

/** The longest that the question delays a command. The daemon answers earlier, with what it has found by then. */
const ASK_MS = 3000;
const HURRIED_MS = 1000;
const DAEMONS_SHARE = 0.7;
const NAMES_MAX = 5;

export interface WarningOptions {
  /** Receives the warning about unlogged relations. Without it, no compute is asked for them. */
  readonly warn?: ((line: string) => void) | undefined;
  readonly timeoutMs: number;
  /** An immediate stop and a forced promotion wait less, because the compute may hang. */
  readonly mode?: string;
  readonly force?: boolean;
}

/**
 * `ask` sends a GET request to the daemon of `compute`. One that is asleep has nothing to lose, and one that does
 * not answer, or is of an older release, is stopped without a warning.
 */
export async function warnOfUnlogged(
  compute: string,
  ask: (route: string, timeoutMs: number) => Promise<UnloggedReport>,
  { warn, timeoutMs, mode, force }: WarningOptions,
): Promise<void> {
  if (!warn) return;
  const ms = Math.min(mode === 'immediate' || force ? HURRIED_MS : ASK_MS, timeoutMs || ASK_MS);
  const route = `/unlogged?limit=${NAMES_MAX + 1}&ms=${Math.ceil(ms * DAEMONS_SHARE)}`;
  const { found } = await ask(route, ms).catch((err: unknown): UnloggedReport => {
    if (!isDbError(err) && (err as NodeJS.ErrnoException).code !== 'ECONNRESET') throw err;
    return { found: [] };
  });
  if (found.length === 0) return;
  const names = [...found.slice(0, NAMES_MAX).map(nameOf), ...(found.length > NAMES_MAX ? ['and more'] : [])];
  const loses = found.every(({ kind }) => kind === 'unchecked') ? 'may lose' : 'loses';
  warn(
    `warning: compute "${compute}" ${loses} the contents of unlogged tables and sequences (SET LOGGED keeps them): ${names.join(', ')}`,
  );
}

function nameOf(one: UnloggedData): string {
  return one.kind === 'unchecked'
    ? `those of database "${one.database}" (not checked)`
    : `${one.kind} ${one.name} in database "${one.database}"`;
}
