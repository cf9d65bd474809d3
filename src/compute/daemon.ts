/** The compute daemon: runs PostgreSQL as primary or replica, and starts it again after a crash. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import type { Registry } from 'prom-client';
import { bestSuccessor } from '../engine/computes/policy.js';
import type { ComputeRole, Resignation } from '../engine/computes/types.js';
import { DbError, errorMessage, isDbError } from '../engine/errors.js';
import { INVALID_LSN, type Lsn } from '../engine/lsn.js';
import { RefusalLog } from '../net/refusal-log.js';
import { addTlsMetrics } from '../net/metrics.js';
import { ALONE, IsolationWatch } from './failover/isolation.js';
import { Beacon } from './failover/beacon.js';
import { DiskWatch } from './failover/disk-watch.js';
import { ActivityWatch } from './nodes/activity.js';
import { ConfigurationWatch, MainWatch } from './nodes/watches.js';
import { heldBy, type ComputeConfig } from './config.js';
import { controlSocketPath, type ComputeState, type ComputeStatus } from './control/status.js';
import { answerQuestions, ControlServer } from './control/server.js';
import { CrashCount } from './run/postgres-run.js';
import { FailoverWatch } from './failover/watch.js';
import { OtherComputes } from './failover/other-computes.js';
import { computeMetrics } from './control/metrics.js';
import { PrimaryDuties } from './primary/duties.js';
import { removePrimaryNote, writePrimaryNote } from './failover/last-primary.js';
import { exchangeReleases } from './failover/releases.js';
import { removeFromRoster, RosterKeeper } from './failover/roster.js';
import { ReplicaRun } from './replica/run.js';
import { heartbeatOf, statusReport, type Present } from './control/report.js';
import type { StopMode } from './postgres/process.js';
import type { MainBranchStatus } from '../net/node-status.js';
import type { RunParts } from './primary/start.js';
import { PrimaryRun } from './primary/run.js';
import { untilStopped } from '../net/time/waiting.js';
import { type RunContext, knownQuorum } from './run/context.js';
import { makeContext } from './run/make-context.js';
import type { Activator } from './sleep/activator.js';
import { Sleeper } from './sleep/sleeper.js';
import { currentInstall } from './run/tried-postgres.js';

/** Pause between attempts to start a term while storage cannot be used. */
const RETRY_MS = 1000;
const STRENGTH: Readonly<Record<StopMode, number>> = { smart: 0, fast: 1, immediate: 2 };

/** A compute, as primary or replica: one term after the other, until it is stopped, fenced or asleep. */
export class ComputeDaemon {
  private role: ComputeRole;
  private term: PrimaryRun | null = null;
  private replica: ReplicaRun | null = null;
  private state: ComputeState = 'starting';
  private problem: string | null = null;
  private stopMode: StopMode | null = null;
  /** Configuration of the next run in this process; null: the process exits. */
  private next: ComputeConfig | null = null;
  private lastEpoch = 0;
  /**
   * The newest epoch when this compute last had a claim to
   * be the primary: held, or seen when it was promoted.
   */
  private claimedAbove = 0;
  private checkpointAfter: Lsn = INVALID_LSN;
  private resigned: Resignation = 'no';
  private successor = '';
  /** Ends a start that is under way. */
  private readonly stopping = new AbortController();
  private readonly crashes = new CrashCount();
  private disk: DiskWatch | null = null;
  private readonly beacon: Beacon;
  private readonly others: OtherComputes;
  private readonly sleeper: Sleeper;
  private asleepSince: string | null = null;
  /** Null: it serves a branch of its own, whatever becomes of the others. */
  private readonly main: MainWatch | null;
  /** Fires, with the reason, when a replica is to become the primary. */
  private promotion = new AbortController();
  private onReady: () => void = () => undefined;

  private constructor(
    private readonly context: RunContext,
    private readonly control: ControlServer,
    private readonly door: Activator,
  ) {
    this.role = context.config.role;
    this.beacon = new Beacon(context.links, context.log, () =>
      heartbeatOf(context, this.present, {
        lastEpoch: this.lastEpoch,
        checkpointAfter: this.checkpointAfter,
        resigned: this.resigned,
        successor: this.successor,
        isDiskFull: this.disk?.isFull ?? false,
      }),
    );
    this.others = new OtherComputes(context, this.beacon);
    this.sleeper = new Sleeper(context, door, this.beacon, {
      role: () => this.role,
      status: () => this.status(),
      goToSleep: () => this.end('fast', 'asleep'),
    });
    const { links, log, config } = context;
    const readQuorum = (): number => knownQuorum(context).readQuorum;
    const onOther = (main: MainBranchStatus): void => this.moveTo(main);
    const parts = { links, log, volumeId: config.volumeId, readQuorum, onOther };
    this.main = config.ofBranch ? null : new MainWatch(parts);
    const roster = config.advertise === '' ? null : new RosterKeeper(config.socketDir, log);
    links.on('up', (node) => void exchangeReleases(context, node));
    this.beacon.on('news', () => {
      if (roster?.update(this.beacon.computes()))
        for (const node of links.connected()) void exchangeReleases(context, node);
      this.others.update(this.role);
      this.replica?.heard(this.beacon.commitLsn);
    });
  }

  /** Prepares everything that needs no storage. Throws CLUSTER_*, USAGE_*. */
  static async create(config: ComputeConfig, log: Logger, door: Activator): Promise<ComputeDaemon> {
    const { context, tls } = await makeContext(config, log, door.exists);
    const { links } = context;
    const metrics = (): Registry => {
      const registry = computeMetrics(() => daemon.present, context);
      addTlsMetrics(registry, 'aurora_compute_', tls);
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
          follow: () => daemon.follow(),
          forget: (name) => void removeFromRoster(config.socketDir, name),
          sleep: {
            activity: () => daemon.sleeper.activity(),
            suspend: () => daemon.sleeper.suspend(),
            setAfter: (ms) => daemon.sleeper.setAfter(ms),
          },
        },
        metrics,
        (where, err) => refusals.refused(where, err),
      ),
      door,
    );
    answerQuestions(daemon.control, links, context.features, log);
    await daemon.control.listenOnSocket(controlSocketPath(config.socketDir, config.name));
    if (config.metricsPort !== null)
      await daemon.control.listenOnPort(config.metricsHost, config.metricsPort, log);
    return daemon;
  }

  /**
   * Runs until stopped or asleep, and returns null; or until another branch becomes main, and returns the configuration
   * for that branch. Rejects when it cannot go on: fenced (EPOCH_FENCED), no quorum at start, repeated crashes.
   * `onReady` is called once.
   */
  async run(onReady: () => void): Promise<ComputeConfig | null> {
    const { config, log, links } = this.context;
    this.onReady = onReady;
    links.open();
    const members = new ConfigurationWatch(links, log);
    const activity = new ActivityWatch(links, this.context.features, log);
    this.disk = new DiskWatch(this.context.dirs.root, links.pace, log, () => this.leaveFullDisk());
    this.beacon.start(config.name, config.failover);
    try {
      await this.knowMain();
      for (let next: ComputeRole | null = this.role, first = true; next !== null; first = false) {
        if (this.role !== next) log.info({ role: next }, 'the role changes');
        this.role = next;
        this.problem = null;
        this.sleeper.leaveNote();
        next = next === 'primary' ? await this.asPrimary(first) : await this.asReplica(first, members);
      }
      await this.resign('stopped');
    } catch (err) {
      const isFenced = isDbError(err) && err.reaction === 'fence';
      if (this.stopMode === null && !isFenced && this.door.exists) {
        // Gateways go on sending clients, and the door tries again for each.
        this.state = 'asleep';
        await this.beacon.broadcast();
      }
      if (this.stopMode === null || (isFenced && this.next === null)) throw err;
      log.info({ err: errorMessage(err) }, 'stopped while starting');
      await this.resign('stopped');
    } finally {
      this.sleeper.ended();
      this.main?.close();
      this.disk.close();
      this.beacon.close();
      activity.close();
      members.close();
      await links.close();
      await this.control.close();
    }
    // Epochs of the other volume say nothing about this one's.
    if (this.next !== null) removePrimaryNote(this.context.config.socketDir);
    return this.next;
  }

  stop(mode: StopMode): void {
    this.next = null;
    this.end(mode);
  }

  /** Checks whether another branch has become main, and serves that one then. */
  async follow(): Promise<void> {
    await this.main?.look();
  }

  /**
   * Finds out which branch is main. A restore on another host may have replaced it while this host was away,
   * and the old one must not be written to: so a primary waits until most nodes can answer.
   */
  private async knowMain(): Promise<void> {
    if (this.main === null || this.context.config.advertise === '') return;
    if (this.role === 'primary') await this.others.reachable(this.stopping.signal);
    else await this.others.answered(this.stopping.signal);
    await this.main.look();
  }

  private moveTo({ volumeId, configuration }: MainBranchStatus): void {
    const { config, log } = this.context;
    if (this.stopMode !== null) return;
    log.warn({ volumeId }, 'another branch is the main one now: this compute goes on with that');
    const { role, sleeper } = this;
    this.next = {
      ...config,
      volumeId,
      role,
      suspendAfterMs: sleeper.suspendAfterMs,
      ...(configuration && heldBy(configuration)),
    };
    this.end('fast');
  }

  private end(mode: StopMode, state: 'stopping' | 'asleep' = 'stopping'): void {
    this.context.log.info({ mode }, state === 'asleep' ? 'going to sleep' : 'stopping');
    if (this.stopMode === null || STRENGTH[mode] > STRENGTH[this.stopMode]) this.stopMode = mode;
    this.state = state;
    this.asleepSince = state === 'asleep' ? new Date().toISOString() : null;
    // No replica is to take over from a primary that is stopped on purpose.
    if (this.role === 'primary') void this.resign('stopped');
    else if (state === 'asleep') this.beacon.beat();
    this.stopping.abort();
    this.endRun(mode);
  }

  /** Returns the LSN that the settings are in the volume at. Throws COMPUTE_*, NODE_NONE_READABLE. */
  async reload(from: Lsn = INVALID_LSN): Promise<Lsn> {
    if (this.replica) {
      await this.replica.reload(from);
      return from;
    }
    if (!this.term)
      throw new DbError('COMPUTE_NOT_READY', 'PostgreSQL is not running yet', { reaction: 'retry' });
    await this.term.reload();
    return this.term.parts.writer.commitLsn;
  }

  /** Throws USAGE_ROLE. */
  promote(): void {
    if (this.role !== 'replica')
      throw new DbError('USAGE_ROLE', `compute "${this.context.config.name}" is the primary already`);
    this.promotion.abort('asked to');
  }

  /** Throws USAGE_ROLE, COMPUTE_NOT_READY, USAGE_SUCCESSOR. */
  async handOver(successor: string): Promise<void> {
    const { name } = this.context.config;
    if (this.role !== 'primary') throw new DbError('USAGE_ROLE', `compute "${name}" is not the primary`);
    const assertReady = (): void => {
      if (!this.term || this.state !== 'running')
        throw new DbError('COMPUTE_NOT_READY', `compute "${name}" is not running`, { reaction: 'usage' });
    };
    assertReady();
    if (!(await this.others.follows(successor)))
      throw new DbError('USAGE_SUCCESSOR', `compute "${successor}" is not a replica that runs`);
    assertReady();
    this.context.log.info({ successor }, 'handing over');
    this.successor = successor;
    this.state = 'handing-over';
    this.endRun('fast');
  }

  status(): ComputeStatus {
    const { asleepSince } = this;
    // The problem of a sleeping compute is a reason why it cannot wake.
    return {
      ...statusReport(this.context, this.present),
      asleepSince,
      ...(asleepSince && { problem: null }),
    };
  }

  private get present(): Present {
    const { role, state, term, replica, problem } = this;
    return { role, state, term, replica, problem };
  }

  /** Hands over to a replica with room, if this is a running primary and there is such a replica. */
  private leaveFullDisk(): void {
    const { config, log } = this.context;
    if (this.role !== 'primary' || this.state !== 'running') return;
    const successor = bestSuccessor(this.beacon.computes(), config.failover)?.name;
    if (successor === undefined) return;
    log.warn({ successor }, 'the disk is full: a replica with room takes over');
    this.handOver(successor).catch((err: unknown) =>
      log.warn({ err: errorMessage(err) }, 'could not hand over'),
    );
  }

  private endRun(mode: StopMode): void {
    this.sleeper.ended();
    (this.term ?? this.replica)
      ?.stop(mode)
      .catch((err: unknown) => this.context.log.error({ err: errorMessage(err) }, 'stop failed'));
  }

  /** Runs a writer's terms, one after another. Returns the next role, null after a stop. */
  private async asPrimary(first: boolean): Promise<ComputeRole | null> {
    const { config, log } = this.context;
    for (;;) {
      if (this.stopMode !== null) return null;
      if (await this.yields(first)) return 'replica';
      if (this.state !== 'promoting') this.state = 'starting';
      let term: PrimaryRun;
      try {
        term = await this.startPrimaryRun(first);
      } catch (err) {
        // Another compute was promoted at the same time, and won.
        if (isDbError(err) && err.reaction === 'fence' && (await this.others.fencedByMember()))
          return 'replica';
        throw err;
      }
      first = false;
      this.term = term;
      this.lastEpoch = this.claimedAbove = term.parts.writer.epoch;
      try {
        writePrimaryNote(config.socketDir, { name: config.name, epoch: this.lastEpoch });
      } catch (err) {
        log.warn({ err: errorMessage(err) }, 'could not write the name of the primary for the commands');
      }
      this.started(term.parts);
      const duties = new PrimaryDuties(this.beacon, term, log);
      const isolation = new IsolationWatch(this.context, this.beacon, (why) => void term.abandon(why));
      const reason = await term.ended;
      this.sleeper.ended();
      isolation.close();
      duties.close();
      if (this.asleepSince !== null) await term.parts.source.enough();
      this.term = null;
      if (reason === null) {
        if (this.successor === '' || this.stopMode !== null) return null;
        if (await this.succession()) return 'replica';
        continue;
      }
      this.successor = '';
      this.problem = reason.message;
      if (reason.reaction === 'fence') {
        this.state = 'fenced';
        // A restore fences a primary that it could not reach.
        await this.main?.look();
        if (this.next !== null) return null;
        if (await this.others.fencedByMember()) return 'replica';
        throw reason;
      }
      log.warn({ code: reason.code, err: reason.message }, 'the term ended; starting again from storage');
      if (reason.code !== ALONE) this.crashes.add(reason);
      else if (await this.replaced()) return 'replica';
    }
  }

  /** Runs a replica's lives, one after another. Returns the next role, null after a stop. */
  private async asReplica(first: boolean, members: ConfigurationWatch): Promise<ComputeRole | null> {
    const { config, log } = this.context;
    this.promotion = new AbortController();
    const promoted = this.promotion.signal;
    let deadline = performance.now() + config.electTimeoutMs;
    const watch = new FailoverWatch(
      this.beacon,
      {
        name: config.name,
        quorum: () => knownQuorum(this.context),
        updateMembers: (done) => void members.look().then(done),
        times: config.failover,
        log,
      },
      (why) => this.promotion.abort(why),
    );
    try {
      if (first) await this.others.answered(this.stopping.signal);
      for (;;) {
        if (this.stopMode !== null) return null;
        this.state = 'starting';
        let reason: DbError | null;
        try {
          const either = AbortSignal.any([this.stopping.signal, promoted]);
          this.context.install = await currentInstall(config, this.context.install);
          this.replica = await ReplicaRun.start(this.context, (after) => this.askCheckpoint(after), either);
          this.started(this.replica.parts);
          reason = await this.untilEnded(this.replica, promoted);
        } catch (err) {
          if (promoted.aborted && this.stopMode === null) return this.promoting(promoted);
          // Hosts start in any order, so the time runs only while there is a primary.
          if (config.advertise !== '' && !this.others.primaryRuns)
            deadline = performance.now() + config.electTimeoutMs;
          if (!isDbError(err) || err.reaction !== 'retry' || (first && performance.now() > deadline))
            throw err;
          reason = err;
          await untilStopped(sleep(RETRY_MS / 4), this.stopping.signal);
        }
        this.sleeper.ended();
        this.replica = null;
        if (promoted.aborted && this.stopMode === null) return this.promoting(promoted);
        if (reason === null) return null;
        if (reason.code.startsWith('COMPUTE_PG_')) this.crashes.add(reason);
        this.problem = reason.message;
        log.warn(
          { code: reason.code, err: reason.message },
          'the replica ended; starting again from storage',
        );
      }
    } finally {
      watch.close();
      this.replica = null;
      this.askCheckpoint(INVALID_LSN);
    }
  }

  private promoting(signal: AbortSignal): ComputeRole {
    this.context.log.warn({ why: String(signal.reason) }, 'promoted');
    this.state = 'promoting';
    this.claimedAbove = this.others.newestEpoch;
    this.beacon.beat();
    return 'primary';
  }

  /**
   * Waits for the replica's end, which a promotion brings about at once, sessions included:
   * they are those of a standby, and what it has replayed, and more, is in storage.
   */
  private async untilEnded(replica: ReplicaRun, promoted: AbortSignal): Promise<DbError | null> {
    const onPromoted = (): void => {
      this.state = 'promoting';
      this.beacon.beat();
      this.endRun('immediate');
    };
    if (promoted.aborted) onPromoted();
    else promoted.addEventListener('abort', onPromoted, { once: true });
    try {
      return await replica.ended;
    } finally {
      promoted.removeEventListener('abort', onPromoted);
    }
  }

  private started({ postgres, dirs }: Pick<RunParts, 'postgres' | 'dirs'>): void {
    this.state = this.stopMode === null ? 'running' : 'stopping';
    this.resigned = 'no';
    this.successor = '';
    this.problem = null;
    this.beacon.beat();
    if (this.stopMode !== null) this.endRun(this.stopMode);
    else void this.sleeper.started(postgres.pid, dirs).then(this.onReady);
    this.onReady = () => undefined;
  }

  /** Whether another primary lives or sleeps, whose replica this compute then is. */
  private async yields(first: boolean): Promise<boolean> {
    if (this.state === 'promoting' || (!this.context.config.yields && !this.others.known)) return false;
    if (first) await this.others.answered(this.stopping.signal);
    return (await this.sleeper.otherPrimarySleeps()) || this.others.hasPrimary();
  }

  /** Waits until storage is reached again, and returns whether another compute has become the primary. */
  private async replaced(): Promise<boolean> {
    this.state = 'starting';
    await this.others.reachable(this.stopping.signal);
    return this.others.overtaken(this.lastEpoch);
  }

  /** The term ended for a successor. False: none came, so this compute is the primary again. */
  private async succession(): Promise<boolean> {
    await this.resign('handover');
    if (await this.others.succeeded(this.successor, this.lastEpoch, this.stopping.signal)) return true;
    this.resigned = 'no';
    this.successor = '';
    return false;
  }

  private async resign(how: Resignation): Promise<void> {
    if (this.role !== 'primary') return;
    this.resigned = how;
    await this.beacon.broadcast();
  }

  private askCheckpoint(after: Lsn): void {
    if (this.checkpointAfter === after) return;
    this.checkpointAfter = after;
    this.beacon.beat();
  }

  /**
   * Starts a term. It is tried again for as long as only storage is missing, since clients wait for it, and no
   * other compute has come first (EPOCH_FENCED). A PostgreSQL that does not start is counted as a crash; in the
   * first term there is nothing yet to go on with. Throws the errors that a retry would not mend.
   */
  private async startPrimaryRun(first: boolean): Promise<PrimaryRun> {
    for (;;) {
      try {
        this.context.install = await currentInstall(this.context.config, this.context.install);
        return await PrimaryRun.start(this.context, this.stopping.signal);
      } catch (err) {
        const isStorage = isDbError(err) && /^(QUORUM|NODE)_/.test(err.code);
        if (!isDbError(err) || err.reaction !== 'retry' || (first && !isStorage)) throw err;
        if (await this.others.overtaken(this.claimedAbove))
          throw new DbError('EPOCH_FENCED', 'another compute is the primary', {
            reaction: 'fence',
            cause: err,
          });
        this.problem = err.message;
        this.door.refuse(err.message);
        if (!isStorage && err.code !== 'INGEST_STOPPED') this.crashes.add(err);
        this.context.log.warn({ code: err.code, err: err.message }, 'the term did not start; trying again');
        await untilStopped(sleep(RETRY_MS), this.stopping.signal);
      }
    }
  }
}
