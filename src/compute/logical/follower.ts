/**
 * Follows a database by logical replication, beside a running primary. After any failure it begins again from what the
 * volume has recorded, as it does after a crash. It never gives up.
 */
import { once } from 'node:events';
import { pause } from '../../base/timers.js';
import { guardWarnings, leftOutOf, type LogicalState } from '../../engine/copies/logical-state.js';
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import { within } from '../../base/time/waiting.js';
import type { RunDirs } from '../dirs.js';
import type { FollowStatus } from '../follow/status.js';
import { readLogicalSource, type LogicalSource } from '../replication/logical-source.js';
import { sourceName } from '../replication/source.js';
import type { RunContext } from '../run/context.js';
import { Connections } from './sessions/connections.js';
import { Link } from './link.js';
import type { SlotHistory } from './parts.js';
import { compareUnverified, forcedNotice, prepareToPromote } from './promotion.js';
import { UNGUARDED } from './source/publication.js';
import { release } from './release.js';
import { Retries } from './retries.js';
import { isFrom } from './sessions/session.js';
import { StateKeeper } from './state-keeper.js';
import { isWorkerLost, WorkerSocket } from './subscription.js';
import { retryMissing, verify, type Verified } from './verify.js';

const POLL_MS = 500;
/** Looks at the catalogs, and copies that fail, take at most one part in so many of the source's time. */
const SHARE = 20;
const POLL_MS_MAX = 30_000;
const RETRY_MS_MIN = 250;
const RETRY_MS_MAX = 5000;
const FAILED_MS_MAX = 3_600_000;
const STALLED_MS = 30_000;

export interface LogicalPromotion {
  /** The position in the source's WAL up to which main has its transactions. */
  readonly lsn: string;
  readonly notice: readonly string[];
}

/** An order that needs the link to itself. */
interface Job {
  readonly patienceMs: number;
  run(link: Link): Promise<void>;
  fail(err: unknown): void;
}

export class LogicalFollower {
  /** It has been promoted. */
  isOver = false;
  private from: LogicalSource | null = null;
  private link: Link | null = null;
  private isStreaming = false;
  private failure: DbError | null = null;
  private activity = { text: '', isWaiting: false, sinceMs: 0 };
  private position: Lsn;
  /** The transaction at which the last worker has failed, if it was the first that it got. */
  private failedAt: Lsn | null = null;
  private readonly history: SlotHistory = { position: null, lastCommit: null };
  private job: Job | null = null;
  private nudge = new AbortController();
  private running = { stop: new AbortController(), ended: Promise.resolve() };
  private isClosed = false;

  private constructor(
    private readonly context: RunContext,
    private readonly dirs: RunDirs,
    private readonly keeper: StateKeeper,
    private readonly workers: WorkerSocket,
  ) {
    this.position = keeper.state.since;
  }

  /** Null if the volume is a copy of one that follows, or was promoted: it is then made an ordinary one. */
  static async start(
    context: RunContext,
    dirs: RunDirs,
    state: LogicalState,
  ): Promise<LogicalFollower | null> {
    const keeper = new StateKeeper(context, state);
    if (state.volumeId !== context.config.volumeId) {
      await release(context, dirs, keeper).finally(() => keeper.close());
      return null;
    }
    // Without the state in the volume, a branch would take the empty database for a copy.
    await (state.origin === null ? keeper.store({}) : keeper.keepHistory());
    const follower = new LogicalFollower(
      context,
      dirs,
      keeper,
      await WorkerSocket.listen(dirs.data, context.install),
    );
    await follower.restart();
    return follower;
  }

  get status(): FollowStatus {
    const { from, link, keeper } = this;
    const { database, exclusions, refreshed, refreshedAtMs, guards = [] } = keeper.state;
    const position = link?.stream.relay?.position ?? this.position;
    const iso = (ms: number | null): string | null => (ms === null ? null : new Date(ms).toISOString());
    const { state, problem } = this.condition();
    return {
      state,
      source: from?.connection ? sourceName({ connection: from.connection }) : null,
      slot: from?.connection ? from.slot : null,
      receivedLsn: formatLsn(position),
      sourceLsn: link?.sourceLsn ? formatLsn(link.sourceLsn) : null,
      replayedLsn: null,
      lagBytes: position === 0 ? 0 : Math.max(0, (link?.sourceLsn ?? 0) - position),
      lagMs: Math.max(0, Date.now() - (keeper.consistentAtMs ?? Date.now())),
      warning: link?.isGuarded === false ? UNGUARDED : null,
      code: problem?.code ?? null,
      problem: problem?.message ?? null,
      hint: problem?.hint ?? null,
      logical: {
        database,
        exclusions,
        isConsistent: this.isConsistent,
        consistentAt: iso(keeper.consistentAtMs),
        refreshed,
        refreshedAt: iso(refreshedAtMs),
        leftOut: [...leftOutOf(keeper.state), ...guards.map(({ line }) => line)],
        notFollowed: keeper.troubles,
        waitingFor: link?.locks.waitingFor ?? null,
        unverifiedTables: keeper.tables.filter(({ rows }) => rows !== 'verified').length,
      },
    };
  }

  /** Begins again, with the source that this host has now. Returns when nothing of the former attempt is left. */
  async restart(): Promise<void> {
    const former = this.halt();
    const stop = new AbortController();
    const begun = former.then(async () => {
      this.failure = null;
      this.from = await readLogicalSource(this.context.config.followDir);
    });
    const run = (): Promise<void> => this.run(stop.signal);
    this.running = { stop, ended: begun.then(run, () => undefined) }; // the caller gets that error
    await begun;
  }

  /** `patienceMs`: see Link. Throws FOLLOW_INCOMPLETE, COMPUTE_NOT_READY, COMPUTE_BUSY, and whatever interrupts following meanwhile. */
  verify(patienceMs: number): Promise<Verified> {
    return this.order(patienceMs, (link) => retryMissing(link).then(() => verify(link)));
  }

  /** Refreshes everything, and returns an LSN at which main has one moment of the source. Throws as verify(). */
  align(patienceMs: number): Promise<{ lsn: Lsn }> {
    const { keeper, link } = this;
    if (link?.locks.waitingFor)
      throw new DbError('COMPUTE_BUSY', `main is waiting for the transaction of ${link.locks.waitingFor}`);
    return this.order(patienceMs, (current) =>
      current.synchronize(async () => {
        const { failure } = current.refresher;
        if (failure !== null) throw new DbError('FOLLOW_INCOMPLETE', `a refresh has failed at ${failure}`);
        return {
          lsn: keeper.state.refreshed.length > 0 ? keeper.state.aligned!.lsn : await keeper.store({}),
        };
      }),
    );
  }

  /** The part of a promotion during which applications may still write. Throws FOLLOW_INCOMPLETE, and as verify(). */
  async compareUnverified(patienceMs: number, allowsMissing: boolean): Promise<{ notice: string[] }> {
    if (this.keeper.state.volumeId === null) return { notice: [] };
    return { notice: await this.order(patienceMs, (link) => compareUnverified(link, allowsMissing)) };
  }

  /** It does not take place later than `withinMs` from now. Throws FOLLOW_INCOMPLETE, and as verify(). */
  async promote(force: boolean, withinMs: number, allowsMissing: boolean): Promise<LogicalPromotion> {
    const { keeper } = this;
    const deadline = performance.now() + withinMs;
    const commit = async (): Promise<void> => {
      if (keeper.state.changing)
        throw new DbError('FOLLOW_INCOMPLETE', 'main is not a consistent copy: tables are being copied', {
          reaction: 'usage',
          hint: 'Wait for that. If the source is lost, a new branch has the last consistent state.',
        });
      if (performance.now() > deadline)
        throw new DbError('CLUSTER_TIMEOUT', 'the promotion has taken too long');
      // From here on nothing is applied, and if this fails, the next start finds out whether it has taken place.
      this.isClosed = true;
      await keeper.store({ volumeId: null, isAligned: !force });
    };
    let notice: string[] = [];
    if (keeper.state.volumeId !== null && !force)
      notice = await this.order(withinMs, async (link) => {
        const lines = await prepareToPromote(link, allowsMissing);
        await commit();
        return lines;
      });
    await this.halt();
    if (keeper.state.volumeId !== null)
      await commit().catch(async (err: unknown) => {
        await this.restart();
        throw err;
      });
    if (force) notice = forcedNotice(keeper.state);
    notice.push(...guardWarnings(keeper.state));
    await release(this.context, this.dirs, keeper);
    this.isOver = true;
    await this.close();
    return { lsn: formatLsn(this.position), notice };
  }

  /** Safe to repeat. */
  async close(): Promise<void> {
    this.isClosed = true;
    await Promise.all([this.halt(), this.keeper.close(), this.workers.close()]);
  }

  private get isConsistent(): boolean {
    const { changing, tables } = this.keeper.state;
    return changing === null && tables !== undefined;
  }

  private halt(): Promise<void> {
    this.running.stop.abort();
    return this.running.ended;
  }

  private condition(): { state: FollowStatus['state']; problem: DbError | null } {
    const { from, failure, activity } = this;
    if (!from?.connection || from.isStopped) {
      const hint = 'Give it one: aurora follow start --logical URL';
      return {
        state: 'stopped',
        problem: new DbError('FOLLOW_NO_SOURCE', 'this host has no source', { hint }),
      };
    }
    if (failure) return { state: stateAfter(failure), problem: failure };
    const blocker = this.link?.locks.waitingFor;
    const doing = (): DbError =>
      new DbError(
        'FOLLOW_STALLED',
        `${activity.text || 'connecting'}${blocker ? `, and waiting for the transaction of ${blocker}` : ''}`,
      );
    if (!this.isConsistent) return { state: 'copying', problem: doing() };
    if (!this.isStreaming) return { state: 'connecting', problem: doing() };
    const isStalled = activity.isWaiting && Date.now() - activity.sinceMs > STALLED_MS;
    return isStalled ? { state: 'stalled', problem: doing() } : { state: 'streaming', problem: null };
  }

  private order<T>(patienceMs: number, work: (link: Link) => Promise<T>): Promise<T> {
    if (this.job) throw new DbError('COMPUTE_BUSY', 'another command is comparing main with the source');
    if (!this.isStreaming) throw new DbError('COMPUTE_NOT_READY', 'main is not following at this moment');
    return new Promise((resolve, fail) => {
      const run = (link: Link): Promise<void> =>
        work(link).then(resolve, (err: unknown) => {
          if (!isDbError(err, 'FOLLOW_INCOMPLETE')) throw err;
          fail(err);
        });
      this.job = { patienceMs, run, fail };
      this.nudge.abort();
    });
  }

  private async run(stop: AbortSignal): Promise<void> {
    const { context, from, keeper } = this;
    if (!from?.connection || from.isStopped) return;
    const servers = {
      source: { connection: from.connection, name: from.slot },
      main: { ...context.config, database: keeper.state.database },
    };
    const retries = new Retries();
    for (let pauseMs = RETRY_MS_MIN; !stop.aborted && !this.isClosed;) {
      const connections = new Connections(servers);
      const end = (): void => {
        this.position = this.link?.stream.relay?.position ?? this.position;
        connections.close();
        this.link?.stream.close();
      };
      const begun = performance.now();
      stop.addEventListener('abort', end);
      const err = await this.follow(from, connections, retries).catch((caught: unknown) =>
        connections.signal.aborted ? (connections.signal.reason as unknown) : caught,
      );
      stop.removeEventListener('abort', end);
      const first = this.link?.stream.relay?.first ?? null;
      const hasStreamed = this.isStreaming;
      end();
      [this.link, this.isStreaming] = [null, false];
      this.job?.fail(new DbError('COMPUTE_NOT_READY', `following was interrupted: ${errorMessage(err)}`));
      this.job = null;
      if (stop.aborted || this.isClosed) return;
      const failure = isDbError(err)
        ? err
        : new DbError('FOLLOW_COPY_FAILED', errorMessage(err), { cause: err });
      if (failure.message !== this.failure?.message)
        context.log.warn({ code: failure.code, err: failure.message }, 'following is interrupted');
      const isRemedied = await this.remedy(failure, first).catch((other: unknown) => {
        context.log.warn({ err: errorMessage(other) }, 'could not record which tables must be copied again');
        return false;
      });
      // A new copy needs no person.
      this.failure = isRemedied && stateAfter(failure) === 'failed' ? null : failure;
      pauseMs = hasStreamed || isRemedied ? RETRY_MS_MIN : Math.min(2 * pauseMs, RETRY_MS_MAX);
      const isCostly = stateAfter(failure) === 'failed' && !hasStreamed && !isRemedied;
      const restMs = isCostly ? Math.min(SHARE * (performance.now() - begun), FAILED_MS_MAX) : 0;
      await pause(Math.max(pauseMs, restMs), stop);
    }
  }

  /** Ends only with an error, or with a promotion. */
  private async follow(from: LogicalSource, connections: Connections, retries: Retries): Promise<void> {
    const { context, keeper, workers, history } = this;
    const onActivity = (text: string, isWaiting = false): void => {
      // Waits count as one until something arrives.
      const goesOn = isWaiting && this.activity.isWaiting;
      this.activity = { text, isWaiting, sinceMs: goesOn ? this.activity.sinceMs : Date.now() };
      if (!isWaiting) this.failure = null;
    };
    const onProgress = (): void => onActivity(this.activity.text);
    const link = await Link.open({
      context,
      from,
      connections,
      keeper,
      workers,
      history,
      retries,
      onActivity,
      onProgress,
    });
    this.link = link;
    await link.synchronize();
    this.isStreaming = true;
    while (!this.isClosed) {
      this.nudge = new AbortController();
      const pauseMs = Math.min(Math.max(POLL_MS, SHARE * link.pollMs), POLL_MS_MAX);
      if (!this.job) await within(pauseMs, [connections.signal, this.nudge.signal], untilAborted);
      connections.signal.throwIfAborted();
      if (this.job) {
        link.patienceMs = this.job.patienceMs;
        await this.job.run(link);
        link.patienceMs = Infinity;
        this.job = null;
      } else await link.step();
      if (keeper.state.changing) await link.synchronize();
    }
  }

  /** Returns whether the next attempt will copy something that this one has kept. */
  private async remedy(failure: DbError, first: { lsn: Lsn; tables: Set<number> } | null): Promise<boolean> {
    const { keeper, context } = this;
    if (failure.details?.['needsNewCopy'] === true && keeper.state.objects.length > 0) {
      context.log.warn('the schema cannot be changed piece by piece, so all tables are copied again');
      await keeper.beginChange({ objects: [], tables: [] });
      return true;
    }
    const table = failure.details?.['table'];
    if (typeof table === 'number') {
      await keeper.forget([table]);
      return true;
    }
    if (!isWorkerLost(failure) || first === null) return false;
    // Two workers have begun with the same transaction, so the first could not apply it.
    const isRepeated = first.lsn === this.failedAt;
    this.failedAt = first.lsn;
    if (!isRepeated) return true;
    context.log.warn(
      { lsn: formatLsn(first.lsn) },
      'a transaction cannot be applied, so its tables are copied again',
    );
    await keeper.forget(first.tables);
    return true;
  }
}

async function untilAborted(signal: AbortSignal): Promise<void> {
  if (!signal.aborted) await once(signal, 'abort');
}

function stateAfter(failure: DbError): FollowStatus['state'] {
  if (failure.code === 'FOLLOW_STALLED') return 'stalled';
  if (failure.details?.['isLasting'] === true) return 'failed';
  return isFrom('the source', failure) || failure.code === 'NET_PG_LOST' ? 'connecting' : 'failed';
}
