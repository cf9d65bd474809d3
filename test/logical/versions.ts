/**
 * npm run test:long -- logical-versions: runs the tests of logical replication, and of psql, with older servers.
 * MAJORS (14,15,16,17). The arguments go to mocha; bin/tiers.js names the files.
 */
import { spawnSync } from 'node:child_process';

for (const major of (process.env['MAJORS'] ?? '14,15,16,17').split(',')) {
  console.log(`The source has PostgreSQL ${major}.`);
  const env = { ...process.env, SOURCE_MAJOR: major };
  const { status } = spawnSync('npx', ['mocha', ...process.argv.slice(2)], { env, stdio: 'inherit' });
  if (status !== 0) process.exitCode = 1;
}
