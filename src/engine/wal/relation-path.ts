/** Where PostgreSQL keeps relations in a data directory (relpath.c, md.c). */
import { majorOf, type OfMajorVersion } from '../majors.js';
import type { RelFileLocator } from './types.js';

export const DEFAULT_TABLESPACE = 1663;
export const GLOBAL_TABLESPACE = 1664;

const FORK_NAMES = ['main', 'fsm', 'vm', 'init'];

export function forkName(fork: number): string {
  return FORK_NAMES[fork] ?? `fork ${fork}`;
}

/** Directory below pg_tblspc/<oid> that holds the databases: in-place tablespaces have it too. */
export function tablespaceVersionDir(of: OfMajorVersion): string {
  const { postgresMajor, catalogVersion } = majorOf(of);
  return `PG_${postgresMajor}_${catalogVersion}`;
}

/** Directory of a database in a tablespace, relative to the data directory. */
export function databaseDir(spcOid: number, dbOid: number, of: OfMajorVersion): string {
  if (spcOid === GLOBAL_TABLESPACE) return 'global';
  if (spcOid === DEFAULT_TABLESPACE) return `base/${dbOid}`;
  return `pg_tblspc/${spcOid}/${tablespaceVersionDir(of)}/${dbOid}`;
}

/** Path of a fork's first segment file, relative to the data directory. */
export function relationPath(rel: RelFileLocator, fork: number, of: OfMajorVersion): string {
  const suffix = fork === 0 ? '' : `_${forkName(fork)}`;
  return `${databaseDir(rel.spcOid, rel.dbOid, of)}/${rel.relNumber}${suffix}`;
}

/** Path of one of a fork's segment files, given the first one's. */
export function segmentPath(first: string, segment: number): string {
  return segment === 0 ? first : `${first}.${segment}`;
}
