/**
 * The pages of an instant restore that are still in its base backup. The store has the forks, facts and SLRUs as of the
 * base backup's LSN, and all later versions. The images of relation pages arrive late (upkeep/late-pages.ts).
 *
 *   unfetched 0f zero:4                     JSON: the base backup's LSN, and the number of pages that are dealt with
 *   unfetched 0f zero:4 object:4 pack:4     empty: that part of the base backup is stored
 *
 * Invariant: while the first row exists, a version chain that reaches back to that LSN without a base version is
 * refused, unless the base backup's index says that the page was never written.
 */
import { DbError } from '../../../base/errors.js';
import type { Lsn } from '../../lsn.js';
import type { PageKey } from '../types.js';
import type { Holdings } from './holdings.js';
import { KeySpace, prefixEnd, REL_PREFIX, spaceKey, type VersionedKey } from './keys.js';
import type { Rocks, RocksBatch } from './rocks.js';

/** The pages of one pack that one object of the index lists. Both are numbered as in the base backup. */
export interface BackupPart {
  readonly object: number;
  readonly pack: number;
}

/** A store's access to its base backup. */
export interface Fetcher {
  /** Whether the index lacks the page. False also if that object of the index is not in memory. */
  omits(page: PageKey): boolean;
  /** Resolves when the store can build the page. `ahead`: so many of the next blocks may be read too. */
  fetch(page: PageKey, ahead: number): Promise<void>;
}

interface Row {
  readonly lsn: Lsn;
  readonly pagesDone: number;
}

const KEY = spaceKey(KeySpace.unfetched);

/** The refusal of a page that may still be in the base backup. It may come from the store of an ancestor. */
export class NotFetched extends DbError {
  readonly #fetcher: Fetcher | null;

  constructor(
    readonly page: PageKey,
    fetcher: Fetcher | null,
  ) {
    super('PAGE_NOT_FETCHED', `${pageText(page)} has not been fetched from the backups yet`, {
      reaction: 'retry',
      hint: 'The cluster was restored with --instant. "aurora status" shows its progress while it runs.',
    });
    this.#fetcher = fetcher;
  }

  /** Rejects with this error if the store has no access to the backups. */
  fetch(ahead = 0): Promise<void> {
    return this.#fetcher?.fetch(this.page, ahead) ?? Promise.reject(this);
  }
}

export function pageText({ spcOid, dbOid, relNumber, fork, blkno }: PageKey): string {
  return `block ${blkno} of relation ${spcOid}/${dbOid}/${relNumber} fork ${fork}`;
}

export class Unfetched {
  fetcher: Fetcher | null = null;
  private row: Row | null = null;

  constructor(
    private readonly db: Rocks,
    private readonly holdings: Holdings,
  ) {
    this.load();
  }

  /** Reloads the row from the store. */
  load(): void {
    const value = this.db.get(KEY);
    this.row = value && (JSON.parse(value.toString()) as Row);
  }

  /** The LSN of the base backup; null in a store that needs none. */
  get lsn(): Lsn | null {
    return this.row?.lsn ?? null;
  }

  /** The pages of the parts that are stored, with those that the store had no use for. */
  get pagesDone(): number {
    return this.row?.pagesDone ?? 0;
  }

  /**
   * Whether the base backup's image of a page counts here, if versions from `oldest` on do. It does not in a group that
   * was copied from another node: that copy is complete, and omits the blocks that had been truncated.
   */
  counts({ relNumber, fork, blkno }: Omit<PageKey, 'spcOid' | 'dbOid'>, oldest: Lsn): boolean {
    const { row, holdings } = this;
    if (row === null || oldest > row.lsn || !holdings.holds(relNumber, fork, blkno)) return false;
    return holdings.heldSince(relNumber, fork, blkno, 1) <= row.lsn;
  }

  /** For a page without a base version from `oldest` on. Throws PAGE_NOT_FETCHED, as a NotFetched. */
  assertUnwritten({ bytes }: VersionedKey, oldest: Lsn): void {
    if (this.row === null || bytes[0] !== KeySpace.page) return;
    const page: PageKey = {
      spcOid: bytes.readUInt32BE(5),
      dbOid: bytes.readUInt32BE(9),
      relNumber: bytes.readUInt32BE(13),
      fork: bytes[REL_PREFIX - 1]!,
      blkno: bytes.readUInt32BE(REL_PREFIX),
    };
    if (this.counts(page, oldest) && !this.fetcher?.omits(page)) throw new NotFetched(page, this.fetcher);
  }

  /** For a store that is being filled with the state at `at`, and cannot be read yet. */
  begin(at: Lsn): void {
    const batch = this.db.batch();
    this.write(batch, { lsn: at, pagesDone: 0 });
  }

  has(part: BackupPart): boolean {
    return this.db.get(partKey(part)) !== null;
  }

  /** Records a part after its pages. A crash loses only the latest writes, so the record never outlasts a page. */
  add(part: BackupPart, pages: number): void {
    const batch = this.db.batch();
    batch.put(partKey(part), Buffer.alloc(0));
    this.write(batch, { lsn: this.row!.lsn, pagesDone: this.pagesDone + pages });
  }

  /** Makes it an ordinary store, once it has all parts. Durable on return; PageStore.flush() beforehand keeps that short. */
  end(): void {
    this.db.deleteRange(partKey({ object: 0, pack: 0 }), prefixEnd(KEY));
    const batch = this.db.batch();
    batch.delete(KEY);
    batch.write(true);
    this.row = null;
  }

  private write(batch: RocksBatch, row: Row): void {
    batch.put(KEY, Buffer.from(JSON.stringify(row)));
    batch.write(false);
    this.row = row;
  }
}

function partKey({ object, pack }: BackupPart): Buffer {
  const key = Buffer.concat([KEY], KEY.length + 8);
  key.writeUInt32BE(object, KEY.length);
  key.writeUInt32BE(pack, KEY.length + 4);
  return key;
}

/**
 * Runs a read, and repeats it for as long as it fails only for the lack of pages, which it fetches. `end`: the block
 * after the last one that it reads. Throws any other error, and those of the Fetcher.
 */
export async function fetching<T>(read: () => T | Promise<T>, end = 0): Promise<T> {
  for (let last = ''; ;)
    try {
      return await read();
    } catch (err) {
      // The same page twice would mean that fetching gets nowhere.
      if (!(err instanceof NotFetched) || err.message === last) throw err;
      last = err.message;
      await err.fetch(Math.max(0, end - err.page.blkno - 1));
    }
}
