/**
 * The rules by which a compute is elected as the writer, and by which its WAL counts as committed. README.md
 * in this directory introduces the protocol.
 */
import { DbError } from '../../base/errors.js';
import { INVALID_LSN, formatLsn, lsn } from '../lsn.js';
import type { Lsn } from '../lsn.js';
import type { QuorumConfig } from './config.js';
import { historyUpTo, lastLogEpoch } from './history.js';
import { quorumOf } from './membership.js';
import { beginsField } from './mode.js';
import type {
  Append,
  AppendAnswer,
  CommitNotice,
  Epoch,
  EpochHistory,
  LearnerReason,
  PromiseAnswer,
  PromiseRequest,
  StartEpoch,
  StartEpochAnswer,
  Configuration,
  WriterKind,
} from './types.js';

/**
 * electing  Gathering promises. This may never end, because another writer can hold promises for the same
 *           epoch. After a timeout, try again with a new WriterCore whose epoch exceeds highestEpochSeen.
 * elected   Enough nodes have promised. The caller must find X in the donor's WAL and call lead().
 * leading   The epoch history is fixed. Nodes adopt it, then receive the WAL that they lack and new WAL.
 * fenced    A newer epoch exists, so this writer can never commit again. Stop PostgreSQL; another attempt
 *           needs a new WriterCore.
 */
export type WriterPhase = 'electing' | 'elected' | 'leading' | 'fenced';

/** The node whose WAL is the most advanced among those that promised: it holds every committed byte. */
export interface Donor {
  readonly nodeId: string;
  readonly scl: Lsn;
  readonly history: EpochHistory;
  readonly lastLogEpoch: Epoch;
}

/** The writer's view of one node in the current epoch. */
export interface NodeProgress {
  readonly nodeId: string;
  /**
   * Whether the node is known to have durably adopted this epoch's history. If not, send startEpoch() first.
   */
  readonly started: boolean;
  /** First byte that the node still needs to be sent (inclusive). Meaningless unless started. */
  readonly nextLsn: Lsn;
  /** Durable end that it last acknowledged in this epoch. */
  readonly scl: Lsn;
  readonly learner: LearnerReason | null;
  /** Whether its answers count: it is a voter and holds the writer's generation (membership.ts). */
  readonly votes: boolean;
  /**
   * It answered StartEpoch with less WAL than it had acknowledged, so its disk is unreliable. It no longer
   * counts.
   */
  readonly regressed: boolean;
}

type Progress = { -readonly [K in keyof Omit<NodeProgress, 'votes'>]: NodeProgress[K] } & {
  /** The configuration generation of its last answer; -1 if ours has changed since. */
  generation: number;
  /**
   * The node's newest known disk generation (disk-generations.ts). Answers from earlier ones do not count.
   */
  life: number;
  handshake: number;
  /** scl when the handshake began. A correct answer cannot report less. */
  sclAtHandshake: Lsn;
};

/**
 * The compute's side of the quorum protocol, one instance per attempt to become the writer. It performs no
 * I/O. The caller must:
 *
 *  1. Send promiseRequest() to all nodes, and pass in their answers.
 *  2. When `phase` is 'elected', read the end of the donor's WAL, and call lead(X) with the end of its last
 *     complete record. Give up if the mode of `history` does not admit this kind of writer (mode.ts): the
 *     nodes would refuse it.
 *  3. Send each node startEpoch() until it is started, and then the bytes from its nextLsn on. commitLsn
 *     advances as the answers are passed in.
 *
 * The caller also repeats lost messages; resend() rewinds a node. Duplicate, reordered and late answers are
 * harmless.
 *
 * An LSN L >= X is committed when Vw voters have durably adopted this epoch and hold the WAL up to L. Copies
 * that still have an older epoch's history do not count, because a newer donor could yet truncate them (as in
 * Raft, where a leader commits only entries of its own term). Adopting the history plays the role of Raft's
 * no-op entry: it ranks the node's WAL above any WAL without this epoch. So the WAL up to X commits before
 * the first append. The compute depends on that, because it reads its data directory as of X.
 *
 * The configuration may change at any time; a node that holds a newer one sends it. A leading writer adopts
 * it automatically, and starts its epoch again on all nodes. A writer that is not yet leading must be
 * replaced by a new one that uses `newer`.
 */
export class WriterCore {
  readonly writerId: string;
  readonly epoch: Epoch;
  readonly kind: WriterKind;
  private config: QuorumConfig;
  private newerConfiguration: Configuration | null = null;
  private settledGeneration: number;
  /** The known disk generations of nodes, whether or not they are members. */
  private readonly diskGenerations = new Map<string, number>();
  private grants = new Map<string, PromiseAnswer>();
  private nodes = new Map<string, Progress>();
  private current: WriterPhase = 'electing';
  private ownHistory: EpochHistory = [];
  private start: Lsn = INVALID_LSN;
  private end: Lsn = INVALID_LSN;
  private commit: Lsn = INVALID_LSN;
  private newestEpoch: Epoch;
  /** The record boundaries in (commit, end], ascending: the possible next commit LSNs. */
  private boundaries: Lsn[] = [];
  private held: Lsn = INVALID_LSN;

  /** `epoch` must exceed every epoch seen; a refusal reports the one to exceed (`highestEpochSeen`). */
  constructor(options: { config: QuorumConfig; writerId: string; epoch: Epoch; kind?: WriterKind }) {
    this.kind = options.kind ?? 'primary';
    this.config = options.config;
    this.writerId = options.writerId;
    this.epoch = this.newestEpoch = options.epoch;
    this.settledGeneration = -1;
    for (const nodeId of this.config.members) this.nodes.set(nodeId, this.newcomer(nodeId));
  }

  get phase(): WriterPhase {
    return this.current;
  }

  get quorum(): QuorumConfig {
    return this.config;
  }

  /** A newer configuration than ours, sent by a node; null again once it is adopted. */
  get newer(): Configuration | null {
    return this.newerConfiguration;
  }

  /** The newest settled generation (membership.ts), or -1 if there is none yet. */
  get settled(): number {
    return this.settledGeneration;
  }

  get highestEpochSeen(): Epoch {
    return this.newestEpoch;
  }

  /**
   * End of the WAL that is committed, at a record boundary; INVALID_LSN before anything is committed in this
   * epoch.
   */
  get commitLsn(): Lsn {
    return this.commit;
  }

  /** How far a write quorum was last seen to hold the WAL. This can exceed commitLsn by part of a record. */
  get heldLsn(): Lsn {
    return this.held;
  }

  /** X: first LSN of this epoch. */
  get startLsn(): Lsn {
    return this.start;
  }

  get history(): EpochHistory {
    return this.ownHistory;
  }

  /**
   * Set while the phase is 'elected'. Any grant that arrives before lead() may change it, so read it again
   * before each use.
   */
  get donor(): Donor | null {
    if (this.current !== 'elected') return null;
    let best: Donor | null = null;
    for (const [nodeId, { scl, history }] of this.grants) {
      const epoch = lastLogEpoch(history, scl);
      if (!best || epoch > best.lastLogEpoch || (epoch === best.lastLogEpoch && scl > best.scl))
        best = { nodeId, scl, history, lastLogEpoch: epoch };
    }
    return best;
  }

  /** The writer's view of a node; a non-member looks like a node that never answered. */
  progress(nodeId: string): NodeProgress {
    return this.view(this.nodes.get(nodeId) ?? this.newcomer(nodeId));
  }

  allProgress(): NodeProgress[] {
    return [...this.nodes.values()].map((node) => this.view(node));
  }

  /** As in progress(). */
  isStarted(nodeId: string): boolean {
    return this.nodes.get(nodeId)?.started ?? false;
  }

  /** False for a node that is not, or is no longer, a member of the configuration. */
  isMember(nodeId: string): boolean {
    return this.nodes.has(nodeId);
  }

  /**
   * The nodes known to hold this epoch's WAL beyond `from`, most advanced first. Others can be caught up from
   * them. Empty before lead().
   */
  sources(from: Lsn): string[] {
    const able = [...this.nodes.values()].filter(
      (n) => n.started && n.scl > from && !n.learner && !n.regressed,
    );
    return able.sort((a, b) => b.scl - a.scl).map((n) => n.nodeId);
  }

  /**
   * Whether this epoch cannot begin with the connected nodes: all of them have reported their WAL, and none
   * reaches the epoch's start. The donor, and any other node that does, must be unreachable. If there are
   * enough connected nodes, they can elect a new writer whose epoch begins where their WAL ends.
   */
  isOrphaned(connected: readonly string[]): boolean {
    if (this.current !== 'leading' || this.commit >= this.start) return false;
    const voters = connected.filter((id) => this.config.isVoter(id));
    if (voters.length < this.config.electQuorum || !voters.every((id) => this.node(id).started)) return false;
    return !this.sources(lsn(this.start - 1)).some((id) => connected.includes(id));
  }

  promiseRequest(): PromiseRequest {
    return { epoch: this.epoch, writerId: this.writerId, ...this.configurationField };
  }

  onPromiseAnswer(nodeId: string, answer: PromiseAnswer): void {
    if (answer.epoch !== this.epoch || answer.writerId !== this.writerId) return;
    if (this.refused(answer.promisedEpoch)) return;
    if (this.current !== 'electing' && this.current !== 'elected') return;
    this.learnConfiguration(answer.configuration);
    if (!this.isMember(nodeId)) return;
    this.recordDiskGeneration(nodeId, answer.life ?? 0);
    for (const [id, life] of Object.entries(answer.lives ?? {})) this.recordDiskGeneration(id, life);
    if ((answer.generation ?? 0) !== this.config.generation || !this.config.isVoter(nodeId)) return;
    if ((answer.life ?? 0) < this.node(nodeId).life) return;
    this.node(nodeId).learner = answer.learner;
    if (!answer.granted || answer.learner) return;
    this.grants.set(nodeId, answer);
    this.current = this.grants.size >= this.config.electQuorum ? 'elected' : 'electing';
  }

  /**
   * Forgets the promise of a donor that can no longer be read. The writer stays elected only if enough others
   * remain.
   */
  dropGrant(nodeId: string): void {
    if (this.current !== 'electing' && this.current !== 'elected') return;
    this.grants.delete(nodeId);
    if (this.grants.size < this.config.electQuorum) this.current = 'electing';
  }

  /**
   * Begins the epoch at X = end of the last complete record in the donor's durable WAL. Throws
   * QUORUM_BAD_START (bug) when X is not within the donor's newest epoch: the caller must have scanned a
   * different WAL.
   */
  lead(recoveryLsn: Lsn): void {
    const donor = this.donor;
    const newest = donor && historyUpTo(donor.history, donor.scl).at(-1);
    if (!donor || !newest || recoveryLsn > donor.scl || recoveryLsn < newest.startLsn)
      throw new DbError(
        'QUORUM_BAD_START',
        `epoch ${this.epoch} cannot start at ${formatLsn(recoveryLsn)}: phase ${this.current}, ` +
          (donor ? `donor ${donor.nodeId} ends at ${formatLsn(donor.scl)}` : 'no donor'),
        { reaction: 'bug' },
      );
    const kept = historyUpTo(donor.history, recoveryLsn);
    this.ownHistory = [
      ...kept,
      { epoch: this.epoch, startLsn: recoveryLsn, ...beginsField(this.kind, kept) },
    ];
    this.start = this.end = recoveryLsn;
    this.boundaries = [recoveryLsn];
    this.current = 'leading';
  }

  /**
   * Null unless leading. Send it to each node that is not started, and again after each reconnect
   * (reconnected()).
   */
  startEpoch(nodeId: string): StartEpoch | null {
    if (this.current !== 'leading' || !this.isMember(nodeId)) return null;
    const { epoch, writerId, ownHistory: history, commit: commitLsn } = this;
    const { handshake, life } = this.node(nodeId);
    const { configurationField } = this;
    return {
      epoch,
      writerId,
      handshake,
      history,
      ...(this.kind !== 'primary' && { kind: this.kind }),
      ...(life > 0 && { life, commitLsn }),
      ...configurationField,
    };
  }

  onStartEpochAnswer(nodeId: string, answer: StartEpochAnswer): void {
    if (answer.epoch !== this.epoch || this.refused(answer.promisedEpoch)) return;
    if (this.current !== 'leading') return;
    this.learnConfiguration(answer.configuration);
    if (!answer.accepted || !this.isMember(nodeId)) return;
    const node = this.node(nodeId);
    if (answer.handshake !== node.handshake) return;
    const life = answer.life ?? 0;
    if (life < node.life) return;
    if (life > node.life) {
      this.recordDiskGeneration(nodeId, life);
      if (answer.learner) return; // the next startEpoch() confirms that its old answers no longer count
    }
    if ((answer.generation ?? 0) !== this.config.generation) return;
    node.generation = this.config.generation;
    // A learner's WAL may be replaced by a peer's state, and so be shorter; it did not count.
    if (answer.scl < node.sclAtHandshake && !node.learner) node.regressed = true;
    if (!node.started) node.nextLsn = answer.scl;
    node.started = true;
    this.acknowledged(node, answer.scl, answer.learner);
  }

  /**
   * Records that the writer's WAL grew to `end`; `recordEnd` is the highest record boundary in it (at most
   * `end`). The commit LSN stops only at such boundaries, because the next epoch starts at one and may
   * truncate an incomplete record.
   */
  appended(end: Lsn, recordEnd: Lsn): void {
    if (this.current === 'fenced') return;
    if (this.current !== 'leading' || end < this.end || recordEnd > end)
      throw new DbError(
        'QUORUM_BAD_APPEND',
        `append up to ${formatLsn(end)} (record end ${formatLsn(recordEnd)}) in phase ${this.current}, WAL ends at ${formatLsn(this.end)}`,
        { reaction: 'bug' },
      );
    this.end = end;
    if (recordEnd > (this.boundaries.at(-1) ?? this.commit)) this.boundaries.push(recordEnd);
  }

  /**
   * Returns the next append for a node, with at most `maxBytes` from its nextLsn on, or null if the node is
   * not started. Advances nextLsn on the assumption that the append is sent; resend() undoes that. An empty
   * append is a heartbeat that carries the commit LSN. Bytes below `startLsn` come from the donor or any of
   * sources(), the others from the writer.
   */
  nextAppend(nodeId: string, maxBytes: number): Append | null {
    const node = this.nodes.get(nodeId);
    if (this.current !== 'leading' || !node?.started) return null;
    const begin = node.nextLsn;
    const end = lsn(Math.max(begin, Math.min(this.end, begin + maxBytes)));
    node.nextLsn = end;
    return { epoch: this.epoch, begin, end, commitLsn: this.commit };
  }

  onAppendAnswer(nodeId: string, answer: AppendAnswer): void {
    if (answer.epoch !== this.epoch) return;
    if (answer.kind === 'refused') {
      this.refused(answer.promisedEpoch);
      return;
    }
    if (this.current !== 'leading' || !this.isMember(nodeId)) return;
    const node = this.node(nodeId);
    const generation = answer.kind === 'accepted' ? (answer.generation ?? 0) : this.config.generation;
    if (generation > this.config.generation) {
      this.reconnected(nodeId); // it will refuse our StartEpoch and send its configuration
      return;
    }
    if (generation < this.config.generation) return; // a late answer: the node has ours by now
    if (answer.kind === 'not-started') node.started = false;
    else if (answer.kind === 'gap') node.nextLsn = lsn(Math.min(node.nextLsn, answer.expected));
    else if ((answer.life ?? 0) > node.life) this.recordDiskGeneration(nodeId, answer.life!);
    else if ((answer.life ?? 0) === node.life) this.acknowledged(node, answer.scl, answer.learner);
  }

  /** Rewinds a node to what it last acknowledged, after a timeout or a lost message. */
  resend(nodeId: string): void {
    const node = this.nodes.get(nodeId);
    if (node) node.nextLsn = node.scl;
  }

  /**
   * Call after a reconnect, since the node may have restarted: handshake with startEpoch() before the next
   * append.
   */
  reconnected(nodeId: string): void {
    const node = this.nodes.get(nodeId);
    if (!node) return;
    node.started = false;
    node.handshake++;
    node.sclAtHandshake = node.scl;
  }

  /** The current commit LSN for nodes and replicas; null before anything is committed in this epoch. */
  commitNotice(): CommitNotice | null {
    return this.commit === INVALID_LSN ? null : { epoch: this.epoch, commitLsn: this.commit };
  }

  private newcomer(nodeId: string): Progress {
    return {
      nodeId,
      started: false,
      nextLsn: INVALID_LSN,
      scl: INVALID_LSN,
      learner: null,
      regressed: false,
      generation: -1,
      life: this.diskGenerations.get(nodeId) ?? 0,
      handshake: 1,
      sclAtHandshake: INVALID_LSN,
    };
  }

  private view(node: Progress): NodeProgress {
    const { nodeId, started, nextLsn, scl, learner, regressed } = node;
    return { nodeId, started, nextLsn, scl, learner, regressed, votes: this.counts(node) };
  }

  private counts(node: Progress): boolean {
    const isOurs = node.generation === this.config.generation && this.config.isVoter(node.nodeId);
    return isOurs && !node.learner && !node.regressed;
  }

  private get configurationField(): { readonly configuration?: Configuration } {
    const { configuration } = this.config;
    return configuration ? { configuration } : {};
  }

  /** Records a node's configuration, if it is newer than ours. */
  private learnConfiguration(configuration: Configuration | undefined): void {
    if (!configuration || configuration.generation <= (this.newerConfiguration ?? this.config).generation)
      return;
    this.newerConfiguration = configuration;
    if (this.current === 'leading') this.adopt(configuration);
  }

  /** Adopts a configuration. Commits stay committed; from now on only answers in the new generation count. */
  private adopt(configuration: Configuration): void {
    this.newerConfiguration = null;
    this.config = quorumOf(configuration);
    for (const nodeId of this.nodes.keys())
      if (!this.config.members.includes(nodeId)) this.nodes.delete(nodeId);
    for (const nodeId of this.config.members) {
      const node = this.nodes.get(nodeId);
      if (!node) this.nodes.set(nodeId, this.newcomer(nodeId));
      else {
        node.generation = -1;
        this.reconnected(nodeId);
      }
    }
  }

  private node(nodeId: string): Progress {
    const node = this.nodes.get(nodeId);
    if (!node)
      throw new DbError('QUORUM_UNKNOWN_NODE', `${nodeId} holds no copy of this volume`, { reaction: 'bug' });
    return node;
  }

  /**
   * Records a newer disk generation of a node, so that its earlier answers no longer count. The commit LSN
   * does not move back. The next startEpoch() sends it to the node, which does not vote until it has all WAL
   * that its old answers helped to commit.
   */
  private recordDiskGeneration(nodeId: string, life: number): void {
    this.diskGenerations.set(nodeId, Math.max(life, this.diskGenerations.get(nodeId) ?? 0));
    const node = this.nodes.get(nodeId);
    if (!node || life <= node.life) return;
    Object.assign(node, { life, started: false, nextLsn: INVALID_LSN, scl: INVALID_LSN, regressed: false });
    node.handshake++;
    node.sclAtHandshake = INVALID_LSN;
    const grant = this.grants.get(nodeId);
    if (grant && (grant.life ?? 0) < life) this.dropGrant(nodeId);
  }

  /** True when the answer shows that a newer epoch exists. */
  private refused(promisedEpoch: Epoch): boolean {
    this.newestEpoch = Math.max(this.newestEpoch, promisedEpoch);
    if (promisedEpoch > this.epoch) this.current = 'fenced';
    return this.current === 'fenced';
  }

  private acknowledged(node: Progress, scl: Lsn, learner: LearnerReason | null): void {
    node.scl = node.learner ? scl : lsn(Math.max(node.scl, scl));
    node.learner = learner;
    node.nextLsn = lsn(Math.max(node.nextLsn, node.scl));
    this.advance();
  }

  private advance(): void {
    const acked: Lsn[] = [];
    for (const node of this.nodes.values())
      if (node.scl >= this.start && node.scl > INVALID_LSN && this.counts(node)) acked.push(node.scl);
    if (acked.length < this.config.writeQuorum) return;
    acked.sort((a, b) => b - a);
    const held = acked[this.config.writeQuorum - 1]!;
    this.held = held;
    let passed = 0;
    while (passed < this.boundaries.length && this.boundaries[passed]! <= held) passed++;
    if (passed > 0) {
      this.commit = lsn(Math.max(this.commit, this.boundaries[passed - 1]!));
      this.boundaries.splice(0, passed);
    }
    if (this.commit !== INVALID_LSN && held >= this.commit) this.settledGeneration = this.config.generation;
  }
}
