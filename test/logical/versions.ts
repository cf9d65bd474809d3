/** npm run test:long -- logical-versions: runs the tests of logical replication with older sources. MAJORS (14,15,16,17). */
import { spawnSync } from 'node:child_process';

for (const major of (process.env['MAJORS'] ?? '14,15,16,17').split(',')) {
  console.log(`The source has PostgreSQL ${major}.`);
  const env = { ...process.env, SOURCE_MAJOR: major };
  const { status } = spawnSync('npx', ['mocha', 'test/e2e/follow-logical{,-sources,-tables}.test.ts'], {
    env,
    stdio: 'inherit',
  });
  if (status !== 0) process.exitCode = 1;
}
