/** How a ClusterManager turns a call into an Operation, and the steps that several of its operations share. */
import { existsSync } from 'node:fs';
import { errorMessage, isDbError } from '../../base/errors.js';
import type { StopManner } from '../daemons/stop.js';
import {
  assertNotCancelled,
  operationOf,
  type Operation,
  type OperationRequest,
} from '../operation/operation.js';
import type { VolumeInfo } from '../records/manifest.js';

export interface OperationOptions extends Partial<Omit<Operation, 'root' | 'cancellation'>> {
  /**
   * Cancels the operation, which then throws INTERRUPTED. It is checked before the first step. After that it
   * affects only the steps that an operation's comment names; the others are short, and run to their end.
   */
  readonly signal?: AbortSignal;
}

/** The options of the facade for an implementation's `Request`. `Named` are the method's own arguments. */
export type OptionsOf<Request, Named extends keyof Request = never> = OperationOptions &
  Omit<Request, keyof Operation | Named>;

/** What a manager passes to its groups of operations. */
export interface Scope {
  /** The directory of the cluster, or of one of its branches. */
  readonly root: string;
  readonly handleSignals: boolean;
}

/** Adds the Operation to a caller's options. Throws INTERRUPTED. */
export function begin<Options extends OperationOptions>(
  { root, handleSignals }: Scope,
  options: Options,
): Options & Operation {
  assertNotCancelled(options.signal);
  const cancellation = options.signal ?? (handleSignals ? 'process' : new AbortController().signal);
  return { ...options, ...operationOf({ ...options, root, cancellation }) };
}

/** Null if the directory is not a readable cluster: the operation that follows reports why. */
export async function volumeIn(root: string): Promise<VolumeInfo | null> {
  const { clusterLayout } = await import('../directory/layout.js');
  if (!existsSync(clusterLayout(root).manifest)) return null;
  const { Cluster } = await import('../records/cluster.js');
  try {
    return Cluster.use(root, ({ manifest }) => manifest.volume);
  } catch {
    return null;
  }
}

/** See ClusterManager.unfinishedReplacement(). */
export async function unfinishedReplacement(root: string): Promise<'main' | 'branch' | null> {
  const volume = await volumeIn(root);
  if (!volume || volume.isBranch) return null;
  const { isChangingMain, isInterrupted } = await import('../replace/journal.js');
  // Another host may have finished it since.
  if (isChangingMain(root)) await (await import('../branches/registry/hosts.js')).syncBranches(root);
  if (isChangingMain(root)) return 'main';
  return isInterrupted(root) ? 'branch' : null;
}

/** See ClusterManager.finishReplacements(). */
export async function finishReplacements(request: OperationRequest & OperationOptions): Promise<boolean> {
  if ((await unfinishedReplacement(request.root)) === null) return false;
  if (!(await import('../replace/journal.js')).isInterrupted(request.root)) return false;
  assertNotCancelled(request.signal);
  return (await import('../upgrade/interrupted.js')).finishInterrupted(request);
}

/** Tells the other hosts that the branch in `root` was started or stopped here. Does nothing for main. */
export async function announceBranch({ root, warn }: OperationRequest): Promise<void> {
  const { announceHost } = await import('../branches/branch-hosts.js');
  await announceHost(root).catch((err: unknown) => {
    if (!isDbError(err, 'CLUSTER_MISSING'))
      warn?.(
        `warning: the cluster's record of where the branch runs is not changed yet: ${errorMessage(err)}`,
      );
  });
}

/** See ClusterManager.stop(). */
export async function stopAll(options: OperationRequest & StopManner): Promise<void> {
  const { stopCluster } = await import('../daemons/stop.js');
  const { nameOfRoot } = await import('../branches/registry/branch-directory.js');
  await stopCluster({ ...options, nameOfBranch: nameOfRoot }).finally(() => announceBranch(options));
}

/** Restores the pid files that running daemons have lost. Returns the pids of daemons from before a move. */
export async function findRunning(root: string): Promise<number[]> {
  const { clusterLayout } = await import('../directory/layout.js');
  const { findDaemons, restorePidFiles } = await import('../files/find-daemons.js');
  const found = findDaemons(clusterLayout(root));
  restorePidFiles(found);
  return found.filter(({ standing }) => standing === 'moved').map(({ pid }) => pid);
}
