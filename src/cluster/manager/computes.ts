/**
 * The operations of a ClusterManager on computes: the primary, replicas, and point-in-time computes. Those
 * that name an existing compute can throw CLUSTER_NO_COMPUTE.
 */
import { isDbError } from '../../base/errors.js';
import type { TraceData, TraceOptions } from '../../engine/trace/types.js';
import type { AddReplicaOptions, StartComputeOptions, StopComputeOptions } from '../computes/computes.js';
import type { StartHooks } from '../directory/lock.js';
import type { Operation } from '../operation/operation.js';
import type { ComputeInfo } from '../records/manifest.js';
import type { StartedPointInTime, NamedPointInTimeOptions } from '../point-in-time/start.js';
import type { AnyCompute } from '../status/all-computes.js';
import type { ClusterReport, ComputeReport } from '../status/status.js';
import {
  announceBranch,
  begin,
  findRunning,
  type OperationOptions,
  type OptionsOf,
  type Scope,
} from './operation.js';

export type AsOfOptions = OptionsOf<
  NamedPointInTimeOptions,
  'name' | 'asOf' | 'hooks' | 'onSpawned' | 'done'
>;

export interface StartedAsOf extends StartedPointInTime {
  /** Lines about what it lacks, such as the rows of unlogged tables. */
  readonly notice: readonly string[];
}

const implementation = () => import('../computes/computes.js');

export class Computes {
  constructor(private readonly scope: Scope) {}

  /** Reports on the primary and the replicas, or only on those with this role. */
  list(role?: ComputeInfo['role']): Promise<ComputeReport[]> {
    return this.report(({ computes }) => computes.filter((one) => role === undefined || one.role === role));
  }

  async get(name: string): Promise<ComputeReport> {
    const { computeNamed } = await import('../status/all-computes.js');
    const [found] = await this.report(({ computes, past }) => [computeNamed([...computes, ...past], name)]);
    return found!;
  }

  /** Whether this host has a primary or replica with this name. */
  async has(name: string): Promise<boolean> {
    return (await implementation()).hasCompute(this.scope.root, name);
  }

  /**
   * Adds a replica and starts it. If that fails or is cancelled, it is removed; after CLUSTER_TIMEOUT it
   * stays, and continues to start. Throws CLUSTER_COMPUTE_EXISTS, CLUSTER_PORT_IN_USE, CLUSTER_NOT_RUNNING.
   */
  async addReplica(
    name: string,
    options: OptionsOf<AddReplicaOptions, 'name' | 'hooks'> = {},
  ): Promise<{ port: number; pid: number | null }> {
    await (await import('../computes/own-rules.js')).assertRulesAreShared(this.scope.root);
    return startOne({ ...begin(this.scope, options), name }, (await implementation()).addReplica);
  }

  /** Starts or wakes one compute. Cancelling stops it again. Throws CLUSTER_RUNNING, CLUSTER_TIMEOUT. */
  async start(
    name: string,
    options: OptionsOf<StartComputeOptions, 'name' | 'hooks'> = {},
  ): Promise<ComputeInfo> {
    return startOne({ ...begin(this.scope, options), name }, (await implementation()).startComputeNamed);
  }

  /**
   * Starts a new compute that shows the databases as of a time or an LSN. Cancelling removes it. Throws
   * CLUSTER_COMPUTE_EXISTS, USAGE_MOMENT, MOMENT_TOO_OLD, MOMENT_AHEAD.
   */
  async startAsOf(name: string, asOf: string, options: AsOfOptions = {}): Promise<StartedAsOf> {
    const request = { ...begin(this.scope, options), name, asOf };
    const { endingNewDaemons } = await import('../daemons/undo-start.js');
    const { startNamedPointInTime } = await import('../point-in-time/start.js');
    const started = await endingNewDaemons(request, (hooks) => startNamedPointInTime({ ...request, hooks }));
    const { parseLsn } = await import('../../engine/lsn.js');
    const { copyNotice } = await import('../branches/copy-notice.js');
    const { contentsNotice } = await import('../../engine/copies/inherited.js');
    const { unreadableNotice } = await import('../../engine/copies/unlogged.js');
    const linesOf: typeof contentsNotice = options.scratch
      ? contentsNotice
      : async (copy) => unreadableNotice((await copy.emptied?.()) ?? []);
    return { ...started, notice: await copyNotice(request.root, parseLsn(started.past.lsn!), linesOf) };
  }

  /** Stopping the primary causes no failover. Throws CLUSTER_NOT_RUNNING, CLUSTER_TIMEOUT. */
  async stop(name: string, options: OptionsOf<StopComputeOptions, 'name'> = {}): Promise<void> {
    const request = { ...begin(this.scope, options), name };
    await findRunning(request.root);
    await (await implementation()).stopComputeNamed(request);
    await announceBranch(request);
  }

  /**
   * Puts the primary and its replicas to sleep. Returns the compute's own name, since "primary" is an alias.
   */
  async suspend(name: string, options: OperationOptions = {}): Promise<string> {
    const { root, timeoutMs } = begin(this.scope, options);
    return (await import('../computes/sleep.js')).suspendCompute(root, name, timeoutMs);
  }

  /** Sets the idle time after which a compute sleeps; null: never. */
  async setSuspendAfter(name: string, ms: number | null): Promise<AnyCompute> {
    const compute = await (await import('../computes/sleep.js')).setSuspendAfter(this.scope.root, name, ms);
    await announceBranch(this.scope);
    return compute;
  }

  /**
   * Makes a replica the primary. `force` does not ask the current primary to stop first. Throws USAGE_ROLE.
   */
  async promote(
    name: string,
    options: OperationOptions & { readonly force?: boolean } = {},
  ): Promise<{ port: number; tookMs: number }> {
    const request = { ...begin(this.scope, options), name };
    const { root, warn } = request;
    const { promote } = await import('../computes/promote.js');
    const { unloggedNotice } = await import('../branches/copy-notice.js');
    let notice = Promise.resolve<string[]>([]);
    const onSwitchover = (): void => void (notice = unloggedNotice(root, 'on a promoted replica'));
    const promoted = await promote({ ...request, keepsSlots: true, onSwitchover }).catch(
      async (err: unknown) => {
        if (isDbError(err, 'CLUSTER_NOT_PROMOTED') && (await notice).length > 0)
          warn(
            'warning: the switchover had begun, so unlogged tables may be empty on the former primary, too',
          );
        throw err;
      },
    );
    for (const line of await notice) warn(line);
    return promoted;
  }

  /** Stops a replica and removes it from the cluster. Throws CLUSTER_PRIMARY, CLUSTER_ELSEWHERE. */
  async removeReplica(name: string, options: OptionsOf<StopComputeOptions, 'name'> = {}): Promise<void> {
    const request = { ...begin(this.scope, options), name };
    await (await implementation()).removeReplica(request);
    await announceBranch(request);
  }

  /** Stores changed configuration files in the volume, and makes all running computes read them. */
  async reload(options: OperationOptions = {}): Promise<void> {
    const { root, warn } = begin(this.scope, options);
    await (await import('../computes/reload.js')).reloadComputes(root, warn);
    await (await import('../computes/start-warning.js')).warnOfStart(root, warn);
  }

  /** Records a trace on a running compute while `work` runs. Throws as traceCompute(). */
  async trace(
    name: string,
    options: TraceOptions,
    work: (ended: AbortSignal) => Promise<unknown>,
  ): Promise<TraceData> {
    return (await import('../trace/compute.js')).traceCompute(this.scope.root, name, options, work);
  }

  private async report(choose: (cluster: ClusterReport) => ComputeReport[]): Promise<ComputeReport[]> {
    const { askCacheHits } = await import('../status/server-counters.js');
    const { clusterStatus } = await import('../status/status.js');
    const cluster = await clusterStatus(this.scope.root);
    const chosen = choose(cluster);
    await askCacheHits(cluster, chosen);
    return chosen;
  }
}

/** Starts one compute, with progress lines. Cancelling stops it again. */
async function startOne<Request extends Operation & { name: string; start?: boolean }, T>(
  request: Request,
  start: (request: Request & { hooks: StartHooks }) => Promise<T>,
): Promise<T> {
  const { endingNewDaemons } = await import('../daemons/undo-start.js');
  const { afterStart, watchingStart } = await import('./start-progress.js');
  const undoable = (): Promise<T> => endingNewDaemons(request, (hooks) => start({ ...request, hooks }));
  const started = await watchingStart(request, undoable, request.name);
  await afterStart(request, request.start ?? true, request.name);
  return started;
}
