/** A node lets WAL gather before it ingests it. So whoever reads "as of the applied LSN" must first have it catch up. */
import { isDbError } from '../base/errors.js';
import { lsn } from '../engine/lsn.js';
import type { NodeStatus } from './node-status.js';
import type { StorageClient } from './storage-client.js';

/** The committed WAL may end inside a record, so the wait also ends when a node has made no progress for this time. */
const PROGRESS_MS = 500;

/**
 * Returns a status whose applied LSN includes all records that the node knew to be committed at the call, unless the
 * node cannot ingest them within `timeoutMs`. Throws as status().
 */
export async function currentStatus(
  node: Pick<StorageClient, 'status' | 'waitApplied'>,
  timeoutMs: number,
): Promise<NodeStatus> {
  const endMs = performance.now() + timeoutMs;
  let status = await node.status(timeoutMs);
  const committed = lsn(Math.min(status.commitLsn, status.scl));
  for (let before = 0; status.appliedLsn > before && status.appliedLsn < committed;) {
    if (performance.now() + PROGRESS_MS > endMs) break;
    before = status.appliedLsn;
    await node.waitApplied({ lsn: committed, timeoutMs: PROGRESS_MS }).catch((err: unknown) => {
      if (!isDbError(err)) throw err; // the status says how far it has come, or fails too
    });
    status = await node.status(timeoutMs);
  }
  return status;
}
