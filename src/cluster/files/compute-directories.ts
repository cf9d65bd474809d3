/** The directories for computes' caches and sockets. */
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import { reachableBy } from '../../postgres/account.js';
import { giveTo, type PgInstall } from '../../postgres/install.js';
import type { ClusterLayout } from '../directory/layout.js';
import type { ComputeInfo, VolumeInfo } from '../records/manifest.js';
import { isTemporary, makeOutsideDirectory } from './outside-directories.js';
import { fitsSocketPaths } from '../../compute/control/status.js';
import { hasErrno } from '../../base/errors.js';

export interface ComputeDirectories {
  /** Contains a directory for each compute, named after it. */
  readonly computes: string;
  readonly sockets: string;
  /** A directory outside of the cluster's that was made for them, or null. */
  readonly outside: string | null;
}

/**
 * Creates the directories, and keeps existing files. They are normally inside the cluster's directory. If the
 * account that runs PostgreSQL cannot reach that (below /root, for example), or it cannot hold sockets,
 * they go into a private directory elsewhere.
 */
export async function makeComputeDirectories(
  layout: ClusterLayout,
  install: PgInstall,
): Promise<ComputeDirectories> {
  const { runAs } = install;
  // The account must be able to traverse the cluster's directory, but not to list it.
  if (runAs) await fs.chmod(layout.root, 0o711);
  const reachable = !runAs || (await canPass(runAs, layout.root));
  const fits = fitsSocketPaths(path.join(layout.root, 'sockets'));
  const isInside = reachable && fits && (await takesSockets(layout.root));
  const outside = isInside ? null : await makeOutsideDirectory(layout, runAs);
  try {
    const sockets = path.join(outside ?? layout.root, 'sockets');
    await fs.mkdir(sockets, { recursive: true, mode: 0o700 });
    await giveTo(install, sockets);
    const computes = path.join(reachable ? layout.root : outside!, 'compute');
    await fs.mkdir(computes, { recursive: true, mode: 0o711 });
    await fs.chmod(computes, 0o711);
    return { computes, sockets, outside };
  } catch (err) {
    if (outside !== null) await fs.rm(outside, { recursive: true, force: true });
    throw err;
  }
}

/** Tells the user where the files are, unless that is the cluster's own directory. */
export function outsideNotice({ computes, outside }: ComputeDirectories): string | null {
  if (outside === null) return null;
  const why = fitsSocketPaths(path.join(path.dirname(computes), 'sockets'))
    ? "the cluster's file system cannot hold them"
    : "the cluster's path is too long for them";
  const what = computes.startsWith(outside)
    ? `the computes' files are in "${outside}", because PostgreSQL's account cannot reach the cluster's directory`
    : `the sockets are in "${outside}", because ${why}`;
  return isTemporary(outside)
    ? `warning: ${what}; keep cleaners of temporary files away from it`
    : `note: ${what}`;
}

/** A folder that a Mac shares with a container cannot set a socket's mode, and some file systems have no sockets. */
async function takesSockets(dir: string): Promise<boolean> {
  const probe = path.join(dir, '.probe');
  const server = net.createServer();
  await fs.rm(probe, { force: true });
  try {
    await once(server.listen(probe), 'listening');
    await fs.chmod(probe, 0o600);
    return true;
  } catch (err) {
    if (hasErrno(err, 'EINVAL', 'ENOTSUP', 'EPERM', 'ENOSYS')) return false;
    throw err;
  } finally {
    server.close(); // which removes the file at once
  }
}

async function canPass(runAs: NonNullable<PgInstall['runAs']>, dir: string): Promise<boolean> {
  const probe = path.join(dir, '.probe');
  await fs.rm(probe, { force: true }); // a crash may have left the socket of takesSockets()
  await fs.writeFile(probe, '', { mode: 0o644 });
  try {
    return await reachableBy(runAs, probe);
  } finally {
    await fs.rm(probe);
  }
}

/** Returns the directory of the computes. On a host that has had no compute it does not exist yet. */
export function computesDirectory({ socketDir }: VolumeInfo, [first]: readonly ComputeInfo[]): string {
  return first ? path.dirname(first.dir) : path.join(path.dirname(socketDir), 'compute');
}
