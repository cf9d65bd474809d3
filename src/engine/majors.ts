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
  /** Whether pg_control has default_char_signedness, and the offset of its checksum. */
  readonly hasCharSignedness: boolean;
  readonly controlCrcAt: number;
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
}

/** The oldest first. */
export const MAJORS: readonly Major[] = [
  {
    postgresMajor: 17,
    walMagic: 0xd116,
    controlVersion: 1700,
    catalogVersion: 202406281,
    hasCharSignedness: false,
    controlCrcAt: 288,
    droppedStatisticsBytes: 12,
    hasInplaceInvalidations: false,
    slotLostByWalLevel: 3,
    relpersistenceAt: 114,
    hasFrozenCount: false,
    hasNamedNotNull: false,
    hasAnalyzeOnly: false,
    withoutChecksums: [],
    originsSetting: 'max_replication_slots',
    unknownSettings: ['io_workers', 'idle_replication_slot_timeout'],
  },
  {
    postgresMajor: 18,
    walMagic: 0xd118,
    controlVersion: 1800,
    catalogVersion: 202506291,
    hasCharSignedness: true,
    controlCrcAt: 292,
    droppedStatisticsBytes: 16,
    hasInplaceInvalidations: true,
    slotLostByWalLevel: 4,
    relpersistenceAt: 118,
    hasFrozenCount: true,
    hasNamedNotNull: true,
    hasAnalyzeOnly: true,
    withoutChecksums: ['--no-data-checksums'],
    originsSetting: 'max_active_replication_origins',
    unknownSettings: [],
  },
];

/** "17 or 18", for messages. */
export const MAJORS_TEXT = MAJORS.map(({ postgresMajor }) => postgresMajor)
  .join(', ')
  .replace(/, (?=\d+$)/, ' or ');

/** Releases that did not record the version served only this one. */
export const UNRECORDED_MAJOR = 18;

/** That of a new cluster. */
export const DEFAULT_MAJOR = majorOf({ postgresMajor: 18 });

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
  const major = majorWith('postgresMajor', postgresMajor);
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
