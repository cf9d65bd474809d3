/** Cache directories that all clusters share, and copies of PostgreSQL in them. */
import { createHash } from 'node:crypto';
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { DbError } from '../base/errors.js';
import { isOurs, ROOT_CACHES, homelessCache, userCache, userData } from './machine.js';
import { reachableBy, type RunAs } from './account.js';

/**
 * Returns the cache directory to write to, which the account that runs PostgreSQL can read. Throws
 * CLUSTER_PG_UNREACHABLE.
 */
export async function keptDir(runAs: RunAs | null): Promise<string> {
  if (!runAs) return ownCache();
  for (const base of ROOT_CACHES) {
    await fs.mkdir(base, { recursive: true, mode: 0o755 });
    if (isOurs(base) && (await reachableBy(runAs, base))) return base;
  }
  throw new DbError(
    'CLUSTER_PG_UNREACHABLE',
    `account "${runAs.name}" can read neither ${ROOT_CACHES.join(' nor ')}`,
  );
}

/** As keptDir(), for files that a running server cannot do without: a user's cache may be cleaned at any time. */
export async function lastingDir(runAs: RunAs | null): Promise<string> {
  return (runAs ? null : userData()) ?? keptDir(runAs);
}

async function ownCache(): Promise<string> {
  const dir = userCache();
  if (dir !== homelessCache()) return dir;
  await fs.mkdir(dir, { recursive: true, mode: 0o700 });
  // Every account may make a directory of that name, and the programs in it are run.
  const stats = await fs.lstat(dir);
  if (stats.isDirectory() && stats.uid === process.getuid?.()) return dir;
  throw new DbError(
    'CLUSTER_PG_UNREACHABLE',
    `this account has no home directory, and ${dir} is not its own`,
    {
      hint: 'Name a directory for its cache in XDG_CACHE_HOME.',
    },
  );
}

/**
 * Whether these programs work only where they are: those of a conda environment have its path written into
 * them, and look for time zones there.
 */
export function isBoundToPlace(bindir: string): boolean {
  return existsSync(path.join(path.dirname(bindir), 'conda-meta'));
}

/**
 * The directory of PostgreSQL's programs, or that of a copy of the installation (bin, lib, share) which this
 * account can read, made once and keyed by its contents. Throws CLUSTER_PG_UNREACHABLE.
 */
export async function whereReachable(bindir: string, runAs: RunAs): Promise<string> {
  if (await reachableBy(runAs, path.join(bindir, 'postgres'))) return bindir;
  const unreachable = new DbError(
    'CLUSTER_PG_UNREACHABLE',
    `account "${runAs.name}" cannot read PostgreSQL in ${bindir}`,
    { hint: 'Install it where every account may read it, or run as an ordinary user.' },
  );
  if (isBoundToPlace(bindir)) throw unreachable;
  const root = path.dirname(bindir);
  const st = await fs.stat(path.join(bindir, 'postgres'));
  const key = createHash('sha256')
    .update(`${await fs.realpath(root)} ${st.size} ${st.mtimeMs}`)
    .digest('hex')
    .slice(0, 16);
  const target = path.join(await keptDir(runAs), `pg-${key}`);
  const program = path.join(target, 'bin', 'postgres');
  if (!existsSync(program)) {
    const partial = await fs.mkdtemp(`${target}.`);
    for (const part of ['bin', 'lib', 'share'])
      await fs.cp(path.join(root, part), path.join(partial, part), {
        recursive: true,
        verbatimSymlinks: true,
      });
    await fs.chmod(partial, 0o755);
    await fs.rename(partial, target).catch(async (err: NodeJS.ErrnoException) => {
      await fs.rm(partial, { recursive: true, force: true });
      if (err.code !== 'ENOTEMPTY' && err.code !== 'EEXIST') throw err;
    });
  }
  if (await reachableBy(runAs, program)) return path.join(target, 'bin');
  throw unreachable;
}
