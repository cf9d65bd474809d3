/**
 * The file in which a volume that follows a database by logical replication records how far it is. It travels in the WAL,
 * so every branch, backup and earlier moment has the version that describes its own pages.
 */
import { lagText } from '../computes/types.js';
import { DbError } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../lsn.js';
import type { DataDirFrame } from '../pages/types.js';
import type { TablePosition, Trouble } from './table-positions.js';

export const LOGICAL_STATE_FILE = 'aurora.logical-state';
/** The name of main's subscription. */
export const LOGICAL_SUBSCRIPTION = 'aurora_follower';
const NAMES_SHOWN = 10;

/** Patterns in which "*" stands for any text. */
export interface Exclusions {
  readonly schemas: readonly string[];
  /** SCHEMA.NAME, or NAME in any schema. */
  readonly tables: readonly string[];
}

/** It keeps roles from an object that would decide by rows of different moments. See compute/logical/schema/guards.ts. */
export interface Guard {
  /** Names the object and the reason. */
  readonly line: string;
  /** Rows are lacking and not just older, so a copy with one moment needs it too. */
  readonly isLasting: boolean;
  /** The statements that give the object what it has at the source. */
  readonly removal: string;
}

export interface LogicalState {
  /** The volume that follows; null once it is promoted. Any other one that has this state is a copy. */
  readonly volumeId: string | null;
  /** The volume is an ordinary one: nothing of following is left in it. */
  readonly isReleased: boolean;
  readonly database: string;
  readonly exclusions: Exclusions;
  /** Identifies the source's history and publication. Null: there is no stream that continues the tables. */
  readonly origin: string | null;
  /** The tables have all transactions that the source has committed before this position. */
  readonly since: Lsn;
  /** Set while the volume is not a consistent copy. `lsn`: where it last was one; null during the first copy. */
  readonly changing: { readonly lsn: Lsn | null } | null;
  /** The time of the source's state that it had when this was written, or else last had; in milliseconds since 1970. */
  readonly consistentAtMs: number | null;
  /** A digest of all definitions and roles; null if they must be compared again. */
  readonly schema: string | null;
  /** For each object that is up to date, a digest of its definitions at the source and here. */
  readonly objects: readonly string[];
  /** The tables that have their rows. Absent if a release up to 0.10 has copied them, which could lose rows. */
  readonly tables?: readonly TablePosition[];
  /** Digests of the source's rights that main's privileges rest on. Absent if an earlier release has granted them. */
  readonly rights?: readonly string[];
  /** What is not followed, although it is not excluded. */
  readonly troubles?: readonly Trouble[];
  /** When the source's server was started, as of the last check of its history. */
  readonly sourceStartedAt?: string;
  /** Some checks accept all rows until `atRelease` has run. */
  readonly hasSuspendedChecks?: boolean;
  /** Only releases up to 0.10 use it: the source's oids of tables that must be copied again. */
  readonly suspects: readonly number[];
  /** The roles that were created here. */
  readonly roles: readonly string[];
  /** The names of what replication does not carry, and the time of their contents. */
  readonly refreshed: readonly string[];
  readonly refreshedAtMs: number | null;
  /** What is refreshed shows the very moment that the streamed tables do. It holds only until the next version. */
  readonly isAligned?: boolean;
  /** The last version that had `isAligned`, and the time of the source's state in it. */
  readonly aligned?: { readonly lsn: Lsn; readonly atMs: number };
  readonly guards?: readonly Guard[];
  /** What the source has and this volume lacks, each with the reason. */
  readonly leftOut: readonly string[];
  /** Those lines of `leftOut` whose objects should have been followed. Absent from the states of earlier releases. */
  readonly missing?: readonly string[];
  /** Statements that give triggers, rules and checks the modes that they have at the source. */
  readonly atRelease: readonly string[];
}

export function firstLogicalState(
  of: Pick<LogicalState, 'volumeId' | 'database' | 'exclusions'>,
): LogicalState {
  return {
    volumeId: of.volumeId,
    isReleased: false,
    database: of.database,
    exclusions: of.exclusions,
    origin: null,
    since: 0 as Lsn,
    changing: { lsn: null },
    consistentAtMs: null,
    schema: null,
    objects: [],
    tables: [],
    suspects: [],
    roles: [],
    refreshed: [],
    refreshedAtMs: null,
    leftOut: [],
    atRelease: [],
  };
}

/** Null if the volume has never followed a database. */
export function logicalStateOf(files: DataDirFrame['files']): LogicalState | null {
  const content = files.find(({ name }) => name === LOGICAL_STATE_FILE)?.content;
  return content ? (JSON.parse(content.toString()) as LogicalState) : null;
}

/** Whether all rows, large objects and materialized views show one moment of the source. */
export const hasOneMoment = ({ changing, refreshed, isAligned = false }: LogicalState): boolean =>
  changing === null && (isAligned || refreshed.length === 0);

/** For a state without one moment: where the volume last had one, and its time at the source. Null if it never had. */
export function lastMoment(state: LogicalState): { readonly lsn: Lsn; readonly atMs: number } | null {
  const { changing, refreshed, aligned = null, consistentAtMs } = state;
  if (refreshed.length > 0) return aligned;
  return changing?.lsn ? { lsn: changing.lsn, atMs: consistentAtMs! } : null;
}

/** For a copy that will not follow, where nothing would keep a superuser from empty tables. Throws FOLLOW_INCOMPLETE. */
export function assertComplete(state: LogicalState | null): void {
  if (!state?.changing) return;
  const { lsn } = state.changing;
  throw new DbError('FOLLOW_INCOMPLETE', 'tables were being copied from the source at that moment', {
    reaction: 'usage',
    hint: `Choose a moment at which "aurora follow status" said "streaming"${lsn ? `, such as LSN ${formatLsn(lsn)}` : ''}.`,
  });
}

/** The guards that a copy of the volume, or its promotion, keeps. */
export const keptGuards = (state: LogicalState): Guard[] =>
  (state.guards ?? []).filter(({ isLasting }) => isLasting || !hasOneMoment(state));

export const guardWarnings = (state: LogicalState): string[] =>
  keptGuards(state).map(
    ({ line }) => `warning: ${line}. The manual's TROUBLESHOOTING says how to allow them`,
  );

/** The first few of a list, and the number of the others. */
export function someNames(names: readonly string[], separator = ', '): string {
  const more = names.length > NAMES_SHOWN ? [`and ${names.length - NAMES_SHOWN} more`] : [];
  return [...names.slice(0, NAMES_SHOWN), ...more].join(separator);
}

/** Everything that is not as at the source, each with the reason. */
export function leftOutOf({ tables, troubles = [], leftOut }: LogicalState): string[] {
  return [
    ...(tables
      ? []
      : ['any table may lack rows: an earlier release has copied them, and they have not been compared yet']),
    ...troubles.map(({ object, reason }) => `${object}: ${reason}`),
    ...leftOut,
  ];
}

/** The lines that tell the user of a copy what is older than the rest, and what is missing. */
export function logicalNotice(state: LogicalState | null, nowMs: number): string[] {
  if (state === null || state.isReleased) return [];
  if (state.changing)
    return [
      'warning: this is not a consistent copy of the source: tables were being copied at that moment, and privileges were withheld',
    ];
  const { refreshed, refreshedAtMs } = state;
  const leftOut = leftOutOf(state);
  const age = lagText(Math.max(0, nowMs - (refreshedAtMs ?? nowMs)));
  return [
    ...(hasOneMoment(state)
      ? []
      : [`note: what replication does not carry is ${age} old: ${someNames(refreshed)}`]),
    ...guardWarnings(state),
    ...(leftOut.length > 0 ? [`warning: not as at the source: ${someNames(leftOut, '; ')}`] : []),
  ];
}
