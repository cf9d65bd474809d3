/** Undoes what platforms do to a volume between two starts, and puts the computes' files into the cache directory. */
import { createHash } from 'node:crypto';
import { lstatSync, mkdirSync, promises as fs, statSync, symlinkSync } from 'node:fs';
import path from 'node:path';
import { clusterLayout } from '../../directory/layout.js';
import { makeDirectories } from '../../files/new-directory.js';
import { realPath } from '../../directory/place.js';
import { unlessAbsent } from '../../../base/absent-files.js';
import { runsHere } from '../../computes/here.js';
import type { Say } from '../../operation/operation.js';
import { settleAsSameMember } from '../../files/new-place.js';
import { START_MS } from '../../daemons/supervise.js';
import { markIfCopied } from './copy.js';
import { describeHost } from '../record/host-list.js';

const OPEN_TO_OTHERS = 0o077;

/**
 * Kubernetes applies a pod's fsGroup with chmod -R g+rwX. No file of ours gives its group more than everybody has, so
 * that can be undone exactly. The secret shows that it was done, and so is repaired last.
 */
export async function restoreModes(root: string, say: Say): Promise<void> {
  const { secret, tls } = clusterLayout(root);
  if (((statSync(secret, { throwIfNoEntry: false })?.mode ?? 0) & OPEN_TO_OTHERS) === 0) return;
  say('the files were opened to other accounts, as by fsGroup: closing them again');
  const close = async (file: string): Promise<void> => {
    const stats = await fs.lstat(file);
    if (file === secret || stats.isSymbolicLink() || stats.uid !== process.getuid!()) return;
    const others = file.startsWith(tls) ? 0 : stats.mode & 0o005;
    await fs.chmod(file, (stats.mode & 0o700) | (others << 3) | others);
    if (stats.isDirectory()) await closeEntries(file);
  };
  const closeEntries = async (directory: string): Promise<void> => {
    for (const name of await fs.readdir(directory))
      await unlessAbsent(close(path.join(directory, name)), undefined);
  };
  await closeEntries(root);
  await fs.chmod(secret, 0o600);
}

/** Adapts a directory that may have been copied or moved. One that has nothing to do with other hosts is left to the start. */
export async function settleDirectory(
  { root, peers, cacheDir }: { root: string; peers: object | null; cacheDir: string | null },
  say: Say,
): Promise<void> {
  if (peers) markIfCopied(root);
  await linkCache(root, cacheDir);
  if (peers || describeHost(root).hasOthers)
    await settleAsSameMember(clusterLayout(root), { timeoutMs: START_MS, progress: say });
}

/** Makes the directory of main's computes a link into the cache, which may have been emptied. Throws CLUSTER_DIR. */
async function linkCache(root: string, cacheDir: string | null): Promise<void> {
  const link = path.join(root, 'compute');
  if (runsHere(root)) return;
  if (cacheDir !== null) {
    // Several directories may share a cache, and its own mode may not be ours to change.
    const name = createHash('sha256').update(realPath(root)).digest('hex').slice(0, 8);
    const target = path.join(cacheDir, `computes-${name}`);
    makeDirectories(target, 0o711);
    if (realPath(link) === realPath(target)) return;
    await fs.rm(link, { recursive: true, force: true });
    symlinkSync(target, link);
  } else if (lstatSync(link, { throwIfNoEntry: false }) && !statSync(link, { throwIfNoEntry: false })) {
    await fs.rm(link);
    mkdirSync(link, { mode: 0o711 });
  }
}
