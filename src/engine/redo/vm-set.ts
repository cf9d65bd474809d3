/** Visibility-map bits that heap records set (visibilitymap_set). The record always references the map's page. */
import { writePageLsn } from '../lsn.js';
import { isNewPage, pageInit } from '../page/header.js';
import { vmBitsOf, vmBlockOf, vmByteOf, vmShiftOf } from '../page/vm.js';
import { ForkNumber, type BlockRef, type WalRecord } from '../wal/types.js';
import { redoError } from './types.js';

/** Throws REDO_BAD_RECORD. */
export function checkMapBlock(map: BlockRef, heap: BlockRef): void {
  if (map.fork !== ForkNumber.vm || heap.fork !== ForkNumber.main || vmBlockOf(heap.blkno) !== map.blkno)
    throw redoError(
      'REDO_BAD_RECORD',
      `block ${map.blkno} of fork ${map.fork} does not hold the visibility bits of heap block ${heap.blkno}`,
    );
}

/** The map page may be new. It is stamped when its bits change. */
export function setMapBits(page: Buffer, rec: WalRecord, { blkno }: BlockRef, bits: number): void {
  if (isNewPage(page)) pageInit(page, 0);
  if (vmBitsOf(page, blkno) === bits) return;
  const at = vmByteOf(blkno);
  page[at] = page[at]! | (bits << vmShiftOf(blkno));
  writePageLsn(page, rec.endLsn);
}
