/** One attempt to change the members' document in the simulation of moves, by a balancer or by a command. */
import { quorumOf } from '../../src/engine/quorum/membership.js';
import type { Configuration } from '../../src/engine/quorum/types.js';
import {
  DocumentChange,
  parseDocument,
  Round,
  type Apply,
  type MembersDocument,
  type RegisterState,
} from '../../src/engine/register/index.js';
import type { PlacementCluster, PlacementNode } from './placement-node.js';

export interface Attempt {
  readonly by: string;
  readonly configuration: Configuration;
  /** The highest ballot's number that the proposer knows. */
  readonly highest: number;
  readonly apply: Apply;
  /** False once the proposer has died or given up. */
  isAlive(): boolean;
  /** How likely each member is to be sent the new value; less than 1 for a proposer that dies while it sends. */
  readonly reach: number;
  onBallot(highest: number): void;
  onChosen(document: MembersDocument): void;
}

export function propose(cluster: PlacementCluster, attempt: Attempt): void {
  const { world, nodes } = cluster;
  const { by, configuration } = attempt;
  const quorum = quorumOf(configuration);
  const name = `${by} ${++cluster.counts.ballots}`;
  const round = new Round({ number: attempt.highest + 1, by: name }, quorum);
  const gather = (
    reach: number,
    ask: (node: PlacementNode) => RegisterState,
    count: (id: string, state: RegisterState) => boolean,
    then: () => void,
  ): void => {
    let isOver = false;
    for (const { id } of configuration.members.filter(() => world.chance(reach)))
      nodes.get(id)!.request(by, ask, (state) => {
        if (isOver || !attempt.isAlive()) return;
        isOver = count(id, state);
        attempt.onBallot(round.highest);
        if (isOver) then();
      });
  };
  const accept = (): void => {
    const { value, next } = new DocumentChange(name, attempt.apply).proposal(round.read, quorum);
    if (!value) return;
    const request = round.accept(value, next);
    gather(
      attempt.reach,
      (node) => node.accept(request),
      (id, state) => (round.onAccepted(id, state), round.isAccepted),
      () => attempt.onChosen(parseDocument(value.text)),
    );
  };
  const prepare = round.prepare();
  gather(
    1,
    (node) => node.register.prepare(prepare).state,
    (id, state) => (round.onPrepared(id, state), round.isPrepared),
    accept,
  );
}
