/** Applies the versions in a stored row to a page. Records are read where they lie, without an object for each. */
import { DbError } from '../../../base/errors.js';
import { formatLsn, type Lsn } from '../../lsn.js';
import { applyRecord } from '../../redo/index.js';
import type { RedoContext } from '../../redo/types.js';
import { applySlruDelta } from '../effects/slru.js';
import { Kind, versionKind, versionLsn } from '../rows/keys.js';
import { applyMapChange, decodeImage, eachInRun, eachPart, EMPTY_VALUE } from '../rows/values.js';
import type { Counters, PageKey } from '../types.js';
import { decodeStored } from '../rows/record-major.js';
import { RecordInPlace } from './record-in-place.js';

const inPlace = new RecordInPlace();

export class RowReplay {
  /** The arguments of the current call of apply(). */
  private page = EMPTY_VALUE as Buffer;
  private value = EMPTY_VALUE as Buffer;
  private target: PageKey | null = null;

  constructor(
    private readonly redo: RedoContext,
    private readonly counters: Counters,
  ) {}

  /**
   * Applies the row's versions after `after` and up to `upTo`; returns their number. `target` is the relation
   * page, null for an SLRU page. Throws REDO_*, WAL_*, PAGE_BAD_VALUE.
   */
  apply(page: Buffer, key: Buffer, value: Buffer, after: Lsn, upTo: Lsn, target: PageKey | null): number {
    this.page = page;
    this.value = value;
    this.target = target;
    const kind = versionKind(key);
    if (kind === Kind.run) return eachInRun(key, value, after, upTo, this.applyVersion);
    this.applyVersion(versionLsn(key), kind, 0, value.length);
    return 1;
  }

  private readonly applyVersion = (at: Lsn, kind: number, begin: number, end: number): void => {
    const { value } = this;
    if (kind === Kind.delta || kind === Kind.init) this.applyStored(at, begin, end);
    else applyOther(this.page, at, kind, end - begin === value.length ? value : value.subarray(begin, end));
  };

  private applyStored(at: Lsn, begin: number, end: number): void {
    const { value, counters } = this;
    const target = this.target!;
    const record = inPlace.read(value, begin, end, at)
      ? inPlace
      : decodeStored(value.subarray(begin, end), at);
    const { blocks } = record;
    for (let i = 0; i < blocks.length; i++) {
      const block = blocks[i]!;
      if (
        block.blkno !== target.blkno ||
        block.fork !== target.fork ||
        block.relNumber !== target.relNumber ||
        block.dbOid !== target.dbOid ||
        block.spcOid !== target.spcOid
      )
        continue;
      counters.deltasApplied++;
      if (applyRecord(this.page, record, block, this.redo) === 'notfound') counters.deltasWithoutPage++;
      return;
    }
    throw new DbError('PAGE_BAD_VALUE', `a stored record at ${formatLsn(at)} does not name its page`);
  }
}

/** Applies a version that is not a WAL record. */
function applyOther(page: Buffer, at: Lsn, kind: number, value: Buffer): void {
  switch (kind) {
    case Kind.coalesced:
    case Kind.image:
      decodeImage(value, page);
      return;
    case Kind.zero:
      page.fill(0);
      return;
    case Kind.vmClear:
    case Kind.vmTruncate:
      applyMapChange(page, kind, value);
      return;
    case Kind.slruDelta:
      eachPart(value, (part) => applySlruDelta(page, part));
      return;
    default:
      throw new DbError('PAGE_BAD_VALUE', `unknown kind ${kind} of a page version at ${formatLsn(at)}`, {
        hint: 'Was this store written by a newer release?',
      });
  }
}
