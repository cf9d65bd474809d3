/**
 * Resolves a point in time to an LSN. The storage node that finds it takes a lease on it in the same step.
 */
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { formatLsn, parseLsn, type Lsn } from '../../engine/lsn.js';
import type { Moment } from '../../engine/moment.js';
import { retrying } from '../../base/time/waiting.js';
import { votersFirst } from '../nodes/voters.js';
import type { RunContext } from './context.js';

/** A node may have to read a lot of WAL to find the LSN of a time. */
const ASK_MS = 120_000;
const RETRY_MS = 100;

type Context = Pick<RunContext, 'links' | 'log'>;

export interface FoundMoment {
  readonly lsn: Lsn;
  /** The latest time of a commit up to there, in microseconds since 1970. */
  readonly committedAt: bigint | null;
  readonly clockWarning: string | null;
}

/**
 * Waits for nodes that have not reached it yet, or are restarting. Throws MOMENT_TOO_OLD, MOMENT_AHEAD,
 * NODE_*.
 */
export async function findMoment(
  context: Context,
  wanted: { moment: Moment; lease: string; timeoutMs: number },
): Promise<FoundMoment> {
  const mayPass = (err: unknown): boolean => isDbError(err) && err.reaction === 'retry';
  return retrying(() => askNodes(context, wanted), mayPass, wanted.timeoutMs, RETRY_MS);
}

/**
 * Asks the nodes in turn: a rebuilt node has less history than the others, and a lagging one lacks the newest
 * WAL.
 */
async function askNodes(
  { links, log }: Context,
  { moment, lease }: { moment: Moment; lease: string },
): Promise<FoundMoment> {
  const nodes = votersFirst(links);
  if (nodes.length === 0) throw new DbError('NODE_NONE_READABLE', 'no storage node can be reached');
  let last: unknown = null;
  for (const node of nodes) {
    try {
      const found = await node.findMoment({ moment, lease }, ASK_MS);
      // A point-in-time read overwrites nothing, so scripts that make many get no warning when the answer is
      // right.
      return {
        ...found,
        clockWarning: await node.clockWarning(moment, { ...found, doubtsOnly: true }, ASK_MS),
      };
    } catch (err) {
      if (isDbError(err, 'MOMENT_AHEAD')) throw err;
      log.info({ node: node.nodeId, err: errorMessage(err) }, 'asking another node for the point in time');
      last = isDbError(last) && last.reaction === 'retry' ? last : err;
    }
  }
  throw last;
}

/** Parses a moment as ComputeConfig has it: an LSN, or microseconds since 1970. */
export function momentOf(text: string): Moment {
  return text.includes('/') ? { kind: 'lsn', lsn: parseLsn(text) } : { kind: 'time', micros: BigInt(text) };
}

/** Formats a moment for ComputeConfig. */
export function momentText(moment: Moment): string {
  return moment.kind === 'lsn' ? formatLsn(moment.lsn) : String(moment.micros);
}

/** The name of the lease that holds the history of a point-in-time compute. */
export function pointInTimeLease(compute: string): string {
  return `past ${compute}`;
}
