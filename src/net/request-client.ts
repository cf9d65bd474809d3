/**
 * The client's end of a connection to a storage node: requests with their answers, and the node's own
 * messages as events.
 */
import { EventEmitter } from 'node:events';
import { DbError } from '../base/errors.js';
import type { GossipMessage } from '../engine/gossip/types.js';
import type { Lsn } from '../engine/lsn.js';
import type { AppendAnswer, EpochHistory } from '../engine/quorum/types.js';
import { errorOf, type Connection } from './connection.js';
import type { Endpoint } from './dial.js';
import { gossipIn, learnerOf } from './codecs.js';
import * as m from './messages.js';
import type { NodeStatus } from './node-status.js';
import { Deadline } from '../base/time/deadline.js';
import type { Pace } from '../base/time/pace.js';
import type { Of, Shape } from './wire.js';
import type { PageKey } from '../engine/pages/types.js';

interface Waiting {
  answer: m.Message<Shape>;
  parts: Buffer[] | null;
  partBytes: number;
  resolve(body: unknown): void;
  reject(err: DbError): void;
  deadline: Deadline;
}

/** The base of StorageClient: request ids, timeouts, and answers in parts. */
export class RequestClient extends EventEmitter<StorageClientEvents> {
  private readonly waiting = new Map<number, Waiting>();
  private nextRequestId = 1;
  private closeError: DbError | null | undefined;

  protected constructor(
    protected readonly connection: Connection,
    /** The node that answered. */
    readonly nodeId: string,
    readonly endpoint: Endpoint,
    private readonly requestTimeoutMs: number,
  ) {
    super();
    connection.on('frame', (frame) => this.receive(frame));
    connection.on('close', (reason) => this.closed(reason));
  }

  get isOpen(): boolean {
    return this.closeError === undefined;
  }

  /** Time since the last bytes from the node. */
  get silentMs(): number {
    return this.connection.silentMs;
  }

  /** Bytes sent but not yet taken by the kernel; a writer slows down or drops the node when it grows. */
  get bufferedAmount(): number {
    return this.connection.bufferedAmount;
  }

  /** See Connection.slowDownWith(). */
  slowDownWith(pace: Pace): void {
    this.connection.slowDownWith(pace);
  }

  /** Closes the connection gracefully; outstanding requests reject with NET_CLOSED. */
  close(): void {
    this.connection.close();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  /** Closes the connection at once, dropping unsent frames. */
  destroy(reason: DbError | null = null): void {
    this.connection.destroy(reason);
  }

  /**
   * `whileHeard`: the answer grows with the database, so the request times out only after that much silence
   * from the node.
   */
  protected request<Q extends Shape, A extends Shape>(
    question: m.Message<Q>,
    body: Of<Q>,
    answer: m.Message<A>,
    timeoutMs = this.requestTimeoutMs,
    whileHeard = false,
  ): Promise<Of<A>> {
    return new Promise((resolve, reject) => {
      if (this.closeError !== undefined) {
        reject(this.closeError ?? closedHere(this.nodeId));
        return;
      }
      const id = this.nextRequestId;
      this.nextRequestId = id === 0xffff_ffff ? 1 : id + 1;
      const deadline = new Deadline(() => {
        const { silentMs } = this.connection;
        if (whileHeard && silentMs < timeoutMs) return deadline.set(timeoutMs - silentMs);
        this.waiting.delete(id);
        const what = `${question.name} to node ${this.nodeId}`;
        reject(new DbError('NET_TIMEOUT', `${what}: no answer within ${timeoutMs} ms`));
      });
      this.waiting.set(id, {
        answer: answer as unknown as m.Message<Shape>,
        parts: answer.code === m.Part.code ? [] : null,
        partBytes: 0,
        resolve: resolve as (body: unknown) => void,
        reject,
        deadline,
      });
      if (timeoutMs > 0) deadline.set(timeoutMs);
      this.connection.send(question, body, id);
    });
  }

  private receive(frame: m.Frame): void {
    if (frame.requestId === 0) {
      const gossip = gossipIn(frame);
      if (gossip) this.emit('gossip', gossip);
      else if (m.isFrameOf(frame, m.Ack))
        this.emit('ack', { kind: 'accepted', ...frame.body, learner: learnerOf(frame.body.learner) });
      else if (m.isFrameOf(frame, m.Refused)) this.emit('refused', { kind: 'refused', ...frame.body });
      else if (m.isFrameOf(frame, m.Gap)) this.emit('gap', { kind: 'gap', ...frame.body });
      else if (m.isFrameOf(frame, m.NotStarted))
        this.emit('notStarted', { kind: 'not-started', ...frame.body });
      else if (m.isFrameOf(frame, m.Question)) this.emit('question', frame.body);
      else this.protocolError(frame);
      return;
    }
    const entry = this.waiting.get(frame.requestId);
    if (!entry) return; // it timed out here; the answer is late
    if (m.isFrameOf(frame, m.Failure)) {
      this.settle(frame.requestId, entry);
      entry.reject(errorOf(frame.body));
    } else if (entry.answer.code !== frame.message.code) {
      this.protocolError(frame);
    } else if (entry.parts && m.isFrameOf(frame, m.Part)) {
      entry.parts.push(frame.body.bytes);
      entry.partBytes += frame.body.bytes.length;
      if (entry.partBytes > m.PARTS_BYTES_MAX) this.protocolError(frame);
      else if (frame.body.last) {
        this.settle(frame.requestId, entry);
        entry.resolve({ last: true, bytes: Buffer.concat(entry.parts) });
      }
    } else {
      this.settle(frame.requestId, entry);
      entry.resolve(frame.body);
    }
  }

  private settle(id: number, entry: Waiting): void {
    entry.deadline.clear();
    this.waiting.delete(id);
  }

  private protocolError(frame: m.Frame): void {
    this.destroy(new DbError('NET_PROTOCOL', `node ${this.nodeId} sent an unexpected ${frame.message.name}`));
  }

  private closed(reason: DbError | null): void {
    this.closeError = reason;
    for (const [id, entry] of [...this.waiting]) {
      this.settle(id, entry);
      entry.reject(reason ?? closedHere(this.nodeId));
    }
    this.emit('close', reason);
  }
}

function closedHere(nodeId: string): DbError {
  return new DbError('NET_CLOSED', `the connection to node ${nodeId} was closed`);
}

/** Consecutive pages, from `blkno` on. */
export interface PageRun extends PageKey {
  count: number;
  /** As of this LSN: the node waits until it has applied that far. */
  lsn: Lsn;
}

export interface AppendRequest {
  epoch: number;
  /** The LSN of the first byte. Empty bytes: a heartbeat that carries commitLsn. */
  begin: Lsn;
  commitLsn: Lsn;
  bytes: Buffer;
}

type AnswerOf<K> = Extract<AppendAnswer, { kind: K }>;
/** The answer that WriterCore expects, and the node's applied LSN. */
export type AckEvent = AnswerOf<'accepted'> & { readonly appliedLsn: Lsn };
export type LogTailReply = m.BodyOf<typeof m.LogTail>;
/**
 * `bytes` may be shorter than asked: up to maxBytes, the node's WAL end, or a damaged range. `history` holds
 * for them.
 */
export interface LogBytesReply {
  readonly begin: Lsn;
  readonly scl: Lsn;
  readonly history: EpochHistory;
  readonly bytes: Buffer;
}

/** The first four events are the answers to appends, of the types that WriterCore expects. */
export interface StorageClientEvents {
  /** After a sync on the node: all WAL below `scl` is durable there, in this epoch. */
  ack: [AckEvent];
  /** The node has promised a newer epoch: this writer is fenced. */
  refused: [AnswerOf<'refused'>];
  /** An append began beyond the node's WAL end: send from `expected` on. */
  gap: [AnswerOf<'gap'>];
  /** The node has not adopted this epoch's history: send startEpoch. */
  notStarted: [AnswerOf<'not-started'>];
  /** The node has answered a request for its status, whoever made it. */
  status: [NodeStatus];
  /** A message of the gossip between storage nodes. */
  gossip: [GossipMessage];
  /** A command's question to this compute; answerQuestion() sends the answer. */
  question: [m.BodyOf<typeof m.Question>];
  /**
   * Emitted once; every outstanding request has been rejected with the same error before. Null after our own
   * close().
   */
  close: [DbError | null];
}
