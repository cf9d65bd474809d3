/**
 * The major versions of PostgreSQL that this release serves, and all that differs between them. The page-in library has
 * its own part of this table, in preload/base/layouts.h.
 *
 * A volume's major version is part of its control state, so branches, repairs and base backups inherit it. One storage
 * node serves volumes of several.
 */
import { DbError } from '../base/errors.js';

export interface OfMajorVersion {
  /** The major version of PostgreSQL. Absent: 18. */
  readonly postgresMajor?: number | undefined;
}

export interface Major {
  readonly postgresMajor: number;
  /** XLOG_PAGE_MAGIC, PG_CONTROL_VERSION and CATALOG_VERSION_NO. */
  readonly walMagic: number;
  readonly controlVersion: number;
  readonly catalogVersion: number;
  /** The page flags XLP_FIRST_IS_OVERWRITE_CONTRECORD and XLP_BKP_REMOVABLE; 0 where there is none. */
  readonly walPageFlags: { readonly overwrites: number; readonly removable: number };
  /** The size of CheckPoint, and the offsets from which its groups of fields follow (control/checkpoint.ts). */
  readonly checkpoint: {
    readonly size: number;
    readonly nextXidAt: number;
    readonly oldestXidAt: number;
    readonly timeAt: number;
  };
  /** Likewise for pg_control (control/control-file.ts). */
  readonly control: {
    readonly size: number;
    readonly walBlockSizeAt: number;
    readonly checksumVersionAt: number;
    readonly crcAt: number;
  };
  /** Whether pg_control has default_char_signedness. */
  readonly hasCharSignedness: boolean;
  /** The record types of other versions that this one does not write. */
  readonly unknownRecords: readonly string[];
  /** Whether positions among the members of multixacts have 64 bits. With 32 they wrap around. */
  readonly hasWideMultiOffsets: boolean;
  /** Whether pruning and COPY FREEZE set the visibility map in their own records, and insertions set pd_prune_xid. */
  readonly setsMapInPassing: boolean;
  /** Whether a logical slot turns logical decoding on under wal_level = replica. Checkpoints then say if it is on. */
  readonly decodesOnDemand: boolean;
  /** The flags of a heap DELETE record. */
  readonly deleteFlags: number;
  /** Whether pg_waldump shows more fields of hash and GIN records. */
  readonly describesMoreFields: boolean;
  /** Whether the lower half of an LSN is printed with eight digits. */
  readonly padsLsns: boolean;
  /** The default of max_locks_per_transaction. */
  readonly defaultLocks: number;
  /** Whether pg_upgrade keeps extended statistics. */
  readonly keepsExtendedStatistics: boolean;
  /** The size of xl_xact_stats_item, in commit, abort and prepare records. */
  readonly droppedStatisticsBytes: number;
  /** Whether a heap INPLACE record has invalidation messages after its offset number. */
  readonly hasInplaceInvalidations: boolean;
  /** RS_INVAL_WAL_LEVEL. */
  readonly slotLostByWalLevel: number;
  /** The offset of relpersistence in a row of pg_class. */
  readonly relpersistenceAt: number;
  /** Whether autovacuum has pg_class.relallfrozen and autovacuum_vacuum_max_threshold. */
  readonly hasFrozenCount: boolean;
  /** Whether NOT NULL constraints have names, and rows in pg_constraint. */
  readonly hasNamedNotNull: boolean;
  /** Whether ANALYZE has the key word ONLY. */
  readonly hasAnalyzeOnly: boolean;
  /** The options that keep initdb from enabling data checksums. */
  readonly withoutChecksums: readonly string[];
  /** The setting that limits the number of replication origins. */
  readonly originsSetting: string;
  /** The settings that we use elsewhere, and that this version does not know. */
  readonly unknownSettings: readonly string[];
  /** Matches each NAME=VALUE that an earlier version takes for a role or a database, and this one does not. */
  readonly refusedForSessions?: RegExp;
}

/** The oldest first. */
export const MAJORS: readonly Major[] = [
  {
    postgresMajor: 17,
    walMagic: 0xd116,
    controlVersion: 1700,
    catalogVersion: 202406281,
    walPageFlags: { overwrites: 0x08, removable: 0x04 },
    checkpoint: { size: 88, nextXidAt: 24, oldestXidAt: 44, timeAt: 64 },
    control: { size: 296, walBlockSizeAt: 224, checksumVersionAt: 252, crcAt: 288 },
    hasCharSignedness: false,
    unknownRecords: ['XLOG/ASSIGN_LSN', 'XLOG/LOGICAL_DECODING_STATUS_CHANGE'],
    hasWideMultiOffsets: false,
    setsMapInPassing: false,
    decodesOnDemand: false,
    deleteFlags: 0x1f,
    describesMoreFields: false,
    padsLsns: false,
    defaultLocks: 64,
    keepsExtendedStatistics: false,
    droppedStatisticsBytes: 12,
    hasInplaceInvalidations: false,
    slotLostByWalLevel: 3,
    relpersistenceAt: 114,
    hasFrozenCount: false,
    hasNamedNotNull: false,
    hasAnalyzeOnly: false,
    withoutChecksums: [],
    originsSetting: 'max_replication_slots',
    unknownSettings: ['io_workers', 'io_max_workers', 'idle_replication_slot_timeout'],
  },
  {
    postgresMajor: 18,
    walMagic: 0xd118,
    controlVersion: 1800,
    catalogVersion: 202506291,
    walPageFlags: { overwrites: 0x08, removable: 0x04 },
    checkpoint: { size: 88, nextXidAt: 24, oldestXidAt: 44, timeAt: 64 },
    control: { size: 296, walBlockSizeAt: 224, checksumVersionAt: 252, crcAt: 292 },
    hasCharSignedness: true,
    unknownRecords: ['XLOG/ASSIGN_LSN', 'XLOG/LOGICAL_DECODING_STATUS_CHANGE'],
    hasWideMultiOffsets: false,
    setsMapInPassing: false,
    decodesOnDemand: false,
    deleteFlags: 0x1f,
    describesMoreFields: false,
    padsLsns: false,
    defaultLocks: 64,
    keepsExtendedStatistics: false,
    droppedStatisticsBytes: 16,
    hasInplaceInvalidations: true,
    slotLostByWalLevel: 4,
    relpersistenceAt: 118,
    hasFrozenCount: true,
    hasNamedNotNull: true,
    hasAnalyzeOnly: true,
    withoutChecksums: ['--no-data-checksums'],
    originsSetting: 'max_active_replication_origins',
    unknownSettings: ['io_max_workers'],
  },
  {
    postgresMajor: 19,
    walMagic: 0xd122,
    controlVersion: 1905,
    catalogVersion: 202610061,
    walPageFlags: { overwrites: 0x04, removable: 0 },
    checkpoint: { size: 96, nextXidAt: 32, oldestXidAt: 56, timeAt: 72 },
    control: { size: 312, walBlockSizeAt: 236, checksumVersionAt: 268, crcAt: 308 },
    hasCharSignedness: true,
    unknownRecords: ['Heap2/VISIBLE', 'Gist/ASSIGN_LSN'],
    hasWideMultiOffsets: true,
    setsMapInPassing: true,
    decodesOnDemand: true,
    deleteFlags: 0x3f,
    describesMoreFields: true,
    padsLsns: true,
    defaultLocks: 128,
    keepsExtendedStatistics: true,
    droppedStatisticsBytes: 16,
    hasInplaceInvalidations: true,
    slotLostByWalLevel: 4,
    relpersistenceAt: 118,
    hasFrozenCount: true,
    hasNamedNotNull: true,
    hasAnalyzeOnly: true,
    withoutChecksums: ['--no-data-checksums'],
    originsSetting: 'max_active_replication_origins',
    unknownSettings: ['io_workers'],
    refusedForSessions: /^(escape_string_warning=|standard_conforming_strings=(of|[fn0]))/i,
  },
];

/** Redo asks for the version of each record. */
const BY_NUMBER: Major[] = [];
for (const major of MAJORS) BY_NUMBER[major.postgresMajor] = major;

/** "17, 18 or 19", for messages. */
export const MAJORS_TEXT = MAJORS.map(({ postgresMajor }) => postgresMajor)
  .join(', ')
  .replace(/, (?=\d+$)/, ' or ');

/** Releases that did not record the version served only this one. */
export const UNRECORDED_MAJOR = 18;

/** That of a new cluster, unless only a later one is installed. */
export const DEFAULT_MAJOR = majorOf({ postgresMajor: 18 });

/** An LSN in the form of formatLsn(), as this version prints it. */
export function lsnTextOf(of: OfMajorVersion, text: string): string {
  return majorOf(of).padsLsns ? text.replace(/[^/]*$/, (low) => low.padStart(8, '0')) : text;
}

/** Finds the version that has this value; undefined if this release serves none. */
export function majorWith(
  key: 'postgresMajor' | 'walMagic' | 'controlVersion',
  value: number,
): Major | undefined {
  for (const major of MAJORS) if (major[key] === value) return major;
  return undefined;
}

/** For a version that is newer than all that this release serves, says so and what works instead; else null. */
export function notYetSupported(version: number | string): string | null {
  const [major, newest] = [Number.parseInt(String(version), 10), MAJORS.at(-1)!.postgresMajor];
  if (!(major > newest)) return null;
  return `PostgreSQL ${major} is not supported yet. To move its data into a cluster of PostgreSQL ${newest}, use its own pg_dump, or a subscription (docs/operate/MAJORS.md#newer-versions)`;
}

/** Throws VOLUME_OTHER_POSTGRES unless this release can serve `subject`. */
export function majorOf({ postgresMajor = UNRECORDED_MAJOR }: OfMajorVersion, subject = 'the volume'): Major {
  const major = BY_NUMBER[postgresMajor];
  if (major) return major;
  throw new DbError(
    'VOLUME_OTHER_POSTGRES',
    `${subject} belongs to PostgreSQL ${postgresMajor}, but this release of OpenAurora runs PostgreSQL ${MAJORS_TEXT}`,
    {
      reaction: 'usage',
      hint: 'Use a release for that major version, or move the data by pg_dump or logical replication (docs/migrate/MOVING.md).',
    },
  );
}

/** The version that a user asks for. Throws USAGE_PG_VERSION. */
export function requestedMajor(version: number | string): Major {
  const major = /^\d+$/.test(String(version)) && majorWith('postgresMajor', Number(version));
  if (major) return major;
  throw new DbError('USAGE_PG_VERSION', `this release of OpenAurora does not run PostgreSQL "${version}"`, {
    hint:
      Number.parseInt(String(version), 10) > MAJORS.at(-1)!.postgresMajor
        ? `That version is not supported yet. Use ${MAJORS_TEXT}.`
        : `Give the major version alone: ${MAJORS_TEXT}.`,
  });
}
