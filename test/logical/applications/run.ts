/**
 * npm run test:long -- logical-applications: pg-boss, Graphile Worker and Django run their own migrations while they write
 * to a database that is followed. They pause only once main has followed a migration. A new branch must then equal the
 * source by pg_dump, as must the promoted cluster. An application prints a word at each step, and waits for a line.
 *
 * MAJORS (15,18), APPLICATIONS (all). Needs Debian's python3-django and python3-psycopg2, or a PYTHON that has both.
 */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { Followed } from '../followed.js';
import { DATABASE } from '../source.js';

const PACKAGES = [
  ...['pg@8.23.1', 'boss-old@npm:pg-boss@10.0.2', 'boss-new@npm:pg-boss@10.4.2'],
  ...['13.0', '15.1', '16.6'].map((one) => `worker-${one.slice(0, 2)}@npm:graphile-worker@0.${one}`),
];
const here = (name: string): string => path.join(import.meta.dirname, name);
const COMMANDS: Readonly<Record<string, readonly [string, ...string[]]>> = {
  'pg-boss': [process.execPath, here('queues.js'), 'pg-boss'],
  'graphile-worker': [process.execPath, here('queues.js'), 'graphile-worker'],
  django: [process.env['PYTHON'] ?? '/usr/bin/python3', here('django_site.py')],
};

/** Returns the lines of each dump that was compared. */
async function follow(followed: Followed, name: string, cwd: string): Promise<number[]> {
  const { socketDir, port } = followed.source.server;
  const [program, ...args] = COMMANDS[name]!;
  const env = { PGHOST: socketDir, PGPORT: String(port), PGUSER: 'replicator', PGDATABASE: DATABASE };
  const application = spawn(program, args, { cwd, env, stdio: ['pipe', 'pipe', 'inherit'] });
  const ended = once(application, 'exit');
  const lines: number[] = [];
  try {
    for await (const word of createInterface(application.stdout)) {
      if (word === 'installed')
        await followed.source.allowGuard((await followed.start({ refreshMs: 2000 })).slot!);
      await followed.caughtUp({ isRefreshed: word === 'paused' });
      if (word === 'paused') lines.push(await followed.assertEqual('a branch'));
      application.stdin.write('\n');
    }
    assert.deepEqual(await ended, [0, null]);
  } finally {
    application.kill();
  }
  await followed.follow.promote();
  return [...lines, await followed.assertEqual('main')];
}

const directory = await fs.mkdtemp(path.join(os.tmpdir(), 'oa-applications-'));
try {
  execFileSync('npm', ['install', '--prefix', directory, '--ignore-scripts', '--no-audit', ...PACKAGES]);
  for (const major of (process.env['MAJORS'] ?? '15,18').split(',').map(Number))
    for (const name of process.env['APPLICATIONS']?.split(',') ?? Object.keys(COMMANDS)) {
      const followed = await Followed.prepare('rds', major);
      try {
        console.log(
          `${name} on ${major}: equal dumps of ${(await follow(followed, name, directory)).join(', ')} lines`,
        );
      } catch (err) {
        console.log(`${name} on ${major} has failed:`, err);
        console.log(await followed.describe());
        process.exitCode = 1;
      } finally {
        await followed.destroy();
      }
    }
} finally {
  await fs.rm(directory, { recursive: true, force: true });
}
