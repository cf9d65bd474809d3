/** An ordinary user with Git, for the tests of `aurora dev`. */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { lastingDir } from '../../src/postgres/caches.js';
import { condaTool } from '../../src/postgres/machine.js';
import { testPostgres } from '../helpers/major.js';
import { UserCluster } from '../mishaps/user-cluster.js';

const run = promisify(execFile);

export const COMMIT = 'git commit -q --allow-empty -m';
export const sql = (text: string, options = ''): string =>
  `aurora dev ${options} -- psql -XAtq -v ON_ERROR_STOP=1 -c "${text}"`;

export async function developer(): Promise<UserCluster> {
  const user = await UserCluster.place();
  await user.must('git config --global user.name Alice && git config --global user.email alice@example.org');
  return user;
}

/** The directory of a Git that has reftables, which came with 2.45: none if the system's has them, or else conda-forge's. */
export async function recentGit(): Promise<string[]> {
  const [major, minor] = /(\d+)\.(\d+)/
    .exec((await run('/usr/bin/git', ['--version'])).stdout)!
    .slice(1)
    .map(Number);
  if (major! > 2 || minor! >= 45) return [];
  const prefix = path.join(await lastingDir((await testPostgres()).runAs), 'git');
  if (!existsSync(path.join(prefix, 'bin/git')))
    await run(condaTool() ?? 'micromamba', [
      'create',
      '-qy',
      '-p',
      prefix,
      '--override-channels',
      '-c',
      'conda-forge',
      'git',
    ]);
  return [path.join(prefix, 'bin')];
}
