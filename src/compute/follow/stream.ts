/** One connection of a follower: it receives the source's WAL of one timeline, and appends it to the volume. */
import { timelineAt } from '../../engine/copies/timeline.js';
import { DbError } from '../../base/errors.js';
import { formatLsn, lsn, type Lsn } from '../../engine/lsn.js';
import { comparedRange, Continuation, diverged, type WalEnd } from '../../engine/wal/continuation.js';
import type { BackPressureOptions } from '../config.js';
import type { ReplicationClient } from '../replication/client.js';
import { timelineOfServer } from '../replication/source.js';
import { StreamLimit } from '../shipping/back-pressure.js';
import { BACKLOG_BYTES_MAX, type VolumeWriter } from '../shipping/volume-writer.js';
import type { DataAge } from './data-age.js';
import { refusalOf, type RecordCheck } from './record-check.js';

const TICK_MS = 1000;
/** The connection counts as lost after this many unanswered requests for a keepalive. */
const SILENT_TICKS_MAX = 15;
/** The source's shutdown waits until we confirm all its WAL, so without a write quorum we must let go of it. */
const STALLED_MS = 10_000;
const CLOGGED_PAUSE_MS = 10;

export interface StreamParts {
  readonly client: ReplicationClient;
  readonly writer: VolumeWriter;
  /** The writer has committed all its WAL, which ends here. */
  readonly from: WalEnd;
  readonly systemId: string;
  /** Null: the stream only finds out whether the server can continue the volume's WAL. */
  readonly slot: string | null;
  readonly records: RecordCheck;
  /** Called once, when the stream is established. */
  readonly onEstablished: () => void;
  readonly age: DataAge;
  readonly backPressure: BackPressureOptions;
}

/** How a stream has ended in an orderly way. established: it has no slot, and has done its work. */
export type StreamEnd = 'timeline' | 'shutdown' | 'established';

export class Stream {
  /** The end of the source's WAL, as last heard; null before its first answer. */
  sourceEnd: Lsn | null = null;
  /** The source has accepted the stream, and its WAL has been found to continue the volume's. */
  isEstablished = false;
  private wal: Continuation | null = null;
  private readonly limit: StreamLimit;
  private pause: NodeJS.Timeout | null = null;
  private silentTicks = 0;
  private finish: (end: StreamEnd) => void = () => undefined;
  private fail: (err: unknown) => void = () => undefined;

  constructor(private readonly parts: StreamParts) {
    this.limit = new StreamLimit(parts.backPressure);
  }

  /** Runs until the stream ends, or `stop` fires. Throws FOLLOW_DIVERGED, FOLLOW_REFUSED, NET_PG_*, NODE_*, QUORUM_LOST. */
  async run(stop: AbortSignal): Promise<StreamEnd> {
    const { client, writer, from, slot, systemId, records } = this.parts;
    const identity = await client.identifySystem();
    if (identity.systemId.toString() !== systemId) throw otherSystem(identity.systemId, systemId);
    if (identity.flushLsn < from.end)
      throw diverged(`its WAL ends at ${formatLsn(identity.flushLsn)}, before ${formatLsn(from.end)}`);
    this.sourceEnd = identity.flushLsn;
    const timeline = timelineAt(await timelineOfServer(client, identity.timeline), from.end);
    const { begin, end } = comparedRange(from);
    const own = begin < end ? await writer.readLog(begin, end) : Buffer.alloc(0);
    stop.throwIfAborted();
    const wal = (this.wal = new Continuation(from, own, (record) => records.check(record)));
    const timer = setInterval(() => this.tick(), TICK_MS);
    const onStop = (): void => this.fail(stop.reason);
    try {
      return await new Promise<StreamEnd>((resolve, reject) => {
        this.fail = (err) => {
          client.destroy();
          reject(err as Error);
        };
        this.finish = (how) => {
          client.destroy();
          resolve(how);
        };
        stop.addEventListener('abort', onStop);
        writer.on('commit', this.confirm);
        client
          .startStreaming(slot, begin, timeline, {
            onWal: (at, bytes, serverEnd) => this.onWal(wal, at, bytes, serverEnd),
            onRead: () => this.onRead(),
            onKeepalive: (isReplyWanted) => this.onKeepalive(wal, isReplyWanted),
            onEnd: (why) =>
              why ? reject(why) : resolve(timeline === identity.timeline ? 'shutdown' : 'timeline'),
          })
          .then(() => this.tick(), reject);
      });
    } finally {
      clearInterval(timer);
      clearTimeout(this.pause ?? undefined);
      stop.removeEventListener('abort', onStop);
      writer.off('commit', this.confirm);
      this.wal = null;
    }
  }

  private onWal(wal: Continuation, begin: Lsn, bytes: Buffer, serverEnd: Lsn): void {
    const { writer } = this.parts;
    try {
      for (const piece of wal.push(begin, bytes)) writer.addLog(writer.endLsn, piece);
    } catch (err) {
      return this.fail(err);
    }
    if (wal.refusal) {
      writer.sendRound();
      this.parts.age.received(writer.endLsn, wal.commitTimeMs, Date.now());
      return this.fail(refusalOf(wal.refusal, writer.endLsn));
    }
    this.limit.passed(bytes.length);
    this.sourceEnd = lsn(Math.max(this.sourceEnd!, serverEnd));
    this.measure(wal);
  }

  private onKeepalive(wal: Continuation, isReplyWanted: boolean): void {
    this.measure(wal);
    if (isReplyWanted) this.confirm();
  }

  private measure(wal: Continuation): void {
    const { writer, age } = this.parts;
    if (wal.position >= this.sourceEnd!) age.complete(writer.endLsn, Date.now());
    else age.received(writer.endLsn, wal.commitTimeMs, Date.now());
    age.committed(writer.commitLsn);
    if (this.isEstablished || !wal.isCompared || (!wal.hasAdvanced && wal.position < this.sourceEnd!)) return;
    if (this.parts.slot === null) return this.finish('established');
    this.isEstablished = true;
    this.parts.onEstablished();
  }

  private onRead(): void {
    this.silentTicks = 0;
    this.parts.writer.sendRound();
    if (this.pause === null && this.wal) this.regulate();
  }

  /** While storage is behind, the WAL waits on the source, whose own commits are not delayed by that. */
  private regulate(): void {
    const { client, writer } = this.parts;
    const waitMs =
      writer.backlogBytes > BACKLOG_BYTES_MAX
        ? CLOGGED_PAUSE_MS
        : this.limit.waitMs(writer.progressOfPages, performance.now());
    this.pause = waitMs > 0 ? setTimeout(() => this.regulate(), waitMs) : null;
    if (this.pause) client.pause();
    else client.resume();
  }

  /** The slot advances only to what a write quorum has. */
  private readonly confirm = (): void => this.parts.client.sendStatus(this.parts.writer.commitLsn);

  private tick(): void {
    const { client, writer } = this.parts;
    if (writer.stalledForMs > STALLED_MS)
      return this.fail(new DbError('QUORUM_LOST', 'no write quorum of storage nodes accepts the WAL'));
    if (this.pause === null && ++this.silentTicks > SILENT_TICKS_MAX)
      return this.fail(new DbError('NET_PG_TIMEOUT', `the source has been silent for ${SILENT_TICKS_MAX} s`));
    client.sendStatus(writer.commitLsn, true);
  }
}

export function otherSystem(found: bigint, own: string): DbError {
  const message = `the source is another database system: its identifier is ${found}, and main's is ${own}`;
  return new DbError('FOLLOW_DIVERGED', message, {
    reaction: 'usage',
    hint: 'Check the URL. After a major upgrade of the source, make a new copy: aurora follow start URL -D NEW_DIR',
  });
}
