/** The options that all operations of a ClusterManager share, and their defaults. */
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import type { Progress } from '../../terminal/progress.js';
import type { Cancellation } from '../daemons/interrupt.js';

const DEFAULT_TIMEOUT_MS = 60_000;

export interface OperationOptions {
  /** Time limit for each wait, such as for a server to start. Default: 60 s. */
  readonly timeoutMs?: number;
  /** Receives a line for each step. */
  readonly progress?: (line: string) => void;
  /** Receives warnings and notices. */
  readonly warn?: (line: string) => void;
  /** Receives counts for a progress bar, during long waits. */
  readonly meter?: Meter;
  /**
   * Cancels the operation, which then throws INTERRUPTED. It is checked before the first step. After that it
   * affects only the steps that an operation's comment names; the others are short, and run to their end.
   */
  readonly signal?: AbortSignal;
}

export type Meter = Pick<Progress, 'report' | 'end'>;

/** What a manager passes to its groups of operations. */
export interface Scope {
  /** The directory of the cluster, or of one of its branches. */
  readonly root: string;
  readonly handleSignals: boolean;
}

/** The options of one call, with their defaults filled in. */
export interface Operation {
  readonly root: string;
  readonly timeoutMs: number;
  readonly progress: (line: string) => void;
  readonly warn: (line: string) => void;
  readonly meter: Meter;
  readonly cancellation: Cancellation;
}

const ignore = (): void => undefined;

/** Every operation that takes options begins with this. Throws INTERRUPTED. */
export function begin({ root, handleSignals }: Scope, options: OperationOptions): Operation {
  assertNotCancelled(options.signal);
  return {
    root,
    timeoutMs: options.timeoutMs ?? DEFAULT_TIMEOUT_MS,
    progress: options.progress ?? ignore,
    warn: options.warn ?? ignore,
    meter: options.meter ?? { report: ignore, end: ignore },
    cancellation: options.signal ?? (handleSignals ? 'process' : new AbortController().signal),
  };
}

/** Tells the other hosts that the branch in `root` was started or stopped here. Does nothing for main. */
export async function announceBranch(root: string, warn: OperationOptions['warn'] = ignore): Promise<void> {
  const { announceHost } = await import('../branches/branch-hosts.js');
  await announceHost(root).catch((err: unknown) => {
    if (!isDbError(err, 'CLUSTER_MISSING'))
      warn(`warning: the cluster's record of where the branch runs is not changed yet: ${errorMessage(err)}`);
  });
}

/** Restores the pid files that running daemons have lost. Returns the pids of daemons from before a move. */
export async function findRunning(root: string): Promise<number[]> {
  const { clusterLayout } = await import('../directory/layout.js');
  const { findDaemons, restorePidFiles } = await import('../files/find-daemons.js');
  const found = findDaemons(clusterLayout(root));
  restorePidFiles(found);
  return found.filter(({ standing }) => standing === 'moved').map(({ pid }) => pid);
}

/** Throws INTERRUPTED. */
export function assertNotCancelled(signal: AbortSignal | undefined): void {
  if (signal?.aborted) throw new DbError('INTERRUPTED', 'interrupted by the caller');
}
