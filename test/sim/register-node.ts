import { KnownConfiguration } from '../../src/engine/quorum/known-configuration.js';
import { DiskGenerations } from '../../src/engine/quorum/disk-generations.js';
import { quorumOf, votersOf } from '../../src/engine/quorum/membership.js';
import type {
  Configuration,
  DiskGenerationsRecord,
  MembershipRecord,
  RegisterAnswer,
  RegisterRequest,
} from '../../src/engine/quorum/types.js';
import {
  RegisterAcceptor,
  refillOf,
  type Accept,
  type Prepare,
  type RegisterRecord,
  type RegisterState,
  type Standing,
} from '../../src/engine/register/index.js';
import type { World } from './world.js';

/** A rule that a node breaks, to see that the simulation finds out. */
export type BrokenRule = 'promise' | 'refill' | 'configuration';

interface Disk {
  readonly amnesia: boolean;
  readonly lives?: DiskGenerationsRecord | undefined;
  readonly membership?: MembershipRecord | undefined;
  readonly register: RegisterRecord | null;
}

const EMPTY: Disk = { amnesia: true, register: null };
const TICK = 40;

class PowerCut extends Error {}

/** An answer about the register; as with the daemon, the node's configuration can be had with it. */
export interface Told {
  readonly configuration: Configuration | null;
  readonly settled: number;
  readonly state: RegisterState;
}

/**
 * A storage node without its WAL: the real RegisterAcceptor beside the real rules of disk generations and
 * configurations, on a disk that each write may find without power, before or after it. It votes on the WAL
 * again as soon as it is registered.
 */
export class RegisterNode {
  up = true;
  private disk: Disk;
  private amnesia = false;
  private lives = new DiskGenerations(undefined);
  private known = new KnownConfiguration(undefined);
  private acceptor!: RegisterAcceptor;
  private tokens = 0;
  /** Counts starts: answers to an earlier process are dropped. */
  private process = 0;

  constructor(
    readonly id: string,
    private readonly world: World,
    private readonly cutRate: number,
    private readonly broken: BrokenRule | null,
    private readonly peers: () => readonly RegisterNode[],
    configuration: Configuration | null,
  ) {
    this.disk = configuration
      ? { amnesia: false, membership: { configuration, settled: configuration.generation }, register: null }
      : EMPTY;
    this.boot();
    world.after(TICK, () => this.tick());
  }

  /** Whether it remembers, or was refilled with, all that it must. */
  get isWhole(): boolean {
    const { amnesia, lives, register } = this.disk;
    return !amnesia && (register === null || register.life === (lives?.own.life ?? 0));
  }

  /** Whether it votes on the WAL, holding this generation. */
  holds(generation: number): boolean {
    return this.up && !this.amnesia && this.known.generation === generation;
  }

  /** Most processes are started again soon. */
  crash(): void {
    this.up = false;
    if (this.world.chance(0.95)) this.world.after(this.world.between(1, 60), () => this.restart());
  }

  /** Restarts before any other process notices. */
  blink(): void {
    if (this.up) this.boot();
  }

  /** The disk is replaced by an empty one. */
  wipe(): void {
    this.up = false;
    this.disk = EMPTY;
  }

  restart(): void {
    if (!this.up) this.boot();
  }

  /** Runs one request; null when the node is down, or loses its power meanwhile. */
  ask<T>(request: (node: this) => T): T | null {
    if (!this.up) return null;
    try {
      return request(this);
    } catch (err) {
      if (!(err instanceof PowerCut)) throw err;
      this.crash();
      return null;
    }
  }

  configure(configuration: Configuration | null, settled: number): void {
    const before = this.known.generation;
    if (!this.known.learn(configuration ?? undefined, settled)) return;
    if (this.known.generation > before) this.lives.registerAgain();
    this.persist();
    this.acceptor.reconsider();
  }

  prepare(request: Prepare): Told {
    return this.told(this.acceptor.prepare(request));
  }

  accept(request: Accept): Told {
    return this.told(this.acceptor.accept(request));
  }

  peek(): Told {
    return this.told(this.acceptor.peek());
  }

  register(request: RegisterRequest): RegisterAnswer {
    if (this.lives.register(request)) this.persist();
    const { configuration, settled } = this.known.record ?? {};
    return {
      ...this.lives.answer(request, !this.amnesia, 0),
      ...(configuration && { configuration, settled: settled! }),
    };
  }

  private boot(): void {
    const { amnesia, lives, membership } = this.disk;
    this.up = true;
    this.process++;
    this.amnesia = amnesia;
    this.lives = new DiskGenerations(lives);
    this.known = new KnownConfiguration(membership);
    this.ask(() => {
      const memory = {
        load: () => this.remembered(),
        save: (register: RegisterRecord | null) => this.write({ register }),
      };
      this.acceptor = new RegisterAcceptor(memory, () => this.standing);
    });
  }

  private remembered(): RegisterRecord | null {
    const { register } = this.disk;
    if (this.broken === 'promise' && register)
      return { ...register, promised: register.accepted?.ballot ?? null };
    return register;
  }

  private get standing(): Standing {
    const { current } = this.known;
    return {
      amnesia: this.amnesia,
      life: this.lives.current,
      lives: this.lives.known,
      configuration: current,
      isVoter: current === null || votersOf(current).includes(this.id),
    };
  }

  private told(state: RegisterState): Told {
    const { configuration = null, settled = 0 } = this.known.record ?? {};
    return { configuration, settled, state };
  }

  private persist(): void {
    const { amnesia, lives, known } = this;
    this.write({ amnesia, lives: lives.record, membership: known.record });
  }

  private write(change: Partial<Disk>): void {
    if (this.world.chance(this.cutRate)) throw new PowerCut();
    this.disk = { ...this.disk, ...change };
    if (this.world.chance(this.cutRate)) throw new PowerCut();
  }

  private tick(): void {
    this.world.after(this.world.between(TICK / 2, TICK * 2), () => this.tick());
    this.ask(() => {
      if (this.amnesia) this.beginDiskGeneration();
      else if (!this.acceptor.votes) this.refill();
      else this.gossip();
    });
  }

  /** As the daemon's status rounds: a newer configuration comes on its own. */
  private gossip(): void {
    const peer = this.world.pick(this.peers());
    this.question(
      peer,
      (node) => node.peek(),
      ({ configuration, settled }) => this.configure(configuration, settled),
    );
  }

  private beginDiskGeneration(): void {
    if (!this.lives.isBegun) {
      this.lives.begin(`${this.id} ${++this.tokens}`);
      this.persist();
    }
    const request = this.lives.request(this.id);
    for (const peer of this.peers())
      this.question(
        peer,
        (node) => node.register(request),
        (answer) => this.registered(peer.id, answer),
      );
  }

  /** As Acceptor.registered() and, at once, Acceptor.rejoin(). */
  private registered(from: string, answer: RegisterAnswer): void {
    if (!this.amnesia) return;
    const { configuration, settled = 0 } = answer;
    this.configure(configuration ?? null, settled);
    const { current, generation } = this.known;
    if (!current || configuration?.generation !== generation || settled < generation) return;
    if (!votersOf(current).includes(from)) return;
    const outcome = this.lives.answered(from, answer, quorumOf(current).rejoinQuorum);
    if (outcome === null) return;
    if (outcome !== 'again') {
      this.lives.rejoined();
      this.amnesia = false;
    }
    this.persist();
  }

  /**
   * As the daemon's DocumentService: others record the disk generation, then say what they remember. Only answers of
   * this node's generation count, so it must keep learning configurations, as the daemon does in any state.
   */
  private refill(): void {
    const { life } = this.standing;
    if (this.broken === 'refill') {
      this.acceptor.refill({ life, promised: null, accepted: null });
      return;
    }
    const told = new Map<string, RegisterState>();
    for (const peer of this.peers())
      this.question(
        peer,
        (node) => {
          node.register({ nodeId: this.id, life, token: '' });
          return node.peek();
        },
        ({ configuration, settled, state }) => {
          if (this.broken !== 'configuration') this.configure(configuration, settled);
          told.set(peer.id, state);
          const record = refillOf(this.id, this.standing, told);
          if (record) this.acceptor.refill(record);
        },
      );
  }

  private question<T>(peer: RegisterNode, ask: (node: RegisterNode) => T, hear: (answer: T) => void): void {
    const { process, id, world } = this;
    if (peer === this) return;
    world.send(id, peer.id, () => {
      const answer = peer.ask(ask);
      if (answer === null) return;
      world.send(peer.id, id, () => {
        if (this.process === process) this.ask(() => hear(answer));
      });
    });
  }
}
