/** The major version of the clusters and servers that tests create: PG_MAJOR, or else the default. */
import { findPostgres, type PgInstall } from '../../src/postgres/install.js';
import { DEFAULT_MAJOR, requestedMajor, type Major } from '../../src/engine/majors.js';

export const TEST_MAJOR: Major = requestedMajor(process.env['PG_MAJOR'] ?? DEFAULT_MAJOR.postgresMajor);

export function testPostgres({
  postgresMajor,
}: Pick<Major, 'postgresMajor'> = TEST_MAJOR): Promise<PgInstall> {
  return findPostgres({ postgresMajor });
}

/** An SQL expression that evicts a relation from shared buffers. pg_buffercache_evict_relation() is new in 18. */
export function evicted(relation: string): string {
  return `(select count(pg_buffercache_evict(bufferid)) from pg_buffercache
    where relfilenode = pg_relation_filenode(${relation}))`;
}
