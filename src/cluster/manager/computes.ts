/**
 * The operations of a ClusterManager on computes: the primary, replicas, and point-in-time computes. Those
 * that name an existing compute can throw CLUSTER_NO_COMPUTE.
 */
import { isDbError } from '../../base/errors.js';
import type { StopMode } from '../../postgres/process.js';
import type { TraceData, TraceOptions } from '../../engine/trace/types.js';
import type { ComputeInfo, ComputeOptions } from '../records/manifest.js';
import type { StartedPointInTime } from '../point-in-time/start.js';
import type { AnyCompute } from '../status/all-computes.js';
import type { ClusterReport, ComputeReport } from '../status/status.js';
import { announceBranch, begin, findRunning, type OperationOptions, type Scope } from './operation.js';

export interface StartComputeOptions extends OperationOptions {
  /** Fail with USAGE_ROLE if the compute has another role. */
  readonly role?: ComputeInfo['role'];
  /** PostgreSQL settings, for this start only. */
  readonly settings?: Record<string, string>;
}

export interface NewReplicaOptions
  extends
    OperationOptions,
    Partial<Pick<ComputeOptions, 'failover' | 'priority' | 'settings' | 'cacheBytes'>> {
  /** Default: any free port. */
  readonly port?: number;
  /** False: it starts with the next start of the cluster. Default: true. */
  readonly start?: boolean;
}

export interface AsOfOptions
  extends OperationOptions, Pick<NewReplicaOptions, 'port' | 'settings' | 'cacheBytes'> {
  /** Accept writes, which no other compute sees. Default: false. */
  readonly scratch?: boolean;
  /** The compute is removed after this time. Default: 8 hours. */
  readonly expiresMs?: number;
}

export interface StartedAsOf extends StartedPointInTime {
  /** For a scratch compute, lines about the subscriptions and jobs that are disabled in it. */
  readonly notice: readonly string[];
}

export interface StopComputeOptions extends OperationOptions {
  /** Default: fast. */
  readonly mode?: StopMode;
}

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
    return (await import('../computes/computes.js')).hasCompute(this.scope.root, name);
  }

  /**
   * Adds a replica and starts it. If that fails or is cancelled, it is removed; after CLUSTER_TIMEOUT it
   * stays, and continues to start. Throws CLUSTER_COMPUTE_EXISTS, CLUSTER_PORT_IN_USE, CLUSTER_NOT_RUNNING.
   */
  async addReplica(
    name: string,
    options: NewReplicaOptions = {},
  ): Promise<{ port: number; pid: number | null }> {
    const operation = begin(this.scope, options);
    const { root, timeoutMs, progress, cancellation } = operation;
    const { addReplica } = await import('../computes/computes.js');
    const { endingNewDaemons } = await import('../daemons/interrupt.js');
    const { DEFAULT_COMPUTE } = await import('../records/manifest.js');
    const { watchingStart, warnAfterStart } = await import('./start-progress.js');
    const { port, cacheBytes, settings = {}, start = true } = options;
    const { failover = DEFAULT_COMPUTE.failover, priority = DEFAULT_COMPUTE.priority } = options;
    const wanted = { root, name, port, failover, priority, settings, cacheBytes, start, timeoutMs, progress };
    const added = await watchingStart(
      operation,
      () => endingNewDaemons(root, (hooks) => addReplica({ ...wanted, hooks }), cancellation),
      name,
    );
    await announceBranch(root, options.warn);
    if (start) await warnAfterStart(root, options, name);
    return added;
  }

  /** Starts or wakes one compute. Cancelling stops it again. Throws CLUSTER_RUNNING, CLUSTER_TIMEOUT. */
  async start(name: string, options: StartComputeOptions = {}): Promise<ComputeInfo> {
    const operation = begin(this.scope, options);
    const { root, timeoutMs, progress, cancellation } = operation;
    const { startComputeNamed } = await import('../computes/computes.js');
    const { endingNewDaemons } = await import('../daemons/interrupt.js');
    const { watchingStart, warnAfterStart } = await import('./start-progress.js');
    const wanted = { root, name, role: options.role, settings: options.settings, timeoutMs, progress };
    const compute = await watchingStart(
      operation,
      () => endingNewDaemons(root, (hooks) => startComputeNamed({ ...wanted, hooks }), cancellation),
      name,
    );
    await announceBranch(root, options.warn);
    await warnAfterStart(root, options, name);
    return compute;
  }

  /**
   * Starts a new compute that shows the databases as of a time or an LSN. Cancelling removes it. Throws
   * CLUSTER_COMPUTE_EXISTS, USAGE_MOMENT, MOMENT_TOO_OLD, MOMENT_AHEAD.
   */
  async startAsOf(name: string, asOf: string, options: AsOfOptions = {}): Promise<StartedAsOf> {
    const { root, timeoutMs, progress, cancellation } = begin(this.scope, options);
    const { parseLsn } = await import('../../engine/lsn.js');
    const { copyNotice } = await import('../branches/copy-notice.js');
    const { contentsNotice } = await import('../../engine/copies/inherited.js');
    const { endingNewDaemons } = await import('../daemons/interrupt.js');
    const { DEFAULT_EXPIRES_MS, startNamedPointInTime } = await import('../point-in-time/start.js');
    const { port, settings, cacheBytes, scratch = false, expiresMs = DEFAULT_EXPIRES_MS } = options;
    const wanted = { root, name, asOf, port, settings, cacheBytes, scratch, expiresMs, timeoutMs, progress };
    const started = await endingNewDaemons(
      root,
      (hooks) => startNamedPointInTime({ ...wanted, hooks }),
      cancellation,
    );
    return {
      ...started,
      notice: scratch ? await copyNotice(root, parseLsn(started.past.lsn!), contentsNotice) : [],
    };
  }

  /** Stopping the primary causes no failover. Throws CLUSTER_NOT_RUNNING, CLUSTER_TIMEOUT. */
  async stop(name: string, options: StopComputeOptions = {}): Promise<void> {
    const { root, timeoutMs, progress } = begin(this.scope, options);
    const { stopComputeNamed } = await import('../computes/computes.js');
    await findRunning(root);
    await stopComputeNamed({
      root,
      name,
      mode: options.mode ?? 'fast',
      timeoutMs,
      progress,
      warn: options.warn,
    });
    await announceBranch(root, options.warn);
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
    await announceBranch(this.scope.root);
    return compute;
  }

  /**
   * Makes a replica the primary. `force` does not ask the current primary to stop first. Throws USAGE_ROLE.
   */
  async promote(
    name: string,
    options: OperationOptions & { readonly force?: boolean } = {},
  ): Promise<{ port: number; tookMs: number }> {
    const { root, timeoutMs, progress, warn } = begin(this.scope, options);
    const { promote } = await import('../computes/promote.js');
    const { unloggedNotice } = await import('../branches/copy-notice.js');
    let notice = Promise.resolve<string[]>([]);
    const onSwitchover = (): void => void (notice = unloggedNotice(root, 'on a promoted replica'));
    const promoted = await promote({
      root,
      name,
      force: options.force ?? false,
      timeoutMs,
      progress,
      keepsSlots: true,
      onSwitchover,
    }).catch(async (err: unknown) => {
      if (isDbError(err, 'CLUSTER_NOT_PROMOTED') && (await notice).length > 0)
        warn('warning: the switchover had begun, so unlogged tables may be empty on the former primary, too');
      throw err;
    });
    for (const line of await notice) warn(line);
    return promoted;
  }

  /** Stops a replica and removes it from the cluster. Throws CLUSTER_PRIMARY, CLUSTER_ELSEWHERE. */
  async removeReplica(name: string, options: StopComputeOptions = {}): Promise<void> {
    const { root, timeoutMs } = begin(this.scope, options);
    const { removeReplica } = await import('../computes/computes.js');
    await removeReplica({ root, name, mode: options.mode ?? 'fast', timeoutMs });
    await announceBranch(root, options.warn);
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
