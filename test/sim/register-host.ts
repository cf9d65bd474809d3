import { isDbError } from '../../src/base/errors.js';
import { quorumOf } from '../../src/engine/quorum/membership.js';
import type { Configuration } from '../../src/engine/quorum/types.js';
import {
  DocumentChange,
  Round,
  type Apply,
  type Proposal,
  type Value,
} from '../../src/engine/register/index.js';
import type { RegisterHistory } from './register-history.js';
import type { RegisterNode, Told } from './register-node.js';
import type { World } from './world.js';

const ATTEMPTS = 12;

/** One read or change; `mark` is null for a read. */
interface Operation {
  readonly change: DocumentChange;
  readonly mark: string | null;
  readonly begun: number;
  attempts: number;
}

/**
 * A host with a cluster's directory: its knowledge of the members outlives its commands, which may die at any
 * time. It has one command at a time; other hosts have theirs.
 */
export class RegisterHost {
  /** The highest generation known to be settled. */
  settled = 1;
  /** Nodes that vote on the register, as far as the last command has learnt. */
  readonly voting = new Set<string>();
  private operation: Operation | null = null;
  private highest = 0;
  private ballots = 0;
  private changes = 0;

  constructor(
    readonly id: string,
    private readonly world: World,
    private readonly history: RegisterHistory,
    private readonly nodes: ReadonlyMap<string, RegisterNode>,
    public configuration: Configuration,
    /** How long it waits for answers. */
    private readonly timeout: number,
    /**
     * How often it leaves a node out: quorums that barely meet must make up for the requests that a node
     * misses.
     */
    private readonly skipRate: number,
  ) {}

  get isBusy(): boolean {
    return this.operation !== null;
  }

  /** kill -9 of its command. */
  kill(): void {
    this.operation = null;
  }

  read(): void {
    this.begin(new DocumentChange(`${this.id} reads ${++this.changes}`, () => null), null);
  }

  change(apply: (mark: string) => Apply): void {
    const mark = `${this.id}/${++this.changes}`;
    this.begin(new DocumentChange(mark, apply(mark)), mark);
  }

  private begin(change: DocumentChange, mark: string | null): void {
    this.operation = { change, mark, begun: this.history.begun, attempts: 0 };
    this.attempt(this.operation);
  }

  private attempt(operation: Operation): void {
    if (this.operation !== operation) return;
    if (++operation.attempts > ATTEMPTS) {
      this.operation = null;
      return;
    }
    const quorum = quorumOf(this.configuration);
    const ballot = { number: this.highest + 1, by: `${this.id} ${++this.ballots}` };
    const round = new Round(ballot, quorum);
    let proposal: Proposal | null = null;
    let over = false;
    const again = (): void => {
      if (over) return;
      over = true;
      this.highest = Math.max(this.highest, round.highest);
      const pause = this.world.between(0, this.timeout * operation.attempts);
      this.world.after(pause, () => this.attempt(operation));
    };
    const finish = (made: Proposal): void => {
      if (over || this.operation !== operation) return;
      if (made.then === 'behind') {
        this.follow(made.next!.configuration!, 0);
        again();
        return;
      }
      over = true;
      this.operation = null;
      this.end(operation, made.value);
    };
    const propose = (): void => {
      if (proposal || over || this.operation !== operation) return;
      try {
        proposal = operation.change.proposal(round.read, quorum);
      } catch (err) {
        if (!isDbError(err)) throw err;
        this.operation = null; // refused, or unsure: the command ends with an error
        return;
      }
      if (!proposal.value) {
        finish(proposal);
        return;
      }
      const { value, next } = proposal;
      const request = round.accept(value, next);
      this.ask(
        again,
        (node) => node.accept(request),
        (id, { state }) => {
          round.onAccepted(id, state);
          if (round.isAccepted) finish(proposal!);
        },
      );
      this.world.after(this.timeout, again);
    };
    const isEager = this.world.chance(0.8);
    const request = round.prepare();
    this.ask(
      again,
      (node) => node.prepare(request),
      (id, { state }) => {
        round.onPrepared(id, state);
        if (round.isPrepared && isEager) propose();
      },
    );
    this.world.after(this.timeout, () => {
      if (round.isPrepared) propose();
      else again();
    });
  }

  private end({ mark, begun }: Operation, value: Value | null): void {
    this.history.done(this.id, begun, value, mark);
  }

  private follow(configuration: Configuration, settled: number): void {
    if (configuration.generation > this.configuration.generation) this.configuration = configuration;
    this.settled = Math.max(this.settled, settled);
  }

  /** Sends the configuration to all members whose own is older, and learns of a newer one. */
  private ask(
    again: () => void,
    question: (node: RegisterNode) => Told,
    hear: (id: string, told: Told) => void,
  ): void {
    const { configuration, settled, world } = this;
    for (const { id } of configuration.members) {
      if (world.chance(this.skipRate)) continue;
      world.send(this.id, id, () => {
        const answer = this.nodes.get(id)!.ask((node) => {
          node.configure(configuration, settled);
          return question(node);
        });
        if (!answer) return;
        world.send(id, this.id, () => {
          if (answer.state.votes) this.voting.add(id);
          else this.voting.delete(id);
          const isBehind = (answer.configuration?.generation ?? 0) > this.configuration.generation;
          if (answer.configuration) this.follow(answer.configuration, answer.settled);
          if (isBehind) again();
          else hear(id, answer);
        });
      });
    }
  }
}
