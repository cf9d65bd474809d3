/**
 * The follower copies another server's WAL into the volume, byte for byte. It connects again for as long as that
 * can help, and stops with an error when the source's WAL no longer continues the volume's.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { ControlState } from '../../engine/control/index.js';
import { DbError, errorMessage, isDbError } from '../../engine/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import { untilStopped } from '../../net/time/waiting.js';
import type { ReplicationClient } from '../replication/client.js';
import { dropSlot, findPrimary, noPrimary, readSource, sourceName } from '../replication/source.js';
import type { Reached, Source } from '../replication/source.js';
import type { RunContext } from '../run/context.js';
import type { VolumeWriter } from '../shipping/volume-writer.js';
import { DataAge } from './data-age.js';
import type { FollowStatus } from './status.js';
import { Stream } from './stream.js';

const RETRY_MS = 500;
/** Each refusal is an error in the source's log. */
const REFUSED_RETRY_MS = 5000;
const COMMIT_MS = 10_000;
const STALE_SLOTS_MS = 60_000;
/** The SQLSTATEs of a WAL segment that was removed, and of an invalidated slot. */
const WAL_GONE = ['58P01', '55000'];

export class Follower {
  /** Null if this host has none. */
  source: Source | null = null;
  /**
   * The source has shut down after sending all its WAL, and no attempt since has found it running, or has left
   * that in doubt.
   */
  hasSeenShutdown = false;
  private name: string | null = null;
  private stream: Stream | null = null;
  private sourceEnd: Lsn | null = null;
  private problem: DbError | null = null;
  private hasFailed = false;
  private stopping = new AbortController();
  private running: Promise<void> = Promise.resolve();
  private changing: Promise<void> = Promise.resolve();
  private isClosed = false;
  private readonly age: DataAge;

  /** `state`: at the beginning of the writer's epoch. `dataTimeMs`: the time of its newest commit. */
  constructor(
    private readonly context: Pick<RunContext, 'config' | 'log'>,
    private readonly writer: VolumeWriter,
    private readonly state: ControlState,
    dataTimeMs: number,
  ) {
    this.age = new DataAge(dataTimeMs);
    writer.on('commit', (upTo) => this.age.committed(upTo));
  }

  /** Ends the stream, and begins again with the source that this host has now. Throws USAGE_CONFIG. */
  restart(): Promise<void> {
    const change = async (): Promise<void> => {
      await this.halt();
      if (this.isClosed) return;
      this.source = this.name = this.problem = null;
      this.hasFailed = this.hasSeenShutdown = false;
      this.stopping = new AbortController();
      const source = await readSource(this.context.config.followDir);
      this.name = source && sourceName(source);
      this.source = source;
      if (source) this.running = this.follow(source, this.stopping.signal);
    };
    return (this.changing = this.changing.then(change, change));
  }

  /** Nothing is appended afterwards. Safe to repeat. */
  async close(): Promise<void> {
    this.isClosed = true;
    await this.halt();
  }

  get status(): FollowStatus {
    const { source, problem, writer } = this;
    const sourceEnd = this.stream?.sourceEnd ?? this.sourceEnd;
    const isStreaming = this.stream?.isEstablished === true;
    const shown = isStreaming ? null : source ? problem : NO_SOURCE;
    return {
      state: isStreaming ? 'streaming' : !source ? 'stopped' : this.hasFailed ? 'failed' : 'connecting',
      source: this.name,
      slot: source?.slot ?? null,
      receivedLsn: formatLsn(writer.commitLsn),
      sourceLsn: sourceEnd === null ? null : formatLsn(sourceEnd),
      lagBytes: Math.max(0, (sourceEnd ?? 0) - writer.commitLsn),
      lagMs: Math.round(this.age.ms(Date.now())),
      code: shown?.code ?? null,
      problem: shown?.message ?? null,
      hint: shown?.hint ?? null,
    };
  }

  private async halt(): Promise<void> {
    this.stopping.abort();
    await this.running;
  }

  /** Never rejects. */
  private async follow(source: Source, stop: AbortSignal): Promise<void> {
    const { log } = this.context;
    while (!stop.aborted) {
      let pauseMs = RETRY_MS;
      try {
        // The last record is read back from the nodes.
        await untilStopped(this.writer.committed(this.writer.endLsn, COMMIT_MS), stop);
        const found = await this.connect(source, stop);
        if (Array.isArray(found)) {
          if (found.some(({ state }) => state === 'refusing')) pauseMs = REFUSED_RETRY_MS;
          throw noPrimary(found);
        }
        if ((await this.receive(source, found, stop)) === 'timeline') continue;
        this.hasSeenShutdown = true;
        throw new DbError('FOLLOW_NO_SOURCE', 'the source has shut down', { reaction: 'retry' });
      } catch (cause) {
        if (stop.aborted) return;
        const err = explained(cause);
        if (err.code === 'FOLLOW_DIVERGED' || err.code === 'FOLLOW_WAL_GONE')
          return this.giveUp(source, err, stop);
        if (err.code === 'NET_PG_REFUSED' && this.problem?.code === err.code) pauseMs = REFUSED_RETRY_MS;
        if (err.message !== this.problem?.message)
          log.warn({ code: err.code }, `not following: ${err.message}`);
        this.problem = err;
      }
      await sleep(pauseMs, undefined, { signal: stop }).catch(() => undefined); // the loop ends
    }
  }

  private async connect(source: Source, stop: AbortSignal): Promise<ReplicationClient | Reached[]> {
    const finding = findPrimary(source);
    try {
      const found = await untilStopped(finding, stop);
      const mayWrite = ({ state }: Reached): boolean => state === 'unreachable' || state === 'refusing';
      if (!Array.isArray(found) || found.some(mayWrite)) this.hasSeenShutdown = false;
      return found;
    } catch (err) {
      finding.then(
        (late) => Array.isArray(late) || late.destroy(),
        () => undefined, // thrown below
      );
      throw err;
    }
  }

  private async receive(source: Source, client: ReplicationClient, stop: AbortSignal): Promise<string> {
    const { writer, state, age } = this;
    const { config, log } = this.context;
    const { segmentSize, postgresMajor, systemIdentifier: systemId } = state;
    const lastRecord = writer.lastRecord.start || state.lastRecordLsn;
    const from = { lastRecord, end: writer.endLsn, segmentSize, postgresMajor };
    const { backPressure } = config;
    const stream = new Stream({ client, writer, from, systemId, slot: source.slot, age, backPressure });
    log.info({ source: this.name, lsn: formatLsn(from.end) }, 'connected to the source');
    this.stream = stream;
    this.problem = null;
    // After a switchover, the former primary would keep WAL for its copy of the slot for ever.
    const tidying = setInterval(() => {
      if (this.name?.includes(',')) void this.dropSlot(source, 'standby');
    }, STALE_SLOTS_MS);
    try {
      return await untilStopped(stream.run(stop), stop);
    } finally {
      clearInterval(tidying);
      client.destroy();
      age.disconnected();
      this.sourceEnd = stream.sourceEnd;
      this.stream = null;
    }
  }

  /** The slot would fill the source's disk. A cluster limits its slots, and a rewind needs the WAL that this one holds. */
  private async giveUp(source: Source, err: DbError, stop: AbortSignal): Promise<void> {
    this.context.log.error({ code: err.code, hint: err.hint }, `following has stopped: ${err.message}`);
    if (!source.isCluster || err.code !== 'FOLLOW_DIVERGED')
      await untilStopped(this.dropSlot(source, 'primary'), stop).catch(() => undefined); // only the stop
    this.problem = err;
    this.hasFailed = true;
  }

  private async dropSlot(source: Source, on: 'primary' | 'standby'): Promise<void> {
    const waits = on === 'primary';
    const left = await dropSlot(source, { on: [on], waits }).catch((err: unknown) => [errorMessage(err)]);
    if (left.length > 0) this.context.log[waits ? 'warn' : 'debug']({ left }, 'the slot may be left');
  }
}

const NO_SOURCE = new DbError('FOLLOW_NO_SOURCE', 'this host has no source to connect to', {
  hint: 'Continue with "aurora follow start URL", or make main writable with "aurora follow promote --force".',
});

function explained(cause: unknown): DbError {
  if (!isDbError(cause)) return new DbError('FOLLOW_NO_SOURCE', errorMessage(cause), { cause });
  if (!WAL_GONE.includes(cause.details?.['sqlstate'] as string)) return cause;
  return new DbError(
    'FOLLOW_WAL_GONE',
    `the source no longer has the WAL that is needed (${cause.message})`,
    {
      reaction: 'usage',
      hint: 'Its slot was dropped or invalidated, or a server without the slot has taken over. Make a new copy: aurora follow start URL -D NEW_DIR',
      cause,
    },
  );
}
