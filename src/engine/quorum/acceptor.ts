/**
 * The rules by which a storage node promises epochs, accepts WAL from a writer and acknowledges it. README.md
 * in this directory introduces the protocol.
 */
import { DbError } from '../../base/errors.js';
import { guard } from '../../base/guards.js';
import { INVALID_LSN, formatLsn, lsn } from '../lsn.js';
import type { Lsn } from '../lsn.js';
import { checkHistory, commonPoint, formatHistory, lastLogEpoch } from './history.js';
import { KnownConfiguration } from './known-configuration.js';
import { DiskGenerations } from './disk-generations.js';
import { quorumOf } from './membership.js';
import { checkModes } from './mode.js';
import type {
  AcceptorState,
  AppendStep,
  IdentityRecord,
  LogPosition,
  LogState,
  PromiseStep,
  RegisterStep,
  StartEpochStep,
} from './steps.js';
import type {
  Append,
  AppendAnswer,
  CommitNotice,
  Epoch,
  EpochHistory,
  LearnerReason,
  PromiseRequest,
  RegisterAnswer,
  RegisterRequest,
  StartEpoch,
  StartEpochAnswer,
  Configuration,
} from './types.js';

function comparePositions(a: LogPosition, b: LogPosition): number {
  return a.epoch - b.epoch || a.scl - b.scl;
}

/**
 * The storage node's side of the quorum protocol, one instance per volume. It performs no I/O: each method
 * returns a step, and the caller carries that out before it sends the answer. Three rules make it safe:
 *
 *  1. A promise is durable before it is answered, and after it no older epoch gets a positive answer, not
 *     even for bytes that were already on their way to the disk: answers are computed when they are sent
 *     (appendAnswer), not when the request came.
 *  2. Bytes and history are durable before they are answered. A history that is adopted but not yet durable
 *     is not acknowledged.
 *  3. A learner (lost or damaged state) receives WAL, but grants no promises, and reports that it is a
 *     learner in every answer.
 */
export class Acceptor {
  private promised: { readonly promisedEpoch: Epoch; readonly promisedTo: string };
  private entries: EpochHistory;
  private end: Lsn;
  private durableEnd: Lsn;
  /** The LSN at which the WAL was truncated when the current history was adopted. */
  private lastCut: Lsn;
  private durableEpoch: Epoch;
  /**
   * The lowest position that the disk could show after a crash at this moment. While one or more histories
   * are adopted but not yet durable, a crash can leave the WAL as it was before them, or as any of them left
   * it.
   */
  private floor: LogPosition;
  private commit: Lsn;
  private learnerReason: LearnerReason | null;
  private readonly diskGenerations: DiskGenerations;
  private readonly configurations: KnownConfiguration;
  /**
   * Set once the writer of `epoch` has confirmed that it counts only our answers from disk generation `life`.
   * `commitLsn` is its commit LSN at the first such confirmation.
   */
  private counted: { readonly epoch: Epoch; readonly life: number; readonly commitLsn: Lsn } | null = null;

  private constructor(
    promised: { readonly promisedEpoch: Epoch; readonly promisedTo: string },
    log: LogState,
    learner: LearnerReason | null,
    commitLsn: Lsn,
    identity?: Pick<IdentityRecord, 'lives' | 'membership'>,
  ) {
    this.diskGenerations = new DiskGenerations(identity?.lives);
    this.configurations = new KnownConfiguration(identity?.membership);
    checkHistory(log.history);
    this.promised = promised;
    this.entries = log.history;
    this.end = this.lastCut = log.scl;
    this.durableEnd = log.scl;
    this.durableEpoch = log.history.at(-1)?.epoch ?? -1;
    this.commit = commitLsn;
    this.learnerReason = learner;
    this.floor = this.position;
  }

  /**
   * Creates the acceptor of a new volume, whose WAL was just imported and has the history [{ epoch: 0,
   * startLsn }]. All of that WAL counts as committed.
   */
  static create(log: LogState): Acceptor {
    return new Acceptor({ promisedEpoch: 0, promisedTo: '' }, log, null, log.scl);
  }

  /**
   * Creates the acceptor of a restarting node. The node has amnesia if its identity record is missing or
   * unreadable, or if its WAL is missing (null), ends before the identity's floor, or has a higher epoch than
   * it promised. `knownCommitLsn` is any commit LSN known from before, such as the page store's applied LSN,
   * or INVALID_LSN. Persist `identity` immediately afterwards, so that amnesia detected here is never
   * forgotten.
   */
  static recover(identity: IdentityRecord | null, log: LogState | null, knownCommitLsn: Lsn): Acceptor {
    const found = log ?? { history: [], scl: INVALID_LSN, damaged: false };
    const newest = found.history.at(-1)?.epoch ?? -1;
    const at = { epoch: lastLogEpoch(found.history, found.scl), scl: found.scl };
    const amnesia =
      !identity ||
      identity.amnesia ||
      found.history.length === 0 ||
      comparePositions(at, identity.floor) < 0 ||
      newest > identity.promisedEpoch;
    const promised = {
      promisedEpoch: Math.max(identity?.promisedEpoch ?? 0, newest),
      promisedTo: identity?.promisedTo ?? '',
    };
    const learner = amnesia ? 'amnesia' : found.damaged ? 'damaged-log' : null;
    const commitLsn = lsn(Math.min(knownCommitLsn, found.scl));
    return new Acceptor(promised, found, learner, commitLsn, identity ?? undefined);
  }

  /** The record to keep in identity.db as of now. */
  get identity(): IdentityRecord {
    const { record } = this.diskGenerations;
    const membership = this.configurations.record;
    return {
      ...this.promised,
      amnesia: this.learnerReason === 'amnesia',
      floor: this.floor,
      ...(record && { lives: record }),
      ...(membership && { membership }),
    };
  }

  /** The volume's configuration as this node knows it. */
  get membership(): Pick<KnownConfiguration, 'current' | 'generation' | 'settled' | 'isSettled'> {
    return this.configurations;
  }

  /**
   * Learns a configuration and the highest settled generation. If a record is returned, persist it before
   * doing anything else. Throws like KnownConfiguration.learn().
   */
  configure(configuration: Configuration | undefined, settled: number): IdentityRecord | null {
    return this.learn(configuration, settled) ? this.identity : null;
  }

  /**
   * Like configure(), for the configuration that the node was started with. Its addresses are adopted even if
   * its generation is already known.
   */
  configuredAtStart(configuration: Configuration, settled: number): IdentityRecord | null {
    const learnt = this.learn(configuration, settled);
    return this.configurations.refresh(configuration) || learnt ? this.identity : null;
  }

  private learn(configuration: Configuration | undefined, settled: number): boolean {
    const before = this.configurations.generation;
    const changed = this.configurations.learn(configuration, settled);
    // A registration with the previous generation's voters no longer counts: see membership.ts.
    if (this.configurations.generation > before) this.diskGenerations.registerAgain();
    return changed;
  }

  /** The field that tells a writer with an older generation about our configuration; otherwise empty. */
  private newerConfigurationField(theirs: number): { readonly configuration?: Configuration } {
    const { current, generation } = this.configurations;
    return current && generation > theirs ? { configuration: current } : {};
  }

  private get generationField(): { readonly generation?: number } {
    const { generation } = this.configurations;
    return generation === 0 ? {} : { generation };
  }

  /** Why this node is a learner, or null if it is not. */
  get learner(): LearnerReason | null {
    return this.learnerReason;
  }

  get state(): AcceptorState {
    return {
      ...this.promised,
      history: this.entries,
      logEnd: this.end,
      scl: this.durableEnd,
      commitLsn: this.commit,
      learner: this.learnerReason,
    };
  }

  /**
   * The epoch in which the durable WAL ends, or -1 without WAL. Together with scl it ranks this node's WAL.
   */
  get lastLogEpoch(): Epoch {
    return lastLogEpoch(this.entries, this.durableEnd);
  }

  private get position(): LogPosition {
    return { epoch: this.lastLogEpoch, scl: this.durableEnd };
  }

  /** The LSN up to which the WAL may be ingested and read: committed and durable here. */
  get readableLsn(): Lsn {
    return lsn(Math.min(this.commit, this.durableEnd));
  }

  /**
   * Marks the WAL as damaged (found by a scrub or a read) or as repaired. A node with amnesia stays a
   * learner, because repairing WAL does not restore its promises.
   */
  setDamaged(damaged: boolean): void {
    if (this.learnerReason !== 'amnesia') this.learnerReason = damaged ? 'damaged-log' : null;
  }

  promise(request: PromiseRequest): PromiseStep {
    const theirs = request.configuration?.generation ?? 0;
    const learnt = this.learn(request.configuration, 0);
    const repeated =
      request.epoch === this.promised.promisedEpoch && request.writerId === this.promised.promisedTo;
    const isOld = theirs < this.configurations.generation;
    const granted =
      !isOld && !this.learnerReason && (request.epoch > this.promised.promisedEpoch || repeated);
    if (granted && !repeated) this.promised = { promisedEpoch: request.epoch, promisedTo: request.writerId };
    const persist = learnt || (granted && !repeated) ? this.identity : null;
    const answer = {
      epoch: request.epoch,
      writerId: request.writerId,
      granted,
      promisedEpoch: this.promised.promisedEpoch,
      learner: this.learnerReason,
      scl: this.durableEnd,
      commitLsn: this.commit,
      history: this.entries,
      ...this.diskGenerationField,
      lives: this.diskGenerations.known,
      ...this.generationField,
      ...this.newerConfigurationField(theirs),
    };
    return { persist, answer };
  }

  /** The field that reports this node's disk generation in answers; omitted for generation 0. */
  private get diskGenerationField(): { readonly life?: number } {
    return this.diskGenerations.current === 0 ? {} : { life: this.diskGenerations.current };
  }

  /** Records the new disk generation of a peer that lost its state. */
  register(request: RegisterRequest): RegisterStep {
    const changed = this.diskGenerations.register(request);
    const { record } = this.configurations;
    const answer = {
      ...this.diskGenerations.answer(request, !this.learnerReason, this.promised.promisedEpoch),
      ...(record && { configuration: record.configuration, settled: record.settled }),
    };
    return { persist: changed ? this.identity : null, answer };
  }

  /**
   * Returns the request to send to all peers, repeatedly, while this node has amnesia and is not yet
   * registered (disk-generations.ts); otherwise null. Make `persist` durable first, if it is set. `token` is
   * a random value, used if no new disk generation has begun yet.
   */
  registration(
    nodeId: string,
    token: string,
  ): { readonly persist: IdentityRecord | null; readonly request: RegisterRequest } | null {
    if (this.learnerReason !== 'amnesia' || this.diskGenerations.ceiling !== null) return null;
    const begun = this.diskGenerations.isBegun;
    if (!begun) this.diskGenerations.begin(token);
    return { persist: begun ? null : this.identity, request: this.diskGenerations.request(nodeId) };
  }

  /**
   * Handles a peer's answer to registration(). If a record is returned, persist it before doing anything
   * else. `needed` is the QuorumConfig.rejoinQuorum for fixed voters; it is ignored once a configuration is
   * known.
   */
  registered(from: string, answer: RegisterAnswer, needed: number): IdentityRecord | null {
    if (this.learnerReason !== 'amnesia') return null;
    const { configuration, settled = 0 } = answer;
    const learnt = this.learn(configuration, settled);
    const { generation, current } = this.configurations;
    const inOurs = (configuration?.generation ?? 0) === generation && settled >= generation;
    const isVoter = current?.members.some(({ id, voter }) => id === from && voter) ?? true;
    if (learnt || !inOurs || !isVoter) return learnt ? this.identity : null;
    const enough = current ? quorumOf(current).rejoinQuorum : needed;
    const outcome = this.diskGenerations.answered(from, answer, enough);
    if (outcome === null) return null;
    if (outcome !== 'again' && outcome > this.promised.promisedEpoch)
      this.promised = { promisedEpoch: outcome, promisedTo: '' };
    return this.identity;
  }

  /**
   * Makes a rebuilt node a voter again if the conditions in disk-generations.ts hold. Once everything else
   * that the node lost is restored, call this whenever something becomes durable. If a record is returned,
   * persist it before doing anything else; the node votes from then on.
   */
  rejoin(): IdentityRecord | null {
    const ceiling = this.diskGenerations.ceiling;
    const newest = this.entries.at(-1);
    if (this.learnerReason !== 'amnesia' || ceiling === null || !newest) return null;
    const { epoch, startLsn } = newest;
    if (this.durableEpoch !== epoch || epoch < ceiling || epoch < this.promised.promisedEpoch) return null;
    if (this.durableEnd < startLsn) return null;
    const { counted } = this;
    const isCounted = counted?.epoch === epoch && counted.life === this.diskGenerations.current;
    if (epoch === ceiling && (!isCounted || this.durableEnd < counted.commitLsn)) return null;
    this.diskGenerations.rejoined();
    this.learnerReason = null;
    this.floor = this.position;
    return this.identity;
  }

  /**
   * Restarts a learner's lost or abandoned WAL at `at`, with the history of a peer whose WAL is committed at
   * least that far. The caller must, in this order: persist the result; empty the WAL and call
   * LogStore.setHistory(at, history); sync; call durable(). Returns null unless the node has amnesia.
   */
  rebase(at: Lsn, history: EpochHistory): IdentityRecord | null {
    if (this.learnerReason !== 'amnesia') return null;
    checkHistory(history);
    const newest = history.at(-1)?.epoch ?? 0;
    if (newest > this.promised.promisedEpoch) this.promised = { promisedEpoch: newest, promisedTo: '' };
    this.entries = history;
    this.end = this.lastCut = this.durableEnd = at;
    this.commit = lsn(Math.min(this.commit, at));
    this.durableEpoch = -1;
    this.floor = { epoch: -1, scl: INVALID_LSN };
    return this.identity;
  }

  /**
   * Turns this node into a learner, as if it had lost its disk. Used when its WAL ends before its peers' WAL
   * begins. Persist the returned record first.
   */
  becomeLearner(): IdentityRecord {
    this.learnerReason = 'amnesia';
    return this.identity;
  }

  /**
   * Whether the writer of `epoch` may read this node's WAL beyond readableLsn, as it does from its donor.
   * That is allowed only while `epoch` is the newest promise: afterwards the WAL may hold another epoch's
   * bytes.
   */
  servesTail(epoch: Epoch): boolean {
    return epoch === this.promised.promisedEpoch && this.learnerReason !== 'amnesia';
  }

  /**
   * Only an elected writer sends this message, and each epoch has at most one. So it is accepted even if this
   * node missed the election, or promised the epoch to a writer that lost. Throws QUORUM_BAD_HISTORY on a
   * history that does not belong to the epoch, QUORUM_COMMITTED_CUT if it would truncate committed WAL
   * (reaction bug in both cases), and as checkModes() for a writer of the wrong kind.
   */
  startEpoch(message: StartEpoch): StartEpochStep {
    const { epoch, history } = message;
    checkHistory(history);
    if (history.at(-1)?.epoch !== epoch)
      throw new DbError('QUORUM_BAD_HISTORY', `epoch ${epoch} sent the history ${formatHistory(history)}`, {
        reaction: 'bug',
      });
    checkModes(this.entries, history, message.handshake === 0 ? null : (message.kind ?? 'primary'));
    const isOld =
      message.handshake > 0 && (message.configuration?.generation ?? 0) < this.membership.generation;
    const learnt = this.learn(message.configuration, 0);
    const answer = (accepted: boolean): StartEpochStep => ({
      kind: 'answer',
      persist: learnt ? this.identity : null,
      answer: this.startAnswer(message, accepted),
    });
    if (isOld || epoch < this.promised.promisedEpoch) return answer(false);
    const { ceiling, current: life } = this.diskGenerations;
    const isNew = this.counted?.epoch !== epoch || this.counted.life !== life;
    if (ceiling !== null && message.life === life && isNew)
      this.counted = { epoch, life, commitLsn: message.commitLsn ?? INVALID_LSN };
    const cutAt = this.cutPoint(history);
    const promised = { promisedEpoch: epoch, promisedTo: message.writerId };
    const changed = epoch > this.promised.promisedEpoch || message.writerId !== this.promised.promisedTo;
    if (this.durableEpoch === epoch && !changed) return answer(true);
    if (this.entries.at(-1)?.epoch !== epoch) {
      this.entries = history;
      this.end = this.lastCut = cutAt;
      this.durableEnd = lsn(Math.min(this.durableEnd, cutAt));
      if (comparePositions(this.position, this.floor) < 0) this.floor = this.position;
    }
    this.promised = promised;
    return { kind: 'adopt', persist: this.identity, cutAt, history };
  }

  /**
   * Returns the answer to StartEpoch once the step's writes are durable. It is a refusal if a newer epoch has
   * arrived meanwhile.
   */
  startEpochAnswer(message: StartEpoch): StartEpochAnswer {
    const { epoch } = message;
    const accepted = epoch === this.promised.promisedEpoch && epoch === this.durableEpoch;
    return this.startAnswer(message, accepted);
  }

  append(message: Append): AppendStep {
    const { epoch, begin, end } = message;
    if (epoch !== this.promised.promisedEpoch || this.entries.at(-1)?.epoch !== epoch) {
      const promisedEpoch = this.promised.promisedEpoch;
      if (epoch < promisedEpoch) return { kind: 'answer', answer: { kind: 'refused', epoch, promisedEpoch } };
      return { kind: 'answer', answer: { kind: 'not-started', epoch } };
    }
    this.commitNotice({ epoch, commitLsn: message.commitLsn });
    return this.extend(epoch, begin, end);
  }

  /**
   * Like append(), for WAL from a peer whose history agrees. Nobody gets an answer for it, so a newer promise is no
   * obstacle: to that writer it is like WAL that was still on its way to the disk.
   */
  relay(begin: Lsn, end: Lsn): AppendStep {
    return this.extend(this.entries.at(-1)!.epoch, begin, end);
  }

  private extend(epoch: Epoch, begin: Lsn, end: Lsn): AppendStep {
    if (begin > this.end) return { kind: 'answer', answer: { kind: 'gap', epoch, expected: this.end } };
    const from = this.end;
    if (end <= from) return { kind: 'write', skip: end - begin, begin: from, end: from };
    this.end = end;
    return { kind: 'write', skip: from - begin, begin: from, end };
  }

  /**
   * Reports the WAL's durable state: its end, and the newest epoch whose history entry is durable
   * (LogStore.durableEnd and .durableHistory). Always pass the store's current values, never ones remembered
   * from before an await: the WAL may have been truncated meanwhile. Throws QUORUM_BAD_SCL (bug) when more is
   * durable than was appended.
   */
  durable(scl: Lsn, historyEpoch: Epoch): void {
    // Until the adopted history is durable, the disk may still show the old WAL: only the part that both
    // versions share counts.
    const adopted = this.entries.at(-1)?.epoch === historyEpoch;
    const end = adopted ? scl : lsn(Math.min(scl, this.lastCut));
    if (guard('durable beyond the WAL', end > this.end))
      throw new DbError(
        'QUORUM_BAD_SCL',
        `WAL is durable up to ${formatLsn(scl)} but appended only up to ${formatLsn(this.end)}`,
        { reaction: 'bug' },
      );
    this.durableEnd = end;
    this.durableEpoch = historyEpoch;
    if (adopted) this.floor = this.position;
  }

  /**
   * Returns the current answer to the appends of `epoch`, or null while that epoch's history is not yet
   * durable. Ask again after durable().
   */
  appendAnswer(epoch: Epoch): AppendAnswer | null {
    const { promisedEpoch } = this.promised;
    if (guard('fenced before the answer', epoch < promisedEpoch))
      return { kind: 'refused', epoch, promisedEpoch };
    if (this.entries.at(-1)?.epoch !== epoch) return { kind: 'not-started', epoch };
    if (this.durableEpoch !== epoch) return null;
    const { durableEnd: scl, learnerReason: learner } = this;
    return { kind: 'accepted', epoch, scl, learner, ...this.diskGenerationField, ...this.generationField };
  }

  /**
   * Ignored unless this node's history has the notice's epoch: the LSN says nothing about another epoch's
   * bytes. Also ignored while a history is adopted but not durable, so that commitLsn always matches the
   * history on disk, which is the one sent to peers. The commit LSN never decreases.
   */
  commitNotice(notice: CommitNotice): void {
    if (this.durableEpoch !== this.entries.at(-1)?.epoch) return;
    const at = this.entries.findIndex((entry) => entry.epoch === notice.epoch);
    if (at < 0 || notice.commitLsn <= this.commit) return;
    const next = this.entries[at + 1];
    if (next && guard('commit beyond its epoch', next.startLsn < notice.commitLsn))
      throw new DbError(
        'QUORUM_COMMITTED_CUT',
        `epoch ${notice.epoch} committed ${formatLsn(notice.commitLsn)}, but epoch ${next.epoch} starts at ${formatLsn(next.startLsn)}`,
        { reaction: 'bug' },
      );
    this.commit = notice.commitLsn;
  }

  private startAnswer(message: StartEpoch, accepted: boolean): StartEpochAnswer {
    const { epoch, handshake } = message;
    const { promisedEpoch } = this.promised;
    const { learnerReason: learner, durableEnd: scl } = this;
    return {
      epoch,
      handshake,
      accepted,
      promisedEpoch,
      learner,
      scl,
      ...this.diskGenerationField,
      ...this.generationField,
      ...this.newerConfigurationField(message.configuration?.generation ?? 0),
    };
  }

  private cutPoint(history: EpochHistory): Lsn {
    if (this.entries.length === 0) return history[0]!.startLsn;
    const point = commonPoint(this.entries, this.end, history);
    if (point === null)
      throw new DbError(
        'QUORUM_BAD_HISTORY',
        `no epoch in common: ${formatHistory(this.entries)} here, ${formatHistory(history)} there`,
        { reaction: 'bug' },
      );
    if (guard('history cuts committed WAL', point < Math.min(this.commit, this.end)))
      throw new DbError(
        'QUORUM_COMMITTED_CUT',
        `history ${formatHistory(history)} would truncate the WAL at ${formatLsn(point)}, below the commit LSN ${formatLsn(this.commit)}`,
        { reaction: 'bug' },
      );
    return point;
  }
}
