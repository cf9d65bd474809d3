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
const BATCH_RECORDS = 256;
const OPERATION = 0x70;
const OF_TRANSACTIONS: readonly number[] = [Rmgr.Heap, Rmgr.Heap2, Rmgr.Sequence, Rmgr.Standby];
const HEAP_CHANGES: Readonly<Record<number, string>> = {
  [HEAP_OP.INSERT]: 'insert',
  [HEAP_OP.DELETE]: 'delete',
  [HEAP_OP.UPDATE]: 'update',
  [HEAP_OP.HOT_UPDATE]: 'update',
};
const HEAP2_CHANGES: Readonly<Record<number, string>> = { [HEAP2_OP.MULTI_INSERT]: 'copy' };
/** The files of pg_statistic, pg_statistic_ext_data and their TOAST tables. After VACUUM FULL, ANALYZE counts as a change. */
const STATISTICS = [2619, 2840, 3429, 3430];

/** How often each kind of change occurs, such as an insertion into one table. */
export type Changes = Map<string, number>;

export function addTo(sum: Changes, more: Iterable<readonly [string, number]>): Changes {
  for (const [kind, count] of more) sum.set(kind, (sum.get(kind) ?? 0) + count);
  return sum;
}

const one = (kind: string): Changes => new Map([[kind, 1]]);

/** Judges records in their order. */
class ChangeFinder {
  /** The open transactions. One has no changes if it has only done what VACUUM and ANALYZE do. */
  private readonly open = new Map<number, Changes>();

  /** Returns the changes that this record commits; null: none. */
  commits(rec: WalRecord): Changes | null {
    const { rmid, xid } = rec;
    if (rmid === Rmgr.LogicalMessage)
      return fileHeaderOf(rec)?.name.endsWith('.conf') ? one('settings') : null;
    if (endTimeOf(rec) !== null) {
      const end = parseXactEnd(rec);
      const known = [end.xid, ...end.subxacts].flatMap((id) => this.open.get(id) ?? []);
      for (const id of [end.xid, ...end.subxacts]) this.open.delete(id);
      // Changes of unlogged tables have no records.
      const changes = known.length === 0 ? one('unlogged') : known.reduce(addTo);
      // nextval() writes a record only now and then.
      if (changes.size > 1) changes.delete('sequence');
      return end.committed && changes.size > 0 ? changes : null;
    }
    // VACUUM has a transaction ID only while it locks a table to truncate it.
    if (xid === 0 || !OF_TRANSACTIONS.includes(rmid)) return null;
    const kind = kindOf(rec);
    const changes = this.open.get(xid) ?? new Map<string, number>();
    if (kind !== null) changes.set(kind, (changes.get(kind) ?? 0) + 1);
    // Any reader may prune a page.
    if (kind !== null || rmid !== Rmgr.Heap2) this.open.set(xid, changes);
    return null;
  }
}

function kindOf({ rmid, info, blocks: [block] }: WalRecord): string | null {
  if (rmid === Rmgr.Sequence) return 'sequence';
  const operation = (rmid === Rmgr.Heap ? HEAP_CHANGES : rmid === Rmgr.Heap2 ? HEAP2_CHANGES : {})[
    info & OPERATION
  ];
  if (operation === undefined || STATISTICS.includes(block!.relNumber)) return null;
  return `${operation} ${block!.dbOid}/${block!.relNumber}`;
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

  /** Yields the changes of each commit. Both LSNs are results of lsnOf(). */
  async *commits(start: Lsn, end: Lsn): AsyncGenerator<Changes> {
    if (end <= start) return;
    this.volume.commitLsn = lsn(Math.max(this.volume.commitLsn, end));
    const reader = new WalReader(await VolumeLogSource.open(this.volume), {
      start,
      end,
      batchRecords: BATCH_RECORDS,
    });
    const finder = new ChangeFinder();
    for await (const batch of reader.batches()) yield* batch.flatMap((rec) => finder.commits(rec) ?? []);
    // What could not be read must not pass for unchanged.
    if (reader.position < end && reader.end?.kind !== 'limit') yield one(`unreadable ${start}`);
  }

  /** Whether there are more changes than `usual`. It reads only up to the first of those. */
  async hasChanged(start: Lsn, end: Lsn, usual: Changes = new Map()): Promise<boolean> {
    const sum: Changes = new Map();
    for await (const changes of this.commits(start, end)) {
      addTo(sum, changes);
      if ([...changes.keys()].some((kind) => sum.get(kind)! > (usual.get(kind) ?? 0))) return true;
    }
    return false;
  }

  close(): void {
    this.volume.close();
  }
}
