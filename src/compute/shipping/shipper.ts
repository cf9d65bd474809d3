/** The shipper receives WAL from the primary's PostgreSQL, and reports back how far it is committed. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import type { HotStandbyFeedback } from '../../pgwire/replication.js';
import { ReplicationClient, type ReplicationOptions } from '../replication/client.js';
import type { BulkLoadLimit, StreamLimit, WalGate } from './back-pressure.js';
import { untilStopped } from '../../base/time/waiting.js';
import type { VolumeSessions } from '../postgres/sessions.js';
import { BACKLOG_BYTES_MAX, type VolumeWriter } from './volume-writer.js';
import { SHIPPER_NAME } from '../postgres/settings.js';

/** PostgreSQL drops a standby that is silent for wal_sender_timeout (60 s). */
const STATUS_MS = 10_000;
const REGULATE_MS = 10;
const REGULATE_BYTES = 64 * 1024;
const RETRY_MS = 100;
/** How long a running PostgreSQL may refuse the stream. */
const RECONNECT_TIMEOUT_MS = 10_000;
/** PostgreSQL may answer before it has checked whether there is more to send. */
const QUIET_ANSWERS = 2;
/** Asks PostgreSQL for the state of our stream, which never goes back to "catchup". */
const IS_STREAMING = `select from pg_catalog.pg_stat_replication r join pg_catalog.pg_replication_slots s on s.active_pid = r.pid
  where s.slot_name = '${SHIPPER_NAME}' and r.state = 'streaming'`;
const STREAMING_MS = 50;
/** A session may have to wait for the WAL gate, which in turn waits for us. */
const SESSION_MS = 2000;

export interface ShipperOptions extends Omit<ReplicationOptions, 'applicationName'> {
  timeline: number;
  log: Logger;
  /** Slows bulk loads while storage is behind. */
  bulkLoadLimit?: BulkLoadLimit;
  /** Slows the stream down, and with it all writers, when that was not enough. */
  streamLimit?: StreamLimit;
  /** Follows the received WAL. */
  gate?: WalGate;
  /** For asking the same PostgreSQL whether the stream has caught up. Closed with the shipper. */
  sessions?: Pick<VolumeSessions, 'run' | 'close'>;
}

/**
 * Carries PostgreSQL's WAL to the volume. It receives the WAL like a synchronous standby, appends it, and
 * reports as flushed whatever a write quorum holds. It asks only for WAL that the volume lacks, so it can
 * restart at any time.
 */
export class Shipper {
  walBytes = 0;
  private client: ReplicationClient | null = null;
  private readonly timer: NodeJS.Timeout;
  private closed = false;
  /** Creating the slot again takes a lock, whose holder may be waiting at the WAL gate for this stream. */
  private hasSlot = false;
  private paused = false;
  /** Too much WAL is waiting for the write quorum. */
  private clogged = false;
  private throttled: NodeJS.Timeout | null = null;
  private throttledSinceMs = 0;
  /**
   * PostgreSQL releases no commit on the report of a standby that has not caught up since it connected. Under
   * a throttled load that would never happen. So at first the stream is read at full speed, while the WAL
   * gate stays where it was.
   */
  private caughtUp = false;
  /** Consecutive keepalives with no WAL in between, which suggest that there is nothing left to send. */
  private quietAnswers = 0;
  private asked = false;
  /** The connection for which PostgreSQL is being asked whether it has caught up. */
  private confirming: ReplicationClient | null = null;
  private reported = 0;
  private regulatedAtMs = 0;
  private regulatedAtBytes = 0;
  private feedback: HotStandbyFeedback = { xmin: 0, catalogXmin: 0 };

  constructor(
    private readonly writer: VolumeWriter,
    private readonly options: ShipperOptions,
    /** Called when the stream cannot be restored although PostgreSQL is running. */
    private readonly onLost: (err: DbError) => void,
  ) {
    writer.on('commit', this.onCommit);
    options.gate?.durable(writer.commitLsn);
    this.timer = setInterval(() => this.report(true), STATUS_MS);
  }

  /** The pid of PostgreSQL's WAL sender. */
  get senderPid(): number | null {
    return this.client?.serverPid ?? null;
  }

  /** Connects and streams from the WAL's end. Throws NET_PG_*, COMPUTE_WRONG_SYSTEM. */
  async start(systemId: string): Promise<void> {
    const { timeline } = this.options;
    const client = await ReplicationClient.connect({
      ...this.options,
      applicationName: SHIPPER_NAME,
    }).catch((err: unknown) => Promise.reject(explained(err)));
    try {
      if (this.closed) throw new DbError('COMPUTE_STOPPED', 'the compute is stopping');
      const identity = await client.identifySystem();
      if (identity.systemId.toString() !== systemId || identity.timeline !== timeline) {
        throw new DbError(
          'COMPUTE_WRONG_SYSTEM',
          `PostgreSQL is system ${identity.systemId} timeline ${identity.timeline}, the volume is ${systemId} timeline ${timeline}`,
        );
      }
      if (!this.hasSlot) await client.ensureSlot(SHIPPER_NAME);
      this.hasSlot = true;
      this.client = client;
      this.paused = false; // a new connection flows until it is paused itself
      this.caughtUp = this.asked = false;
      this.quietAnswers = 0;
      await client.startStreaming(SHIPPER_NAME, this.writer.endLsn, timeline, {
        onWal: (begin, bytes, serverEnd) => this.onWal(begin, bytes, serverEnd),
        onRead: () => this.onRead(),
        onKeepalive: () => this.onKeepalive(),
        onEnd: (reason) => this.onEnd(reason, systemId),
      });
      this.requestKeepalive();
      if (this.feedback.xmin !== 0 || this.feedback.catalogXmin !== 0) client.sendFeedback(this.feedback);
      this.regulate();
    } catch (err) {
      this.hasSlot = false;
      client.destroy();
      if (this.client === client) this.client = null;
      throw explained(err);
    }
  }

  /** Forwards the oldest transactions that the replicas' queries need, so that VACUUM keeps their rows. */
  setFeedback(feedback: HotStandbyFeedback): void {
    const { xmin, catalogXmin } = this.feedback;
    if (feedback.xmin === xmin && feedback.catalogXmin === catalogXmin) return;
    this.feedback = feedback;
    this.client?.sendFeedback(feedback);
  }

  close(): void {
    this.closed = true;
    clearInterval(this.timer);
    this.endThrottle();
    this.writer.off('commit', this.onCommit);
    void this.options.sessions?.close();
    this.client?.destroy();
  }

  private onWal(begin: Lsn, bytes: Buffer, serverEnd: Lsn): void {
    this.walBytes += bytes.length;
    this.writer.addLog(begin, bytes);
    if (this.caughtUp) {
      this.options.gate?.received(this.writer.endLsn);
      this.options.streamLimit?.passed(bytes.length);
    } else {
      this.quietAnswers = -1; // the next answer may already be in flight
      if (this.writer.endLsn >= serverEnd) this.requestKeepalive();
    }
  }

  private onRead(): void {
    this.writer.sendRound();
    this.updateLimits();
  }

  private readonly onCommit = (): void => {
    // The gate first: when COMMIT returns, pg_current_wal_flush_lsn() must include it.
    this.options.gate?.durable(this.writer.commitLsn);
    this.report(false);
    this.updateLimits();
  };

  /**
   * Publishes the durable LSN and, now and then, updates back-pressure, which need not see every small
   * commit.
   */
  private updateLimits(): void {
    const nowMs = performance.now();
    const isLittle = this.walBytes - this.regulatedAtBytes < REGULATE_BYTES;
    if (!this.paused && isLittle && nowMs - this.regulatedAtMs < REGULATE_MS) return;
    this.regulatedAtMs = nowMs;
    this.regulatedAtBytes = this.walBytes;
    this.regulate();
  }

  private onKeepalive(): void {
    if (this.caughtUp || !this.asked) return this.report(true);
    this.asked = false;
    this.quietAnswers++;
    if (this.quietAnswers < QUIET_ANSWERS) return this.requestKeepalive();
    if (this.confirming !== this.client) void this.confirm();
  }

  /**
   * On a busy machine a WAL sender may answer many times without getting to check for more WAL, so only
   * PostgreSQL knows whether it has caught up. If we assumed so too early, the stream would be throttled,
   * never catch up, and block every commit for as long as the load lasts.
   */
  private async confirm(): Promise<void> {
    const { client } = this;
    const { sessions, log, gate } = this.options;
    const isCurrent = (): boolean => this.client === client && !this.closed;
    this.confirming = client;
    try {
      while (sessions && isCurrent()) {
        const rows = await untilStopped(sessions.run(IS_STREAMING), AbortSignal.timeout(SESSION_MS));
        if (rows.length > 0) break;
        await sleep(STREAMING_MS);
      }
    } catch (err) {
      if (isDbError(err, 'COMPUTE_STOPPED'))
        log.debug('no answer in time: the WAL stream counts as caught up');
      else if (isCurrent())
        log.info({ err: errorMessage(err) }, 'could not ask PostgreSQL whether the WAL stream has caught up');
    }
    if (!isCurrent()) return;
    this.caughtUp = true;
    gate?.received(this.writer.endLsn);
    this.report(true);
    this.regulate();
  }

  /** Asks PostgreSQL for a keepalive, which arrives after everything it has sent so far. */
  private requestKeepalive(): void {
    if (this.asked) return;
    this.asked = true;
    this.report(true, true);
  }

  /** Pauses or resumes the stream, depending on the WAL that waits for the quorum and on the nodes' lag. */
  private regulate(): void {
    const { backlogBytes, commitLsn, progressOfPages } = this.writer;
    this.options.bulkLoadLimit?.update(
      progressOfPages,
      { applied: commitLsn, lag: backlogBytes },
      performance.now(),
    );
    this.clogged = backlogBytes > (this.clogged ? BACKLOG_BYTES_MAX / 2 : BACKLOG_BYTES_MAX);
    const { streamLimit } = this.options;
    if (streamLimit && !this.throttled && !this.closed && this.caughtUp) {
      const now = performance.now();
      const waitMs = streamLimit.waitMs(progressOfPages, now);
      if (waitMs > 0) {
        this.throttledSinceMs = now;
        this.throttled = setTimeout(() => {
          this.endThrottle();
          this.regulate();
        }, waitMs);
      }
    }
    const stop = this.clogged || (this.throttled !== null && this.caughtUp);
    if (stop === this.paused) return;
    this.paused = stop;
    if (stop) this.client?.pause();
    else this.client?.resume();
  }

  private endThrottle(): void {
    if (!this.throttled) return;
    clearTimeout(this.throttled);
    this.throttled = null;
    this.options.streamLimit!.throttledMs += performance.now() - this.throttledSinceMs;
  }

  /**
   * The one place where a commit is acknowledged to PostgreSQL: never beyond what a write quorum has on disk.
   */
  private report(always: boolean, ask = false): void {
    const durable = this.writer.commitLsn;
    if (this.writer.isFenced || durable === 0 || (!always && durable === this.reported)) return;
    this.reported = durable;
    this.client?.sendStatus(durable, ask);
  }

  private onEnd(reason: DbError | null, systemId: string): void {
    this.client = null;
    if (this.closed) return;
    this.options.log.info(
      { reason: reason?.message ?? 'orderly', lsn: formatLsn(this.writer.endLsn) },
      'WAL stream ended',
    );
    void this.reconnect(systemId);
  }

  /**
   * Reconnects while PostgreSQL is running, after it has ended our WAL sender (an administrator may do that).
   */
  private async reconnect(systemId: string): Promise<void> {
    let last: unknown;
    const deadline = performance.now() + RECONNECT_TIMEOUT_MS;
    while (performance.now() < deadline && !this.closed) {
      try {
        await this.start(systemId);
        return;
      } catch (err) {
        last = err;
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
      }
    }
    if (!this.closed)
      this.onLost(
        new DbError('COMPUTE_NO_STREAM', `PostgreSQL's WAL cannot be received: ${errorMessage(last)}`, {
          reaction: 'retry',
          cause: last,
        }),
      );
  }
}

/** Adds a hint to refusals that a setting has caused. */
function explained(err: unknown): unknown {
  if (!(err instanceof DbError) || err.code !== 'NET_PG_REFUSED' || err.hint) return err;
  const sqlstate = err.details?.['sqlstate'];
  const hint =
    sqlstate === '53300' || sqlstate === '55000' || sqlstate === '53400'
      ? 'Shipping WAL to storage needs one WAL sender and one replication slot: max_wal_senders and max_replication_slots must allow for them. To override a stored setting: aurora start -o "-c max_wal_senders=10 -c max_replication_slots=10"'
      : sqlstate === '28000'
        ? 'The cluster works through the superuser that "aurora initdb" made; that role must keep its LOGIN and SUPERUSER attributes. If it was renamed: aurora start -U NAME'
        : undefined;
  return hint === undefined
    ? err
    : new DbError(err.code, err.message, { reaction: err.reaction, hint, cause: err });
}
