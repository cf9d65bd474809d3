/**
 * Writes effects (see effects/types.ts) into the batch. The forks of whole databases are handled by
 * long-record.ts.
 */
import { readForeignLsn, type ForeignLsn, type Lsn } from '../../lsn.js';
import { historyFileName } from '../../wal/segments.js';
import { FactClass, nameId, numberId } from '../rows/facts.js';
import type { Effect } from '../effects/types.js';
import type { StoreParts } from '../parts.js';
import type { RocksBatch } from '../rows/rocks.js';
import type { DatabaseEntry } from '../types.js';
import type { PageWriter } from './writer.js';

const NOTHING = Buffer.alloc(0);
const NEWEST = Number.MAX_SAFE_INTEGER as Lsn;

export class EffectWriter {
  /** Progress of origins that the current batch moved: their facts are not in the store yet. */
  private readonly origins = new Map<number, ForeignLsn>();
  /** Likewise, the history files that were put, by name. */
  private readonly histories = new Map<string, Buffer>();

  constructor(
    private readonly parts: StoreParts,
    private readonly batch: RocksBatch,
    private readonly pages: PageWriter,
  ) {}

  put(effects: readonly Effect[], at: Lsn): void {
    for (const effect of effects) this.putOne(effect, at);
  }

  forget(): void {
    this.origins.clear();
    this.histories.clear();
  }

  private putOne(effect: Effect, at: Lsn): void {
    switch (effect.kind) {
      case 'vmClear':
        return this.pages.vmClear(effect.rel, effect.heapBlk, effect.bits);
      case 'slru':
        return this.pages.slru.delta(effect.slru, effect.pageno, effect.delta);
      case 'slruTruncate':
        return this.pages.slru.truncate(effect.slru, effect.cutoffPage, effect, at);
      case 'slruDrop':
        return this.pages.slru.dropRange(effect.slru, effect.firstPage, effect.endPage, at);
      case 'relCreate':
        return this.pages.relCreate(effect.rel, effect.fork, at);
      case 'relTruncate':
        return this.pages.relTruncate(effect.rel, effect.fork, effect.nblocks, at);
      case 'vmTruncate':
        return this.pages.vmTruncate(effect.rel, effect.nHeapBlocks, at);
      case 'relDrop':
        return this.pages.relDrop(effect.rel, at);
      case 'dbCreate':
        return this.dbCreate(effect, at);
      case 'dbDrop':
        return this.dbDrop(effect.dbOid, effect.spcOids, at);
      case 'relmap':
        return this.fact(FactClass.relmap, numberId(effect.spcOid, effect.dbOid), at, effect.data);
      case 'tablespaceCreate':
        return this.fact(FactClass.tablespace, numberId(effect.oid), at, NOTHING);
      case 'tablespaceDrop':
        return this.fact(FactClass.tablespace, numberId(effect.oid), at, null);
      case 'twoPhasePut':
        return this.fact(
          FactClass.twoPhase,
          twoPhaseId(effect.fullXid),
          at,
          twoPhaseValue(effect.fullXid, effect.data),
        );
      case 'twoPhaseDrop':
        return this.fact(FactClass.twoPhase, twoPhaseId(effect.xid), at, null);
      case 'origin':
        return this.origin(effect.id, effect.remoteLsn, effect.force, at);
      case 'originDrop':
        this.origins.set(effect.id, 0 as Lsn);
        return this.fact(FactClass.origin, numberId(effect.id), at, null);
      case 'file':
        return this.file(effect.name, effect.content, at);
      case 'timeline':
        return this.timeline(effect, at);
      case 'unloggedBlock':
        return this.pages.unloggedBlock(effect.rel, effect.fork, effect.blkno, effect.page, at);
      case 'unloggedLength':
        return this.pages.unloggedLength(effect.rel, effect.fork, effect.nblocks, at);
      default:
        return unknownEffect(effect);
    }
  }

  private fact(factClass: number, id: Buffer, at: Lsn, data: Buffer | null): void {
    this.parts.facts.put(this.batch, factClass, id, at, data);
  }

  private file(name: string, content: Buffer, at: Lsn): void {
    if (name.endsWith('.history')) this.histories.set(name, content);
    this.fact(FactClass.file, nameId(name), at, content);
  }

  /** Writes the history file as PostgreSQL does after a promotion (writeTimeLineHistory). */
  private timeline({ id, parent, end }: Extract<Effect, { kind: 'timeline' }>, at: Lsn): void {
    const nameOf = (timeline: number): string => `pg_wal/${historyFileName(timeline)}`;
    const read = (name: string): Buffer | undefined =>
      this.histories.get(name) ?? this.parts.facts.get(FactClass.file, nameId(name), NEWEST)?.data;
    if (read(nameOf(id))) return;
    const before = read(nameOf(parent));
    const line = `${parent}\t${end}\tno recovery target specified\n`;
    this.file(nameOf(id), Buffer.from(before ? `${before.toString()}\n${line}` : line), at);
  }

  private origin(id: number, remoteLsn: ForeignLsn, force: boolean, at: Lsn): void {
    if (!force && remoteLsn <= this.originProgress(id)) return;
    this.origins.set(id, remoteLsn);
    this.fact(FactClass.origin, numberId(id), at, lsnValue(remoteLsn));
  }

  private originProgress(id: number): ForeignLsn {
    let progress = this.origins.get(id);
    if (progress === undefined) {
      const known = this.parts.facts.get(FactClass.origin, numberId(id), NEWEST);
      this.origins.set(id, (progress = known ? readForeignLsn(known.data, 0) : (0 as Lsn)));
    }
    return progress;
  }

  /** Reads the store, so all earlier records must be written. */
  private dbCreate(effect: Extract<Effect, { kind: 'dbCreate' }>, at: Lsn): void {
    const target = { dbOid: effect.dbOid, spcOid: effect.spcOid };
    this.dropFacts(target, at);
    const from = effect.copyFrom;
    const relmap = from && this.parts.facts.get(FactClass.relmap, numberId(from.spcOid, from.dbOid), at);
    if (relmap) this.fact(FactClass.relmap, numberId(target.spcOid, target.dbOid), at, relmap.data);
    if (!from || this.isDatabase(from, at))
      this.fact(FactClass.database, numberId(target.dbOid, target.spcOid), at, NOTHING);
  }

  /**
   * Whether this is the database's default directory. Others only hold its relations in another tablespace.
   */
  private isDatabase({ dbOid, spcOid }: DatabaseEntry, at: Lsn): boolean {
    return this.parts.facts.get(FactClass.database, numberId(dbOid, spcOid), at) !== null;
  }

  private dbDrop(dbOid: number, spcOids: readonly number[], at: Lsn): void {
    for (const spcOid of spcOids) this.dropFacts({ dbOid, spcOid }, at);
  }

  private dropFacts({ spcOid, dbOid }: DatabaseEntry, at: Lsn): void {
    for (const [factClass, id] of [
      [FactClass.relmap, numberId(spcOid, dbOid)],
      [FactClass.database, numberId(dbOid, spcOid)],
    ] as const)
      if (this.parts.facts.get(factClass, id, NEWEST)) this.fact(factClass, id, at, null);
  }
}

function unknownEffect(effect: never): never {
  throw new Error(`unknown effect ${JSON.stringify(effect)}`);
}

/**
 * Prepared transactions are found by their 32-bit xid, because the record that ends one has nothing more.
 * Only one with that xid can exist at a time.
 */
export function twoPhaseId(fullXid: number): Buffer {
  return numberId(fullXid % 0x1_0000_0000);
}

export function twoPhaseValue(fullXid: number, data: Buffer): Buffer {
  return Buffer.concat([lsnValue(fullXid), data]);
}

/** A u64, little-endian. */
export function lsnValue(value: number | bigint): Buffer {
  const out = Buffer.allocUnsafe(8);
  out.writeBigUInt64LE(BigInt(value));
  return out;
}
