/**
 * Decides when to sleep. A primary sleeps when it and its replicas have been idle for long enough, or when it
 * is told to. Replicas follow it, and any compute that wakes up wakes the others. Nothing here runs unless an
 * idle time is set or sleep is requested.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { primaryOf } from '../../engine/computes/policy.js';
import type { ComputeRole, KnownCompute } from '../../engine/computes/types.js';
import { DbError, errorMessage } from '../../base/errors.js';
import { untilStopped } from '../../base/time/waiting.js';
import { ASLEEP, ping } from '../../pgwire/ping.js';
import type { Activity, ComputeStatus } from '../control/status.js';
import type { RunDirs } from '../dirs.js';
import type { Beacon } from '../failover/beacon.js';
import { isBuilt, usablePagein } from '../pagein/build.js';
import { VolumeSessions } from '../postgres/sessions.js';
import { notWhileFollowing } from '../replication/source.js';
import type { RunContext } from '../run/context.js';
import { ActivityProbe, REQUESTED_ARRIVAL_MS } from './activity.js';
import { DatabaseProbe } from './databases.js';
import type { Activator, WakeState } from './activator.js';
import { addressOf, wakeByConnecting, wakeOthers } from './wake.js';
import { copyUnderWay, replicasActivity } from './volume-use.js';

/** Checks per idle period, and the limits of their interval. */
const CHECKS = 4;
const PAUSE_MS_MIN = 100;
const PAUSE_MS_MAX = 30_000;
/**
 * When sleep is requested, running statements get this long to finish while the activator holds new clients.
 */
const SETTLE_MS = 500;
const SETTLE_PAUSE_MS = 25;
const CHECK_TIMEOUT_MS = 10_000;
const PING_MS = 3000;

export interface SleepingDaemon {
  role(): ComputeRole;
  /** A follower never sleeps: its source would have to keep the WAL meanwhile. */
  isFollower(): boolean;
  status(): ComputeStatus;
  /** Begins the stop. */
  goToSleep(): void;
}

/** A running PostgreSQL. */
interface Server {
  readonly pid: number;
  readonly sessions: VolumeSessions;
  readonly probe: ActivityProbe;
  readonly databases: DatabaseProbe;
  readonly ended: AbortController;
}

/** A period without activity. */
interface Quiet {
  /** The Activity.mark that every check in this period has found. */
  readonly mark: string;
  readonly sinceMs: number;
  /** The end of the wait for autovacuum, in milliseconds since 1970; set when the idle time is over. */
  lastVacuumMs?: number;
  /** The last reason to stay awake beyond the idle time that was logged. */
  reason?: string;
}

/** A primary whose start has failed is asleep too, but has not resigned, so that a replica takes over. */
function hasGoneToSleep(primary: KnownCompute | null): boolean {
  return primary?.state === 'asleep' && primary.resigned === 'stopped';
}

export class Sleeper {
  private afterMs: number | null;
  private server: Server | null = null;
  private timer: NodeJS.Timeout | undefined;
  private quiet: Quiet = { mark: '', sinceMs: 0 };
  /** Attempts are serialized, because each has the activator hold and release clients. */
  private attempts: Promise<unknown> = Promise.resolve();
  /** For a replica: whether it has heard of a primary, and the last epoch whose sleep it has reacted to. */
  private knowsPrimary = false;
  private sleptEpoch = 0;

  constructor(
    private readonly context: RunContext,
    private readonly activator: Activator,
    private readonly beacon: Beacon,
    private readonly daemon: SleepingDaemon,
  ) {
    this.afterMs = context.config.suspendAfterMs;
    beacon.on('update', () => this.sleepWithPrimary());
  }

  /** A PostgreSQL is ready for clients. Never rejects. */
  async started(pid: number, dirs: RunDirs): Promise<void> {
    const { config, log } = this.context;
    const sessions = new VolumeSessions({ ...config, log });
    const server = {
      pid,
      sessions,
      probe: new ActivityProbe(sessions, pid, dirs.maps),
      databases: new DatabaseProbe(sessions, dirs.data, this.context.config),
      ended: new AbortController(),
    };
    this.server = server;
    this.setAfter(this.afterMs);
    try {
      // With an activator from the start, clients also wait for the restart of a daemon that was killed.
      if (this.afterMs !== null) await this.ensureActivator();
      if (!this.activator.exists) return;
      this.updateActivator();
      await untilStopped(this.activator.open(pid), server.ended.signal);
      if (this.activator.hasWoken && this.daemon.role() === 'primary')
        wakeOthers(config, log).catch((err: unknown) =>
          this.warn(server, err, 'could not wake the replicas'),
        );
    } catch (err) {
      this.warn(server, err, 'could not have the activator admit clients');
    }
  }

  /** PostgreSQL is about to stop, or has exited. Safe to repeat. */
  ended(): void {
    clearTimeout(this.timer);
    this.server?.ended.abort();
    void this.server?.sessions.close();
    this.server = null;
  }

  /** Tells the activator how to start the next daemon. */
  updateActivator(): void {
    if (!this.activator.exists) return;
    this.activator.remember(this.wakeState);
    this.activator.needs(this.context.config);
    this.activator.describe(this.daemon.status());
  }

  /** Sets the idle time, which begins now; null: never. */
  setAfter(ms: number | null): void {
    this.afterMs = ms;
    this.quiet = { mark: '', sinceMs: performance.now() };
    if (this.server) this.schedule(this.server);
  }

  get suspendAfterMs(): number | null {
    return this.afterMs;
  }

  /** Throws COMPUTE_NOT_READY, PostgreSQL's error. */
  async activity(): Promise<Activity> {
    return this.activityOf(this.running());
  }

  /** Begins to sleep now. Throws USAGE_ROLE, COMPUTE_NOT_READY, COMPUTE_BUSY, COMPUTE_DOOR. */
  async suspend(): Promise<void> {
    const { name } = this.context.config;
    if (this.daemon.role() !== 'primary')
      throw new DbError('USAGE_ROLE', `compute "${name}" is a replica, which sleeps with its primary`, {
        hint: 'Suspend the primary instead: aurora compute suspend primary',
      });
    if (this.daemon.isFollower()) throw notWhileFollowing('sleep');
    if (this.daemon.status().state === 'asleep') return;
    const server = this.running();
    const holder = await this.attempt(
      server,
      SETTLE_MS,
      async () =>
        (await this.activityOfAll(server, REQUESTED_ARRIVAL_MS)).holder ?? server.databases.wouldBeLost(),
    );
    if (holder !== null)
      throw new DbError('COMPUTE_BUSY', `compute "${name}" is in use: ${holder}`, {
        hint: `Try again when that has ended, or end it with the compute: aurora compute stop ${name}`,
      });
  }

  /**
   * Whether the primary is another compute, which is asleep. A starting compute then becomes its replica, and
   * wakes it.
   */
  async otherPrimarySleeps(): Promise<boolean> {
    const { name, superuser: user } = this.context.config;
    const primary = primaryOf(this.beacon.computes());
    if (!primary || primary.name === name || !hasGoneToSleep(primary)) return false;
    // Its last heartbeat remains if it is stopped while asleep, or its host is lost.
    return (await ping({ ...addressOf(primary), user, database: 'postgres' }, PING_MS)) === ASLEEP;
  }

  private get wakeState(): WakeState {
    const { config, links } = this.context;
    return { role: this.daemon.role(), volumeId: config.volumeId, configuration: links.configuration };
  }

  private async ensureActivator(): Promise<void> {
    if (this.activator.exists) return;
    const { config, install, pageinLibrary } = this.context;
    // The cache directory may have been cleaned since the start.
    const library = isBuilt(pageinLibrary) ? pageinLibrary : await usablePagein(install);
    return this.activator.ensure(config, library, this.wakeState);
  }

  private running(): Server {
    if (this.server) return this.server;
    throw new DbError('COMPUTE_NOT_READY', 'PostgreSQL is not running yet', { reaction: 'retry' });
  }

  private schedule(server: Server): void {
    clearTimeout(this.timer);
    if (this.afterMs === null || server !== this.server || this.daemon.role() !== 'primary') return;
    if (this.daemon.isFollower()) return;
    const pauseMs = Math.min(Math.max(this.afterMs / CHECKS, PAUSE_MS_MIN), PAUSE_MS_MAX);
    this.timer = setTimeout(() => {
      void this.sleepIfIdle(server)
        .catch((err: unknown) => this.warn(server, err, 'could not go to sleep'))
        .then(() => this.schedule(server));
    }, pauseMs);
  }

  private async sleepIfIdle(server: Server): Promise<void> {
    const { holder, mark } = await this.activityOfAll(server);
    if (mark !== this.quiet.mark) this.quiet = { mark, sinceMs: performance.now() };
    const { quiet } = this;
    if (performance.now() - quiet.sinceMs < (this.afterMs ?? Infinity)) return;
    const { databases } = server;
    quiet.lastVacuumMs ??= Date.now() + (await databases.vacuumPatienceMs());
    const reason =
      holder ??
      (await databases.wouldBeLost()) ??
      (Date.now() < quiet.lastVacuumMs ? await databases.vacuumDue() : null);
    if (reason !== null) {
      if (reason !== quiet.reason) this.context.log.info({ why: reason }, 'idle, but staying awake');
      quiet.reason = reason;
      return;
    }
    await this.attempt(server, 0, async () => {
      const again = await this.activityOfAll(server);
      return again.holder ?? (again.mark === quiet.mark ? null : 'it was used just now');
    });
  }

  /** A replica sleeps when its primary does. If it cannot, or has just woken, it wakes the primary. */
  private sleepWithPrimary(): void {
    const primary = this.primary();
    if (!primary) return;
    const wasKnown = this.knowsPrimary;
    this.knowsPrimary = true;
    if (!hasGoneToSleep(primary) || primary.epoch === this.sleptEpoch) return;
    this.sleptEpoch = primary.epoch;
    const { server } = this;
    const { log } = this.context;
    const holderOf = async (running: Server): Promise<string | null> =>
      (await this.activityOf(running)).holder ??
      (hasGoneToSleep(this.primary()) ? null : 'the primary has woken');
    const joinSleep = async (): Promise<void> => {
      const holder =
        wasKnown && server
          ? await this.attempt(server, SETTLE_MS, () => holderOf(server)).catch(errorMessage)
          : 'it is starting';
      if (holder === null || ['stopping', 'asleep'].includes(this.daemon.status().state)) return;
      log.info({ why: holder }, 'waking the primary');
      // The primary must not mistake this compute for another primary that is starting.
      await this.beacon.broadcast();
      await wakeByConnecting(primary);
    };
    joinSleep().catch((err: unknown) => log.warn(errorMessage(err)));
  }

  /** Null unless this is a replica. */
  private primary(): KnownCompute | null {
    if (this.daemon.role() !== 'replica') return null;
    const primary = primaryOf(this.beacon.computes());
    return primary?.name === this.context.config.name ? null : primary;
  }

  /**
   * Has the activator hold new clients, and sleeps if `holderOf` finds no reason against it within
   * `patienceMs`; otherwise returns that reason. A client is either accepted before that, and seen by the
   * check, or waits in the activator, so none reaches a PostgreSQL that is shutting down.
   */
  private attempt(
    server: Server,
    patienceMs: number,
    holderOf: () => Promise<string | null>,
  ): Promise<string | null> {
    const { signal } = server.ended;
    const run = async (): Promise<string | null> => {
      try {
        await this.ensureActivator();
        signal.throwIfAborted();
        this.updateActivator();
        await untilStopped(this.activator.shut(server.pid), signal);
        const deadline = performance.now() + patienceMs;
        let holder = await holderOf();
        for (; holder !== null && performance.now() < deadline; holder = await holderOf())
          await sleep(SETTLE_PAUSE_MS);
        holder ??= await copyUnderWay(this.context);
        const { state } = this.daemon.status();
        // Without a write quorum the stop would not end.
        if (holder !== null || state !== 'running') return holder ?? `it is ${state}`;
        signal.throwIfAborted();
        this.updateActivator();
        this.daemon.goToSleep();
        return null;
      } catch (err) {
        if (!signal.aborted) throw err;
        return this.daemon.status().state === 'asleep' ? null : 'its PostgreSQL has ended';
      } finally {
        if (!signal.aborted && this.activator.exists)
          await untilStopped(this.activator.open(server.pid), signal);
      }
    };
    return (this.attempts = this.attempts.then(run, run));
  }

  private activityOf({ probe }: Server, arrivalMs?: number): Promise<Activity> {
    return untilStopped(
      probe.poll(this.quiet.lastVacuumMs, arrivalMs),
      AbortSignal.timeout(CHECK_TIMEOUT_MS),
    );
  }

  private async activityOfAll(server: Server, arrivalMs?: number): Promise<Activity> {
    const [own, replicas] = await Promise.all([
      this.activityOf(server, arrivalMs),
      replicasActivity(this.context, this.beacon.computes()),
    ]);
    const all = [own, ...replicas];
    const marks = all.map(({ mark }) => mark).sort();
    return { holder: all.find(({ holder }) => holder !== null)?.holder ?? null, mark: marks.join(', ') };
  }

  private warn(server: Server, err: unknown, what: string): void {
    if (!server.ended.signal.aborted) this.context.log.warn({ err: errorMessage(err) }, what);
  }
}
