/**
 * PostgreSQL from conda-forge, for machines that have none. The environment is created once, with the user's
 * own micromamba, mamba or conda. It cannot be moved afterwards, because its path is written into its
 * programs. So each is created under a unique name, and a link points to the complete one that is in use.
 */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { existsSync, promises as fs, readdirSync, realpathSync } from 'node:fs';
import path from 'node:path';
import { DbError } from '../base/errors.js';
import { DEFAULT_MAJOR } from '../engine/majors.js';
import { isAlive } from '../base/daemon/pid-file.js';
import { environmentLink, installAdvice } from './machine.js';

/** Marks a complete environment. Clusters may run from it even when the link is gone. */
const WHOLE = 'whole';
/** Timeout of the download: some 60 MB over a slow line. */
const FETCH_TIMEOUT_MS = 30 * 60_000;

/** Every environment has it, because it is small and many applications need it. */
const ALWAYS = 'pgvector';

/** Whether these programs are in an environment that makeEnvironment() has made. */
export const isFetched = (bindir: string): boolean => existsSync(path.join(bindir, '..', WHOLE));

/**
 * Creates the environment in `dir`, or uses the one that another process has created meanwhile, and returns
 * its bin directory. Each set of further `packages` has an environment of its own, because an installation would replace
 * libraries under running servers. Throws CLUSTER_POSTGRES_FETCH, leaving nothing behind.
 */
export async function makeEnvironment(
  tool: string,
  dir: string,
  major = DEFAULT_MAJOR.postgresMajor,
  packages: readonly string[] = [],
): Promise<string> {
  await fs.mkdir(dir, { recursive: true, mode: 0o755 });
  await removeHalfMade(dir);
  const link = path.join(dir, [environmentLink(major), ...packages].join('-'));
  const programs = path.join(link, 'bin');
  if (packages.length > 0 && existsSync(programs)) return realpathSync(programs);
  // The link's target may have been removed.
  if (!existsSync(programs)) await fs.rm(link, { force: true });
  const name = `${environmentLink(major)}.${process.pid}.${randomBytes(4).toString('hex')}`;
  const made = path.join(dir, name);
  try {
    await create(tool, made, major, [...new Set([ALWAYS, ...packages])]);
    await fs.writeFile(path.join(made, WHOLE), '');
    await fs.symlink(name, link);
  } catch (err) {
    await fs.rm(made, { recursive: true, force: true });
    if ((err as NodeJS.ErrnoException).code !== 'EEXIST') throw err;
  }
  return realpathSync(programs);
}

/** Removes environments whose creation was killed. */
async function removeHalfMade(dir: string): Promise<void> {
  for (const name of readdirSync(dir)) {
    const maker = Number(/^postgres-\d+\.(\d+)\./.exec(name)?.[1] ?? NaN);
    if (Number.isNaN(maker) || isAlive(maker) || existsSync(path.join(dir, name, WHOLE))) continue;
    await fs.rm(path.join(dir, name), { recursive: true, force: true });
  }
}

async function create(tool: string, prefix: string, major: number, packages: string[]): Promise<void> {
  // Not with -q, which also hides the reason of a failure.
  const args = ['create', '-y', '-p', prefix, '--override-channels', '-c', 'conda-forge'];
  // PostgreSQL's account must be able to read it, whatever root's umask is.
  const shell = ['-c', 'umask 022; exec "$@"', 'sh', tool, ...args, `postgresql=${major}`, ...packages];
  const said = await new Promise<string | null>((resolve, reject) => {
    const child = spawn('/bin/sh', shell, { stdio: ['ignore', 'pipe', 'pipe'], timeout: FETCH_TIMEOUT_MS });
    let text = '';
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (chunk: Buffer) => (text = (text + chunk.toString()).slice(-2000)));
    child.once('error', reject);
    child.once('close', (code, signal) =>
      resolve(code === 0 ? null : text.trim() || `it ended with ${signal ?? code}`),
    );
  });
  if (said === null && existsSync(path.join(prefix, 'bin', 'initdb'))) return;
  throw new DbError(
    'CLUSTER_POSTGRES_FETCH',
    `${path.basename(tool)} could not get PostgreSQL ${major} from conda-forge: ${said ?? 'there is no initdb in it'}`,
    {
      hint: `conda-forge may not have this version yet. Try again, or install it yourself. ${installAdvice({ postgres: true, major })}`,
    },
  );
}
