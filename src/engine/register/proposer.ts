/**
 * The proposer's side of the register: a change with its attempts, the rounds and their votes, and the refill
 * of a node that lost its state.
 */
import { DbError } from '../../base/errors.js';
import { quorumOf, type QuorumConfig } from '../quorum/index.js';
import { parseDocument, type MembersDocument } from './document.js';
import type {
  Accept,
  Accepted,
  Ballot,
  Prepare,
  RegisterRecord,
  RegisterState,
  Standing,
  Value,
} from './types.js';
import { laterAccepted, laterBallot, successor } from './value.js';

/** The value to write after a read; once it is accepted, the attempt is over. */
export interface Proposal {
  /** Null if there is nothing to write. */
  readonly value: Value | null;
  /** The configuration that begins with this value, if one does. */
  readonly next: QuorumConfig | null;
  /**
   * done: the change is complete. behind: the document lists different members than the proposer assumed;
   * nothing was changed, and the proposer continues with the document's members.
   */
  readonly then: 'done' | 'behind';
}

/** Returns the next document, or null to only read it. If it throws, the change ends. */
export type Apply = (now: MembersDocument | null) => MembersDocument | null;

/**
 * A change of the document, from its first attempt to its end. An attempt may fail and yet take effect,
 * directly or through another proposer that read its value. So each value names the changes that led to it,
 * and the next attempt looks for its own name before it changes anything.
 */
export class DocumentChange {
  /** The lowest version that an attempt may have made. */
  private attempted = Infinity;

  constructor(
    /** A unique name of the change. */
    private readonly name: string,
    private readonly apply: Apply,
  ) {}

  /** `quorum`: the one that read the value. Throws DOCUMENT_UNSURE, DOCUMENT_UNREADABLE, and as `apply`. */
  proposal(read: Value | null, quorum: QuorumConfig): Proposal {
    const document = read && parseDocument(read.text);
    if (document && document.configuration.generation > quorum.generation)
      return { value: read, next: quorumOf(document.configuration), then: 'behind' };
    if (read?.changes.includes(this.name)) return { value: read, next: null, then: 'done' };
    if (read && read.version - read.changes.length >= this.attempted)
      throw new DbError(
        'DOCUMENT_UNSURE',
        'the outcome of the change is unknown: too many other changes followed it',
        {
          reaction: 'retry',
          hint: 'Check the current state, then run the command again if it is still needed.',
        },
      );
    const changed = this.apply(document);
    if (!changed) return { value: read, next: null, then: 'done' };
    const value = successor(read, JSON.stringify(changed), this.name);
    this.attempted = Math.min(this.attempted, value.version);
    const { generation } = changed.configuration;
    if (generation > quorum.generation + 1 || generation < quorum.generation)
      throw new DbError('BUG_REGISTER_ROUND', `generation ${generation} proposed in ${quorum.generation}`);
    const next = generation > quorum.generation ? quorumOf(changed.configuration) : null;
    return { value, next, then: 'done' };
  }
}

/**
 * One attempt to read or to change the document. Send prepare() to all members, and pass in their answers.
 * Once isPrepared, take `read`, send accept() with that value or its successor to all members, and pass in
 * their answers. The attempt has succeeded once isAccepted. If it gets stuck, its outcome is unknown; another
 * round, with a ballot above `highest`, will find out.
 */
export class Round {
  /** The highest ballot's number that any node has reported. */
  highest: number;
  private readonly promises: Votes;
  private readonly accepts: Votes;
  private proposed: Accept | null = null;
  /** Quorums that must accept: the current one, and that of the configuration which the document begins. */
  private needed: readonly QuorumConfig[] = [];

  constructor(
    readonly ballot: Ballot,
    private readonly quorum: QuorumConfig,
  ) {
    this.highest = ballot.number;
    this.promises = new Votes(quorum.generation);
    this.accepts = new Votes(quorum.generation);
  }

  prepare(): Prepare {
    return { ballot: this.ballot, generation: this.quorum.generation };
  }

  onPrepared(nodeId: string, state: RegisterState): void {
    this.recordBallot(state);
    if (state.granted && this.proposed === null) this.promises.add(nodeId, state);
  }

  get isPrepared(): boolean {
    return this.promises.isQuorum(this.quorum);
  }

  /** The current document, or null if there has never been one. */
  get read(): Value | null {
    const states = [...this.promises.valid].filter(([id]) => this.quorum.isVoter(id));
    return (
      states.reduce<Accepted | null>((best, [, { accepted }]) => laterAccepted(best, accepted), null)
        ?.value ?? null
    );
  }

  /** `next`: the configuration that begins with this value, if one does. */
  accept(value: Value, next: QuorumConfig | null = null): Accept {
    if (!this.isPrepared || this.proposed)
      throw new DbError('BUG_REGISTER_ROUND', 'a document proposed before it was read, or twice');
    this.needed = next ? [this.quorum, next] : [this.quorum];
    this.proposed = { ...this.prepare(), value };
    return this.proposed;
  }

  onAccepted(nodeId: string, state: RegisterState): void {
    this.recordBallot(state);
    if (state.granted) this.accepts.add(nodeId, state);
  }

  get isAccepted(): boolean {
    return this.proposed !== null && this.needed.every((quorum) => this.accepts.isQuorum(quorum));
  }

  private recordBallot({ promised }: RegisterState): void {
    this.highest = Math.max(this.highest, promised?.number ?? 0);
  }
}

/**
 * The latest answer of each node of one configuration. An answer from an outdated disk generation does not
 * count. Any other node may report the newer one, before or after that answer, so this is decided only when
 * the votes are counted.
 */
export class Votes {
  private readonly states = new Map<string, RegisterState>();

  constructor(private readonly generation: number) {}

  add(nodeId: string, state: RegisterState): void {
    this.states.set(nodeId, state);
  }

  /** The answers that count, of any member. */
  get valid(): ReadonlyMap<string, RegisterState> {
    const known = new Map<string, number>();
    const raise = (id: string, life: number): void => void known.set(id, Math.max(life, known.get(id) ?? 0));
    for (const [id, { life, lives }] of this.states) {
      raise(id, life);
      for (const [other, recorded] of Object.entries(lives)) raise(other, recorded);
    }
    return new Map(
      [...this.states].filter(
        ([id, { votes, generation, life }]) =>
          votes && generation === this.generation && life >= known.get(id)!,
      ),
    );
  }

  /** Whether they include an election quorum of the voters of `quorum`. */
  isQuorum(quorum: QuorumConfig): boolean {
    const { valid } = this;
    return quorum.voters.filter((id) => valid.has(id)).length >= quorum.electQuorum;
  }
}

/**
 * Returns the record that a node which lost its state must hold before it votes on the register again, or
 * null if there are not enough answers yet. It is built from the answers that other voters gave after
 * recording the node's new disk generation. With two copies, the other node's answer is enough: a node that
 * loses its disk in such a volume never votes on the WAL again (rejoinQuorum), so the asking node must have
 * lost it when there were more members, and registered with them. See acceptor.ts.
 */
export function refillOf(
  nodeId: string,
  { amnesia, life, configuration }: Standing,
  told: ReadonlyMap<string, RegisterState>,
): RegisterRecord | null {
  if (amnesia || configuration === null) return null;
  const { generation, voters, electQuorum } = quorumOf(configuration);
  const others = voters.filter((id) => id !== nodeId);
  const votes = new Votes(generation);
  for (const [id, state] of told)
    if (others.includes(id) && state.lives[nodeId] === life) votes.add(id, state);
  const { valid } = votes;
  if (valid.size < Math.max(1, Math.min(electQuorum, others.length))) return null;
  const nothing: RegisterRecord = { life, promised: null, accepted: null };
  return [...valid.values()].reduce(
    (sum, { promised, accepted }) => ({
      life,
      promised: laterBallot(sum.promised, promised),
      accepted: laterAccepted(sum.accepted, accepted),
    }),
    nothing,
  );
}
