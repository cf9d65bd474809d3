/** Counts in a volume's WAL what committed transactions have changed. Autovacuum's work is no change. */
import { endTimeOf, parseXactEnd } from '../engine/control/xact-record.js';
import { lsn, type Lsn } from '../engine/lsn.js';
import type { Moment } from '../engine/moment.js';
import { xidOf, xidPrecedes } from '../engine/page/xid.js';
import { fileHeaderOf } from '../engine/pages/effects/files.js';
import { commitTest } from '../engine/copies/catalog.js';
import { DELETE_FLAG, HEAP2_OP, HEAP_OP } from '../engine/redo/heap-records.js';
import { WalReader } from '../engine/wal/reader.js';
import { Rmgr, type WalRecord } from '../engine/wal/types.js';
import { readCopy } from '../cluster/branches/copy-notice.js';
import { NodeClients } from '../cluster/connections/node-clients.js';
import { VolumeTool } from '../inspect/volume/volume.js';
import { VolumeLogSource } from '../inspect/wal/volume-log.js';
import { isDbError } from '../base/errors.js';
import { named, UNLOGGED, type Changes, type Rows, type Tally } from './summary.js';

const FIND_MS = 60_000;
/** A busy node may learn too late that its newest WAL is committed. */
const FIND_ATTEMPTS = 3;
const BATCH_RECORDS = 256;
/** No more WAL of one command is read, so that the history stays quick. */
const READ_BYTES_MAX = 32 * 2 ** 20;
const OPERATION = 0x70;
/**
 * The files of pg_statistic, pg_statistic_ext_data and their TOAST tables, and of pg_shdepend, which changes only along
 * with another catalog. After VACUUM FULL, ANALYZE counts as a change.
 */
const IGNORED = [2619, 2840, 3429, 3430, 1214];

interface Transaction {
  readonly files: Tally['files'];
  hasSequence?: true;
}

/** Judges records in their order. */
class ChangeFinder {
  readonly tally: Tally = { files: new Map(), others: new Set(), isComplete: true };
  readonly open = new Map<number, Transaction>();

  /** Transactions before `firstXid` have written WAL before the first record. */
  constructor(private readonly firstXid: number) {}

  read(rec: WalRecord): void {
    const { rmid, xid, blocks } = rec;
    if (rmid === Rmgr.LogicalMessage && fileHeaderOf(rec)?.name.endsWith('.conf'))
      this.tally.others.add('settings');
    if (endTimeOf(rec) !== null) {
      const end = parseXactEnd(rec);
      if (end.committed) this.commit([end.xid, ...end.subxacts]);
      for (const id of [end.xid, ...end.subxacts]) this.open.delete(id);
    }
    if (xid === 0 || rmid === Rmgr.Transaction) return;
    const transaction: Transaction = this.open.get(xid) ?? { files: new Map() };
    this.open.set(xid, transaction);
    const change = rowsChangedBy(rec);
    if (rmid === Rmgr.Sequence) transaction.hasSequence = true;
    else if (change && !IGNORED.includes(blocks[0]!.relNumber))
      add(transaction.files, `${blocks[0]!.dbOid}/${blocks[0]!.relNumber}`, ...change);
  }

  commit(xids: readonly number[]): void {
    const { files, others } = this.tally;
    const parts = xids.flatMap((xid) => this.open.get(xid) ?? []);
    for (const [file, rows] of parts.flatMap((part) => [...part.files]))
      for (const kind of ['inserted', 'updated', 'deleted'] as const) add(files, file, kind, rows[kind]);
    const hasSequence = parts.some((part) => part.hasSequence);
    this.tally.hasSequences ||= hasSequence;
    if (xidPrecedes(xids[0]!, this.firstXid)) this.tally.isComplete = false;
    else if (parts.some((part) => part.files.size > 0)) return;
    // nextval() writes a record only now and then, so sequences are not listed beside rows.
    else if (hasSequence) others.add('sequences');
    // Changes of unlogged tables have no records.
    else others.add(UNLOGGED);
  }
}

function add(files: Tally['files'], file: string, kind: keyof Rows, count: number): void {
  const rows = files.get(file) ?? { inserted: 0, updated: 0, deleted: 0 };
  rows[kind] += count;
  files.set(file, rows);
}

function rowsChangedBy({ rmid, info, mainData }: WalRecord): [keyof Rows, number] | null {
  const operation = info & OPERATION;
  if (rmid === Rmgr.Heap2 && operation === HEAP2_OP.MULTI_INSERT)
    return ['inserted', mainData.readUInt16LE(2)];
  if (rmid !== Rmgr.Heap) return null;
  if (operation === HEAP_OP.INSERT) return ['inserted', 1];
  if (operation === HEAP_OP.UPDATE || operation === HEAP_OP.HOT_UPDATE) return ['updated', 1];
  if (operation !== HEAP_OP.DELETE) return null;
  // INSERT ... ON CONFLICT takes its own row back in this way.
  return mainData[7]! & DELETE_FLAG.IS_SUPER ? ['inserted', -1] : ['deleted', 1];
}

export const timeAt = (ms: number): Moment => ({ kind: 'time', micros: BigInt(ms) * 1000n });

/** The history of one volume. Its methods take LSNs that lsnOf() has returned. */
export class VolumeHistory {
  private source: VolumeLogSource | undefined;

  private constructor(
    private readonly volume: VolumeTool,
    private readonly nodes: NodeClients,
  ) {}

  /** `root`: the directory of a branch, or of main. */
  static async open(root: string): Promise<VolumeHistory> {
    return new VolumeHistory(await VolumeTool.open(root), new NodeClients(root));
  }

  /** Null stands for the end of its WAL. Throws MOMENT_TOO_OLD. */
  async lsnOf(moment: Moment | null): Promise<Lsn> {
    for (let attempt = 1; ; attempt++)
      try {
        return await this.volume.ask(async (client) => {
          const wanted = moment ?? { kind: 'lsn', lsn: (await client.logTail(FIND_MS)).recordEnd };
          return (await client.findMoment({ moment: wanted, lease: null }, FIND_MS)).lsn;
        });
      } catch (err) {
        if (attempt === FIND_ATTEMPTS || !isDbError(err, 'MOMENT_AHEAD')) throw err;
      }
  }

  async tally(start: Lsn, end: Lsn): Promise<Tally> {
    if (end <= start) return new ChangeFinder(0).tally;
    const { checkpoint } = await this.volume.ask((client) => client.controlState({ lsn: start }));
    const finder = new ChangeFinder(xidOf(checkpoint.nextXid));
    this.volume.commitLsn = lsn(Math.max(this.volume.commitLsn, end));
    const reader = new WalReader((this.source ??= await VolumeLogSource.open(this.volume)), {
      start,
      end: lsn(Math.min(end, start + READ_BYTES_MAX)),
      batchRecords: BATCH_RECORDS,
    });
    for await (const batch of reader.batches()) for (const rec of batch) finder.read(rec);
    if (reader.position >= end || (reader.end?.kind === 'limit' && end <= start + READ_BYTES_MAX))
      return finder.tally;
    // A large transaction commits in the part that is not read.
    const isCommitted = commitTest((await readCopy(this.nodes, end)).catalogs);
    for (const [xid, { files }] of finder.open)
      if (files.size > 0 && (await isCommitted(xid))) finder.commit([xid]);
    return { ...finder.tally, isComplete: false };
  }

  /** The tables of `database` are named without it. */
  async changes(start: Lsn, end: Lsn, database: string): Promise<Changes> {
    const tally = await this.tally(start, end);
    return named(tally, database, (isEnd) => readCopy(this.nodes, isEnd ? end : start));
  }

  close(): void {
    this.volume.close();
    this.nodes.close();
  }
}
