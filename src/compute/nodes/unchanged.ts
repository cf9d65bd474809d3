/**
 * Reads pages and lists that a compute has not touched since its data directory was created.
 *
 * Storage serves them as of that LSN indefinitely, unless it has created a version of its own and the horizon
 * has since passed it. That happens for a visibility map page whose bits were already clear, a free space map
 * that the primary logged, and a page that PostgreSQL has changed only in its buffers and that is read ahead.
 * A node that has copied a group has a later horizon for its pages.
 * Since the compute has not written the block, any LSN up to the compute's own position is equally good. So
 * the read is repeated at that position, which its lease protects. Storage cannot choose the LSN itself,
 * because its horizon may be ahead of a replica's replay.
 */
import { isDbError } from '../../base/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import { answeredWith } from './read-errors.js';

/** How far a compute has got: a primary's commit LSN, a replica's replay. LeaseKeeper is one. */
export interface Position {
  readonly reached: Lsn;
}

/** The position and its lease may move on while a request is under way. */
const ATTEMPTS = 4;

/** `position` null: the compute stays at `lsn`. Throws as `read`. */
export async function readUnchanged<T>(
  lsn: Lsn,
  position: Position | null,
  read: (lsn: Lsn) => Promise<T>,
): Promise<T> {
  for (let at = lsn, attempt = 1; ; at = position!.reached, attempt++)
    try {
      return await read(at);
    } catch (err) {
      // A list that was read at a later LSN may name a free space map that did not exist at first.
      const isTooEarly = answeredWith(err, 'PAGE_GONE_BY_GC') || isDbError(err, 'PAGE_NO_RELATION');
      if (!isTooEarly || position === null || position.reached <= at || attempt === ATTEMPTS) throw err;
    }
}
