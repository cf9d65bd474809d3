/**
 * What the files of a run are worth if its daemon could not describe them: after a crash, an immediate stop, or
 * any end of a standby. The evidence is the list that PostgreSQL's last process has left (pagein/PROTOCOL.md),
 * and the run's own WAL.
 */
import { promises as fs, readdirSync } from 'node:fs';
import path from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import { DbState } from '../../engine/control/index.js';
import { walFileName } from '../../engine/control/names.js';
import { DbError } from '../../base/errors.js';
import { guard } from '../../base/guards.js';
import { formatLsn, lsn, readLsn, type Lsn } from '../../engine/lsn.js';
import { readControlFile } from '../postgres/standby-limits.js';
import { addChangesIn, Changes, type ReadWal } from './changes.js';
import {
  SAMPLE_BYTES,
  sampleOf,
  SPAN_BYTES_MAX,
  type BegunRun,
  type ColdReason,
  type Extent,
} from './rule.js';

const MAGIC = 0x4250414f;
const HEAD_BYTES = 40;
const TAG_BYTES = 20;
/** This many blocks are listed without yielding to the event loop. */
const TURN_BLOCKS = 4096;
const IN_RECOVERY: readonly number[] = [DbState.inArchiveRecovery, DbState.shutdownedInRecovery];

export interface SuddenEnd {
  readonly extent: Extent;
  /** The blocks for which the extent does not hold. */
  readonly changes: Changes;
  /** A process died of a signal that may mean damaged memory. */
  readonly hasFault: boolean;
}

export function bufferListOf(dataDir: string): string {
  return path.join(path.dirname(dataDir), 'maps', 'last-buffers');
}

/** The databases whose files may lack changes (preload/buffers/discards.h). Throws the file system's error. */
export function staleDatabasesOf(dataDir: string): number[] {
  const names = readdirSync(path.join(path.dirname(dataDir), 'maps'));
  return names.flatMap((name) => /^stale-(\d+)$/.exec(name)?.[1] ?? []).map(Number);
}

/** No process of the run may be left. Throws the file system's error, COMPUTE_LOG_CUT, WAL_*. */
export async function readSuddenEnd(dataDir: string, run: BegunRun): Promise<SuddenEnd | ColdReason> {
  const list = await fs.readFile(bufferListOf(dataDir));
  if (guard('buffer list without a header', list.length < HEAD_BYTES || list.readUInt32LE(0) !== MAGIC))
    return 'unreadable';
  const hasFault = list.readUInt32LE(4) !== 0;
  const [completeLsn, endLsn, flushedLsn] = [readLsn(list, 8), readLsn(list, 16), readLsn(list, 24)];
  if (
    guard('buffer list of the wrong length', list.length !== HEAD_BYTES + TAG_BYTES * list.readUInt32LE(36))
  )
    return 'unreadable';
  // The first fault may have damaged a file, which would then cause one after the other.
  if (guard('second fault in a row', hasFault && run.followsFault)) return 'unclean-stop';
  // A standby that was promoted from outside has changes that the volume never had.
  const isPromoted = !run.isPrimary && !IN_RECOVERY.includes(readControlFile(dataDir)?.dbState ?? -1);
  if (guard('standby promoted from outside', isPromoted)) return 'unclean-stop';
  const epoch = run.history.findLast(({ startLsn }) => startLsn < endLsn);
  if (!epoch || completeLsn <= run.walFrom) return 'unclean-stop';
  if (guard('too much lost WAL', flushedLsn - endLsn > SPAN_BYTES_MAX)) return 'changed';

  const changes = new Changes(staleDatabasesOf(dataDir));
  for (let at = HEAD_BYTES, count = 1; at < list.length; at += TAG_BYTES, count++) {
    const word = (index: number): number => list.readUInt32LE(at + 4 * index);
    changes.addBlock({ spcOid: word(0), dbOid: word(1), relNumber: word(2), blkno: word(4) }, run);
    if (count % TURN_BLOCKS === 0) await turn();
  }
  const read = localWal(dataDir, run);
  if (!(await addChangesIn(changes, { begin: endLsn, end: flushedLsn, mayBeLost: true }, run, read)))
    return 'changed';
  // The segment before may have been removed.
  const segment = Math.floor((endLsn - 1) / run.segmentSize) * run.segmentSize;
  const begin = lsn(Math.max(endLsn - SAMPLE_BYTES, segment, run.walFrom));
  const sample = sampleOf(begin, await read(begin, endLsn));
  return { extent: { completeLsn, endLsn, epoch, sample }, changes, hasFault };
}

function localWal(dataDir: string, { segmentSize, volume }: BegunRun): ReadWal {
  return async (begin: Lsn, end: Lsn) => {
    const bytes = Buffer.alloc(end - begin);
    for (let at: number = begin; at < end;) {
      const offset = at % segmentSize;
      const file = await fs.open(path.join(dataDir, 'pg_wal', walFileName(volume.timeline, at, segmentSize)));
      const { bytesRead } = await file
        .read(bytes, at - begin, Math.min(end - at, segmentSize - offset), offset)
        .finally(() => file.close());
      if (bytesRead === 0)
        throw new DbError('COMPUTE_LOG_CUT', `the last run's WAL ends at ${formatLsn(at)}`);
      at += bytesRead;
    }
    return bytes;
  };
}
