/**
 * The follower copies another server's WAL into the volume, byte for byte. Like a standby it never gives up, and drops
 * no slot that keeps WAL: the server that has answered may be the wrong one, or may be repaired.
 */
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { pause } from '../../base/timers.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import { majorOf } from '../../engine/majors.js';
import { untilStopped } from '../../base/time/waiting.js';
import type { EmptyEpoch } from '../primary/epoch.js';
import type { ReplicationClient } from '../replication/client.js';
import { connectAgain, findPrimaries, hasSlot, noPrimary, readSource } from '../replication/source.js';
import { slotPosition, sourceName, type Primary, type Reached, type Source } from '../replication/source.js';
import type { RunContext } from '../run/context.js';
import { DataAge } from './data-age.js';
import { NEW_COPY, RecordCheck } from './record-check.js';
import {
  errorOf,
  readRefusal,
  storedMinimalWal,
  writeRefusal,
  type Refusal,
} from '../replication/refusal.js';
import { SourceWatch } from './source-watch.js';
import type { FollowStatus } from './status.js';
import { findMinimalWal } from './stored-wal.js';
import { Stream, type StreamEnd } from './stream.js';

const RETRY_MS = 500;
/** Each refusal is an error in the source's log. */
const REFUSED_RETRY_MS = 5000;
const COMMIT_MS = 10_000;
/** SQLSTATEs. */
const SEGMENT_REMOVED = '58P01';
const SLOT_INVALID = '55000';
/** The errors that last until somebody changes something. */
const FAILURES: readonly string[] = ['FOLLOW_DIVERGED', 'FOLLOW_REFUSED', 'FOLLOW_WAL_GONE'];
const SLOT_NOTE = 'Any slot on the source keeps WAL until "aurora follow stop".';

/** One attempt to follow one server. */
interface Attempt {
  readonly source: Source;
  readonly server: string;
  readonly watch: SourceWatch;
  readonly stop: AbortSignal;
}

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
  private watch: SourceWatch | null = null;
  private sourceEnd: Lsn | null = null;
  /** Why the last attempt has ended; null before that, and while a stream is established. */
  private problem: DbError | null = null;
  /** As in its file. */
  private refused: Refusal | null = null;
  private searching: Promise<void> | null = null;
  private stopping = new AbortController();
  private readonly closing = new AbortController();
  private running: Promise<void> = Promise.resolve();
  private changing: Promise<void> = Promise.resolve();
  private readonly age: DataAge;
  private readonly records: RecordCheck;

  /** `dataTimeMs`: the time of the volume's newest commit. */
  constructor(
    private readonly context: Pick<RunContext, 'config' | 'links' | 'log'>,
    private readonly epoch: EmptyEpoch,
    dataTimeMs: number,
  ) {
    const { state, writer } = epoch;
    this.age = new DataAge(dataTimeMs);
    this.records = new RecordCheck(state.checkpoint.thisTimeLineId, majorOf(state).postgresMajor);
    writer.on('commit', (upTo) => this.age.committed(upTo));
  }

  /** Ends the stream, and begins again with the source that this host has now. Throws USAGE_CONFIG. */
  restart(): Promise<void> {
    const change = async (): Promise<void> => {
      await this.halt();
      if (this.closing.signal.aborted) return;
      this.source = this.name = this.problem = this.watch = null;
      this.hasSeenShutdown = false;
      this.stopping = new AbortController();
      const source = await readSource(this.context.config.followDir);
      this.name = source && sourceName(source);
      this.source = source;
      if (source) this.running = this.follow(source, this.stopping.signal);
      else this.refusal().catch((err: unknown) => this.note(explained(err)));
    };
    return (this.changing = this.changing.then(change, change));
  }

  /** Nothing is appended afterwards. Safe to repeat. */
  async close(): Promise<void> {
    this.closing.abort();
    await this.halt();
  }

  /** The record that the volume cannot pass, or should not have passed. Throws NODE_*, WAL_*, USAGE_CONFIG. */
  async refusal(): Promise<Refusal | null> {
    await (this.searching ??= this.search().catch((err: unknown) => {
      this.searching = null;
      throw err;
    }));
    return this.standing;
  }

  get status(): Omit<FollowStatus, 'replayedLsn'> {
    const { source, problem, standing } = this;
    const { commitLsn } = this.epoch.writer;
    const sourceEnd = this.stream?.sourceEnd ?? this.sourceEnd;
    const isStreaming = this.stream?.isEstablished === true;
    const shown = isStreaming ? null : standing ? errorOf(standing) : source ? problem : NO_SOURCE;
    // Another source, or another release, gets one attempt at a record that was refused.
    const hasFailed = problem !== null && FAILURES.includes(shown?.code ?? '');
    const hint = hasFailed && source ? `${SLOT_NOTE} ${shown!.hint}` : shown?.hint;
    return {
      state: isStreaming ? 'streaming' : !source ? 'stopped' : hasFailed ? 'failed' : 'connecting',
      source: this.name,
      slot: source?.slot ?? null,
      receivedLsn: formatLsn(commitLsn),
      sourceLsn: sourceEnd === null ? null : formatLsn(sourceEnd),
      lagBytes: Math.max(0, (sourceEnd ?? 0) - commitLsn),
      lagMs: Math.round(this.age.ms(Date.now())),
      warning: this.watch?.warning ?? null,
      code: shown?.code ?? null,
      problem: shown?.message ?? null,
      hint: hint ?? null,
    };
  }

  /** A refusal ends when other WAL is accepted in its place. */
  private get standing(): Refusal | null {
    const { refused } = this;
    return refused && (refused.isStored || refused.lsn >= this.epoch.writer.endLsn) ? refused : null;
  }

  private async search(): Promise<void> {
    const { config, links } = this.context;
    const known = await readRefusal(config.followDir, config.volumeId);
    if (known !== undefined) return void (this.refused = known);
    const found = await findMinimalWal(links, this.epoch, this.closing.signal);
    await this.remember(found === null ? null : storedMinimalWal(found));
  }

  private async remember(refusal: Refusal | null): Promise<void> {
    const { followDir, volumeId } = this.context.config;
    await writeRefusal(followDir, volumeId, refusal);
    this.refused = refusal;
  }

  private async halt(): Promise<void> {
    this.stopping.abort();
    await this.running;
  }

  /** Never rejects. */
  private async follow(source: Source, stop: AbortSignal): Promise<void> {
    const watch = (this.watch = new SourceWatch(source, this.context.log));
    while (!stop.aborted) {
      let pauseMs = RETRY_MS;
      try {
        const refused = await untilStopped(this.refusal(), stop);
        if (refused?.isStored) return this.note(errorOf(refused));
        const { primaries, others } = await this.connect(source, stop);
        if (primaries.length === 0) {
          if (others.some(({ state }) => state === 'refusing')) pauseMs = REFUSED_RETRY_MS;
          throw noPrimary(others);
        }
        if ((await this.followOne(primaries, { source, watch, stop })) !== 'shutdown') continue;
        this.hasSeenShutdown = true;
        throw new DbError('FOLLOW_NO_SOURCE', 'the source has shut down', { reaction: 'retry' });
      } catch (cause) {
        if (stop.aborted) return;
        const err = explained(cause);
        const isRefusedAgain = err.code === 'NET_PG_REFUSED' && this.problem?.code === err.code;
        if (isRefusedAgain || FAILURES.includes(err.code)) pauseMs = REFUSED_RETRY_MS;
        this.note(err);
      }
      await pause(pauseMs, stop);
    }
  }

  private note(err: DbError): void {
    const { code, hint, message } = err;
    if (message !== this.problem?.message)
      this.context.log[FAILURES.includes(code) ? 'error' : 'warn'](
        { code, hint },
        `not following: ${message}`,
      );
    this.problem = err;
  }

  private async connect(source: Source, stop: AbortSignal): ReturnType<typeof findPrimaries> {
    const finding = findPrimaries(source);
    try {
      const found = await untilStopped(finding, stop);
      const mayWrite = ({ state }: Reached): boolean => state === 'unreachable' || state === 'refusing';
      if (found.primaries.length > 0 || found.others.some(mayWrite)) this.hasSeenShutdown = false;
      return found;
    } catch (err) {
      finding.then(
        ({ primaries }) => primaries.forEach(({ client }) => client.destroy()),
        () => undefined, // thrown below
      );
      throw err;
    }
  }

  /** Follows the first primary that has the volume's history. Without any, throws the error of the first. */
  private async followOne(primaries: readonly Primary[], parts: Omit<Attempt, 'server'>): Promise<StreamEnd> {
    for (const { client } of primaries.slice(1)) client.destroy();
    let first: DbError | undefined;
    for (const primary of primaries) {
      const attempt = { ...parts, server: primary.name };
      try {
        return await this.withSlot(attempt, first ? await reconnect(attempt) : primary.client);
      } catch (err) {
        if (!isDbError(err, 'FOLLOW_DIVERGED')) throw err;
        first ??= primary.timeline < this.records.timeline ? formerPrimary(primary, err) : err;
      }
    }
    throw first!;
  }

  /**
   * A server that has taken over lacks the slot, and an invalidated one is of no use. Either way the WAL may still be
   * there, and only then is a slot created.
   */
  private async withSlot(attempt: Attempt, opened: ReplicationClient): Promise<StreamEnd> {
    const { source, server, stop } = attempt;
    let client = opened;
    const renew = async (): Promise<void> => {
      client.destroy();
      client = await reconnect(attempt);
    };
    try {
      if ((await untilStopped(slotPosition(client, source.slot), stop)) !== null)
        try {
          return await this.receive(attempt, client, source.slot);
        } catch (err) {
          if (sqlstateIn(err) !== SLOT_INVALID) throw err;
          await renew();
        }
      const end = await this.receive(attempt, client, null);
      if (end !== 'established') return end;
      await renew();
      this.context.log.warn({ server, slot: source.slot }, 'the slot is missing or invalid; creating it');
      await untilStopped(replaceSlot(client, source.slot), stop);
      return await this.receive(attempt, client, source.slot);
    } finally {
      client.destroy();
    }
  }

  private async receive(
    { server, watch, stop }: Attempt,
    client: ReplicationClient,
    slot: string | null,
  ): Promise<StreamEnd> {
    const { age, records } = this;
    const { writer, state } = this.epoch;
    const { config, log } = this.context;
    // The last record is read back from the nodes.
    await untilStopped(writer.committed(writer.endLsn, COMMIT_MS), stop);
    await untilStopped(watch.checkSetting(client), stop);
    const { segmentSize, systemIdentifier: systemId } = state;
    const lastRecord = writer.lastRecord.start || state.lastRecordLsn;
    const from = { lastRecord, end: writer.endLsn, segmentSize, postgresMajor: majorOf(state).postgresMajor };
    const { backPressure } = config;
    let endWatch = (): void => undefined;
    const onEstablished = (): void => {
      log.info({ source: server, lsn: formatLsn(from.end) }, 'connected to the source');
      this.problem = null;
      endWatch = watch.start(server, () => writer.commitLsn);
    };
    const stream = new Stream({
      client,
      writer,
      from,
      systemId,
      slot,
      records,
      age,
      backPressure,
      onEstablished,
    });
    this.stream = stream;
    try {
      return await untilStopped(stream.run(stop), stop).finally(() => {
        endWatch();
        age.disconnected();
        this.sourceEnd = stream.sourceEnd ?? this.sourceEnd;
        this.stream = null;
      });
    } catch (err) {
      if (isDbError(err, 'FOLLOW_REFUSED') && err.message !== this.refused?.message)
        await this.remember({ lsn: writer.endLsn, isStored: false, message: err.message, hint: err.hint! });
      throw err;
    }
  }
}

const NO_SOURCE = new DbError('FOLLOW_NO_SOURCE', 'this host has no source to connect to', {
  hint: 'Continue with "aurora follow start URL", or make main writable with "aurora follow promote --force".',
});

async function reconnect({ source, server, stop }: Attempt): Promise<ReplicationClient> {
  const connecting = connectAgain(source, server);
  return untilStopped(connecting, stop).catch((err: unknown) => {
    connecting.then(
      (late) => late.destroy(),
      () => undefined, // thrown below
    );
    throw err;
  });
}

async function replaceSlot(client: ReplicationClient, slot: string): Promise<void> {
  if (await hasSlot(client, slot)) await client.query(`DROP_REPLICATION_SLOT "${slot}"`);
  await client.ensureSlot(slot);
}

function formerPrimary({ name, timeline }: Primary, cause: DbError): DbError {
  return new DbError(
    'FOLLOW_DIVERGED',
    `${name} is a former primary, on timeline ${timeline}: ${cause.message}`,
    {
      reaction: 'usage',
      hint: 'Following continues when its successor answers. Only if that successor is lost for good, return to the last common point: "aurora follow start URL --rewind".',
      cause,
    },
  );
}

function sqlstateIn(err: unknown): unknown {
  return isDbError(err) ? err.details?.['sqlstate'] : undefined;
}

function explained(cause: unknown): DbError {
  if (!isDbError(cause)) return new DbError('FOLLOW_NO_SOURCE', errorMessage(cause), { cause });
  // If the file was removed while it was read, or was put back since, the SQLSTATE is that of a leftover errno.
  const isGone = sqlstateIn(cause) === SEGMENT_REMOVED || cause.message.endsWith('has already been removed');
  if (!isGone) return cause;
  return new DbError(
    'FOLLOW_WAL_GONE',
    `the source no longer has the WAL that is needed (${cause.message})`,
    {
      reaction: 'usage',
      hint: `If an archive or a standby has that segment and the later ones, raise wal_keep_size on the source, and put them into its pg_wal during a restart; following then continues. Otherwise make a new copy: ${NEW_COPY}`,
      cause,
    },
  );
}
