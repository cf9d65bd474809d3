/** The times in main's history. They are compared with those of commits, so the clock of a command must not set them. */
import { isDbError } from '../../../base/errors.js';
import { formatLsn, lsn, parseLsn } from '../../../engine/lsn.js';
import type { MainPeriod } from '../../../engine/main-periods.js';
import type { Moment } from '../../../engine/moment.js';
import { withClock } from '../../status/clocks.js';
import { ASK_TIMEOUT_MS, withNodes, type NodeClients } from '../../connections/node-clients.js';
import { currentStatus } from '../../../net/current-status.js';

const CLIENT = 'restore';

export interface PeriodBegin {
  /** Milliseconds since 1970. */
  readonly ms: number;
  readonly lsn: string;
}

/**
 * The beginning of the period of `nextId`: now, by the clock of most storage nodes, but after the last commit of the
 * volume that it replaces. Throws INSPECT_NO_NODE.
 */
export async function periodBegin(home: string, formerId: string, nextId: string): Promise<PeriodBegin> {
  const statuses = await withNodes(home, { clientId: CLIENT, volumeId: nextId }, async (nodes) =>
    (await nodes.ask((node) => withClock(() => node.status(ASK_TIMEOUT_MS)))).flatMap(
      ({ value }) => value ?? [],
    ),
  );
  const offsets = statuses.flatMap(({ clockAheadMs }) => clockAheadMs ?? []).sort((a, b) => a - b);
  const committedAt = await withNodes(home, { clientId: CLIENT, volumeId: formerId }, async (nodes) => {
    const answers = await nodes.askAllSettled((node) => currentStatus(node, ASK_TIMEOUT_MS));
    const applied = lsn(Math.max(...answers.map(({ value }) => value?.appliedLsn ?? 0)));
    return newestCommit(nodes, { kind: 'lsn', lsn: applied });
  });
  return {
    ms: Math.max(Date.now() + (offsets[offsets.length >> 1] ?? 0), Number((committedAt ?? 0n) / 1000n) + 1),
    lsn: formatLsn(lsn(Math.max(...statuses.map(({ appliedLsn }) => appliedLsn)))),
  };
}

/** Whether main has a commit of its present period that is no later than a time, wherever that period is said to begin. */
export function hasCommitBy(home: string, period: MainPeriod, moment: Moment): Promise<boolean> {
  return withNodes(home, CLIENT, async (nodes) => {
    if (period.lsn === undefined) return false;
    const then = await newestCommit(nodes, moment);
    if (then === null) return false;
    const before = await newestCommit(nodes, { kind: 'lsn', lsn: parseLsn(period.lsn) });
    return before !== null && then > before;
  });
}

/** Null if no node can tell: a restore must also get away from a volume that cannot be read. */
async function newestCommit(nodes: NodeClients, moment: Moment): Promise<bigint | null> {
  try {
    const found = await nodes.askOne(
      (node) => node.findMoment({ moment, lease: null }, ASK_TIMEOUT_MS),
      (err) => !isDbError(err, 'MOMENT_TOO_OLD'),
    );
    return found.committedAt;
  } catch (err) {
    if (!isDbError(err)) throw err;
    return null;
  }
}
