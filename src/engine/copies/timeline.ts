/**
 * Starts a new timeline as PostgreSQL does at the end of recovery: with a history file, and a shutdown
 * checkpoint that names the old and the new timeline. This is how standbys and WAL archives tell a restored
 * state from the one that they were following.
 */
import { appendRecord } from '../control/append.js';
import { encodeCheckpoint, shutdownCheckpoint } from '../control/checkpoint.js';
import type { ControlState } from '../control/state.js';
import { formatLsn, lsn, parseLsn, type Lsn } from '../lsn.js';
import type { DataDirFrame } from '../pages/types.js';
import { historyFileName, parseHistoryFileName } from '../wal/segments.js';
import { Rmgr } from '../wal/types.js';
import { recordStartAt, type PlacedRecord } from '../wal/writer.js';

export const XLOG_CHECKPOINT_SHUTDOWN = 0x00;
const WAL_DIR = 'pg_wal/';
/**
 * A standby asks for the history of every timeline between its own and ours, and gives up if one is missing. It
 * reads only the last, so those of other histories need no entries.
 */
export const OTHER_HISTORY = '# This timeline is not an ancestor of the one that was followed.\n';

type VolumeFiles = DataDirFrame['files'];

/** A line of a history file: an ancestor, and where the next timeline forks off it. */
export interface Ancestor {
  readonly timeline: number;
  readonly end: Lsn;
  readonly reason: string;
}

export interface Timeline {
  readonly id: number;
  /** The oldest first. */
  readonly ancestors: readonly Ancestor[];
}

/**
 * The timeline of a volume in this state. An imported one may lack its history file, and has no ancestors
 * then.
 */
export function timelineOf({ checkpoint }: ControlState, files: VolumeFiles): Timeline {
  const id = checkpoint.thisTimeLineId;
  const text = files.find(({ name }) => name === WAL_DIR + historyFileName(id))?.content.toString() ?? '';
  return { id, ancestors: parseAncestors(text) };
}

/** Parses a history file. */
export function parseAncestors(text: string): Ancestor[] {
  const lines = text.matchAll(/^[ \t]*(\d+)[ \t]+([0-9A-F]+\/[0-9A-F]+)[ \t]*(.*)$/gim);
  return [...lines].map(([, timeline, end, reason]) => ({
    timeline: Number(timeline),
    end: parseLsn(end!),
    reason: reason!,
  }));
}

/** The timeline in this history that has the WAL from `at` on. */
export function timelineAt({ id, ancestors }: Timeline, at: Lsn): number {
  return ancestors.find(({ end }) => end > at)?.timeline ?? id;
}

/**
 * The LSN at which the first of two histories leaves their last common timeline, as pg_rewind finds it. Null if
 * neither does. Two timelines with one number are the same only if they begin at the same LSN.
 */
export function forkBetween(one: Timeline, other: Timeline): Lsn | null {
  const [a, b] = [one, other].map(({ id, ancestors }) => [...ancestors, { timeline: id, end: Infinity }]);
  // An imported volume may lack its history file.
  let j = b!.findIndex(({ timeline }) => timeline === a![0]!.timeline);
  if (j < 0) return null;
  for (let i = 0; ; i++, j++) {
    const end = Math.min(a![i]!.end, b![j]!.end);
    if (end === Infinity) return null;
    if (a![i]!.end !== b![j]!.end || a![i + 1]!.timeline !== b![j + 1]!.timeline) return lsn(end);
  }
}

/**
 * The timeline on which a volume continues when it replaces another. The WAL of both is the same up to
 * `shared`. Branches write different WAL under their parent's timeline, so the history must not lead a
 * follower of the replaced volume, or of one that this has replaced, beyond the WAL that it has in common
 * with the new one.
 */
export function nextTimeline(own: Timeline, replaced: Timeline, shared: Lsn, reason = 'restored'): Timeline {
  const all = [...own.ancestors, { timeline: own.id, end: shared, reason }];
  const ends = all.map(({ timeline, end }) =>
    Math.min(end, replaced.ancestors.find((other) => other.timeline === timeline)?.end ?? end),
  );
  // No timeline forks off later than its successor.
  const ancestors = all.map((ancestor, i) => ({ ...ancestor, end: lsn(Math.min(...ends.slice(i))) }));
  return { id: Math.max(own.id, replaced.id) + 1, ancestors };
}

/**
 * Whether a restore can fork off `former`, an earlier state of the replaced volume, and so be followed by the
 * standbys that were left behind there. It can if the numbers tell all three apart, which they may not after
 * restores by older releases.
 */
export function continuesFormer(own: Timeline, former: Timeline, replaced: Timeline): boolean {
  const isOfFormer = own.id === former.id || former.ancestors.some(({ timeline }) => timeline === own.id);
  return isOfFormer && former.id < replaced.id;
}

/** The timeline's history, as a file of the volume. */
export function historyFile({ id, ancestors }: Timeline): VolumeFiles[number] {
  const lines = ancestors.map(({ timeline, end, reason }) => `${timeline}\t${formatLsn(end)}\t${reason}\n`);
  return { name: WAL_DIR + historyFileName(id), content: Buffer.from(lines.join('')) };
}

/**
 * Whether a file of the volume is the history of a timeline after `current`. The file is written before the
 * switch, and a standby that found it too early would look for its checkpoint on that timeline.
 */
export function isLaterHistory(name: string, current: number): boolean {
  return name.startsWith(WAL_DIR) && (parseHistoryFileName(name.slice(WAL_DIR.length)) ?? 0) > current;
}

/** Encodes the checkpoint that switches to `timeline` at `at`, and advances `state` past it. */
export function appendSwitch(
  state: ControlState,
  at: Lsn,
  timeline: number,
  timeSeconds: number,
): PlacedRecord {
  const checkpoint = shutdownCheckpoint(state, recordStartAt(at, state.segmentSize), timeSeconds);
  const mainData = encodeCheckpoint({ ...checkpoint, thisTimeLineId: timeline }, state);
  return appendRecord(state, at, { rmid: Rmgr.XLOG, info: XLOG_CHECKPOINT_SHUTDOWN, xid: 0, mainData });
}

/** The message that a restore prints about its timeline. A cluster that is made from backups has no earlier WAL. */
export function timelineNotice(timeline: number, { hasEarlierWal = true } = {}): string {
  const behind = hasEarlierWal ? '' : ', or behind its WAL segment,';
  return `timeline ${timeline} begins: a standby or pg_receivewal that is past the restored state${behind} needs a new base backup, and replication slots have to be created again`;
}
