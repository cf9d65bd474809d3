import { pruneFlags } from '../../../../src/engine/redo/heap-records.js';
import { implicitVmClears } from '../../../../src/engine/redo/index.js';
import { ForkNumber, Rmgr, type WalRecord } from '../../../../src/engine/wal/types.js';
import { brinTraits } from './traits-brin.js';
import { genericTraits } from './traits-generic.js';
import { ginTraits } from './traits-gin.js';
import { gistTraits } from './traits-gist.js';
import { hashTraits } from './traits-hash.js';
import { spgistTraits } from './traits-spgist.js';
import { systemTraits } from './traits-system.js';

/** Variants within a record type whose redo takes another path. */
export function traitsOf(rec: WalRecord, type: string): string[] {
  const data = rec.mainData;
  const traits: string[] = [];
  const bit = (name: string, flags: number, mask: number): void => {
    if ((flags & mask) !== 0) traits.push(`${type.replace('+INIT', '')} ${name}`);
  };
  const isHeap = rec.rmid === Rmgr.Heap || (rec.rmid === Rmgr.Heap2 && type.startsWith('Heap2/MULTI'));
  if (implicitVmClears(rec).length > 0 || (isHeap && rec.blocks.some(({ fork }) => fork === ForkNumber.vm)))
    traits.push(`${type} clears VM`);
  traits.push(...systemTraits(rec, type.replace('+INIT', '')));
  if (rec.rmid === Rmgr.BRIN) traits.push(...brinTraits(rec, type));
  if (rec.rmid === Rmgr.Generic) traits.push(...genericTraits(rec));
  switch (type.replace('+INIT', '')) {
    case 'Heap/INSERT':
      bit('speculative', data[2]!, 0x04);
      break;
    case 'Heap/DELETE':
      bit('super', data[7]!, 0x08);
      bit('partition move', data[7]!, 0x10);
      break;
    case 'Heap/UPDATE':
    case 'Heap/HOT_UPDATE':
      bit('prefix', data[7]!, 0x20);
      bit('suffix', data[7]!, 0x40);
      if (rec.blocks[1]?.fork === ForkNumber.main) traits.push('Heap/UPDATE across pages');
      break;
    case 'Heap/LOCK':
      bit('multixact', data[6]!, 0x01);
      break;
    case 'Heap2/MULTI_INSERT':
      bit('frozen', data[0]!, 0x20);
      break;
    case 'Heap2/PRUNE_ON_ACCESS':
    case 'Heap2/PRUNE_VACUUM_SCAN':
    case 'Heap2/PRUNE_VACUUM_CLEANUP':
      bit('freeze', pruneFlags(rec), 0x10);
      bit('redirect', pruneFlags(rec), 0x20);
      bit('dead', pruneFlags(rec), 0x40);
      bit('unused', pruneFlags(rec), 0x80);
      if ((pruneFlags(rec) & 0x84) === 0x80) traits.push(`${type} without cleanup lock`);
      break;
    case 'Btree/SPLIT_L':
    case 'Btree/SPLIT_R':
      if (data.readUInt16LE(8) !== 0) traits.push('Btree/SPLIT of a posting list');
      if (data.readUInt32LE(0) > 0) traits.push(`${type} of an internal page`);
      break;
    case 'Btree/DELETE':
      if (data.readUInt16LE(6) > 0) traits.push(`${type} updates posting lists`);
      break;
    case 'Btree/VACUUM':
      if (data.readUInt16LE(2) > 0) traits.push(`${type} updates posting lists`);
      break;
    case 'Btree/UNLINK_PAGE':
      if (data.readUInt32LE(8) > 0) traits.push(`${type} of an internal page`);
      break;
  }
  traits.push(...gistTraits(rec, type));
  traits.push(...hashTraits(rec, type));
  traits.push(...spgistTraits(rec, type));
  traits.push(...ginTraits(rec, type));
  return traits;
}
