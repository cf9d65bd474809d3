/**
 * The first start of PostgreSQL on a volume. Every new volume is a copy of something (a branch, a restored backup,
 * an imported directory), so it must not run the subscriptions and jobs that it has inherited.
 *
 * No marker says that this was done. A volume is unused as long as its own WAL has only shutdown checkpoints
 * and page images; a settings file, if one is written here, comes last. So a start that crashes half way is repeated, and once a user has written
 * anything, such as ALTER SUBSCRIPTION ... ENABLE, no start changes a subscription again.
 */
import { isolatingRecords } from '../../engine/copies/inherited.js';
import { XLOG_FPI } from '../../engine/copies/subscriptions.js';
import { XLOG_CHECKPOINT_SHUTDOWN } from '../../engine/copies/timeline.js';
import { lsn, type Lsn } from '../../engine/lsn.js';
import type { DataDirFrame } from '../../engine/pages/types.js';
import type { EpochHistory } from '../../engine/quorum/types.js';
import { WalStreamDecoder } from '../../engine/wal/stream.js';
import { Rmgr, type WalRecord } from '../../engine/wal/types.js';
import { catalogsAt } from '../nodes/catalogs.js';
import { nodeLogs } from '../slots/old-log.js';
import type { TermContext } from '../term/context.js';
import type { EndOfCrash } from './end-of-crash.js';
import type { BegunEpoch } from './epoch.js';
import type { ReadLog } from './start-point.js';
import { writeOn } from './write-on.js';

/** More WAL than the images of pg_subscription can take: it has about 40 rows on a page. */
const UNUSED_BYTES_MAX = 8 * 1024 * 1024;
const PIECE_BYTES = 64 * 1024;

/**
 * Disables the subscriptions of an unused volume, and writes another checkpoint behind that. `frame` is as of the
 * epoch's start point. Throws NODE_NONE_READABLE, and as VolumeWriter.committed().
 */
export async function disableInherited(
  { config, links, reader, secret, log }: Pick<TermContext, 'config' | 'secret' | 'links' | 'reader' | 'log'>,
  epoch: BegunEpoch,
  frame: DataDirFrame,
): Promise<EndOfCrash> {
  const { core, writer, state, point, recoveryLsn } = epoch;
  const same = { point, recoveryLsn };
  const begin = ownWalBegin(core.history);
  if (recoveryLsn - begin > UNUSED_BYTES_MAX) return same;
  const records = await isolatingRecords(
    { catalogs: catalogsAt(reader, frame), files: frame.files, state },
    secret,
  );
  if (records.length === 0) return same;
  const kept = await nodeLogs(links);
  // Nodes remove only segments that later WAL has left behind.
  if (kept.length > 0 && kept.every(({ logStart }) => logStart > begin)) return same;
  if (!(await isUnused((from, to) => writer.readLog(from, to), begin, recoveryLsn, state.segmentSize)))
    return same;
  const next = writeOn(epoch, records);
  await writer.committed(next.point.lsn, config.electTimeoutMs);
  log.warn('the subscriptions and pg_cron jobs that this copy has inherited are disabled');
  return next;
}

/** Epoch 0 is the WAL that the volume was created with; `history` includes the caller's own epoch. */
function ownWalBegin(history: EpochHistory): Lsn {
  return history.find(({ epoch }) => epoch > 0)!.startLsn;
}

/** Whether the WAL in [begin, end) shows no work of a PostgreSQL. */
async function isUnused(readLog: ReadLog, begin: Lsn, end: Lsn, segmentSize: number): Promise<boolean> {
  const decoder = new WalStreamDecoder({ startLsn: begin, segmentSize });
  for (let at = begin; at < end; at = lsn(at + PIECE_BYTES)) {
    decoder.push(await readLog(at, lsn(Math.min(end, at + PIECE_BYTES))));
    for (let rec = decoder.next(); rec; rec = decoder.next()) if (!isOfStart(rec)) return false;
  }
  return true;
}

function isOfStart({ rmid, info }: WalRecord): boolean {
  return rmid === Rmgr.XLOG && [XLOG_CHECKPOINT_SHUTDOWN, XLOG_FPI].includes(info & 0xf0);
}
