/**
 * The first start of PostgreSQL on a volume. Every new volume is a copy of something (a branch, a restored backup,
 * an imported directory), so it must not run the subscriptions and jobs that it has inherited.
 *
 * No marker says that this was done. A volume is unused as long as its own WAL has only shutdown checkpoints
 * and page images; a settings file, if one is written here, comes last. So a start that crashes half way is repeated, and once a user has written
 * anything, such as ALTER SUBSCRIPTION ... ENABLE, no start changes a subscription again.
 */
import { existsSync } from 'node:fs';
import { inheritedNotice } from '../../engine/copies/inherited.js';
import { XLOG_FPI } from '../../engine/copies/subscriptions.js';
import { XLOG_CHECKPOINT_SHUTDOWN } from '../../engine/copies/timeline.js';
import { lsn, type Lsn } from '../../engine/lsn.js';
import type { DataDirFrame } from '../../engine/pages/types.js';
import type { EpochHistory } from '../../engine/quorum/types.js';
import { WalStreamDecoder } from '../../engine/wal/stream.js';
import { Rmgr, type WalRecord } from '../../engine/wal/types.js';
import { catalogsAt } from '../nodes/catalogs.js';
import { nodeLogs } from '../slots/old-log.js';
import type { RunContext } from '../run/context.js';
import { readLocalFiles, recordsOfOwnUse, removeLocalFiles } from '../settings/local-files.js';
import { forgetCopied } from './copied-marker.js';
import type { EndOfCrash } from './end-of-crash.js';
import type { BegunEpoch } from './epoch.js';
import { writeOn } from './write-on.js';

/** More WAL than the page images of pg_subscription can fill: it has about 40 rows per page. */
const UNUSED_BYTES_MAX = 8 * 1024 * 1024;
const PIECE_BYTES = 64 * 1024;

type Context = Pick<RunContext, 'config' | 'secret' | 'links' | 'reader' | 'log'>;

/**
 * Disables the subscriptions and jobs of an unused volume, or of a copied directory, and then writes another
 * checkpoint. `frame` is as of the epoch's start point. Throws NODE_NONE_READABLE, and as
 * VolumeWriter.committed().
 */
export async function disableInherited(
  context: Context,
  epoch: BegunEpoch,
  frame: DataDirFrame,
): Promise<EndOfCrash> {
  const { config, reader, secret, log } = context;
  const { core, writer, state, point, recoveryLsn } = epoch;
  const marker = config.copiedFile !== null && existsSync(config.copiedFile) ? config.copiedFile : null;
  let next: EndOfCrash = { point, recoveryLsn };
  // A branch of a following volume gets the settings that were changed there, and are not in the WAL.
  const local = await readLocalFiles(config.followDir);
  const isDue = marker !== null || local.length > 0;
  if (!isDue && recoveryLsn - ownWalBegin(core.history) > UNUSED_BYTES_MAX) return next;
  const copy = { catalogs: catalogsAt(reader, frame), files: frame.files, state };
  const records = await recordsOfOwnUse(copy, local, secret);
  if (records.length > 0 && (isDue || (await isUnused(context, epoch)))) {
    const notice = await inheritedNotice(copy);
    next = writeOn(epoch, records);
    await writer.committed(next.point.lsn, config.electTimeoutMs);
    for (const line of notice) log.warn(line.trim());
  }
  if (local.length > 0) await removeLocalFiles(config.followDir!);
  if (marker !== null) await forgetCopied(marker);
  return next;
}

/** Epoch 0 is the WAL that the volume was created with; `history` includes the caller's own epoch. */
function ownWalBegin(history: EpochHistory): Lsn {
  return history.find(({ epoch }) => epoch > 0)!.startLsn;
}

/** Whether the volume's own WAL, up to this epoch, has no record written by a PostgreSQL. */
async function isUnused(
  { links }: Context,
  { core, writer, state, recoveryLsn: end }: BegunEpoch,
): Promise<boolean> {
  const begin = ownWalBegin(core.history);
  const kept = await nodeLogs(links);
  // Nodes remove only segments that later WAL has left behind.
  if (kept.length > 0 && kept.every(({ logStart }) => logStart > begin)) return false;
  const decoder = new WalStreamDecoder({ startLsn: begin, segmentSize: state.segmentSize });
  for (let at = begin; at < end; at = lsn(at + PIECE_BYTES)) {
    decoder.push(await writer.readLog(at, lsn(Math.min(end, at + PIECE_BYTES))));
    for (let rec = decoder.next(); rec; rec = decoder.next()) if (!isOfStart(rec)) return false;
  }
  return true;
}

function isOfStart({ rmid, info }: WalRecord): boolean {
  return rmid === Rmgr.XLOG && [XLOG_CHECKPOINT_SHUTDOWN, XLOG_FPI].includes(info & 0xf0);
}
