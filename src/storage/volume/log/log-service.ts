/**
 * A volume's WAL as writers and peers use it: promises, epochs, appends, and their syncs to disk. README.md
 * in this directory is an introduction.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { DbError, errorMessage } from '../../../base/errors.js';
import type { LogStore } from '../../../engine/log/index.js';
import { Permit, type Written } from '../../../engine/log/permit.js';
import { SyncTimes } from '../../../engine/log/sync-times.js';
import { formatLsn, INVALID_LSN, lsn, type Lsn } from '../../../engine/lsn.js';
import {
  commonPoint,
  formatHistory,
  type Acceptor,
  type AppendAnswer,
  type CommitNotice,
  type Configuration,
  type IdentityRecord,
  type PromiseAnswer,
  type PromiseRequest,
  type RegisterAnswer,
  type RegisterRequest,
  type StartEpoch,
  type StartEpochAnswer,
} from '../../../engine/quorum/index.js';
import type { EpochHistory } from '../../../engine/quorum/types.js';
import type { Identity } from '../../identity.js';
import { GrantedPermit, type Appender } from './granted-permit.js';

/** The receiver of the answers to one connection's appends. */
export interface AppendSink {
  answer(answer: AppendAnswer): void;
}

export interface LogServiceHooks {
  /** More WAL can be read: the durable end or the commit LSN has moved. */
  onReadable(): void;
  /** A new epoch has truncated the WAL at `cutAt`. */
  onCut(cutAt: Lsn): void;
  /** A writer's append left a gap: fetch the missing WAL from a peer. */
  onGap(): void;
  /** Whether the disk is full, so that nothing can be appended. */
  isFull(): boolean;
  /** Whether a commit is due that frees space: a node is being added to a spread cluster, or the volume is being emptied. */
  isFreeingSpace?(): boolean;
  /** Called before bytes are written. */
  onWrite(bytes: number): void;
  /** The WAL cannot be written. */
  onWriteFailed(err: unknown): void;
  /** The volume's configuration has changed, or is now known to be settled. */
  onConfiguration(): void;
  /** Whether a reader waits for more WAL. */
  isAwaited(): boolean;
  appliedLsn(): Lsn;
  /** A broken invariant: the volume must be opened again from disk. */
  onFatal(err: unknown): void;
}

const RETRY_MS = 1000;
/**
 * While writes fail, appends beyond this much unsynced WAL are dropped without an answer. The writer resends
 * them after the gap answer.
 */
const UNSYNCED_BYTES_MAX = 256 * 1024 * 1024;

/**
 * A full disk may need a new member to get space back, and a writer must commit to admit one. So a full node takes this
 * much WAL from its reserve while a configuration is not settled or a node is being added: enough for the checkpoints
 * that begin epochs. The same goes for the records that drop the databases of a volume that is emptied.
 */
const SETTLING_BYTES = 64 * 1024;

/**
 * Carries out the Acceptor's decisions in the order that it requires: WAL writes, syncs, saves of the
 * identity, and answers. One sync covers every append that arrived before it (group commit), and each
 * connection then gets one answer for all of its appends.
 *
 * While a writer's appends arrive on an append channel and nothing else happens, the end of the WAL is granted
 * to the log thread. The permit is recalled before the Acceptor decides anything that changes an
 * acknowledgement.
 */
export class LogService {
  syncs = 0;
  /** How many of those syncs the log thread made. */
  threadSyncs = 0;
  readonly pace = new SyncPace();
  readonly syncTimes = new SyncTimes();
  appendedBytes = 0;
  /** The reason why the WAL cannot be made durable at present. Nothing is acknowledged meanwhile. */
  writeError: string | null = null;
  private waiting = new Map<AppendSink, number>();
  private callers: { resolve(): void; reject(err: unknown): void }[] = [];
  private syncing = false;
  private readonly stopping = new AbortController();
  private again = false;
  private knownConfiguration: string;
  private granted: GrantedPermit | null = null;
  /** The channel on which the last append arrived. It gets the permit once that append is durable. */
  private candidate: { readonly appender: Appender; readonly epoch: number } | null = null;
  private isDraining = false;
  private settlingBytes = SETTLING_BYTES;

  constructor(
    private readonly acceptor: Acceptor,
    private readonly log: LogStore,
    private readonly identity: Identity,
    private readonly hooks: LogServiceHooks,
    private readonly logger: Logger,
  ) {
    const { generation, settled } = acceptor.membership;
    this.knownConfiguration = `${generation} ${settled}`;
  }

  /** The newest promised epoch, its writer, and the commit LSN. */
  get standing(): { promisedEpoch: number; promisedTo: string; commitLsn: Lsn } {
    const { promisedEpoch, promisedTo, commitLsn } = this.acceptor.state;
    return { promisedEpoch, promisedTo, commitLsn };
  }

  promise(request: PromiseRequest): PromiseAnswer {
    this.recall();
    const step = this.acceptor.promise(request);
    if (step.persist) {
      this.save(step.persist);
      this.logger.info({ epoch: request.epoch, writerId: request.writerId }, 'epoch promised');
    }
    return step.answer;
  }

  async startEpoch(message: StartEpoch): Promise<StartEpochAnswer> {
    if (this.log.history.length === 0)
      throw new DbError(
        'NODE_LOST_LOG',
        'this node lost its WAL: it must be rebuilt before it can follow a writer',
      );
    this.recall();
    const step = this.acceptor.startEpoch(message);
    if (step.kind === 'answer') {
      if (step.persist) this.save(step.persist);
      return step.answer;
    }
    const before = this.log.endLsn;
    this.save(step.persist);
    this.log.setHistory(step.cutAt, step.history);
    if (step.cutAt < before) this.hooks.onCut(step.cutAt);
    this.logger.info(
      {
        epoch: message.epoch,
        writerId: message.writerId,
        cutAt: formatLsn(step.cutAt),
        logEnd: formatLsn(before),
      },
      `epoch ${message.epoch} adopted: ${formatHistory(step.history)}`,
    );
    await this.sync();
    return this.acceptor.startEpochAnswer(message);
  }

  /**
   * Processes a configuration from a tool, a writer or a peer's status. Throws the same errors as
   * Acceptor.configure.
   */
  configure(configuration: Configuration | null, settled: number): void {
    const record = this.acceptor.configure(configuration ?? undefined, settled);
    if (record) this.save(record);
  }

  /** Registers a peer that lost its memory. */
  register(request: RegisterRequest): RegisterAnswer {
    const { persist, answer } = this.acceptor.register(request);
    if (persist) {
      this.save(persist);
      this.logger.info(
        request,
        `node ${request.nodeId} lost its stored state and begins disk generation ${request.life}`,
      );
    }
    return answer;
  }

  /**
   * Returns the request for all peers while this node has lost its memory and is not registered; else null.
   */
  registration(nodeId: string, token: string): RegisterRequest | null {
    const asked = this.acceptor.registration(nodeId, token);
    if (asked?.persist) this.save(asked.persist);
    return asked?.request ?? null;
  }

  /** Processes a peer's answer to the registration. */
  registered(from: string, answer: RegisterAnswer, needed: number): void {
    const record = this.acceptor.registered(from, answer, needed);
    if (record) this.save(record);
  }

  /** Makes a rebuilt node a voter again if it may be one. Returns whether it did. */
  rejoin(): boolean {
    const record = this.acceptor.rejoin();
    if (record) this.save(record);
    return record !== null;
  }

  /**
   * Makes this node a learner that has lost its WAL, to be rebuilt: it needs WAL that its peers no longer
   * keep.
   */
  becomeLearner(): void {
    this.save(this.acceptor.becomeLearner());
  }

  /** Makes this node a learner until its damaged WAL is repaired. */
  damaged(): void {
    this.recall();
    this.acceptor.setDamaged(true);
  }

  /**
   * Resets a learner's WAL, so that it is empty and starts at `at`; see Acceptor.rebase(). Durable when it
   * resolves.
   */
  async rebase(at: Lsn, history: EpochHistory): Promise<void> {
    const record = this.acceptor.rebase(at, history);
    if (!record) throw new DbError('BUG_REBASE', `attempt to reset the WAL of a voter at ${formatLsn(at)}`);
    this.save(record);
    const { startLsn, endLsn } = this.log;
    if (endLsn > startLsn) this.log.setHistory(startLsn, this.log.history);
    // The files may have WAL before its recorded start, which the next start must not find either.
    this.log.setHistory(INVALID_LSN, this.log.history);
    this.log.setHistory(at, history);
    this.hooks.onCut(startLsn);
    await this.sync();
  }

  /**
   * Accepts an append from a writer. `channel`: the one that it arrived on, if any. `bytes` are kept until
   * they are synced.
   */
  acceptLog(
    sink: AppendSink,
    message: { epoch: number; begin: Lsn; commitLsn: Lsn; bytes: Buffer },
    channel: Appender | null = null,
  ): void {
    const { epoch, commitLsn } = message;
    let { begin, bytes } = message;
    if (bytes.length === 0) this.collect();
    else {
      this.recall();
      this.candidate = channel && { appender: channel, epoch };
    }
    // No answer: the next append reveals the gap, and the writer sends these bytes again. The commit LSN counts all
    // the same, since a crash may have set it back behind pages that computes read.
    const isFull = this.hooks.isFull();
    const isStuck = this.writeError !== null && this.log.unsyncedBytes > UNSYNCED_BYTES_MAX;
    if (isStuck || (isFull && this.acceptor.membership.isSettled && !this.hooks.isFreeingSpace?.()))
      return this.commitNotice({ epoch, commitLsn });
    if (isFull && !this.takeFromReserve(begin, bytes.length)) {
      // An answer all the same, from which the writer learns of the generation.
      begin = lsn(Math.min(begin, this.log.endLsn));
      bytes = bytes.subarray(0, 0);
    }
    const readable = this.acceptor.readableLsn;
    const step = this.acceptor.append({ epoch, begin, end: lsn(begin + bytes.length), commitLsn });
    if (this.acceptor.readableLsn > readable) this.hooks.onReadable();
    if (step.kind === 'answer') {
      sink.answer(step.answer);
      if (step.answer.kind === 'gap') this.hooks.onGap();
      return;
    }
    this.waiting.set(sink, epoch);
    if (step.end > step.begin) {
      this.writeLog(step.begin, bytes.subarray(step.skip));
    } else if (!this.syncing) {
      this.flushAnswers(this.takeWaiting()); // a heartbeat or a duplicate, and all is durable already
      return;
    }
    this.wantSync();
  }

  /** Collects the WAL that the log thread has made durable. Cheap when there is none. */
  collect(): void {
    this.granted?.collect();
    if (this.hooks.isFull()) this.recall();
  }

  /** Recalls the permit from an append channel that has closed. */
  forgetChannel(channel: Appender): void {
    if (this.granted?.appender === channel) this.recall();
    if (this.candidate?.appender === channel) this.candidate = null;
  }

  /** Drops the pending answers of a closed connection. */
  forget(sink: AppendSink): void {
    this.waiting.delete(sink);
  }

  /**
   * Appends WAL fetched from a peer, whose history `theirs` was read along with the bytes. Resolves with how
   * much of it was new, once durable. Throws CATCHUP_MISMATCH unless both histories agree on every byte of
   * it, CATCHUP_NOT_NOW when the WAL has been truncated below `begin`.
   */
  async acceptPeerLog(begin: Lsn, bytes: Buffer, theirs: EpochHistory): Promise<number> {
    this.recall();
    const { history } = this.acceptor.state;
    const end = lsn(begin + bytes.length);
    const common = commonPoint(history, end, theirs);
    if (common === null || common < end)
      throw new DbError(
        'CATCHUP_MISMATCH',
        `WAL [${formatLsn(begin)}, ${formatLsn(end)}) of a peer: its history ${formatHistory(theirs)} is not ours, ${formatHistory(history)}`,
      );
    const step = this.acceptor.relay(begin, end);
    if (step.kind === 'answer')
      throw new DbError('CATCHUP_NOT_NOW', `WAL from a peer at ${formatLsn(begin)} (${step.answer.kind})`);
    if (step.end > step.begin) this.writeLog(step.begin, bytes.subarray(step.skip));
    await this.sync();
    return step.end - step.begin;
  }

  /** See LogStore.prepend(). */
  prependPeerLog(begin: Lsn, bytes: Buffer): Promise<void> {
    this.recall();
    this.hooks.onWrite(bytes.length);
    return this.log.prepend(begin, bytes);
  }

  /** See LogStore.acceptEnd(). */
  acceptEnd(): Promise<void> {
    this.recall();
    return this.log.acceptEnd();
  }

  /**
   * Throws EPOCH_STALE when a writer of `epoch` may not use this node as its donor. 0: not a writer, nothing
   * to check.
   */
  assertServesTail(epoch: number): void {
    if (epoch === 0 || this.acceptor.servesTail(epoch)) return;
    const { promisedEpoch, learner } = this.acceptor.state;
    throw new DbError(
      'EPOCH_STALE',
      `this WAL cannot be the source for epoch ${epoch}: epoch ${promisedEpoch} is promised${learner ? `, and the node is a learner (${learner})` : ''}`,
    );
  }

  /** Processes a commit LSN that a peer passes on. */
  commitNotice(notice: CommitNotice): void {
    const readable = this.acceptor.readableLsn;
    this.acceptor.commitNotice(notice);
    if (this.acceptor.readableLsn > readable) this.hooks.onReadable();
  }

  /** Resolves when all WAL accepted before the call is durable. */
  sync(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.callers.push({ resolve, reject });
      this.wantSync();
    });
  }

  /** Syncs the accepted WAL a last time, then stops retrying. */
  async drain(): Promise<void> {
    this.isDraining = true;
    this.recall();
    try {
      await this.sync();
    } catch (err) {
      this.logger.error(
        { err },
        `final sync of the WAL failed: ${errorMessage(err)}; none of it was acknowledged`,
      );
    }
    this.stopping.abort();
  }

  /**
   * The Acceptor relies on its record being durable: after a failed write it would answer from memory with a
   * state that the disk does not have. So a failure is fatal, and the next start reads the disk.
   */
  private save(record: IdentityRecord): void {
    this.recall();
    try {
      this.identity.save(record, this.acceptor.readableLsn);
    } catch (err) {
      this.hooks.onFatal(err);
      throw err;
    }
    const { generation, settled } = this.acceptor.membership;
    const known = `${generation} ${settled}`;
    if (known === this.knownConfiguration) return;
    this.knownConfiguration = known;
    this.settlingBytes = SETTLING_BYTES;
    this.logger.info({ generation, settled }, `configuration of generation ${generation}`);
    this.hooks.onConfiguration();
  }

  private takeFromReserve(begin: Lsn, bytes: number): boolean {
    if (begin > this.log.endLsn || bytes > this.settlingBytes) return false;
    this.settlingBytes -= bytes;
    return true;
  }

  private grant(): void {
    const { candidate, hooks } = this;
    if (!candidate || this.granted || this.isDraining || hooks.isFull()) return;
    const answer = this.acceptor.appendAnswer(candidate.epoch);
    const end = answer?.kind === 'accepted' && answer.learner === null && this.log.grant();
    if (!end) return;
    const { appender, epoch } = candidate;
    const standing = { epoch, generation: answer.generation ?? 0, life: answer.life ?? 0 };
    this.granted = new GrantedPermit(appender, new Permit(end, appender.ring, this.syncTimes), standing, {
      onWritten: (written) => this.adopt(epoch, written),
      onTick: () => this.collect(),
      isAwaited: () => hooks.isAwaited(),
      appliedLsn: () => hooks.appliedLsn(),
    });
  }

  private recall(): void {
    const { granted } = this;
    this.granted = this.candidate = null;
    if (granted) this.log.returned(granted.recall());
  }

  private adopt(epoch: number, written: Written): void {
    const { bytes, commitLsn, syncs, lastSyncMs } = written;
    const begin = this.log.endLsn;
    this.log.adopt(written);
    this.acceptor.append({ epoch, begin, end: this.log.endLsn, commitLsn });
    this.acceptor.durable(this.log.durableEnd, epoch);
    this.appendedBytes += bytes.length;
    this.syncs += syncs;
    this.threadSyncs += syncs;
    this.pace.observe(lastSyncMs);
    this.hooks.onWrite(bytes.length);
    this.hooks.onReadable();
  }

  private writeLog(begin: Lsn, bytes: Buffer): void {
    this.hooks.onWrite(bytes.length);
    this.log.append(begin, bytes);
    this.appendedBytes += bytes.length;
  }

  private wantSync(): void {
    this.again = true;
    if (this.syncing) return;
    this.syncing = true;
    this.syncLoop().catch((err: unknown) => {
      this.syncing = false;
      if (!this.stopping.signal.aborted) this.hooks.onFatal(err);
    });
  }

  private async syncLoop(): Promise<void> {
    while (this.again) {
      this.again = false;
      const due = this.takeWaiting();
      const callers = this.callers;
      this.callers = [];
      const [begunMs, endBefore] = [performance.now(), this.log.durableEnd];
      try {
        this.pace.begin();
        await this.log.sync().finally(() => this.pace.end());
        if (this.writeError !== null) this.logger.info('the WAL can be written again');
        this.writeError = null;
      } catch (err) {
        // Nothing is lost: the LogStore keeps the bytes and writes them again with the next sync.
        for (const caller of callers) caller.reject(err);
        for (const [sink, epoch] of due) if (!this.waiting.has(sink)) this.waiting.set(sink, epoch);
        const words = errorMessage(err);
        if (this.writeError !== words)
          this.logger.error({ err }, `the WAL cannot be made durable: ${words}; trying again`);
        this.writeError = words;
        this.hooks.onWriteFailed(err);
        await sleep(RETRY_MS, undefined, { signal: this.stopping.signal });
        this.again = true;
        continue;
      }
      this.syncs += 1;
      if (this.log.durableEnd > endBefore)
        this.syncTimes.record(this.log.durableEnd, performance.now() - begunMs);
      this.acceptor.durable(this.log.durableEnd, this.log.durableHistory.at(-1)?.epoch ?? -1);
      if (!this.again) this.grant(); // before the answer, which triggers the next append
      this.flushAnswers(due);
      for (const caller of callers) caller.resolve();
      this.hooks.onReadable();
    }
    this.syncing = false;
  }

  private takeWaiting(): Map<AppendSink, number> {
    const due = this.waiting;
    this.waiting = new Map();
    return due;
  }

  /** Answers are built when they are sent, so that they reflect any promise made meanwhile. */
  private flushAnswers(due: Map<AppendSink, number>): void {
    for (const [sink, epoch] of due) {
      const answer = this.acceptor.appendAnswer(epoch);
      if (answer) sink.answer(answer);
      else this.waiting.set(sink, epoch); // its history is on its way to the disk
    }
    if (this.waiting.size > 0 && this.syncing) this.again = true;
  }
}

/** Only the last few syncs count, and none that is older than LATE_MS. */
const SYNCS = 8;
const LATE_MS = 10_000;
/** Fewer syncs than this show a busy moment, not a slow disk. */
const SYNCS_MIN = 4;

/** Measures how long the disk has recently taken to make WAL durable. */
export class SyncPace {
  private readonly ended: { readonly atMs: number; readonly tookMs: number }[] = [];
  private begunMs: number | null = null;

  constructor(private readonly now: () => number = () => performance.now()) {}

  begin(): void {
    this.begunMs = this.now();
  }

  end(): void {
    if (this.begunMs !== null) this.observe(this.now() - this.begunMs);
    this.begunMs = null;
  }

  /** Counts a sync that has just ended. */
  observe(tookMs: number): void {
    this.ended.push({ atMs: this.now(), tookMs });
    if (this.ended.length > SYNCS) this.ended.shift();
  }

  /**
   * The median time of recent syncs in seconds; 0 if there are too few. For a sync that hangs, its time so
   * far.
   */
  get seconds(): number {
    const now = this.now();
    const took = this.ended.filter(({ atMs }) => now - atMs < LATE_MS).map(({ tookMs }) => tookMs);
    const going = this.begunMs === null ? 0 : now - this.begunMs;
    // A sync that hangs counts alone: no others will follow.
    if (going >= LATE_MS) return going / 1000;
    if (took.length < SYNCS_MIN) return 0;
    took.sort((a, b) => a - b);
    return took[Math.floor(took.length / 2)]! / 1000;
  }
}
