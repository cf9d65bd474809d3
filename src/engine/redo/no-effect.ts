/**
 * The small resource managers: those whose records reference no block, Sequence and Generic. Naming every
 * opcode here keeps an unknown one from passing silently; the effects code handles changes of SLRUs, relation
 * files and so on.
 */
import { BLCKSZ } from '../page/constants.js';
import { PAGE_HEADER_SIZE, pageInit, pdLower, pdSpecial, pdUpper } from '../page/header.js';
import { addItemBytes } from '../page/items.js';
import { Rmgr, type WalRecord } from '../wal/types.js';
import { checkBlocks, checkMainData } from './heap-records.js';
import { maskLsnAndChecksum, maskUnusedSpace } from './masks.js';
import { formedOp } from './record-form.js';
import { noPageEffect, redoError, type PageRedo, type RedoOp, type RmgrTable } from './types.js';

/** An operation that changes no page and therefore must not reference one. */
export function noEffect(name: string, infoBits = 0): RedoOp {
  return {
    name,
    redo: noPageEffect,
    infoBits,
    check(rec) {
      if (rec.blocks.length !== 0)
        throw redoError('REDO_BAD_RECORD', `${name} references ${rec.blocks.length} block(s), none expected`);
    },
  };
}

function noEffects(rmid: number, name: string, names: readonly (readonly [number, string])[]): RmgrTable {
  return {
    rmid,
    name,
    opMask: 0xf0,
    ops: Object.fromEntries(names.map(([op, opName]) => [op, noEffect(opName)])),
  };
}

/**
 * xinfo word present: only COMMIT and ABORT (and their PREPARED variants) have one (xact.h
 * XLOG_XACT_HAS_INFO).
 */
const HAS_INFO = 0x80;

const transactionTable: RmgrTable = {
  rmid: Rmgr.Transaction,
  name: 'Transaction',
  opMask: 0x70,
  ops: {
    0x00: noEffect('COMMIT', HAS_INFO),
    0x10: noEffect('PREPARE'),
    0x20: noEffect('ABORT', HAS_INFO),
    0x30: noEffect('COMMIT_PREPARED', HAS_INFO),
    0x40: noEffect('ABORT_PREPARED', HAS_INFO),
    0x50: noEffect('ASSIGNMENT'),
    0x60: noEffect('INVALIDATION'),
  },
};

export const noEffectTables: readonly RmgrTable[] = [
  transactionTable,
  noEffects(Rmgr.Storage, 'Storage', [
    [0x10, 'CREATE'],
    [0x20, 'TRUNCATE'],
  ]),
  noEffects(Rmgr.CLOG, 'CLOG', [
    [0x00, 'ZEROPAGE'],
    [0x10, 'TRUNCATE'],
  ]),
  noEffects(Rmgr.Database, 'Database', [
    [0x00, 'CREATE_FILE_COPY'],
    [0x10, 'CREATE_WAL_LOG'],
    [0x20, 'DROP'],
  ]),
  noEffects(Rmgr.Tablespace, 'Tablespace', [
    [0x00, 'CREATE'],
    [0x10, 'DROP'],
  ]),
  noEffects(Rmgr.MultiXact, 'MultiXact', [
    [0x00, 'ZERO_OFF_PAGE'],
    [0x10, 'ZERO_MEM_PAGE'],
    [0x20, 'CREATE_ID'],
    [0x30, 'TRUNCATE_ID'],
  ]),
  noEffects(Rmgr.RelMap, 'RelMap', [[0x00, 'UPDATE']]),
  noEffects(Rmgr.Standby, 'Standby', [
    [0x00, 'LOCK'],
    [0x10, 'RUNNING_XACTS'],
    [0x20, 'INVALIDATIONS'],
  ]),
  noEffects(Rmgr.CommitTs, 'CommitTs', [
    [0x00, 'ZEROPAGE'],
    [0x10, 'TRUNCATE'],
  ]),
  noEffects(Rmgr.ReplicationOrigin, 'ReplicationOrigin', [
    [0x00, 'SET'],
    [0x10, 'DROP'],
  ]),
  noEffects(Rmgr.LogicalMessage, 'LogicalMessage', [[0x00, 'MESSAGE']]),
];

// RM_SEQ_ID (commands/sequence.c, PostgreSQL 18): a sequence is one page with one tuple, logged whole.

/** In the special area, to tell a sequence from a table. */
const SEQ_MAGIC = 0x1717;
/** xl_seq_rec: RelFileLocator of the sequence (redo uses the block reference); the tuple follows. */
const SIZE_OF_SEQ_REC = 12;

function checkLog(rec: WalRecord): void {
  checkBlocks(rec, 1, true);
  checkMainData(rec, SIZE_OF_SEQ_REC + 1, true);
}

/** seq_redo. The value logged runs up to 32 ahead of what nextval() has handed out. */
function redoLog(page: Buffer, rec: WalRecord): void {
  pageInit(page, 4);
  page.writeUInt32LE(SEQ_MAGIC, pdSpecial(page));
  addItemBytes(page, rec.mainData, SIZE_OF_SEQ_REC, rec.mainData.length - SIZE_OF_SEQ_REC, 1);
}

export const sequenceTable: RmgrTable = {
  rmid: Rmgr.Sequence,
  name: 'Sequence',
  opMask: 0xf0,
  ops: { 0x00: { name: 'LOG', check: checkLog, redo: redoLog } },
};

// RM_GENERIC_ID (access/transam/generic_xlog.c, PostgreSQL 18): the records of access methods outside of the
// core, bloom of contrib for example. A record says only which bytes changed, in up to four pages, from block
// id 0 on.

/** MAX_GENERIC_XLOG_PAGES. */
const PAGES_MAX = 4;
const FRAGMENT_HEADER_SIZE = 4;

/**
 * generic_redo. Block data: fragments { offset u16, length u16, that many bytes }, in any number, none
 * included: a page may be registered and left as it is. The hole between pd_lower and pd_upper is not logged:
 * PostgreSQL zeroes it with each change.
 */
const redoGeneric: PageRedo = (page, _rec, block) => {
  applyDelta(page, block.data);
  const lower = pdLower(page);
  const upper = pdUpper(page);
  if (lower < PAGE_HEADER_SIZE || lower > upper || upper > BLCKSZ)
    throw redoError('REDO_BAD_PAGE', `corrupted page pointers: lower = ${lower}, upper = ${upper}`);
  page.fill(0, lower, upper);
};

function applyDelta(page: Buffer, delta: Buffer): void {
  for (let at = 0; at < delta.length;) {
    const start = at + FRAGMENT_HEADER_SIZE;
    if (start > delta.length)
      throw redoError('REDO_BAD_RECORD', `a delta of ${delta.length} bytes ends within a fragment's header`);
    const offset = delta.readUInt16LE(at);
    const end = start + delta.readUInt16LE(at + 2);
    if (end > delta.length || offset + (end - start) > BLCKSZ) {
      throw redoError(
        'REDO_BAD_RECORD',
        `a fragment of ${end - start} bytes for offset ${offset} does not fit into the page, or runs past its delta of ${delta.length} bytes`,
      );
    }
    delta.copy(page, offset, start, end);
    at = end;
  }
}

/** Pages are numbered from 0 on without gaps. */
function registeredPages(rec: WalRecord): number {
  return (1 << Math.min(rec.blocks.length, PAGES_MAX)) - 1;
}

export const genericTable: RmgrTable = {
  rmid: Rmgr.Generic,
  name: 'Generic',
  opMask: 0xf0,
  ops: { 0x00: formedOp('Generic', redoGeneric, { main: 0, need: 0, also: registeredPages }) },
};

/** generic_mask. Throws REDO_BAD_PAGE. */
export function maskGeneric(page: Buffer): void {
  maskLsnAndChecksum(page);
  maskUnusedSpace(page);
}
