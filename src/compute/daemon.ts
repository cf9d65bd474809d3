/**
 * The compute daemon: runs PostgreSQL as primary or replica. All decisions are made by the state machine in
 * engine/computes/lifecycle/next.ts. The daemon performs its steps, carries out its effects, and sends it
 * the orders of users and watches.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import type { Registry } from 'prom-client';
import { initialLifecycle, next } from '../engine/computes/lifecycle/next.js';
import type {
  Effect,
  Lifecycle,
  LifecycleEvent,
  Observation,
  Outcome,
  Step,
} from '../engine/computes/lifecycle/types.js';
import { bestSuccessor } from '../engine/computes/policy.js';
import { DbError, errorMessage } from '../base/errors.js';
import { INVALID_LSN, type Lsn } from '../engine/lsn.js';
import { requestedMajor, UNRECORDED_MAJOR } from '../engine/majors.js';
import { RefusalLog } from '../net/security/refusal-log.js';
import { Beacon } from './failover/beacon.js';
import { DiskWatch } from './failover/disk-watch.js';
import { ActivityWatch } from './nodes/activity.js';
import { ConfigurationWatch, MainWatch } from './nodes/watches.js';
import { heldBy, type ComputeConfig } from './config.js';
import { writeDestinations } from './outbound.js';
import { Lender } from './borrowing/lender.js';
import { controlSocketPath, type ComputeStatus, type StorageNeed } from './control/status.js';
import { answerQuestions, ControlServer } from './control/server.js';
import { FailoverWatch } from './failover/watch.js';
import { OtherComputes } from './failover/other-computes.js';
import { changeMode } from './follow/mode-change.js';
import { ReplicaRole } from './roles/replica.js';
import type { AfterStop, RoleRun, RunOwner } from './roles/role-run.js';
import { sourceOrders } from './roles/source-orders.js';
import { startWriter } from './roles/start-writer.js';
import { pageinOf } from './run/start-paging.js';
import { hotRuns } from './warm/prewarm.js';
import { removeLastPrimary, writeLastPrimary } from './failover/last-primary.js';
import { exchangeReleases } from './failover/releases.js';
import { removeFromRoster, RosterKeeper } from './failover/roster.js';
import { ReplicaRun } from './replica/run.js';
import { heartbeatOf, statusReport, type Present } from './control/report.js';
import type { StopMode } from '../postgres/process.js';
import type { MainBranchStatus } from '../net/node-status.js';
import type { PrimaryRun } from './primary/run.js';
import { untilStopped } from '../base/time/waiting.js';
import { postgresOf } from '../postgres/install.js';
import { inventoryOf } from '../postgres/inventory.js';
import { refusalOf } from './settings/refusal.js';
import { type RunContext, knownQuorum } from './run/context.js';
import { restoreSocketDirectory } from './run/places.js';
import { makeContext } from './run/make-context.js';
import { onDisk } from './run/start-steps.js';
import type { Activator } from './sleep/activator.js';
import { Sleeper } from './sleep/sleeper.js';
import { renewPrograms } from './run/tried-postgres.js';

/** The pauses between attempts to start PostgreSQL. */
const PRIMARY_RETRY_MS = 1000;
const REPLICA_RETRY_MS = 250;
const DISK_RETRY_MS = 1000;

const DONE: Outcome = { type: 'done' };

function answered(yes: boolean): Outcome {
  return { type: 'answered', yes };
}

function bindirFor({ postgresMajor, pgBindir, pgBindirs }: ComputeConfig, major: number): string | null {
  return major === postgresMajor ? pgBindir : (pgBindirs[major] ?? null);
}

/** A compute, as primary or replica: one run after another, until it is stopped, fenced or asleep. */
export class ComputeDaemon {
  private lifecycle: Lifecycle;
  /** Null between runs, and while one is starting. */
  private run: RoleRun | null = null;
  private readonly owner: RunOwner;
  /** The configuration for the new volume, once main has changed. */
  private nextConfig: ComputeConfig | null = null;
  private checkpointAfter: Lsn = INVALID_LSN;
  private readonly stopping = new AbortController();
  private readonly stoppingAtOnce = new AbortController();
  /** Cancels the start of a replica that is being promoted. */
  private promotion = new AbortController();
  private failover: FailoverWatch | null = null;
  private members: ConfigurationWatch | null = null;
  private disk: DiskWatch | null = null;
  private readonly beacon: Beacon;
  private readonly others: OtherComputes;
  private readonly sleeper: Sleeper;
  /** Null for the compute of a branch, which stays with its volume whichever is main. */
  private readonly main: MainWatch | null;
  private onReady: () => void = () => undefined;

  private constructor(
    private readonly context: RunContext,
    private readonly control: ControlServer,
    private readonly activator: Activator,
    private readonly checkPlace: () => void,
  ) {
    const { links, log, config } = context;
    const { name, role, electTimeoutMs } = config;
    this.lifecycle = initialLifecycle({ name, role, electTimeoutMs });
    this.beacon = new Beacon(links, log, () =>
      heartbeatOf(context, this.present, {
        lastEpoch: this.lifecycle.lastEpoch,
        checkpointAfter: this.checkpointAfter,
        resigned: this.lifecycle.resigned,
        successor: this.lifecycle.successor,
        isDiskFull: this.disk?.isFull ?? false,
        isLeaving: this.lifecycle.isLeaving,
      }),
    );
    this.others = new OtherComputes(context, this.beacon);
    this.sleeper = new Sleeper(context, activator, this.beacon, {
      role: () => this.lifecycle.role,
      isFollower: () => Boolean(this.run?.follower),
      status: () => this.status(),
      goToSleep: () => this.dispatch({ type: 'sleep', at: new Date().toISOString() }),
    });
    this.owner = {
      context,
      beacon: this.beacon,
      admit: (server) => this.admitClients(server),
      postgresEnded: () => this.sleeper.ended(),
    };
    const readQuorum = (): number => knownQuorum(context).readQuorum;
    const onOther = (main: MainBranchStatus): void => this.mainChanged(main);
    const parts = { links, log, volumeId: config.volumeId, readQuorum, onOther };
    this.main = config.ofBranch ? null : new MainWatch(parts);
    const roster = config.advertise === '' ? null : new RosterKeeper(config.socketDir, log);
    links.on('up', (node) => void exchangeReleases(context, node));
    this.beacon.on('update', () => {
      if (roster?.update(this.beacon.computes()))
        for (const node of links.connected()) void exchangeReleases(context, node);
      this.others.update(this.lifecycle.role);
      this.present.replica?.heard(this.beacon.commitLsn);
    });
  }

  /**
   * Prepares everything that needs no storage. `checkPlace` does not return if the compute's paths have become another
   * cluster's. Throws CLUSTER_*, USAGE_*.
   */
  static async create(
    config: ComputeConfig,
    log: Logger,
    activator: Activator,
    checkPlace: () => void,
  ): Promise<ComputeDaemon> {
    const { context, tls } = await makeContext(config, log, activator.exists);
    const { links } = context;
    const metrics = async (): Promise<Registry> => {
      const { clientCertificateEnd, computeMetrics } = await import('./control/metrics.js');
      const { addClientTlsMetric, addTlsMetrics } = await import('../net/metrics.js');
      const registry = computeMetrics(() => daemon.present, context);
      addTlsMetrics(registry, 'aurora_compute_', tls);
      addClientTlsMetric(registry, 'aurora_compute_', () => clientCertificateEnd(config));
      return registry;
    };
    const refusals = new RefusalLog(log, 'control request');
    const daemon: ComputeDaemon = new ComputeDaemon(
      context,
      new ControlServer(
        {
          status: () => daemon.status(),
          stop: (mode) => daemon.stop(mode),
          reload: (from) => daemon.reload(from),
          promote: () => daemon.promote(),
          handOver: (successor) => daemon.handOver(successor),
          leave: () => daemon.dispatch({ type: 'leave' }),
          storageNeed: () => daemon.storageNeed(),
          checkMain: () => daemon.checkMain(),
          forget: (name) => void removeFromRoster(config.socketDir, name),
          allow: (destinations) => writeDestinations(config.socketDir, destinations),
          traces: async () => new (await import('./trace/trace-service.js')).TraceService(context),
          logSequences: async (ms) => daemon.present.primary?.logSequences(ms),
          hotBlocks: async (ms) => {
            const dirs = daemon.present.primary?.parts.dirs;
            const signal = AbortSignal.timeout(ms);
            return dirs ? hotRuns({ install: context.install, pagein: pageinOf(context, dirs), signal }) : [];
          },
          lender: new Lender({ ...config, log }, () => {
            const { primary, replica } = daemon.present;
            const run = primary ?? replica;
            return run && { ...run.parts, volumeId: config.volumeId, isPrimary: run === primary };
          }),
          inventory: async (major, icuLocales) => {
            const { postgresMajor } = requestedMajor(major);
            const programs = { ...config, postgresMajor, pgBindir: bindirFor(config, postgresMajor) };
            const install = await postgresOf(programs, { mayFetch: false });
            const refusal = await refusalOf(install, config.settings);
            return { ...(await inventoryOf(install, icuLocales)), refusal };
          },
          ...sourceOrders(
            context,
            () => daemon.run,
            (to) => daemon.dispatch({ type: 'change-mode', to }),
          ),
          sleep: {
            activity: () => daemon.sleeper.activity(),
            suspend: () => daemon.sleeper.suspend(),
            setAfter: (ms) => daemon.sleeper.setAfter(ms),
          },
        },
        metrics,
        (where, err) => refusals.refused(where, err),
      ),
      activator,
      checkPlace,
    );
    answerQuestions(daemon.control, links, log);
    const controlSocket = controlSocketPath(config.socketDir, config.name);
    const restoreSockets = (): void => {
      checkPlace();
      restoreSocketDirectory(context);
      activator.listenAgain();
    };
    await onDisk(context, restoreSockets);
    await daemon.control.listenOnSocket(controlSocket);
    daemon.control.keepSocket(controlSocket, restoreSockets, log);
    if (config.metricsPort !== null)
      await daemon.control.listenOnPort(config.metricsHost, config.metricsPort, log);
    return daemon;
  }

  /**
   * Runs until it is stopped or asleep, and returns null; or until another branch becomes main, and returns
   * the configuration for that branch. Rejects when it cannot continue: it is fenced (EPOCH_FENCED), cannot
   * start, or crashes repeatedly. `onReady` is called once.
   */
  async serve(onReady: () => void): Promise<ComputeConfig | null> {
    const { config, log, links } = this.context;
    this.onReady = onReady;
    links.open();
    this.members = new ConfigurationWatch(links, log);
    const activity = new ActivityWatch(links, log);
    this.disk = new DiskWatch(this.context.dirs.root, links.pace, () =>
      this.dispatch({ type: 'disk-full', successor: this.bestSuccessor() }),
    );
    this.beacon.start(config.name, config.failover);
    try {
      await this.performSteps();
    } finally {
      this.sleeper.ended();
      this.main?.close();
      this.disk.close();
      this.beacon.close();
      activity.close();
      this.members.close();
      await links.close();
      await this.control.close();
    }
    if (!this.lifecycle.switchesMain) return null;
    // The epochs of the old volume say nothing about the new one.
    removeLastPrimary(config.socketDir);
    return this.nextConfig;
  }

  stop(mode: StopMode): void {
    this.dispatch({ type: 'stop', mode });
  }

  /** Checks whether another branch has become main, and if so switches to it. */
  async checkMain(): Promise<void> {
    await this.main?.poll();
  }

  /** Returns the LSN as of which the volume has the settings. Throws COMPUTE_*, NODE_NONE_READABLE. */
  async reload(from: Lsn = INVALID_LSN): Promise<Lsn> {
    if (!this.run)
      throw new DbError('COMPUTE_NOT_READY', 'PostgreSQL is not running yet', { reaction: 'retry' });
    return this.run.reload(from);
  }

  /** Throws USAGE_ROLE. */
  promote(): void {
    this.dispatch({ type: 'promote', why: 'asked to' });
  }

  /** Throws USAGE_ROLE, COMPUTE_NOT_READY, USAGE_SUCCESSOR. */
  async handOver(successor: string): Promise<void> {
    this.dispatch({ type: 'switchover' });
    const isRunning = await this.others.isRunningReplica(successor);
    this.dispatch({ type: 'successor-checked', successor, isRunning });
  }

  status(): ComputeStatus {
    const { asleepSince } = this.lifecycle;
    // For a sleeping compute, a problem would mean that it cannot wake.
    return {
      ...statusReport(this.context, this.present),
      asleepSince,
      ...(asleepSince && { problem: null }),
    };
  }

  private async storageNeed(): Promise<StorageNeed> {
    const { role, phase, isLeaving, stopMode } = this.lifecycle;
    if (role !== 'primary' && phase !== 'promoting') return 'none';
    if (isLeaving || stopMode !== null) return 'stop';
    const mayHaveUnlogged = (await this.present.primary?.parts.unlogged.exist()) ?? phase !== 'running';
    return mayHaveUnlogged ? 'unlogged' : 'none';
  }

  private get present(): Present {
    const { role, phase, problem } = this.lifecycle;
    const daemon = {
      role,
      state: phase,
      primary: null,
      replica: null,
      problem: problem ?? this.replayProblem,
    };
    return this.run?.status(daemon) ?? daemon;
  }

  /** A standby outlives a WAL receiver that cannot create its next segment. */
  private get replayProblem(): string | null {
    const shortage = this.lifecycle.role === 'replica' && this.disk?.shortage;
    if (!shortage) return null;
    return `the disk of "${this.context.dirs.root}" ${shortage}; replay may wait until the disk can be written`;
  }

  private mainChanged(main: MainBranchStatus): void {
    const { volumeId, configuration, postgresMajor = UNRECORDED_MAJOR } = main;
    const { config } = this.context;
    // The machine follows only the first change that it is told of.
    this.nextConfig ??= {
      ...config,
      volumeId,
      postgresMajor,
      pgBindir: bindirFor(config, postgresMajor),
      role: this.lifecycle.role,
      suspendAfterMs: this.sleeper.suspendAfterMs,
      ...(configuration && heldBy(configuration)),
    };
    this.dispatch({ type: 'main-changed', volumeId });
  }

  /** Advances the machine and carries out the effects. Throws if it refuses an order. */
  private dispatch(event: LifecycleEvent): void {
    const { state, effects, refusal } = next(this.lifecycle, event);
    if (refusal) throw refusal;
    this.lifecycle = state;
    for (const effect of effects) this.carryOut(effect);
  }

  private async performSteps(): Promise<void> {
    for (;;) {
      this.checkPlace();
      const { step } = this.lifecycle;
      if (step.kind === 'exit') {
        if (step.failure) throw step.failure.error;
        return;
      }
      try {
        const outcome = await this.perform(step);
        this.dispatch({ ...outcome, seen: this.observe() });
      } catch (error) {
        this.dispatch({ type: 'failed', error, seen: this.observe() });
      }
    }
  }

  private observe(): Observation {
    return {
      nowMs: performance.now(),
      newestEpoch: this.others.newestEpoch,
      awaitsPrimary: this.context.config.advertise !== '' && !this.others.primaryRuns,
      hasActivator: this.activator.exists,
      successor: this.bestSuccessor(),
    };
  }

  private bestSuccessor(): string | null {
    const { name, failover } = this.context.config;
    const others = this.beacon.computes().filter((compute) => compute.name !== name);
    return bestSuccessor(others, failover)?.name ?? null;
  }

  private async perform(step: Exclude<Step, { kind: 'exit' }>): Promise<Outcome> {
    const { context, others } = this;
    const { signal } = this.stopping;
    switch (step.kind) {
      case 'find-main':
        await this.findMain();
        return DONE;
      case 'enter-role':
        return DONE;
      case 'find-primary':
        if (!context.config.yields && !others.known) return answered(false);
        if (step.isFirst) await others.answered(signal);
        return answered((await this.sleeper.otherPrimarySleeps()) || others.hasPrimary());
      case 'start-primary':
        await renewPrograms(context);
        this.run = await startWriter(this.owner, { any: signal, immediate: this.stoppingAtOnce.signal });
        return { type: 'started', epoch: this.run.epoch };
      case 'check-overtaken':
        return answered(await others.overtaken(step.epoch));
      case 'pause-primary':
        return untilStopped(sleep(PRIMARY_RETRY_MS, DONE), signal);
      case 'pause-for-disk':
        this.activator.listenAgain();
        return untilStopped(sleep(DISK_RETRY_MS, DONE), signal);
      case 'serve-primary':
      case 'serve-replica':
        return { type: 'ended', reason: await this.run!.serve() };
      case 'change-mode':
        if (!(await others.overtaken(step.epoch))) await changeMode(context, step.to, signal);
        return DONE;
      case 'save-prefetch-list':
        await this.present.primary!.parts.source.savePrefetchList();
        return DONE;
      case 'check-main':
        await this.checkMain();
        return DONE;
      case 'check-fencer':
        return answered(await others.fencedByMember());
      case 'reconnect':
        await others.reachable(signal);
        return answered(await others.overtaken(step.epoch));
      case 'await-successor':
        return answered(await others.succeeded(step.successor, step.epoch, this.lifecycle.isLeaving, signal));
      case 'await-reports':
        await others.answered(signal);
        return DONE;
      case 'start-replica': {
        const either = AbortSignal.any([signal, this.promotion.signal]);
        await renewPrograms(context);
        const replica = await ReplicaRun.start(context, (after) => this.askCheckpoint(after), either);
        this.run = new ReplicaRole(this.owner, replica);
        return { type: 'started', epoch: this.run.epoch };
      }
      case 'pause-replica':
        return untilStopped(sleep(REPLICA_RETRY_MS, DONE), signal);
      case 'announce-switchover':
      case 'announce-failure':
      case 'announce-stop':
        await this.beacon.broadcast();
        return DONE;
    }
  }

  private carryOut(effect: Effect): void {
    const { log } = this.context;
    switch (effect.type) {
      case 'log':
        return log[effect.level](effect.fields, effect.message);
      case 'heartbeat':
        return this.beacon.heartbeat();
      case 'broadcast':
        return void this.beacon.broadcast();
      case 'update-activator':
        return this.sleeper.updateActivator();
      case 'refuse-clients':
        return this.activator.refuse(effect.message);
      case 'admit-clients':
        return this.run!.admitClients();
      case 'record-primary':
        return this.recordPrimary(effect.epoch);
      case 'start-failover-watch':
        return this.startFailoverWatch();
      case 'end-failover-watch':
        this.failover?.close();
        return this.askCheckpoint(INVALID_LSN);
      case 'cancel-steps':
        if (this.lifecycle.stopMode === 'immediate') this.stoppingAtOnce.abort();
        return this.stopping.abort();
      case 'cancel-replica-start':
        return this.promotion.abort();
      case 'stop-run':
        this.sleeper.ended();
        return this.stopRun(effect.mode, effect.withinMs);
      case 'forget-run':
        this.run = null;
        return;
      case 'request-switchover':
        return void this.handOver(effect.successor).catch((err: unknown) =>
          log.warn({ err: errorMessage(err) }, 'could not hand over'),
        );
    }
  }

  private admitClients({ parts: { postgres, dirs } }: PrimaryRun | ReplicaRun): void {
    void this.sleeper.started(postgres.pid, dirs).then(this.onReady);
    this.onReady = () => undefined;
  }

  private stopRun(mode: StopMode, withinMs: number | undefined): void {
    const run = this.run!;
    const { stopMode, nextMode, successor, isLeaving } = this.lifecycle;
    const stop = (how: StopMode, after: AfterStop = {}): Promise<void> =>
      run
        .stop(how, after)
        .catch((err: unknown) => this.context.log.error({ err: errorMessage(err) }, 'stop failed'));
    const late = withinMs === undefined ? undefined : setTimeout(() => void stop('immediate'), withinMs);
    const after = {
      hasNextRun: stopMode === null,
      // The host of the successor may be about to stop too, and all of it together is a clean stop.
      skipsUnlogged: successor !== '' && stopMode === null && !isLeaving,
      isDemotion: nextMode === 'following',
    };
    void stop(mode, after).then(() => clearTimeout(late));
  }

  /**
   * A restore on another host may have replaced main while this host was away, and the old volume must not be
   * written to. So a primary waits until a read quorum of nodes can say which branch is main.
   */
  private async findMain(): Promise<void> {
    if (this.main === null || this.context.config.advertise === '') return;
    if (this.lifecycle.role === 'primary') await this.others.reachable(this.stopping.signal);
    else await this.others.answered(this.stopping.signal);
    await this.main.poll();
  }

  private recordPrimary(epoch: number): void {
    const { config, log } = this.context;
    try {
      writeLastPrimary(config.socketDir, { name: config.name, epoch });
    } catch (err) {
      log.warn({ err: errorMessage(err) }, 'could not write the name of the primary for the commands');
    }
  }

  private startFailoverWatch(): void {
    const { config, log } = this.context;
    this.promotion = new AbortController();
    this.failover = new FailoverWatch(
      this.beacon,
      {
        name: config.name,
        quorum: () => knownQuorum(this.context),
        updateMembers: (done) => void this.members!.poll().then(done),
        times: config.failover,
        log,
      },
      (why, isSwitchover) =>
        this.dispatch({ type: 'promote', why, isSwitchover: isSwitchover && config.keepCache }),
    );
  }

  private askCheckpoint(after: Lsn): void {
    if (this.checkpointAfter === after) return;
    this.checkpointAfter = after;
    this.beacon.heartbeat();
  }
}
