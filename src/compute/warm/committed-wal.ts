/** The volume's committed WAL as a replica or a borrower reads it, to compare a kept cache with the volume. */
import { DbError } from '../../base/errors.js';
import { lsn, type Lsn } from '../../engine/lsn.js';
import { XLOG_BLCKSZ } from '../../engine/page/constants.js';
import type { EpochHistory } from '../../engine/quorum/types.js';
import type { ReadRouter } from '../nodes/read-router.js';
import type { StartingVolume } from './kept-cache.js';

/** How long a node may wait for WAL, since it learns slightly later that it is committed. */
const WAIT_MS = 500;

/** Both methods throw NODE_NONE_READABLE, LOG_GONE. */
export function committedWal(reader: Pick<ReadRouter, 'read'>): Pick<StartingVolume, 'read' | 'history'> {
  const piece = (begin: Lsn, end: Lsn): Promise<{ bytes: Buffer; history: EpochHistory }> =>
    reader.read('the WAL since the last run', async (node) => {
      // A partial read ends at a page boundary.
      const answer = await node.readCommitted({
        begin,
        maxBytes: end - begin + XLOG_BLCKSZ,
        waitMs: WAIT_MS,
      });
      if (answer.bytes.length > 0) return answer;
      throw new DbError('NODE_BEHIND', `node ${node.nodeId} does not know yet that this WAL is committed`);
    });
  return {
    history: async (end) => (await piece(lsn(end - 1), end)).history,
    async read(begin, end) {
      const parts: Buffer[] = [];
      for (let at = begin; at < end; at = lsn(at + parts.at(-1)!.length))
        parts.push((await piece(at, end)).bytes);
      return Buffer.concat(parts, end - begin);
    },
  };
}
