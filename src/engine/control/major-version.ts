/**
 * The major version of PostgreSQL that a volume belongs to. It is part of the control state, so branches,
 * repairs and base backups inherit it. Storage nodes report it in their status, and a backup has it in
 * volume.json too.
 */
import { DbError } from '../errors.js';
import { PG_MAJOR } from '../page/constants.js';

/** Releases that did not record the version served only this one. */
const UNRECORDED = 18;

export interface OfMajorVersion {
  /** The volume's major version of PostgreSQL. Absent: 18. */
  readonly postgresMajor?: number;
}

/** Throws VOLUME_OTHER_POSTGRES unless this release, and so its computes, can serve `subject`. */
export function requireOurMajor({ postgresMajor = UNRECORDED }: OfMajorVersion, subject: string): void {
  if (postgresMajor === PG_MAJOR) return;
  throw new DbError(
    'VOLUME_OTHER_POSTGRES',
    `${subject} belongs to PostgreSQL ${postgresMajor}, but this release of OpenAurora runs PostgreSQL ${PG_MAJOR}`,
    {
      reaction: 'usage',
      hint: 'Use a release for that major version. To change the version, move the data by pg_dump or logical replication (docs/MOVING.md).',
    },
  );
}
