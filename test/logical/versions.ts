/**
 * npm run test:long -- logical-versions: runs the tests of logical replication, and of psql, with older servers.
 * Debian's programs are used where they are installed, since they get new minor releases before conda-forge's.
 * MAJORS (14,15,16,17). The arguments go to mocha; bin/tiers.js names the files.
 */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';

for (const major of (process.env['MAJORS'] ?? '14,15,16,17').split(',')) {
  const packaged = `/usr/lib/postgresql/${major}/bin`;
  const bindir =
    process.env[`SOURCE_BINDIR_${major}`] ?? (existsSync(`${packaged}/postgres`) ? packaged : undefined);
  console.log(`The source has PostgreSQL ${major}${bindir ? `, from ${bindir}` : ''}.`);
  const env = { ...process.env, SOURCE_MAJOR: major, [`SOURCE_BINDIR_${major}`]: bindir };
  const { status } = spawnSync('npx', ['mocha', ...process.argv.slice(2)], { env, stdio: 'inherit' });
  if (status !== 0) process.exitCode = 1;
}
