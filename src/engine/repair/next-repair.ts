/**
 * The rule of repair: chooses what a copy of a volume does next, from what it lacks and what its peers have.
 * docs/architecture/storage-node.md walks through one case.
 */
import { INVALID_LSN, lsn, type Lsn } from '../lsn.js';
import { commonPoint, lastLogEpoch } from '../quorum/history.js';
import { conditionOfLog, type Condition, type Copy, type Range } from './condition.js';

export type Action =
  | 'none'
  | 'fetch WAL'
  | 'catch up'
  | 'extend WAL'
  | 'accept end'
  | 'drop WAL'
  | 'copy pages'
  | 'rebuild'
  | 'wait'
  | 'report';

/**
 * The most urgent gap in a copy's WAL. No connected peer can fill those from "applied" to "all".
 *
 *   fetchable   A peer has some of the WAL that is lacking.
 *   applied     Damaged WAL that has already become pages.
 *   behind      The WAL ends before that of the peers begins.
 *   unapplied   The pages cannot advance, because the WAL that comes next is lacking.
 *   unshared    Damaged WAL that enough other voters never had. It was not committed, and the next writer cuts it off.
 *   segment     The WAL begins inside its last segment.
 *   all         The copy has no WAL.
 *   end         The last write is unreadable, and no peer has more WAL than what precedes it.
 *   newer       The copy lacks commits that it should have by now, or that may have been in its unreadable last write.
 *   older       A peer has WAL before the beginning, which the history or a slot needs.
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
  'end',
  'newer',
  'older',
] as const;
type Gap = (typeof GAPS)[number];

export interface Situation {
  readonly gap: Gap;
  readonly hasPages: boolean;
  /** A peer has pages; if those of this copy are whole and stopped by a gap, pages beyond that gap. For "newer": WAL. */
  readonly hasSource: boolean;
  readonly hasMajority: boolean;
  readonly canRejoin: boolean;
  readonly hasAll: boolean;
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
  // A commit in that write is on a write quorum, so one of enough other voters has it. If none at all has, waiting gains nothing.
  { gap: ['end'],                                                 canRejoin: true,    action: 'accept end' },
  { gap: ['end'],                               hasAll: true,     canRejoin: false,   action: 'accept end' },
  { gap: ['end'],                               hasAll: false,    canRejoin: false,   action: 'wait' },
  { gap: ['newer'],                             hasSource: true,                      action: 'catch up' },
  { gap: ['newer'],                             hasSource: false,                     action: 'wait' },
  { gap: ['older'],                                                                   action: 'extend WAL' },
];

export interface Own extends Copy {
  readonly pages: Condition['pages'];
  /** The beginning of the last WAL segment; null while it is not known. */
  readonly segment: Lsn | null;
  /** Its disk is nearly full. Somebody may have removed WAL files for that reason. */
  readonly isShortOfSpace: boolean;
  /** It lacks commits that its peers have had for a while. */
  readonly isLagging: boolean;
  /** Where its WAL should begin, for the history and the slots. */
  readonly neededFrom: Lsn;
}

export interface Others {
  readonly connected: readonly { readonly id: string; readonly status: Copy }[];
  /** Whether they and this copy include a majority of the voters. */
  readonly hasMajority: boolean;
  /** Whether enough of them vote to take back a copy that has given up its promises. */
  readonly canRejoin: boolean;
  /** Whether they include all other voters. */
  readonly hasAll: boolean;
}

export interface Repair {
  readonly action: Action;
  /** Where the gap ends; for a copy that is behind, where it begins. */
  readonly at: Lsn;
  /** For 'fetch WAL' and 'extend WAL': the ranges that peers have, the newest first. */
  readonly offers: readonly (Range & { readonly id: string })[];
}

/** Errors of ingest which say that the bytes after the applied LSN are absent, or are not the next record. */
const BROKEN_OFF = /^(LOG_OUT_OF_RANGE|PAGE_LOG_GAP|NODE_NO_PAGES|WAL_BAD_\w+|WAL_WRONG_SYSTEM)$/;

export function nextRepair(own: Own, peers: Others): Repair {
  const offers = offersFor(own, peers);
  const [gap, at] = offers[0] ? (['fetchable', offers[0].end] as const) : gapOf(own, peers);
  const hasPages = own.pages === 'whole';
  const hasSource = peers.connected.some(({ status }) => {
    if (gap === 'newer') return isAhead(status, own);
    return gap === 'unapplied' && hasPages
      ? isBeyond(status, at)
      : status.appliedLsn > 0 && status.history.length > 0;
  });
  const { action } = rowsFor({ ...peers, gap, hasPages, hasSource })[0]!;
  return { action, at, offers: gap === 'older' ? olderOffers(own, peers) : offers };
}

/** Like conditionOfLog(), with what only the peers can tell. */
export function conditionAmong(own: Own, peers: Others): Condition['log'] {
  const alone = conditionOfLog(own, own.segment);
  return alone === 'whole' && (own.isLagging || olderOffers(own, peers).length > 0) ? 'behind' : alone;
}

export function rowsFor(situation: Situation): Row[] {
  const facts = ['hasPages', 'hasSource', 'hasMajority', 'canRejoin', 'hasAll'] as const;
  return TABLE.filter(
    (row) => row.gap.includes(situation.gap) && facts.every((key) => row[key] !== !situation[key]),
  );
}

function gapOf(own: Own, peers: Others): [Gap, Lsn] {
  const { connected, canRejoin } = peers;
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
  const hasPages = own.pages === 'whole';
  const unread = own.damaged.find(({ begin, end }) => begin === end);
  if (unread && hasPages) {
    const wentOn = appliedLsn > scl || connected.some(({ status }) => isAhead(status, own));
    return [wentOn ? 'newer' : 'end', unread.end];
  }
  if (segment !== null && segment < logStart) return ['segment', logStart];
  if (hasPages && own.isLagging) return ['newer', scl];
  return hasPages && olderOffers(own, peers).length > 0 ? ['older', logStart] : ['none', INVALID_LSN];
}

/** Whether an election would prefer the peer's WAL. */
function isAhead(peer: Copy, own: Copy): boolean {
  return (
    (lastLogEpoch(peer.history, peer.scl) - lastLogEpoch(own.history, own.scl) || peer.scl - own.scl) > 0
  );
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
  return lacking.reverse().flatMap((range) => offersOf(range, own, connected));
}

function olderOffers(own: Own, { connected }: Others): Repair['offers'] {
  const { neededFrom: begin, logStart: end } = own;
  if (begin >= end || own.isShortOfSpace) return [];
  return offersOf({ begin, end, isAllOrNothing: false }, own, connected).filter((offer) => offer.end === end);
}

function offersOf(
  range: Range & { readonly isAllOrNothing: boolean },
  own: Own,
  connected: Others['connected'],
): Repair['offers'] {
  return connected.flatMap(({ id, status }) => {
    let begin = Math.max(range.begin, status.logStart);
    let end = Math.min(range.end, sharedUpTo(own, status));
    for (const hole of status.damaged.filter((one) => one.begin < one.end).reverse())
      if (hole.end >= end) end = Math.min(end, hole.begin);
      else begin = Math.max(begin, hole.end);
    const isOfUse = range.isAllOrNothing ? begin === range.begin && end === range.end : true;
    return begin < end && isOfUse ? [{ id, begin: lsn(begin), end: lsn(end) }] : [];
  });
}
