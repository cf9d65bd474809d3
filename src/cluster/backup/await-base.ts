/** Asks the storage nodes for a base backup, and waits until it is complete. */
import { setTimeout as sleep } from 'node:timers/promises';
import { answers } from '../../archive/settings.js';
import { DbError } from '../../base/errors.js';
import { pollUntil } from '../../base/time/waiting.js';
import { parseLsn } from '../../engine/lsn.js';
import type { NodeStatus } from '../../net/node-status.js';
import { ASK_TIMEOUT_MS, withNodes } from '../connections/node-clients.js';
import { assertNotCancelled, signalOf, type Operation } from '../operation/operation.js';
import { backupReport, mayBeTakenOver, type BackupReport } from '../status/backup.js';
import { startBase } from './configure.js';

/** Between two questions about a base backup: a twentieth of the time so far, within these bounds. */
const POLL_MS = { least: 100, most: 1000 };
/** How long a failure may last while other nodes have yet to try. One that lacks the WAL never does. */
const TAKE_OVER_MS = 30_000;
/** A writer reports its commit LSN at least once a second. */
const COMMIT_MS = 2000;

/** The result has all earlier commits. Cancelling, or CLUSTER_TIMEOUT, ends only the waiting. Throws BACKUP_OFF, BACKUP_FAILED. */
export async function takeBase(operation: Operation): Promise<NonNullable<BackupReport['base']>> {
  const { root, timeoutMs, meter } = operation;
  const end = await endOfWal(root);
  let settings = await startBase(root);
  const begunMs = performance.now();
  const deadlineMs = begunMs + timeoutMs;
  try {
    for (let fineMs = performance.now(); ;) {
      const statuses = await withNodes(root, 'backup', (nodes) => nodes.liveStatuses());
      const backup = backupReport(statuses);
      const { base = null, making = null, problem = null } = backup ?? {};
      if (base && answers({ request: base.request! }, settings)) {
        if (parseLsn(base.lsn) >= end) return base;
        if (!isCommitted(end, statuses))
          throw new DbError('BACKUP_FAILED', `base backup ${base.id} may lack the last commits`, {
            hint: 'Only a running primary can confirm them. Start it with "aurora start", and take another base backup.',
          });
        settings = await startBase(root); // its writer was behind the other nodes
      }
      if (problem === null || making) fineMs = performance.now();
      else if (!mayBeTakenOver(statuses) || performance.now() > Math.min(fineMs + TAKE_OVER_MS, deadlineMs))
        throw new DbError('BACKUP_FAILED', problem);
      if (making)
        meter.report({ what: 'base', done: making.pagesDone, total: making.pagesTotal, unit: 'pages' });
      if (performance.now() > deadlineMs)
        throw new DbError(
          'CLUSTER_TIMEOUT',
          'the base backup is not complete yet; it continues in the background',
        );
      await sleep(Math.min(POLL_MS.most, Math.max(POLL_MS.least, (performance.now() - begunMs) / 20)));
      assertNotCancelled(signalOf(operation));
    }
  } finally {
    meter.end();
  }
}

const isCommitted = (end: number, statuses: readonly NodeStatus[]): boolean =>
  statuses.some(({ commitLsn }) => commitLsn >= end);

/** Every acknowledged commit lies before the result. The nodes get a moment to learn that it is committed. */
function endOfWal(root: string): Promise<number> {
  return withNodes(root, 'backup', async (nodes) => {
    const tails = await nodes.ask((node) => node.logTail(ASK_TIMEOUT_MS));
    const end = Math.max(...tails.map(({ value }) => value?.recordEnd ?? 0));
    await pollUntil(async () => isCommitted(end, await nodes.liveStatuses()), COMMIT_MS, POLL_MS.least / 4);
    return end;
  });
}
