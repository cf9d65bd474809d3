/**
 * The groups that a rebuild in a spread cluster copies together with the common part, because only damaged peers hold
 * them (groupsOfDamagedOnly). The node has no pages at all meanwhile, so it does without them if the copy keeps failing.
 */
import { isDbError } from '../../../base/errors.js';
import { INVALID_LSN } from '../../../engine/lsn.js';
import type { PageStore } from '../../../engine/pages/store.js';
import { groupsOfDamagedOnly, type OtherCopy } from '../../../engine/placement/last-copies.js';
import type { Holders } from '../members/holders.js';

/** Rebuilds that may begin with such groups, one after another. */
const BEGINNINGS_MAX = 3;
/** With the backoff of a rebuild, holders that restart have about five minutes to come back. */
const FAILURES_MAX = 60;

export class RescuedGroups {
  private formerlyHeld: readonly number[] = [];
  private chosen: readonly number[] = [];
  private beginnings = 0;
  /** The damaged peers at the last rebuild that began because a fill had failed. */
  private triedWith = '';

  constructor(
    private readonly pages: Pick<PageStore, 'holdings'>,
    private readonly holders: Pick<Holders, 'held' | 'named'>,
  ) {}

  /** Those of the rebuild in progress. */
  get groups(): readonly number[] {
    return this.chosen;
  }

  /** Call this before the pages are discarded. During a move they include groups that the node is not named for. */
  remember(): void {
    this.formerlyHeld = this.holders.held;
  }

  /** Chooses the groups of a rebuild that begins. */
  choose(others: readonly OtherCopy[]): readonly number[] {
    const own = [...new Set([...this.formerlyHeld, ...(this.holders.named ?? [])])];
    this.chosen = this.beginnings < BEGINNINGS_MAX ? groupsOfDamagedOnly(own, others) : [];
    return this.chosen;
  }

  /** Whether a rebuild is worth beginning for a failed fill: only once, until the damaged peers or the slowest one change. */
  isWorthTrying(others: readonly OtherCopy[]): boolean {
    return describeDamaged(others) !== this.triedWith;
  }

  tried(others: readonly OtherCopy[]): void {
    this.triedWith = describeDamaged(others);
  }

  /** The rebuild has written its plan. */
  begun(): void {
    if (this.chosen.length > 0) this.beginnings += 1;
  }

  /** Takes the groups from a rebuild that an earlier process has begun. */
  resume(): void {
    const { holdings } = this.pages;
    this.chosen = holdings.groups('held').filter((group) => holdings.since(group) !== INVALID_LSN);
  }

  /** Returns true if the rebuild must start over without the groups. `failures`: those in a row. */
  discardsAfter(err: unknown, failures: number): boolean {
    if (this.chosen.length === 0) return false;
    if (failures < FAILURES_MAX && !isDbError(err, 'PAGE_STORE_DAMAGED')) return false;
    this.beginnings = BEGINNINGS_MAX;
    this.chosen = [];
    return true;
  }

  /** The node has pages again. */
  end(): void {
    this.formerlyHeld = this.chosen = [];
    this.beginnings = 0;
  }
}

function describeDamaged(others: readonly OtherCopy[]): string {
  const damaged = others.filter(({ condition }) => condition === 'damaged');
  return [
    ...damaged.map(({ id }) => id).sort(),
    Math.min(...damaged.map(({ appliedLsn }) => appliedLsn)),
  ].join();
}
