// The planner (engine/placement/plan.ts): its goals for a pgbench database, each of its steps, and its invariants in
// seeded random clusters. SEED=n replays one.
import assert from 'node:assert/strict';
import { allGroups, hasGroup, maskOf } from '../../../src/engine/placement/group-mask.js';
import { namedNodes, nodesFrom } from '../../../src/engine/placement/placement.js';
import { DeadTime } from '../../../src/engine/placement/plan-dead-time.js';
import { sharesOf, zonesOf } from '../../../src/engine/placement/plan-shares.js';
import { THOROUGH } from '../../helpers/thorough.js';
import { Random } from '../../chaos/random.js';
import { disk, GB, HOUR_MS, MB, pgbenchBytes, PlanModel } from './plan-model.js';
import { plan } from '../../helpers/plan.js';

const ABC = ['a', 'b', 'c'];

function assertNear(actual: number, expected: number, off = 0.05): void {
  assert.ok(Math.abs(actual - expected) <= off * expected, `${actual} is not within ${off} of ${expected}`);
}

function assertZonesDiffer(model: PlanModel): void {
  const zoneOf = zonesOf(model.members);
  for (const group of model.groups)
    assert.equal(new Set(model.namesOf(group).map((id) => zoneOf.get(id))).size, 3, `group ${group}`);
}

describe('the planner', () => {
  describe('with a pgbench database', () => {
    const each = (nodes: number, check: (model: PlanModel, zones: readonly string[]) => void): void => {
      for (const zones of [[], ABC])
        for (const scale of [10, 23, 100])
          for (const relation of THOROUGH ? [16_400, 16_411, 16_432, 24_577] : [16_400]) {
            const model = new PlanModel(nodes, zones);
            model.groupBytes = pgbenchBytes(scale, relation);
            check(model, zones);
          }
    };
    const fullest = (model: PlanModel): number =>
      Math.max(...model.members.map(({ id }) => model.fractionOf(id)));

    for (const [nodes, goal] of [
      [6, 0.6],
      [9, 0.42],
    ] as const) {
      it(`leaves at most ${goal} of the pages on the fullest of ${nodes} nodes`, () =>
        each(nodes, (model) => {
          assert.deepEqual(model.settle(), []);
          assert.ok(fullest(model) <= goal, String(fullest(model)));
        }));

      it(`does so without copying if all ${nodes} held everything`, () =>
        each(nodes, (model) => {
          model.configure({ nodes: nodesFrom(model.groups.map(() => model.members.map(({ id }) => id))) });
          model.move();
          model.received.clear();
          model.settle();
          assert.ok(model.groups.every((group) => model.namesOf(group).length === 3));
          assert.ok(fullest(model) <= goal, String(fullest(model)));
          assert.deepEqual([...model.received], []);
        }));

      it(`does so after growing from 3 nodes to ${nodes}`, () =>
        each(3, (model, zones) => {
          for (let i = 3; i < nodes; i++) {
            model.add({ zone: zones[i % 3] ?? '' });
            model.settle();
          }
          assert.ok(fullest(model) <= goal, String(fullest(model)));
        }));
    }

    it('gives a seventh node its share, and nothing to the others', () =>
      each(6, (model, zones) => {
        model.settle();
        model.received.clear();
        const id = model.add({ zone: zones[0] ?? '' });
        model.settle(1);
        const share = zones.length > 0 ? 1 / 3 : 3 / 7;
        assert.deepEqual([...model.received.keys()], [id]);
        assertNear(model.fractionOf(id), share, 0.15);
        assertNear(model.groupsOf(id).length, share * 256, 0.15);
      }));

    it('moves nothing while a table grows, also after a node was added', () => {
      const model = new PlanModel(6);
      model.groupBytes = pgbenchBytes(5);
      model.add();
      model.settle();
      for (let scale = 6; scale < 120; scale += 3) {
        model.groupBytes = pgbenchBytes(scale);
        assert.equal(model.step().next, null, `at scale ${scale}`);
      }
    });
  });

  it('spreads the empty groups of a new database, in turns', () => {
    const model = new PlanModel(3);
    model.groupBytes.fill(0);
    for (let i = 0; i < 3; i++) model.add();
    model.settle();
    for (const { id } of model.members)
      for (let first = 0; first < 256; first += 32)
        assertNear(
          model.groupsOf(id).filter((group) => group >= first && group < first + 32).length,
          16,
          0.25,
        );
  });

  it('ignores a difference below 10 %, and one of a few megabytes', () => {
    const model = new PlanModel(6);
    for (const group of model.groupsOf('1')) model.groupBytes[group] = 48 * MB;
    assert.equal(model.step().next, null);
    for (const group of model.groupsOf('1')) model.groupBytes[group] = 50 * MB;
    model.settle();
    for (const { id } of model.members) assertNear(model.fractionOf(id), 0.5);
    model.groupBytes.fill(0);
    model.settle();
    for (const group of model.groupsOf('1').slice(0, 3)) model.groupBytes[group] = 4 * MB;
    assert.equal(model.step().next, null);
  });

  it('gives shares by disk size, within what the zones allow', () => {
    const shares = (zones: readonly string[], sizes: readonly number[], copies = 3): number[] => {
      const model = new PlanModel(sizes.length, zones, copies);
      sizes.forEach((size, i) => model.set(String(i + 1), { disk: disk(size * 1000 * GB) }));
      model.settle();
      const wanted = sharesOf(model.members, zonesOf(model.members), copies);
      for (const [id, { fraction }] of wanted) assertNear(model.fractionOf(id), fraction, 0.1);
      return model.members.map(({ id }) => Math.round(100 * wanted.get(id)!.fraction));
    };
    assert.deepEqual(shares([], [2, 2, 2, 1, 1, 1]), [67, 67, 67, 33, 33, 33]);
    assert.deepEqual(shares([], [9, 1, 1, 1, 1]), [100, 50, 50, 50, 50]);
    assert.deepEqual(shares(ABC, [3, 1, 1, 1]), [75, 100, 100, 25]);
    assert.deepEqual(shares(['a', 'b'], [9, 1, 9, 1, 9]), [67, 50, 67, 50, 67]);
    assert.deepEqual(shares([...ABC, 'd'], [1, 1, 1, 1, 1, 1]), [50, 50, 50, 50, 50, 50]);
  });

  it('evens out no disk beyond 80 %, but repairs there', () => {
    const model = new PlanModel(4);
    const id = model.add({ host: 'here', disk: disk(1001 * GB, 201 * GB) });
    assert.match(model.step().problems.join(), /would fill the disk of node 5 beyond 80 %/);
    model.move();
    assertNear(model.received.get(id)!, 0.8 * GB, 0.05);
    for (const member of model.members) model.set(member.id, { disk: disk(1000 * GB, 50 * GB) });
    model.kill('1');
    model.settle();
    assert.deepEqual(model.groupsOf('1'), []);
  });

  it('counts the copies that are on their way to a disk, which nodes may share', () => {
    const model = new PlanModel(6);
    for (const { id } of model.members) model.set(id, { disk: disk(100 * GB, 3 * GB) });
    model.kill('1');
    const { problems } = model.step();
    assert.equal(model.groupsOf('1').length, 128 - Math.floor(1024 / 40));
    assert.deepEqual(problems, ['node 1 cannot be replaced: no room on nodes 4, 5, 6 (103 groups)']);
    assert.equal(model.step().next, null);
  });

  it('takes surplus copies from nodes that are all full, and says when a full node is in the way', () => {
    const full = { isReady: false, disk: disk(1000 * GB, MB) };
    const model = new PlanModel(5, [], 5);
    for (const { id } of model.members) model.set(id, full);
    model.configure({ copies: 3 });
    model.step();
    assert.ok(model.groups.every((group) => model.namesOf(group).length === 3));
    const zoned = new PlanModel(6, ABC);
    zoned.set('4', full);
    zoned.configure({ draining: ['1'] });
    assert.deepEqual(zoned.settle(0), ['node 1 cannot be emptied: no room on node 4 (128 groups)']);
  });

  it('follows a change of the number of copies, and names all nodes if there are fewer', () => {
    const model = new PlanModel(6, ABC);
    for (const [copies, names] of [
      [5, 5],
      [9, 6],
      [3, 3],
    ] as const) {
      model.configure({ copies });
      assert.deepEqual(model.settle(), []);
      assert.ok(model.groups.every((group) => model.namesOf(group).length === names));
    }
    assertZonesDiffer(model);
  });

  it('replaces a dead node after the delay, in its zone, and gives it groups again when it is back', () => {
    const model = new PlanModel(9, ABC);
    model.kill('1', model.placement.replaceAfterMs - 1);
    assert.deepEqual(model.step(), { next: null, problems: [] });
    model.kill('1', model.placement.replaceAfterMs);
    model.settle(1);
    assert.deepEqual(model.groupsOf('1'), []);
    assert.deepEqual([...model.received.keys()], ['4', '7']);
    model.received.clear();
    model.set('1', { deadMs: null, isReady: true });
    model.step();
    model.settle(0);
    assertNear(model.fractionOf('1'), 1 / 3);
    assert.deepEqual([...model.received], [], 'it still had them');
  });

  it('replaces nobody while a zone or over a third of the nodes are away', () => {
    const zoned = new PlanModel(6, ABC);
    zoned.kill('1');
    zoned.kill('4', 1);
    assert.deepEqual(zoned.step(), {
      next: null,
      problems: ['the pages of node 1 are not copied to other nodes while all of zone a is away'],
    });
    const model = new PlanModel(8);
    for (const id of ['4', '6', '8']) model.kill(id);
    assert.match(model.settle(0).join(), /while 3 of the 8 nodes are away/);
    model.set('8', { deadMs: null, isReady: true });
    model.settle();
    model.kill('8');
    assert.deepEqual(model.settle(), [], 'those that were replaced no longer count');
  });

  it('leaves the names of a group without a live holder, even for a draining node', () => {
    const model = new PlanModel(9);
    const names = model.namesOf(0);
    for (const id of names) model.kill(id);
    model.configure({ draining: [names[0]!] });
    assert.match(model.settle().join(), /no running node has the pages/);
    assert.deepEqual(model.namesOf(0), names);
  });

  it('drains one holder of a group at a time, and forgets nodes that were removed', () => {
    const model = new PlanModel(6);
    model.configure({ draining: ['1', '2'] });
    model.step();
    assert.equal(model.namesOf(0).filter((id) => ['1', '2'].includes(id)).length, 1);
    assert.equal(model.step().next, null);
    assert.deepEqual(model.settle(), []);
    assert.deepEqual([...model.groupsOf('1'), ...model.groupsOf('2')], []);
    model.members = model.members.filter(({ id }) => id !== '1');
    assert.deepEqual(model.step().next?.draining, ['2']);
  });

  it('lets a draining node wait for the node of its zone, but not for one that does not exist', () => {
    const model = new PlanModel(6, ABC);
    model.configure({ draining: ['1'] });
    model.kill('4', 1);
    assert.deepEqual(model.settle(0), ['node 1 cannot be emptied: waiting for node 4 (128 groups)']);
    const three = new PlanModel(3);
    three.configure({ draining: ['3'] });
    assert.deepEqual(three.settle(), []);
    assert.deepEqual(three.namesOf(7), ['1', '2']);
  });

  it('takes a move back whose target is dead, draining or full', () => {
    const faults: ((model: PlanModel) => void)[] = [
      (model) => model.kill('7'),
      (model) => model.configure({ draining: ['7'] }),
      (model) => model.set('7', { isReady: false, disk: disk(999 * GB, MB) }),
      // It still accepts WAL, but copies nothing.
      (model) => model.set('7', { disk: disk(999 * GB, GB) }),
    ];
    for (const fault of faults) {
      const model = new PlanModel(6);
      const { nodes } = model.placement;
      model.add();
      model.step();
      fault(model);
      assert.deepEqual(model.step().next?.nodes, nodes);
    }
  });

  it('replaces a dead holder although the last move still waits for its drop', () => {
    const model = new PlanModel(6);
    model.add();
    model.step();
    model.hold('7', model.groupsOf('7'));
    model.kill('1');
    model.step();
    assert.deepEqual(model.groupsOf('1'), []);
  });

  it('spreads copies over zones that were added later, or else over hosts', () => {
    for (const field of ['zone', 'host']) {
      const model = new PlanModel(4, ['a']);
      for (const name of ['b', 'c', 'c']) model.add({ zone: 'a', [field]: name });
      assert.deepEqual(model.settle(), []);
      assertZonesDiffer(model);
    }
  });

  it('leaves each group a holder that has its history', () => {
    const model = new PlanModel(3);
    const first = new Map(model.members.map(({ id }) => [id, model.groups]));
    for (let i = 0; i < 4; i++) {
      model.add();
      model.settle();
      for (const { id } of model.members)
        model.set(id, {
          recent: maskOf(model.groupsOf(id).filter((group) => !first.get(id)?.includes(group))),
        });
    }
    assert.ok(model.groups.every((group) => model.namesOf(group).some((id) => first.has(id))));
  });

  it('changes nothing while it is paused, and says so', () => {
    const model = new PlanModel(6);
    model.configure({ isPaused: true, draining: ['former'] });
    assert.deepEqual(model.step(), { next: null, problems: [] });
    model.kill('1');
    assert.deepEqual(model.settle(0), ['pages should be moved, but the balancer is paused']);
  });

  it('gives a node nothing until it has been added', () => {
    const model = new PlanModel(3);
    model.configure({ adding: model.add() });
    assert.deepEqual(model.settle(0), []);
    model.kill('1');
    assert.deepEqual(model.settle(0), ['node 1 cannot be replaced: waiting for node 4 (256 groups)']);
  });

  it('preserves the fields of a later release', () => {
    const model = new PlanModel(3);
    model.placement = Object.assign({ later: 1 }, model.placement);
    model.add();
    assert.ok('later' in model.step().next!);
  });

  const only = process.env['SEED'];
  const seeds = only ? [Number(only)] : allGroups({ groups: THOROUGH ? 500 : 40 });
  it(`keeps its invariants in ${seeds.length} random clusters, which come to rest`, function () {
    this.timeout(600_000);
    for (const seed of seeds)
      try {
        randomHistory(new Random(seed));
      } catch (cause) {
        throw new Error(`SEED=${seed}: ${(cause as Error).message}`, { cause });
      }
  });
});

function randomHistory(random: Random): void {
  const pick = <T>(items: readonly T[]): T => items[random.below(items.length)]!;
  const zones = ['a', 'b', 'c', 'd'].slice(0, random.between(0, 4));
  const model = new PlanModel(random.between(3, 9), zones, random.between(3, 4), {
    stripeBlocks: 512,
    groups: 48,
  });
  const resize = (): void => {
    model.groupBytes = model.groups.map(() => pick([0, 0, 4, 4, 5, 30]) * MB);
  };
  const someNode = (): string => pick(model.members).id;
  const events: (() => unknown)[] = [
    resize,
    () =>
      model.add({ zone: zones.length > 0 ? pick(zones) : '', disk: disk(random.between(1, 3) * GB * 100) }),
    () => model.kill(someNode(), pick([1, HOUR_MS])),
    () => model.set(someNode(), { deadMs: null, isReady: true }),
    () => model.configure({ draining: [someNode()] }),
    () => model.configure({ copies: random.between(3, 5) }),
    () => model.members.length > 3 && model.members.splice(random.between(0, model.members.length - 1), 1),
    () => model.move(),
    () => model.move(),
  ];
  resize();
  for (let i = 0; i < 12; i++) {
    pick(events)();
    checkStep(model);
  }
  for (const { id } of model.members) model.set(id, { deadMs: null, isReady: true });
  model.configure({ draining: [] });
  assert.deepEqual(model.settle(20), []);
  const zoneOf = zonesOf(model.members);
  for (const group of model.groups) {
    const names = model.namesOf(group);
    assert.equal(names.length, Math.min(model.placement.copies, model.members.length));
    const beside = (id: string): number =>
      names.filter((other) => zoneOf.get(other) === zoneOf.get(id)).length;
    for (const { id } of model.members)
      assert.ok(
        names.includes(id) || beside(id) + 1 >= Math.max(...names.map(beside)),
        `zones of group ${group}`,
      );
  }
}

/** Plans once, and checks what may change in a group. */
function checkStep(model: PlanModel): void {
  const { placement: before, members } = model;
  assert.deepEqual(plan(model), model.step(), 'the same input gives the same plan');
  const staying = members.filter(({ id }) => !before.draining.includes(id));
  const wanted = Math.min(before.copies, staying.length);
  for (const group of model.groups) {
    const old = members.filter(({ id }) => namedNodes(before, group).includes(id));
    const now = members.filter(({ id }) => model.namesOf(group).includes(id));
    const holds = ({ isReady, heldInAll }: (typeof members)[number]): boolean =>
      isReady && hasGroup(heldInAll, group);
    const gone = old.filter((member) => !now.includes(member));
    assert.ok(now.length >= Math.min(old.length, wanted), 'names were lost');
    for (const added of now.filter((member) => !old.includes(member)))
      assert.ok(added.isReady && staying.includes(added), 'a node that cannot take the group was named');
    if (!members.some(holds)) assert.deepEqual(gone, [], 'the last copy may be on a node that lost its name');
    if (old.length > wanted) continue;
    const replaced = gone.filter(holds);
    assert.ok(replaced.length <= 1, 'two holders were replaced at once');
    if (replaced.length === 1) assert.ok(old.every(holds), 'a holder was replaced during another move');
    for (const { id, deadMs } of gone)
      assert.ok(deadMs !== 1 || before.draining.includes(id), 'a node was replaced before the delay');
  }
}

describe('the time for which a member is dead', () => {
  it('counts only while this node runs and reaches a quorum, and begins again when the member was back', () => {
    const time = new DeadTime(3000);
    const at = (nowMs: number, dead: string[], isInTouch = true): number => {
      time.observe(nowMs, dead, isInTouch);
      return time.of('1');
    };
    assert.deepEqual([at(50_000, []), at(51_000, ['1']), at(52_000, ['1'])], [0, 0, 1000]);
    assert.equal(at(900_000, ['1']), 4000, 'frozen');
    assert.deepEqual([at(901_000, ['1'], false), at(903_000, ['1']), at(904_000, ['1'])], [4000, 4000, 5000]);
    assert.deepEqual([at(905_000, []), at(906_000, ['1']), at(907_000, ['1'])], [0, 0, 1000]);
  });
});
