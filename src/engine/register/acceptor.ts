/**
 * A register: one small document that the voters of a volume keep, and that is changed by compare-and-swap.
 *
 * The algorithm is CASPaxos (Rystsov, "CASPaxos: Replicated State Machines without logs"). To read or to
 * change the document, a proposer picks a ballot higher than any it knows, and has the voters promise to
 * accept nothing from a lower one (prepare). Their answers carry the value that they accepted last; the value
 * with the highest ballot is the document. The proposer applies its change and has the voters accept the
 * result (accept). There is no leader and no replicated log; competing proposers interfere with each other,
 * and one of them tries again. A reader writes back what it read.
 *
 * Voters, quorums and lost disks follow the rules of elections (engine/quorum): a quorum is `electQuorum`
 * voters of one configuration, and every answer carries the node's configuration generation, its disk
 * generation, and the disk generations that it has recorded for others. A proposer counts answers of its own
 * generation only, and none from an outdated disk generation (proposer.ts).
 *
 * Why a change of members loses nothing. The document names the members, and generation n + 1 exists only
 * once a document that names it was accepted in generation n, by a quorum of n and by one of n + 1, all
 * holding n. Call the ballot of that E(n). Quorums of consecutive generations share a node (checkStep in
 * engine/quorum/membership.ts), and a node's generation only grows.
 *
 *  - A ballot of n that got its promises is below E(n + 1): a node that gave one and accepted E(n + 1) gave
 *    it first. So a host that still believes in generation n cannot make a change that n + 2 would miss.
 *  - A value accepted in n by a quorum was read by E(n + 1) in the same way, and so by all that follow.
 *
 * Why a node N that lost its state may vote again. It begins a new disk generation, which other voters record
 * (engine/quorum/disk-generations.ts). It votes once `electQuorum` others, which hold its generation and have
 * recorded its disk generation, have reported their promises and accepted values; it adopts the highest of
 * both (proposer.ts).
 *
 *  - A promise p that N gave before counts only together with those of others, one of which, Y, also reported
 *    its promise to N. Either Y had promised p by then, and N keeps p's promise, too; or Y promised p after
 *    it had recorded N's new disk generation, in which case Y's answer says so and the proposer drops N's.
 *  - A document that N accepted before is, by the same argument, covered by Y's report, or was not counted.
 *  - If the promise was given in another generation, Y is found in the quorum that accepted the E between.
 *
 * A new node also begins a disk generation, but has no earlier answers to honour. It votes immediately, as
 * does a node upgraded from a release without a register.
 */
import type { Accept, Accepted, Ballot, Prepare, RegisterRecord, RegisterState, Standing } from './types.js';
import { compareBallots } from './value.js';

const FORGOTTEN: RegisterRecord = { life: -1, promised: null, accepted: null };

/** The durable storage of a node's record. */
export interface RegisterMemory {
  /** Returns null if this node has never taken part in the register. */
  load(): RegisterRecord | null;
  /** Durable on return. When it throws, the answer is lost, and the node continues as before. */
  save(record: RegisterRecord | null): void;
}

/** One node's part in the register. Requests must be handled one after the other. */
export class RegisterAcceptor {
  private record: RegisterRecord | null;

  constructor(
    private readonly memory: RegisterMemory,
    private readonly standing: () => Standing,
  ) {
    this.record = memory.load();
    this.reconsider();
  }

  /**
   * Call this first whenever the node's configuration has changed. A node with amnesia records that it has
   * forgotten its register state. Once it votes on the WAL again, nothing else would distinguish it from a
   * node that never had any. A new node also starts without state, but has forgotten nothing.
   */
  reconsider(): void {
    const { amnesia, isVoter } = this.standing();
    const hasForgotten = this.record?.life === FORGOTTEN.life;
    if (!amnesia || hasForgotten === isVoter) return;
    const record = isVoter ? FORGOTTEN : null;
    this.memory.save(record);
    this.record = record;
  }

  /** Whether this node remembers all of its earlier answers, or has been refilled. */
  get votes(): boolean {
    const { amnesia, life } = this.standing();
    return !amnesia && (this.record === null || this.record.life === life);
  }

  /** Returns the state without promising anything. */
  peek(): RegisterState {
    return this.state(false);
  }

  prepare({ ballot, generation }: Prepare): RegisterState {
    if (!this.mayGrant(ballot, generation)) return this.state(false);
    this.save(ballot, this.record?.accepted ?? null);
    return this.state(true);
  }

  accept({ ballot, generation, value }: Accept): RegisterState {
    if (!this.mayGrant(ballot, generation)) return this.state(false);
    this.save(ballot, { ballot, value });
    return this.state(true);
  }

  /**
   * Adopts the record that a non-voting node gathered from others (proposer.ts). Ignored if it belongs to
   * another disk generation.
   */
  refill(record: RegisterRecord): void {
    if (this.votes || record.life !== this.standing().life) return;
    this.memory.save(record);
    this.record = record;
  }

  private mayGrant(ballot: Ballot, generation: number): boolean {
    const { configuration } = this.standing();
    if (!this.votes || configuration?.generation !== generation) return false;
    return compareBallots(ballot, this.record?.promised ?? null) >= 0;
  }

  private save(promised: Ballot, accepted: Accepted | null): void {
    const record = { life: this.standing().life, promised, accepted };
    this.memory.save(record);
    this.record = record;
  }

  private state(granted: boolean): RegisterState {
    const { life, lives, configuration } = this.standing();
    const { promised = null, accepted = null } = this.record ?? {};
    const generation = configuration?.generation ?? 0;
    return { granted, votes: this.votes, promised, accepted, life, lives, generation };
  }
}
