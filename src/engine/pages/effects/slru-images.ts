/**
 * The WAL records with which an upgrade replaces an SLRU that pg_upgrade has converted. Like the change of the major
 * version, each is a NOOP with a tag, which no user can write:
 *   tag, the SLRU's number u8, first page u32, pages. Without pages, the record removes all pages of the SLRU.
 */
import type { NewRecord } from '../../control/append.js';
import { isTaggedNoop, XLOG_NOOP } from '../../control/major-change.js';
import { RecordReader } from '../../control/record-reader.js';
import { BLCKSZ } from '../../page/constants.js';
import { slruMaxPage, type SlruName } from '../../page/slru.js';
import { Rmgr, type WalRecord } from '../../wal/types.js';
import { imageDelta } from './slru.js';
import type { Effect, EffectContext } from './types.js';

const TAG = Buffer.from('aurora.slru-images\0');
/** A record names its SLRU by the position in this list. */
const SLRUS: readonly SlruName[] = ['xact', 'multixact_offsets', 'multixact_members', 'commit_ts'];

export function slruImagesRecord(slru: SlruName, firstPage: number, pages: Buffer): NewRecord {
  const place = Buffer.alloc(5, SLRUS.indexOf(slru));
  place.writeUInt32LE(firstPage, 1);
  return { rmid: Rmgr.XLOG, info: XLOG_NOOP, xid: 0, mainData: Buffer.concat([TAG, place, pages]) };
}

export function slruRemovalRecord(slru: SlruName): NewRecord {
  return slruImagesRecord(slru, 0, Buffer.alloc(0));
}

export function isSlruImages(rec: WalRecord): boolean {
  return isTaggedNoop(rec, TAG);
}

/** Throws REDO_BAD_RECORD. */
export function slruImageEffects(rec: WalRecord, { control }: EffectContext): Effect[] {
  const r = new RecordReader(rec, 'SLRU images');
  r.skip(TAG.length);
  const slru = SLRUS[r.u8()];
  if (!slru) throw r.bad('unknown SLRU');
  const firstPage = r.u32();
  if (r.remaining === 0)
    return [{ kind: 'slruDrop', slru, firstPage, endPage: slruMaxPage(slru, control) + 1 }];
  const effects: Effect[] = [];
  for (let pageno = firstPage; r.remaining > 0; pageno++)
    effects.push({ kind: 'slru', slru, pageno, delta: imageDelta(r.bytes(BLCKSZ)) });
  return effects;
}
