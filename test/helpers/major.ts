/** The major version of the clusters and servers that tests create: PG_MAJOR, or else the default. */
import { isDbError } from '../../src/base/errors.js';
import { findPostgres, type PgInstall } from '../../src/postgres/install.js';
import { DEFAULT_MAJOR, requestedMajor, type Major } from '../../src/engine/majors.js';

export const TEST_MAJOR: Major = requestedMajor(process.env['PG_MAJOR'] ?? DEFAULT_MAJOR.postgresMajor);
/** Client programs have this version, and upgrades lead to it. */
export const NEWER_MAJOR: Major =
  TEST_MAJOR.postgresMajor > DEFAULT_MAJOR.postgresMajor ? TEST_MAJOR : DEFAULT_MAJOR;

export function testPostgres({
  postgresMajor,
}: Pick<Major, 'postgresMajor'> = TEST_MAJOR): Promise<PgInstall> {
  return findPostgres({ postgresMajor });
}

/** conda-forge has no package of these yet, so their tests run only where they are installed. */
const UNPACKAGED = [19];

/** Like testPostgres(), but skips the test if that version is missing and cannot be fetched. */
export async function postgresOrSkip(test: Mocha.Context, postgresMajor: number): Promise<PgInstall> {
  const mayFetch = !UNPACKAGED.includes(postgresMajor);
  try {
    return await findPostgres({ postgresMajor, mayFetch });
  } catch (err) {
    if (mayFetch || !isDbError(err, 'CLUSTER_NO_POSTGRES')) throw err;
    return test.skip();
  }
}

/** An SQL expression that evicts a relation from shared buffers. pg_buffercache_evict_relation() is new in 18. */
export function evicted(relation: string): string {
  return `(select count(pg_buffercache_evict(bufferid)) from pg_buffercache
    where relfilenode = pg_relation_filenode(${relation}))`;
}
