/** Reads in a volume's WAL whether anybody but autovacuum has changed something. */
import { endTimeOf, parseXactEnd } from '../engine/control/xact-record.js';
import { lsn, type Lsn } from '../engine/lsn.js';
import type { Moment } from '../engine/moment.js';
import { fileHeaderOf } from '../engine/pages/effects/files.js';
import { HEAP2_OP, HEAP_OP } from '../engine/redo/heap-records.js';
import { WalReader } from '../engine/wal/reader.js';
import { Rmgr, type WalRecord } from '../engine/wal/types.js';
import { VolumeTool } from '../inspect/volume/volume.js';
import { VolumeLogSource } from '../inspect/wal/volume-log.js';

const FIND_MS = 60_000;
const OPERATION = 0x70;
const ROW_CHANGES: readonly number[] = [HEAP_OP.INSERT, HEAP_OP.DELETE, HEAP_OP.UPDATE, HEAP_OP.HOT_UPDATE];
/** The files of pg_statistic, pg_statistic_ext_data and their TOAST tables. After VACUUM FULL, ANALYZE counts as a change. */
const STATISTICS = [2619, 2840, 3429, 3430];

/** Judges records in their order. */
export class ChangeFinder {
  /** For each open transaction: true if it has changed data, false if it has only done what VACUUM and ANALYZE do. */
  private readonly open = new Map<number, boolean>();

  isChange(rec: WalRecord): boolean {
    const { rmid, xid } = rec;
    if (rmid === Rmgr.LogicalMessage) return fileHeaderOf(rec)?.name.endsWith('.conf') === true;
    if (endTimeOf(rec) !== null) {
      const end = parseXactEnd(rec);
      const known = [end.xid, ...end.subxacts].flatMap((one) => this.open.get(one) ?? []);
      for (const one of [end.xid, ...end.subxacts]) this.open.delete(one);
      // Changes of unlogged tables have no records.
      return end.committed && (known.length === 0 || known.includes(true));
    }
    const operation = rec.info & OPERATION;
    const changesRow =
      (rmid === Rmgr.Heap && ROW_CHANGES.includes(operation)) ||
      (rmid === Rmgr.Heap2 && operation === HEAP2_OP.MULTI_INSERT);
    if (rmid === Rmgr.Sequence || (changesRow && !STATISTICS.includes(rec.blocks[0]!.relNumber)))
      this.open.set(xid, true);
    // VACUUM has a transaction ID only while it locks a table to truncate it.
    else if ((rmid === Rmgr.Heap || rmid === Rmgr.Standby) && !this.open.has(xid)) this.open.set(xid, false);
    return false;
  }
}

export const timeAt = (ms: number): Moment => ({ kind: 'time', micros: BigInt(ms) * 1000n });

/** The history of one volume. */
export class VolumeHistory {
  private constructor(private readonly volume: VolumeTool) {}

  /** `root`: the directory of a branch, or of main. */
  static async open(root: string): Promise<VolumeHistory> {
    return new VolumeHistory(await VolumeTool.open(root));
  }

  /** Null stands for the end of its WAL. Throws MOMENT_TOO_OLD. */
  async lsnOf(moment: Moment | null): Promise<Lsn> {
    return this.volume.ask(async (client) => {
      const wanted = moment ?? { kind: 'lsn', lsn: (await client.logTail(FIND_MS)).recordEnd };
      return (await client.findMoment({ moment: wanted, lease: null }, FIND_MS)).lsn;
    });
  }

  /** Both are results of lsnOf(). It reads only up to the first change. */
  async hasChanged(start: Lsn, end: Lsn): Promise<boolean> {
    if (end <= start) return false;
    this.volume.commitLsn = lsn(Math.max(this.volume.commitLsn, end));
    const reader = new WalReader(await VolumeLogSource.open(this.volume), { start, end });
    const finder = new ChangeFinder();
    for await (const batch of reader.batches()) if (batch.some((rec) => finder.isChange(rec))) return true;
    // What could not be read must not pass for unchanged.
    return reader.position < end && reader.end?.kind !== 'limit';
  }

  close(): void {
    this.volume.close();
  }
}
