/** XLOG records (xlogdesc.c). */
import { majorOf } from '../../majors.js';
import type { WalRecord } from '../types.js';
import { cstringAt, fullXidAt, lsnAt, timestampAt, type RmgrDesc } from './text.js';

const WAL_LEVELS = ['minimal', 'replica', 'logical'];

function walLevel(value: number): string {
  return WAL_LEVELS[value] ?? '?';
}

const truth = (data: Buffer, at: number): string => String(data.readUInt8(at) !== 0);

/** struct CheckPoint: see control/checkpoint.ts. */
function checkpoint(rec: WalRecord, kind: string): string {
  const d = rec.mainData;
  const u = (at: number): number => d.readUInt32LE(at);
  const { checkpoint: layout, decodesOnDemand, hasWideMultiOffsets } = majorOf(rec);
  const { nextXidAt: next, oldestXidAt: oldest, timeAt } = layout;
  return (
    `redo ${lsnAt(rec, 0)}; tli ${u(8)}; prev tli ${u(12)}; fpw ${truth(d, 16)}; wal_level ${walLevel(d.readInt32LE(20))}; ` +
    (decodesOnDemand ? `logical decoding ${truth(d, 24)}; ` : '') +
    `xid ${fullXidAt(d, next)}; oid ${u(next + 8)}; multi ${u(next + 12)}; ` +
    `offset ${hasWideMultiOffsets ? d.readBigUInt64LE(next + 16) : u(next + 16)}; ` +
    `oldest xid ${u(oldest)} in DB ${u(oldest + 4)}; oldest multi ${u(oldest + 8)} in DB ${u(oldest + 12)}; ` +
    `oldest/newest commit timestamp xid: ${u(timeAt + 8)}/${u(timeAt + 12)}; oldest running xid ${u(timeAt + 16)}; ${kind}`
  );
}

function parameterChange({ mainData: d }: WalRecord): string {
  const i = (at: number): number => d.readInt32LE(at);
  const onOff = (at: number): string => (d.readUInt8(at) ? 'on' : 'off');
  return (
    `max_connections=${i(0)} max_worker_processes=${i(4)} max_wal_senders=${i(8)} max_prepared_xacts=${i(12)} ` +
    `max_locks_per_xact=${i(16)} wal_level=${walLevel(i(20))} wal_log_hints=${onOff(24)} track_commit_timestamp=${onOff(25)}`
  );
}

function endOfRecovery({ mainData: d }: WalRecord): string {
  return (
    `tli ${d.readUInt32LE(8)}; prev tli ${d.readUInt32LE(12)}; time ${timestampAt(d, 0)}; ` +
    `wal_level ${walLevel(d.readInt32LE(16))}`
  );
}

export const xlogDesc: RmgrDesc = {
  name: 'XLOG',
  opMask: 0xf0,
  ops: {
    0x00: { name: 'CHECKPOINT_SHUTDOWN', text: (rec) => checkpoint(rec, 'shutdown') },
    0x10: { name: 'CHECKPOINT_ONLINE', text: (rec) => checkpoint(rec, 'online') },
    0x20: { name: 'NOOP' },
    0x30: { name: 'NEXTOID', text: (rec) => String(rec.mainData.readUInt32LE(0)) },
    0x40: { name: 'SWITCH' },
    0x50: { name: 'BACKUP_END', text: (rec) => lsnAt(rec, 0) },
    0x60: { name: 'PARAMETER_CHANGE', text: parameterChange },
    0x70: { name: 'RESTORE_POINT', text: (rec) => cstringAt(rec.mainData, 8) },
    0x80: { name: 'FPW_CHANGE', text: (rec) => truth(rec.mainData, 0) },
    0x90: { name: 'END_OF_RECOVERY', text: endOfRecovery },
    0xa0: { name: 'FPI_FOR_HINT' },
    0xb0: { name: 'FPI' },
    0xc0: { name: 'ASSIGN_LSN' },
    0xd0: {
      name: 'OVERWRITE_CONTRECORD',
      text: (rec) => `lsn ${lsnAt(rec, 0)}; time ${timestampAt(rec.mainData, 8)}`,
    },
    0xe0: { name: 'CHECKPOINT_REDO', text: (rec) => `wal_level ${walLevel(rec.mainData.readInt32LE(0))}` },
    0xf0: { name: 'LOGICAL_DECODING_STATUS_CHANGE', text: (rec) => truth(rec.mainData, 0) },
  },
};
