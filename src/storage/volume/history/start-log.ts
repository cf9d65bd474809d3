/** The WAL that a start in the history needs. */
import { lastSegmentAt } from '../../../engine/control/state.js';
import { INVALID_LSN, lsn, type Lsn } from '../../../engine/lsn.js';
import type { PageStore } from '../../../engine/pages/store.js';

type Pages = Pick<PageStore, 'appliedLsn' | 'controlSnapshot'>;

/** Returns the WAL that a start at `at` needs: from the control state kept before it on, in whole WAL segments. */
export function logOfStart(pages: Pages, at: Lsn): Lsn {
  const snapshot = at === INVALID_LSN ? null : pages.controlSnapshot(at);
  return snapshot ? lastSegmentAt(snapshot.lsn, snapshot.state) : INVALID_LSN;
}

/**
 * Returns the first LSN at or after `from` whose WAL the node has. An earlier run may have removed it, and a node that
 * was restored from backups has pages of WAL that it never had.
 */
export function firstWithLog(pages: Pages, logStart: Lsn, from: Lsn): Lsn {
  if (from === INVALID_LSN || logOfStart(pages, from) >= logStart) return from;
  let found: number = pages.appliedLsn;
  for (let below: number = from; found - below > 1;) {
    const middle = below + Math.floor((found - below) / 2);
    if (logOfStart(pages, lsn(middle)) >= logStart) found = middle;
    else below = middle;
  }
  return lsn(found);
}
