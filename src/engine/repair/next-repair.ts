/**
 * The rule of repair: chooses what a copy of a volume does next, from what it lacks and what its peers have.
 * docs/architecture/storage-node.md walks through one case.
 */
import { INVALID_LSN, lsn, type Lsn } from '../lsn.js';
import { commonPoint } from '../quorum/history.js';
import type { Condition, Copy, Range } from './condition.js';

export type Action = 'none' | 'fetch WAL' | 'drop WAL' | 'copy pages' | 'rebuild' | 'wait' | 'report';

/**
 * The most urgent gap in a copy's WAL. No connected peer can fill any but the first kind.
 *
 *   fetchable   A peer has some of the WAL that is lacking.
 *   applied     Damaged WAL that has already become pages.
 *   behind      The WAL ends before that of the peers begins.
 *   unapplied   The pages cannot advance, because the WAL that comes next is lacking.
 *   unshared    Damaged WAL that enough other voters never had. It was not committed, and the next writer cuts it off.
 *   segment     The WAL begins inside its last segment.
 *   all         The copy has no WAL.
 */
export const GAPS = [
  'none',
  'fetchable',
  'applied',
  'behind',
  'unapplied',
  'unshared',
  'segment',
  'all',
] as const;
type Gap = (typeof GAPS)[number];

export interface Situation {
  readonly gap: Gap;
  readonly hasPages: boolean;
  /** A peer has pages; if those of this copy are whole and stopped by a gap, pages beyond that gap. */
  readonly hasSource: boolean;
  readonly hasMajority: boolean;
  readonly canRejoin: boolean;
}

/** A condition that a row leaves out may have any value. */
export type Row = { readonly gap: readonly Gap[]; readonly action: Action } & Partial<Omit<Situation, 'gap'>>;

/** Exactly one row applies to each situation. */
// prettier-ignore
export const TABLE: readonly Row[] = [
  { gap: ['none'],             hasPages: true,                                        action: 'none' },
  { gap: ['fetchable'],                                                               action: 'fetch WAL' },
  // As in garbage collection, the pages stand for this WAL. The copy then votes again.
  { gap: ['applied'],                                             hasMajority: true,  action: 'drop WAL' },
  { gap: ['applied'],                                             hasMajority: false, action: 'wait' },
  // A rebuild costs the copy its vote, which only enough other voters can give back.
  { gap: ['behind'],                                              canRejoin: true,    action: 'rebuild' },
  { gap: ['behind'],                                              canRejoin: false,   action: 'wait' },
  { gap: ['all'],                               hasSource: true,                      action: 'rebuild' },
  { gap: ['unapplied'],                         hasSource: true,                      action: 'copy pages' },
  { gap: ['all', 'unapplied'],                  hasSource: false, hasMajority: true,  action: 'report' },
  { gap: ['all', 'unapplied'],                  hasSource: false, hasMajority: false, action: 'wait' },
  { gap: ['unshared'],                                                                action: 'wait' },
  { gap: ['segment'],          hasPages: true,                    hasMajority: true,  action: 'report' },
  { gap: ['segment'],          hasPages: true,                    hasMajority: false, action: 'wait' },
  { gap: ['none', 'segment'],  hasPages: false, hasSource: true,                      action: 'copy pages' },
  { gap: ['none', 'segment'],  hasPages: false, hasSource: false, hasMajority: true,  action: 'report' },
  { gap: ['none', 'segment'],  hasPages: false, hasSource: false, hasMajority: false, action: 'wait' },
];

export interface Own extends Copy {
  readonly pages: Condition['pages'];
  /** The beginning of the last WAL segment; null while it is not known. */
  readonly segment: Lsn | null;
  /** Its disk is nearly full. Somebody may have removed WAL files for that reason. */
  readonly isShortOfSpace: boolean;
}

export interface Others {
  readonly connected: readonly { readonly id: string; readonly status: Copy }[];
  /** Whether they and this copy include a majority of the voters. */
  readonly hasMajority: boolean;
  /** Whether enough of them vote to take back a copy that has given up its promises. */
  readonly canRejoin: boolean;
}

export interface Repair {
  readonly action: Action;
  /** Where the gap ends; for a copy that is behind, where it begins. */
  readonly at: Lsn;
  /** For 'fetch WAL': the ranges that peers have, the newest first. */
  readonly offers: readonly (Range & { readonly id: string })[];
}

/** Errors of ingest which say that the bytes after the applied LSN are absent, or are not the next record. */
const BROKEN_OFF = /^(LOG_OUT_OF_RANGE|PAGE_LOG_GAP|NODE_NO_PAGES|WAL_BAD_\w+|WAL_WRONG_SYSTEM)$/;

export function nextRepair(own: Own, peers: Others): Repair {
  const offers = offersFor(own, peers);
  const [gap, at] = offers[0] ? (['fetchable', offers[0].end] as const) : gapOf(own, peers);
  const hasPages = own.pages === 'whole';
  const hasSource = peers.connected.some(({ status }) =>
    gap === 'unapplied' && hasPages
      ? isBeyond(status, at)
      : status.appliedLsn > 0 && status.history.length > 0,
  );
  const { hasMajority, canRejoin } = peers;
  return { action: rowsFor({ gap, hasPages, hasSource, hasMajority, canRejoin })[0]!.action, at, offers };
}

export function rowsFor(situation: Situation): Row[] {
  const facts = ['hasPages', 'hasSource', 'hasMajority', 'canRejoin'] as const;
  return TABLE.filter(
    (row) => row.gap.includes(situation.gap) && facts.every((key) => row[key] !== !situation[key]),
  );
}

function gapOf(own: Own, { connected, canRejoin }: Others): [Gap, Lsn] {
  const { logStart, scl, appliedLsn, segment } = own;
  if (own.history.length === 0) return ['all', INVALID_LSN];
  // Damage without a length is an unreadable end of the WAL: catch-up brings those bytes as new WAL.
  const damaged = own.damaged.filter(({ begin, end }) => begin < end);
  const applied = damaged.findLast(({ end }) => end <= appliedLsn);
  if (applied) return ['applied', applied.end];
  const ahead = connected.filter(({ status }) => status.scl > scl);
  if (ahead.length > 0 && ahead.every(({ status }) => status.logStart > scl)) return ['behind', scl];
  if (damaged[0]) {
    const { end } = damaged[0];
    const wasShared = connected.some(({ status }) => sharedUpTo(own, status) >= end);
    return [canRejoin && !wasShared && own.pages === 'whole' ? 'unshared' : 'unapplied', end];
  }
  if (appliedLsn > 0 && logStart > appliedLsn) return ['unapplied', logStart];
  // Where all nodes stop at the same record, no WAL is lost, and a copy would gain nothing.
  const next = lsn(appliedLsn + 1);
  if (BROKEN_OFF.test(own.ingestError?.code ?? '') && connected.some(({ status }) => isBeyond(status, next)))
    return ['unapplied', next];
  return segment !== null && segment < logStart ? ['segment', logStart] : ['none', INVALID_LSN];
}

/** Where both WALs have the same epochs, they have the same bytes. */
function sharedUpTo(own: Copy, peer: Copy): Lsn {
  return commonPoint(own.history, peer.scl, peer.history) ?? INVALID_LSN;
}

function isBeyond({ ingestError, appliedLsn }: Copy, at: Lsn): boolean {
  return ingestError === null && appliedLsn >= at;
}

/** Returns, for each lacking range and peer, the newest part that the peer has undamaged and in the same epochs. */
function offersFor(own: Own, { connected }: Others): Repair['offers'] {
  const { logStart, segment } = own;
  const wantedFrom = own.isShortOfSpace ? Math.min(own.appliedLsn, segment ?? 0) : 0;
  const lacking = own.damaged.map(({ begin, end, payloadCrc }) =>
    typeof payloadCrc === 'number'
      ? { begin, end, isAllOrNothing: true }
      : { begin: lsn(Math.max(begin, wantedFrom)), end, isAllOrNothing: false },
  );
  // To extend the WAL costs the vote until all of that has arrived.
  if (segment !== null && segment < logStart && logStart <= own.appliedLsn)
    lacking.unshift({ begin: segment, end: logStart, isAllOrNothing: true });
  return lacking.reverse().flatMap((range) =>
    connected.flatMap(({ id, status }) => {
      let begin = Math.max(range.begin, status.logStart);
      let end = Math.min(range.end, sharedUpTo(own, status));
      for (const hole of status.damaged.filter((one) => one.begin < one.end).reverse())
        if (hole.end >= end) end = Math.min(end, hole.begin);
        else begin = Math.max(begin, hole.end);
      const isOfUse = range.isAllOrNothing ? begin === range.begin && end === range.end : true;
      return begin < end && isOfUse ? [{ id, begin: lsn(begin), end: lsn(end) }] : [];
    }),
  );
}
