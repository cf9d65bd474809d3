// When a dead voter's vote passes, and to whom (engine/placement/plan-votes.ts), and how nodes take turns to run the
// command (storage/node/placement/vote-passer.ts).
import assert from 'node:assert/strict';
import { pino } from 'pino';
import { planVote, type VoteInput } from '../../../src/engine/placement/plan-votes.js';
import { defaultQuorum, type Configuration } from '../../../src/engine/quorum/index.js';
import { HOST_CLOCK } from '../../../src/base/time/clock.js';
import type { CommandResult } from '../../../src/storage/node/own-commands.js';
import { VotePasser } from '../../../src/storage/node/placement/vote-passer.js';
import type { PeerStatus } from '../../../src/storage/volume/members/peer-status.js';
import { PlanModel } from './plan-model.js';

const ABC = ['a', 'b', 'c'];

function configurationOf({ members }: PlanModel): Configuration {
  return {
    generation: 1,
    members: members.map(({ id, zone, host, voter }) => ({ id, zone, host, voter, port: 1 })),
    ...defaultQuorum(members.filter(({ voter }) => voter).length),
  };
}

/** "1 -> 4", the problem, or '' if there is nothing to do. */
function decision(model: PlanModel, more: Partial<VoteInput> = {}): string {
  const planned = planVote({
    placement: model.placement,
    configuration: configurationOf(model),
    members: model.members.map((member) => ({ ...member, isSound: member.isReady })),
    isSettled: true,
    passing: null,
    branches: [],
    ...more,
  });
  if (!planned) return '';
  return 'vote' in planned ? `${planned.vote.from} -> ${planned.vote.to}` : planned.problem;
}

function withDeadVoter(nodes: number, zones: readonly string[] = []): PlanModel {
  const model = new PlanModel(nodes, zones);
  model.kill('2');
  return model;
}

describe('the vote of a dead voter', () => {
  it('passes after the delay, to the page node of its zone', () => {
    const model = new PlanModel(6, ABC);
    model.kill('4');
    model.kill('2', model.placement.replaceAfterMs - 1);
    assert.equal(decision(model), '');
    model.kill('2', model.placement.replaceAfterMs);
    assert.equal(decision(model), '2 -> 5');
  });

  it('stays wherever passing it would be unsafe, or would disturb another command', () => {
    const cases: [RegExp, (model: PlanModel) => void][] = [
      [/paused/, (model) => model.configure({ isPaused: true })],
      [/2 voters must be running and keep up, and 1 are/, (model) => model.set('3', { isReady: false })],
      [/waiting for node 5/, (model) => model.set('5', { isReady: false })],
      [/all of zone b is away/, (model) => model.kill('5', 1)],
      [/more votes into one zone or on one host/, (model) => model.configure({ draining: ['5'] })],
      [/more votes into one zone or on one host/, (model) => model.set('2', { host: 'there' })],
      [/node 6 is being added/, (model) => model.configure({ adding: '6' })],
      [/node 2 is being removed/, (model) => model.configure({ draining: ['2'] })],
    ];
    for (const [why, change] of cases) {
      const model = withDeadVoter(6, ABC);
      change(model);
      assert.match(decision(model), why);
    }
    assert.match(decision(withDeadVoter(4), { isSettled: false }), /last change of the members/);
    assert.match(decision(withDeadVoter(3)), /no page node/);
  });

  it('goes to the host with the fewest votes', () => {
    const model = withDeadVoter(5);
    model.set('5', { host: 'there' });
    assert.equal(decision(model), '2 -> 5');
  });

  it('is passed to its end after an interruption, or back if the page node has died', () => {
    const model = withDeadVoter(5);
    const halfway = { passing: { from: '2', to: '5' }, isSettled: false };
    model.set('5', { voter: true });
    assert.equal(decision(model, halfway), '2 -> 5');
    model.set('2', { deadMs: null, isReady: true });
    assert.equal(decision(model, halfway), '2 -> 5');
    model.kill('5', 1);
    assert.match(decision(model, halfway), /waiting for node 5/);
    model.kill('5');
    assert.equal(decision(model, halfway), '5 -> 2');
  });

  it('is passed in the branches that were left behind', () => {
    const model = withDeadVoter(5);
    model.set('2', { voter: false });
    model.set('5', { voter: true });
    assert.equal(decision(model, { branches: [['1', '3', '5']] }), '');
    assert.equal(decision(model, { branches: [['1', '2', '3']] }), '2 -> 5');
  });

  it('is passed by one node at a time, of which each makes five attempts and shows its failure', async () => {
    const model = withDeadVoter(4);
    let nowMs = 0;
    const runs: string[] = [];
    const ids = ['1', '3', '4'];
    const passers: VotePasser[] = ids.map((nodeId) => {
      const run = (args: readonly string[]): Promise<CommandResult> => {
        runs.push(`${nodeId}: ${args.slice(0, 5).join(' ')}`);
        return Promise.resolve({ hasFailed: true, complaint: 'no\n  way' });
      };
      const parts = {
        nodeId,
        clock: { ...HOST_CLOCK, now: () => nowMs },
        commands: nodeId === '1' ? null : { run },
        branches: () => [],
        ask: () => Promise.resolve(ids.map((id, i) => ({ id, passesVotes: passers[i]!.state }))),
      };
      return new VotePasser(parts, pino({ level: 'silent' }));
    });
    const status = { voter: true, scl: 1, commitLsn: 1 } as PeerStatus;
    const round = async (): Promise<void> => {
      const members = model.members.map((member) => ({ ...member, status: member.isReady ? status : null }));
      const scene = { placement: model.placement, configuration: configurationOf(model), members };
      for (const passer of passers) await passer.consider({ ...scene, isSettled: true, document: null });
    };
    for (; nowMs < 3_600_000; nowMs += 20_000) await round();
    const command = 'storage vote 4 --from 2';
    assert.deepEqual(
      runs,
      ['3', '4'].flatMap((id) => Array<string>(5).fill(`${id}: ${command}`)),
    );
    assert.deepEqual(passers[0]!.problems(true), [
      `no running node can pass on the vote of node 2; run: aurora ${command}`,
    ]);
    assert.deepEqual(passers[1]!.problems(false), [
      `could not pass the vote of node 2 to node 4 (no way); run: aurora ${command}`,
    ]);
    model.set('2', { deadMs: null, isReady: true });
    await round();
    assert.deepEqual(
      passers.flatMap((passer) => passer.problems(true)),
      [],
    );
    assert.equal(passers[1]!.state, 'able');
  });
});
