/**
 * Disk generations: how a node that lost its state becomes a voter again. Read README.md in this directory
 * first.
 *
 * A node must never forget two things: its promises (it refuses lower epochs) and its acknowledgements (it
 * holds the WAL that it said it holds). A node N that lost its disk may have given both. So each period from
 * one loss to the next has a number, the disk generation, starting at 0; messages and stored records call it
 * `life`. N's answers carry this number, and answers from an earlier disk generation stop counting once a
 * later one is known. N may vote again in disk generation n when all of these hold:
 *
 *  (1) `rejoinQuorum` voters have durably recorded that N is in disk generation n, and have reported their
 *      highest promise. This is the registration. The highest of those promises is the ceiling, H. N refuses
 *      every epoch below H, and promises only epochs above H.
 *  (2) N's WAL is durably in an epoch E >= H, and reaches at least E's first LSN.
 *  (3) If E = H: the writer of E has itself told N that it counts only answers from disk generation n, and
 *      N's WAL reaches the commit LSN that the writer had at that time.
 *
 * Why this is safe. Let there be V copies, a write quorum Vw, and an election quorum e, with e > V/2 and e +
 * Vw > V.
 *
 *  - A promise p that N gave in an earlier disk generation cannot help elect a writer above H. An election
 *    that counts it needs e - 1 more grants, and N registered with rejoinQuorum >= V - e + 1 of the V - 1
 *    others. So some node Y both granted p and recorded the registration. If Y granted first, it reported p
 *    at the registration, and p <= H. If it recorded the registration first, its grant told the writer about
 *    disk generation n, and the writer dropped N's old grant.
 *  - So N acknowledged WAL only for epochs <= H. Any epoch that it acknowledged was elected before the loss,
 *    by at least e - 1 other nodes, and one of those reported its promise at the registration.
 *  - The commits of epochs below E lie before E's first LSN, because E's election included a node that held
 *    them. N has them by (2). If E > H, N acknowledged none of E's commits before the loss. If E = H, the
 *    commits that relied on N's old answers lie below the commit LSN of (3), and from then on the writer
 *    counts only disk generation n. So N holds everything that was committed with its help, which is all that
 *    its vote vouches for.
 *  - Any later WAL that N lacks was committed without it, by Vw other nodes. Since e + Vw > V, an election
 *    that includes N also includes one of those.
 *
 * Registrations must be remembered for as long as an old grant could still be in transit, which is forever. A
 * node that loses them along with its own disk must therefore learn them again. Any e - 1 voters include one
 * that has N's registration, or N itself: N and the nodes it registered with number V - e + 2; if w nodes are
 * lost, at least V - e + 2 - w of the V - w voters still know, which leaves fewer than e - 1 that do not.
 * Hence rejoinQuorum >= max(V - e + 1, e - 1). Only voters count, because a learner may have forgotten. Like
 * everything here, this assumes that fewer than Vw nodes are lost at once.
 *
 * N may try to begin the same disk generation twice, if it loses its disk again before it has registered. A
 * random token tells the attempts apart. Any two registration quorums share a node (2 * rejoinQuorum > V -
 * 1), which refuses the second attempt and reports the number to exceed.
 */
import type {
  Epoch,
  DiskGeneration,
  DiskGenerationsRecord,
  RegisterAnswer,
  RegisterRequest,
} from './types.js';

/**
 * A node's own disk generation, its registration of a new one, and the disk generations that it has recorded
 * for other nodes.
 */
export class DiskGenerations {
  /**
   * The voters that have recorded our disk generation, each with its promised epoch and its own disk
   * generation at that time.
   */
  private confirmed = new Map<string, { readonly promisedEpoch: Epoch; readonly life: number }>();
  private readonly others: Map<string, DiskGeneration>;
  private own: DiskGeneration;
  private ceilingEpoch: Epoch | null;

  constructor(record: DiskGenerationsRecord | undefined) {
    this.own = record?.own ?? FIRST_DISK_GENERATION;
    this.ceilingEpoch = record?.ceiling ?? null;
    this.others = new Map(Object.entries(record?.others ?? {}));
  }

  /** Undefined as long as no node is known to have lost its state. */
  get record(): DiskGenerationsRecord | undefined {
    if (this.own.life === 0 && this.others.size === 0) return undefined;
    return { own: this.own, ceiling: this.ceilingEpoch, others: Object.fromEntries(this.others) };
  }

  /**
   * The disk generation that this node reports in its answers. It is 0 during a registration, because the new
   * number is not yet known to be unique.
   */
  get current(): number {
    return this.own.token === '' || this.ceilingEpoch !== null ? this.own.life : 0;
  }

  /** The ceiling H while this node is registered and waiting to vote again; otherwise null. */
  get ceiling(): Epoch | null {
    return this.ceilingEpoch;
  }

  get isBegun(): boolean {
    return this.own.token !== '';
  }

  /** The disk generations of other nodes, as reported to writers. */
  get known(): Readonly<Record<string, number>> {
    return Object.fromEntries([...this.others].map(([id, { life }]) => [id, life]));
  }

  /** Begins a new disk generation after a loss. Any earlier registration applied to another disk. */
  begin(token: string): void {
    this.own = { life: this.own.life + 1, token };
    this.ceilingEpoch = null;
    this.confirmed.clear();
  }

  request(nodeId: string): RegisterRequest {
    return { nodeId, ...this.own };
  }

  /**
   * Records another node's registration. Returns true if it is new, and so must be persisted before the
   * answer.
   */
  register({ nodeId, life, token }: RegisterRequest): boolean {
    return this.recordOther(nodeId, { life, token });
  }

  answer({ nodeId }: RegisterRequest, voter: boolean, promisedEpoch: Epoch): RegisterAnswer {
    const { life, token } = this.others.get(nodeId) ?? FIRST_DISK_GENERATION;
    const others = Object.fromEntries(this.others);
    return { nodeId, life, token, voter, promisedEpoch, own: this.own, others };
  }

  /**
   * Handles the answer of node `from` to our registration. Returns H once enough voters have answered, and
   * null until then. Returns 'again' if the number was already taken and a higher one has been chosen:
   * persist that, then ask all nodes again.
   */
  answered(from: string, answer: RegisterAnswer, needed: number): Epoch | 'again' | null {
    if (this.own.token === '' || this.ceilingEpoch !== null) return null;
    if (answer.life > this.own.life || (answer.life === this.own.life && answer.token !== this.own.token)) {
      this.own = { ...this.own, life: answer.life + 1 };
      this.confirmed.clear();
      return 'again';
    }
    if (answer.life !== this.own.life || !answer.voter) return null;
    for (const [id, life] of Object.entries(answer.others))
      if (id !== answer.nodeId) this.recordOther(id, life);
    if (answer.own.life > 0) this.recordOther(from, answer.own);
    this.confirmed.set(from, { promisedEpoch: answer.promisedEpoch, life: answer.own.life });
    // A voter that has since lost its own disk may have lost our registration with it.
    const valid = [...this.confirmed].filter(([id, { life }]) => life >= (this.others.get(id)?.life ?? 0));
    if (valid.length < needed) return null;
    this.ceilingEpoch = Math.max(...valid.map(([, { promisedEpoch }]) => promisedEpoch));
    return this.ceilingEpoch;
  }

  /**
   * Restarts the registration after a configuration change, since one with the previous voters no longer
   * proves anything (membership.ts).
   */
  registerAgain(): void {
    this.ceilingEpoch = null;
    this.confirmed.clear();
  }

  /** Call when this node votes again. */
  rejoined(): void {
    this.own = { life: this.own.life, token: '' };
    this.ceilingEpoch = null;
    this.confirmed.clear();
  }

  private recordOther(nodeId: string, life: DiskGeneration): boolean {
    if (life.life <= (this.others.get(nodeId)?.life ?? 0)) return false;
    this.others.set(nodeId, { life: life.life, token: life.token });
    return true;
  }
}

const FIRST_DISK_GENERATION: DiskGeneration = { life: 0, token: '' };
