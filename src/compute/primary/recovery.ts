/**
 * The first part of a primary's start: it wins an epoch, and then appends to the WAL whatever is needed for
 * PostgreSQL to start there without a crash recovery of its own.
 */
import { encodeSlots, SLOTS_FILE } from '../../engine/control/slots.js';
import type { Lsn } from '../../engine/lsn.js';
import { Rmgr } from '../../engine/wal/types.js';
import { endLostTransactions, type EndOfCrash } from './end-of-crash.js';
import { beginEpoch, type BegunEpoch } from './epoch.js';
import { disableInherited } from './first-start.js';
import { freedBeforeCrash, type FreedBlocks } from './freed-space.js';
import { completePromotion } from './promotion.js';
import { writeOn } from './write-on.js';
import { EarlyLog, endsWithStatistics, type ReadLog } from './start-point.js';
import { anyApplied } from '../nodes/waits.js';
import type { OnFailure } from '../run/start-steps.js';
import { readAll, readContents, type VolumeContents } from '../run/data-dir.js';
import { untilStopped } from '../../base/time/waiting.js';
import { fileRecord } from '../slots/slot-keeper.js';
import { slotsAtStart, type SlotsAtStart } from '../slots/slots-at-start.js';
import type { RunContext } from '../run/context.js';

/** The start point, the volume's contents there, and the blocks that were pruned shortly before a crash. */
export interface Beginning extends EndOfCrash {
  readonly contents: VolumeContents;
  readonly freed: Promise<FreedBlocks>;
  /** Ends the search for freed blocks soon. */
  readonly freedIsEnough: () => void;
  /** The last stop was clean, so PostgreSQL's statistics are still valid. */
  readonly isClean: boolean;
  /** Null at the first start of a branch. No standby has followed its WAL, so none asks for WAL before X. */
  readonly earlyLog: EarlyLog | null;
}

export interface Recovery {
  readonly epoch: BegunEpoch;
  readonly beginning: Beginning;
  readonly keptSlots: SlotsAtStart;
  /** When the election was won and a storage node had applied its WAL, by performance.now(). */
  readonly electedAtMs: number;
}

/** Throws QUORUM_LOST, EPOCH_*, NODE_*, COMPUTE_*. */
export async function recover(
  context: RunContext,
  onFailure: OnFailure,
  stop: AbortSignal | undefined,
): Promise<Recovery> {
  const { config, links } = context;
  let epoch = await beginEpoch(context, onFailure, stop);
  if (await untilStopped(completePromotion(context, epoch), stop)) {
    // The rest of a start expects the timeline that its epoch began on.
    epoch.writer.close();
    epoch.lease.close();
    epoch = await beginEpoch(context, onFailure, stop);
  }
  // After a crash in the middle of a bulk load the nodes may have a large backlog of WAL to apply, so they get
  // the whole start timeout.
  await untilStopped(anyApplied(links, epoch.point.lsn, config.electTimeoutMs), stop);
  const electedAtMs = performance.now();
  const found = await untilStopped(whereToBegin(context, epoch), stop);
  const keptSlots = await untilStopped(slotsAtStart(context, found.contents.frame, epoch.state), stop);
  const beginning = keptSlots.isChanged
    ? await untilStopped(afterSlots(context, epoch, found, keptSlots), stop)
    : found;
  return { epoch, beginning, keptSlots, electedAtMs };
}

/**
 * Finds where PostgreSQL starts: at the epoch's first checkpoint, or at a later one that follows the records
 * which disable a new copy's subscriptions or abort the transactions that a crash interrupted. Throws as
 * endLostTransactions(), NODE_BEHIND.
 */
async function whereToBegin(context: RunContext, epoch: BegunEpoch): Promise<Beginning> {
  const { config, links } = context;
  const { core, state, recoveryLsn, point, writer } = epoch;
  const { lsn } = point;
  const fromNodes: ReadLog = (begin, end) => writer.readLog(begin, end);
  // A branch's first start does not search for the space that its parent freed since the last checkpoint. A
  // later VACUUM finds it.
  const isFirst = config.ofBranch && core.epoch === 1;
  // This may be a whole segment, so it is fetched while a node lists the volume's contents.
  const earlyLog = isFirst ? null : new EarlyLog(fromNodes, recoveryLsn, state.segmentSize);
  const enough = new AbortController();
  const freedIsEnough = (): void => enough.abort();
  const ending = endsWithStatistics(fromNodes, state, recoveryLsn);
  const freed = ending.then(
    (isClean) =>
      isClean || state.lastRecordLsn === 0 || earlyLog === null
        ? new Map()
        : freedBeforeCrash(context, epoch, earlyLog.read, enough.signal),
    () => new Map(), // and the start fails with that
  );
  const [contents, isClean] = await Promise.all([readContents(context, lsn), ending]);
  let begin = await disableInherited(context, epoch, contents.frame);
  const readAt = async <T>(read: (context: RunContext, at: Lsn) => Promise<T>): Promise<T> => {
    if (begin.point !== point) await anyApplied(links, begin.point.lsn, config.electTimeoutMs);
    return read(context, begin.point.lsn);
  };
  // A later start removes files orphaned by the parent's transactions.
  if (!isClean && state.lastRecordLsn !== 0 && !isFirst)
    begin = await endLostTransactions(
      context,
      { ...begin, writer, state: begin.point.state },
      await readAt(readAll),
    );
  const current = begin.point === point ? contents : await readAt(readContents);
  return { ...begin, contents: current, isClean, earlyLog, freed, freedIsEnough };
}

/** Logs the slots as this start has found them, so that storage stops keeping WAL for those that are gone. */
async function afterSlots(
  context: RunContext,
  { writer }: BegunEpoch,
  before: Beginning,
  { slots, forSize }: SlotsAtStart,
): Promise<Beginning> {
  const { config, links, secret } = context;
  const { state } = before.point;
  const mainData = fileRecord(
    secret,
    SLOTS_FILE,
    encodeSlots(config.volumeId, slots, state.segmentSize, forSize),
  );
  const next = writeOn({ ...before, writer, state }, [
    { rmid: Rmgr.LogicalMessage, info: 0, xid: 0, mainData },
  ]);
  await writer.committed(next.point.lsn, config.electTimeoutMs);
  await anyApplied(links, next.point.lsn, config.electTimeoutMs);
  return { ...before, ...next, contents: await readContents(context, next.point.lsn) };
}
