/** Reads the times of commits and aborts in the archived WAL. */
import { setImmediate as turn } from 'node:timers/promises';
import { endTimeOf } from '../../engine/control/xact-record.js';
import type { Micros } from '../../engine/log-clock.js';
import type { Lsn } from '../../engine/lsn.js';
import { WalStreamDecoder } from '../../engine/wal/stream.js';
import type { WalRecord } from '../../engine/wal/types.js';
import type { SegmentForm } from '../format/names.js';
import type { VolumeStore } from '../format/volume.js';
import { ArchivedLog } from './log-archive.js';

const RECORDS_PER_TURN = 2000;

/**
 * Visits the transaction ends after `start`, the end of a record. Returns the position before the first one that the
 * visitor rejects, or the end of the WAL. `onRecord` gets all records up to there.
 * Throws WAL_*, and the errors of VolumeStore.
 */
export async function walkEnds(
  store: VolumeStore,
  form: SegmentForm,
  start: { readonly lsn: Lsn; readonly lastRecordLsn?: Lsn },
  goesOn: (stamp: Micros, before: Lsn) => boolean,
  onRecord?: (rec: WalRecord) => void,
): Promise<{ lsn: Lsn; isLast: boolean }> {
  let { lsn } = start;
  const log = await ArchivedLog.open(store, form, lsn);
  const { segmentSize } = form;
  const decoder = new WalStreamDecoder({ startLsn: lsn, segmentSize, lastRecordLsn: start.lastRecordLsn });
  let records = 0;
  for await (const bytes of log.search(lsn)) {
    decoder.push(bytes);
    for (let rec = decoder.next(); rec; rec = decoder.next()) {
      const stamp = endTimeOf(rec);
      if (stamp !== null && !goesOn(stamp, lsn)) return { lsn, isLast: false };
      onRecord?.(rec);
      lsn = rec.endLsn;
      if (++records % RECORDS_PER_TURN === 0) await turn();
    }
  }
  return { lsn, isLast: true };
}
