/** The major version of the clusters and servers that tests create: PG_MAJOR, or else the default. */
import { findPostgres, type PgInstall } from '../../src/compute/postgres/install.js';
import { DEFAULT_MAJOR, requestedMajor, type Major } from '../../src/engine/majors.js';

export const TEST_MAJOR: Major = requestedMajor(process.env['PG_MAJOR'] ?? DEFAULT_MAJOR.postgresMajor);

export function testPostgres({
  postgresMajor,
}: Pick<Major, 'postgresMajor'> = TEST_MAJOR): Promise<PgInstall> {
  return findPostgres({ postgresMajor });
}
