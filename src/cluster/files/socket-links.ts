/**
 * Links to the sockets of branches, in the cluster's own socket directory. A reset gives a branch a new
 * directory, so connection strings name the cluster's, where the port alone selects the server.
 */
import { existsSync, readdirSync, readlinkSync, renameSync, symlinkSync } from 'node:fs';
import path from 'node:path';
import { removeFile, unlessAbsentNow } from '../../base/absent-files.js';
import { Cluster } from '../records/cluster.js';
import { homeOfBranch, type ClusterLayout } from '../directory/layout.js';
import type { VolumeInfo } from '../records/manifest.js';

const SOCKET_PREFIX = '.s.PGSQL.';

const socketIn = (dir: string, port: number): string => path.join(dir, `${SOCKET_PREFIX}${port}`);

function sharedDir(branch: ClusterLayout): string {
  return Cluster.use(homeOfBranch(branch), ({ manifest }) => manifest.volume.socketDir);
}

/** Links the socket of a branch's compute that is about to start. Its TCP port must be known to be free. */
export function linkSocket(layout: ClusterLayout, { isBranch, socketDir }: VolumeInfo, port: number): void {
  const shared = isBranch ? sharedDir(layout) : null;
  if (shared === null || !existsSync(shared)) return;
  const draft = path.join(shared, `.link-${process.pid}`);
  removeFile(draft);
  symlinkSync(socketIn(socketDir, port), draft);
  renameSync(draft, socketIn(shared, port));
}

/** Removes the links into a branch's socket directory. */
export function unlinkSockets(branch: ClusterLayout, socketDir: string): void {
  const shared = sharedDir(branch);
  for (const name of existsSync(shared) ? readdirSync(shared) : []) {
    const link = path.join(shared, name);
    if (name.startsWith(SOCKET_PREFIX) && targetOf(link) === path.join(socketDir, name)) removeFile(link);
  }
}

/**
 * Returns the directory for connection strings. `running` lists the ports of running servers, which have no
 * link if the shared directory was missing at their start.
 */
export function clientSocketDir(
  layout: ClusterLayout,
  { isBranch, socketDir }: VolumeInfo,
  running: readonly number[],
): string {
  if (!isBranch) return socketDir;
  const shared = sharedDir(layout);
  return running.every((port) => targetOf(socketIn(shared, port)) === socketIn(socketDir, port))
    ? shared
    : socketDir;
}

/** Null unless the file is a link. */
function targetOf(file: string): string | null {
  return unlessAbsentNow(() => readlinkSync(file), null, 'EINVAL');
}
