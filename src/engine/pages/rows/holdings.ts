/**
 * The groups of pages (engine/placement/striping.ts) that a store holds. A store without this row holds every page.
 *
 *   holdings  0d zero:4       JSON: the striping, the number of fills so far, and an entry for each group
 *
 * A group goes from absent to filling (upkeep/fill.ts), held, dropping (upkeep/drop.ts) and absent again. Ingest
 * stores the changes of groups that are filling or held, and pages are built only for those that are held.
 *
 * A store that shares pages (versions/origin.ts) relies on the very rows that its parent had of a group. So it
 * records which of the parent's fills they came from, and the group counts as dropping once that one is gone.
 */
import { DbError } from '../../../base/errors.js';
import { INVALID_LSN, type Lsn } from '../../lsn.js';
import { allGroups, maskOf } from '../../placement/group-mask.js';
import type { HeldGroups } from '../../placement/held-groups.js';
import type { Share } from '../../placement/placement.js';
import { groupOf, isStriped, stripesOf, type Striping } from '../../placement/striping.js';
import { KeySpace, spaceKey } from './keys.js';
import type { Rocks, RocksBatch } from './rocks.js';

export type GroupState = 'absent' | 'filling' | 'held' | 'dropping';

interface Entry {
  readonly state: GroupState;
  /** The LSN as of which the group was copied; 0: it was imported. A shared group has its parent's. */
  readonly since: Lsn;
  /** The number of the fill that copied it; 0: none did. */
  readonly fill: number;
  /** The parent's `fill` for this group at that time. */
  readonly parentFill: number;
}

interface Row {
  readonly striping: Striping;
  readonly fills: number;
  readonly entries: readonly Entry[];
}

const KEY = spaceKey(KeySpace.holdings);
const ABSENT: Entry = { state: 'absent', since: INVALID_LSN, fill: 0, parentFill: 0 };
const ALWAYS_HELD: Entry = { ...ABSENT, state: 'held' };

export class Holdings {
  /**
   * Called before a group changes its state, so that ingest can write its batch and forget the pages that it keeps
   * in memory. Throws NODE_STORE_BUSY while it cannot.
   */
  beforeChange: (() => void) | null = null;
  private row: Row | null = null;

  /** `parent`: the holdings of the store whose pages this one shares, while that one keeps them. */
  constructor(
    private readonly db: Rocks,
    private readonly parent: () => Holdings | null,
  ) {
    this.load();
  }

  /** Reloads the row from the store. */
  load(): void {
    const value = this.db.get(KEY);
    this.row = value && (JSON.parse(value.toString()) as Row);
  }

  /** Null: the store holds every page. */
  get striping(): Striping | null {
    return this.row?.striping ?? this.parent()?.striping ?? null;
  }

  /** Null: the store holds every page. */
  get summary(): HeldGroups | null {
    const { striping } = this;
    const mask = (state: GroupState): string => maskOf(this.groups(state));
    return striping && { striping, held: mask('held'), filling: mask('filling'), dropping: mask('dropping') };
  }

  /** The LSN as of which groups are being copied; null if none is. The horizon must not pass it. */
  get fillLsn(): Lsn | null {
    return this.row?.entries.find(({ state }) => state === 'filling')?.since ?? null;
  }

  /** Counts the fills that have begun. */
  get fills(): number {
    return this.row?.fills ?? 0;
  }

  state(group: number): GroupState {
    const { state, parentFill } = this.entry(group);
    const parent = this.parent();
    if (parent === null || state === 'absent') return state;
    return parent.state(group) === 'held' && parent.entry(group).fill === parentFill ? state : 'dropping';
  }

  /** The groups in one state; none if the store holds every page. */
  groups(state: GroupState): number[] {
    const { striping } = this;
    return striping ? allGroups(striping).filter((group) => this.state(group) === state) : [];
  }

  /** The store has no history of a held group before this LSN. */
  since(group: number): Lsn {
    return this.entry(group).since;
  }

  /** Whether ingest stores the changes of a block. */
  stores(relNumber: number, fork: number, blkno: number): boolean {
    const { row } = this;
    if (row === null || !isStriped(fork)) return true;
    const { state } = row.entries[groupOf(row.striping, relNumber, blkno)]!;
    return state === 'held' || state === 'filling';
  }

  /** Whether ingest stores a block whose group was copied from another node at or after `at`. */
  isCopiedSince(relNumber: number, fork: number, blkno: number, at: Lsn): boolean {
    const { row } = this;
    if (row === null || !isStriped(fork) || !this.stores(relNumber, fork, blkno)) return false;
    return this.since(groupOf(row.striping, relNumber, blkno)) >= at;
  }

  /** Whether a block can be built. */
  holds(relNumber: number, fork: number, blkno: number): boolean {
    const { striping } = this;
    return !striping || !isStriped(fork) || this.state(groupOf(striping, relNumber, blkno)) === 'held';
  }

  /** The LSN from which the store has the history of all these blocks. Throws PAGE_NOT_HERE. */
  heldSince(relNumber: number, fork: number, first: number, count: number): Lsn {
    const { striping } = this;
    let since = INVALID_LSN;
    if (!striping || !isStriped(fork)) return since;
    const { stripeBlocks } = striping;
    for (let blkno = first; blkno < first + count; blkno += stripeBlocks - (blkno % stripeBlocks)) {
      const group = groupOf(striping, relNumber, blkno);
      if (this.state(group) !== 'held') throw notHere(relNumber, blkno, group);
      if (this.since(group) > since) since = this.since(group);
    }
    return since;
  }

  /** The ranges of a fork's blocks that can be built, as [first, count]. */
  heldRanges(relNumber: number, fork: number, nblocks: number): [first: number, count: number][] {
    return this.ranges(relNumber, fork, nblocks, (blkno) => this.holds(relNumber, fork, blkno));
  }

  /** Like heldRanges(), for the blocks that ingest stores. These do not depend on the parent's holdings. */
  storedRanges(relNumber: number, fork: number, nblocks: number): [first: number, count: number][] {
    return this.ranges(relNumber, fork, nblocks, (blkno) => this.stores(relNumber, fork, blkno));
  }

  /**
   * Puts the row of a new store that shares no page of these groups. `since`: the LSN as of which they are copied
   * from other nodes, if they are. Call load() when it is written.
   */
  putFirst(batch: RocksBatch, { striping, groups }: Share, since = INVALID_LSN): void {
    const held = { ...ALWAYS_HELD, since };
    const entries = allGroups(striping).map((group) => (groups.includes(group) ? held : ABSENT));
    this.put(batch, { striping, fills: 0, entries });
  }

  /** Like putFirst(), for a store that shares all groups whose history `parent` has as of `at`. */
  putShared(batch: RocksBatch, parent: Holdings, at: Lsn): void {
    const { striping } = parent;
    if (!striping) return;
    const entries = allGroups(striping).map((group) =>
      parent.state(group) === 'held' && parent.since(group) <= at
        ? { ...ALWAYS_HELD, since: parent.since(group), parentFill: parent.entry(group).fill }
        : ABSENT,
    );
    this.put(batch, { striping, fills: 0, entries });
  }

  /** Divides a store that holds every page into groups. Durable on return; does nothing the second time. */
  divide(striping: Striping): void {
    if (this.row !== null) return;
    this.write(this.db.batch(), { striping, fills: 0, entries: allGroups(striping).map(() => ALWAYS_HELD) });
  }

  /** Whether the parent has the pages that a fill of this group would share. */
  canFill(group: number): boolean {
    return this.state(group) === 'absent' && (this.parent()?.state(group) ?? 'held') === 'held';
  }

  /** Writes `batch` with the groups' new state, durably. `since` counts for a fill only. Call prepare() first. */
  change(batch: RocksBatch, groups: readonly number[], state: GroupState, since = INVALID_LSN): void {
    const striping = this.striping!;
    const fills = this.fills + (state === 'filling' ? 1 : 0);
    const changed = (group: number): Entry =>
      state === 'filling'
        ? { state, since, fill: fills, parentFill: this.parent()?.entry(group).fill ?? 0 }
        : { ...this.entry(group), state };
    const entries = allGroups(striping).map((group) =>
      groups.includes(group) ? changed(group) : this.entry(group),
    );
    this.write(batch, { striping, fills, entries });
  }

  /**
   * Marks the groups that the parent has dropped, durably. That must precede any work which has left them out: the
   * parent's holdings no longer count if it loses its pages.
   */
  markParentDrops(): void {
    const lost = this.groups('dropping').filter((group) => this.entry(group).state !== 'dropping');
    if (lost.length > 0) this.change(this.db.batch(), lost, 'dropping');
  }

  /** Ends the batch of ingest, which may advance the applied LSN. Throws NODE_STORE_BUSY. */
  prepare(): void {
    this.beforeChange?.();
  }

  /** Adjacent stripes form one range, so dividing a store does not change the result. */
  private ranges(
    relNumber: number,
    fork: number,
    nblocks: number,
    has: (blkno: number) => boolean,
  ): [first: number, count: number][] {
    const { striping } = this;
    if (!striping || !isStriped(fork)) return nblocks > 0 ? [[0, nblocks]] : [];
    const ranges: [first: number, count: number][] = [];
    for (const { first, count } of stripesOf(striping, relNumber, 0, nblocks)) {
      if (!has(first)) continue;
      const last = ranges.at(-1);
      if (last && last[0] + last[1] === first) last[1] += count;
      else ranges.push([first, count]);
    }
    return ranges;
  }

  private entry(group: number): Entry {
    return this.row === null ? ALWAYS_HELD : this.row.entries[group]!;
  }

  private write(batch: RocksBatch, row: Row): void {
    this.put(batch, row);
    batch.write(true);
    this.row = row;
  }

  private put(batch: RocksBatch, row: Row): void {
    batch.put(KEY, Buffer.from(JSON.stringify(row)));
  }
}

function notHere(relNumber: number, blkno: number, group: number): DbError {
  return new DbError(
    'PAGE_NOT_HERE',
    `block ${blkno} of relation file ${relNumber} is in group ${group}, which this storage node does not hold`,
    {
      reaction: 'retry',
      hint: '"aurora inspect placement" shows which nodes hold each group.',
      details: { group },
    },
  );
}
