/**
 * Directories for computes' files that cannot be inside their cluster's. They are kept out of the temporary directory
 * where possible, because cleaners delete its old files. Each names its cluster, so that it can be removed after that.
 */
import { randomBytes } from 'node:crypto';
import { existsSync, promises as fs, readdirSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { fitsSocketPaths } from '../../compute/control/status.js';
import type { RunAs } from '../../postgres/account.js';
import { lastingDir } from '../../postgres/caches.js';
import { readJsonNow, unlessAbsentNow } from '../../base/absent-files.js';
import { hasErrno } from '../../base/errors.js';
import { homeLayout, type ClusterLayout } from '../directory/layout.js';

const USER_FILE = 'cluster.json';
const NAME = /^[0-9a-f]{8}$/;

interface User {
  /** Hosts may share a home directory. */
  readonly host: string;
  readonly root: string;
}

const newName = (): string => randomBytes(4).toString('hex');

/** Returns the directory that holds them; null if this account has none whose path is short enough for sockets. */
export async function outsideParent(runAs: RunAs | null): Promise<string | null> {
  const parent = path.join(await lastingDir(runAs), 'run');
  if (!fitsSocketPaths(path.join(parent, newName(), 'sockets'))) return null;
  try {
    if ((await fs.mkdir(parent, { recursive: true, mode: 0o711 })) !== undefined)
      await fs.chmod(parent, 0o711);
    await fs.access(parent, fs.constants.W_OK);
    return parent;
  } catch (err) {
    if (hasErrno(err, 'EACCES', 'EPERM', 'EROFS')) return null;
    throw err;
  }
}

export async function makeOutsideDirectory(layout: ClusterLayout, runAs: RunAs | null): Promise<string> {
  const parent = await outsideParent(runAs);
  // Not for a branch, whose creation should not take longer with each other one.
  if (parent !== null && homeLayout(layout) === layout) await removeUnused(parent);
  const directory = path.join(parent ?? os.tmpdir(), parent === null ? `aurora-${newName()}` : newName());
  // An existing directory of that name may belong to another user, so it is an error.
  await fs.mkdir(directory, { mode: 0o711 });
  await fs.chmod(directory, 0o711);
  const user: User = { host: os.hostname(), root: layout.root };
  await fs.writeFile(path.join(directory, USER_FILE), JSON.stringify(user), { mode: 0o600 });
  return directory;
}

/** A cluster that was only unmounted loses a cache, and gets a new directory at its next start. */
async function removeUnused(parent: string): Promise<void> {
  for (const name of readdirSync(parent).filter((one) => NAME.test(one))) {
    const directory = path.join(parent, name);
    const user = unlessAbsentNow(() => readJsonNow<User>(path.join(directory, USER_FILE)), null, 'EACCES');
    if (user?.host === os.hostname() && !existsSync(user.root))
      await fs.rm(directory, { recursive: true, force: true });
  }
}

/** Whether a directory that was made outside of its cluster is where cleaners delete old files. */
export function isTemporary(outside: string): boolean {
  return path.basename(outside).startsWith('aurora-');
}
