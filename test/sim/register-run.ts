import { defaultQuorum } from '../../src/engine/quorum/config.js';
import { DbError } from '../../src/base/errors.js';
import { checkStep, quorumOf, votersOf } from '../../src/engine/quorum/membership.js';
import type { Configuration, Member } from '../../src/engine/quorum/types.js';
import { asOf, type Apply, type MembersDocument } from '../../src/engine/register/index.js';
import { RegisterHistory, type MarkedDocument } from './register-history.js';
import { RegisterHost } from './register-host.js';
import { RegisterNode, type BrokenRule } from './register-node.js';
import { World } from './world.js';

export interface RegisterResult {
  reads: number;
  changes: number;
  generations: number;
  wipes: number;
}

const COPIES_MIN = 2;
const COPIES_MAX = 5;

/** Seeds first, first + 1, ...; throws at the first that fails, with all that is needed to replay it. */
export function runRegister(first: number, count: number, broken: BrokenRule | null = null): RegisterResult {
  const totals: RegisterResult = { reads: 0, changes: 0, generations: 0, wipes: 0 };
  for (let seed = first; seed < first + count; seed++) {
    try {
      const result = simulateRegister(seed, broken);
      for (const key of Object.keys(totals) as (keyof RegisterResult)[]) totals[key] += result[key];
    } catch (cause) {
      throw new Error(
        `register, seed ${seed} failed: ${(cause as Error).message}; replay with: npm run sim -- --seed ${seed}`,
        { cause },
      );
    }
  }
  return totals;
}

/** One run: a phase of faults, then a healed world in which a change must get through and all that was done be there. */
function simulateRegister(seed: number, broken: BrokenRule | null = null): RegisterResult {
  return new RegisterRun(seed, broken).play();
}

class RegisterRun {
  private readonly world: World;
  private readonly history = new RegisterHistory();
  private readonly nodes = new Map<string, RegisterNode>();
  private readonly hosts: RegisterHost[];
  /** Every configuration that was ever proposed. */
  private readonly proposed: Configuration[];
  private readonly cutRate: number;
  private readonly memberRate: number;
  private readonly until: number;
  private wipes = 0;

  constructor(
    seed: number,
    private readonly broken: BrokenRule | null,
  ) {
    const world = new World(seed * 6007 + 3, { dropRate: 0, duplicateRate: 0, delayMin: 1, delayTail: 2 });
    this.world = world;
    world.faults = {
      dropRate: world.pick([0, 0.05, 0.2]),
      duplicateRate: world.pick([0, 0.1]),
      delayMin: 1,
      delayTail: world.pick([1, 4, 15]),
    };
    const skipRate = world.pick([0, 0.3]);
    const timeout = 10 + 4 * world.faults.delayTail;
    this.cutRate = world.pick([0, 0.01, 0.05]);
    this.memberRate = world.pick([0, 0.2, 0.5]);
    this.until = world.between(2_000, 6_000);
    const copies = world.between(COPIES_MIN, COPIES_MAX);
    const members = Array.from({ length: copies }, (_, i) => member(`node-${i + 1}`, true));
    const initial: Configuration = { generation: 1, members, ...defaultQuorum(copies) };
    this.proposed = [initial];
    for (const { id } of members) this.newNode(id, initial);
    this.hosts = Array.from(
      { length: world.between(2, 4) },
      (_, i) =>
        new RegisterHost(`host-${i + 1}`, world, this.history, this.nodes, initial, timeout, skipRate),
    );
  }

  play(): RegisterResult {
    const { world, history } = this;
    this.work();
    this.every(world.pick([15, 50, 150]), () => this.fault());
    this.every(60, () => this.settle());
    this.every(500, () => world.pick(this.hosts).kill());
    this.every(world.pick([50, 300]), () => this.wipe(world.pick([...this.nodes.values()])));
    this.every(world.pick([10, 100]), () => world.pick([...this.nodes.values()]).blink());
    world.run(this.until);
    this.heal();
    const { changes, reads } = history;
    const generations = Math.max(...this.hosts.map((host) => host.configuration.generation));
    return { reads, changes, generations, wipes: this.wipes };
  }

  private newNode(id: string, configuration: Configuration | null): void {
    const { world, cutRate, broken } = this;
    this.nodes.set(
      id,
      new RegisterNode(id, world, cutRate, broken, () => [...this.nodes.values()], configuration),
    );
  }

  private every(mean: number, run: () => void): void {
    this.world.after(-Math.log(1 - this.world.random()) * mean, () => {
      if (this.world.now >= this.until) return;
      run();
      this.every(mean, run);
    });
  }

  private work(): void {
    this.every(this.world.pick([5, 30]), () => {
      const host = this.world.pick(this.hosts);
      if (host.isBusy) return;
      if (this.world.chance(0.3)) host.read();
      else if (this.world.chance(this.memberRate)) this.changeMembers(host);
      else host.change((mark) => (now) => marked(asOf(host.configuration, now), mark));
    });
  }

  /** As `aurora storage add` and `remove`: one step, once the last one is settled. */
  private changeMembers(host: RegisterHost): void {
    const { configuration, settled } = host;
    if (settled < configuration.generation) return;
    const members = this.nextMembers(host);
    const next: Configuration = {
      generation: configuration.generation + 1,
      members,
      ...defaultQuorum(members.filter(({ voter }) => voter).length),
    };
    if (!this.isSound(next)) return;
    for (const { id } of members) if (!this.nodes.has(id)) this.newNode(id, null);
    const apply =
      (mark: string): Apply =>
      (now) => {
        const before = asOf(configuration, now);
        if (before.configuration.generation !== configuration.generation)
          throw new DbError('CLUSTER_CHANGED', 'another host was faster');
        checkStep(before.configuration, next);
        this.proposed.push(next);
        return marked({ ...before, configuration: next }, mark);
      };
    host.change(apply);
  }

  private nextMembers({ configuration: { members }, voting }: RegisterHost): readonly Member[] {
    const { world } = this;
    const joining = members.find(({ voter }) => !voter);
    if (joining) {
      if (voting.has(joining.id)) return members.map((m) => (m === joining ? { ...m, voter: true } : m));
      return members.filter((m) => m !== joining);
    }
    if (members.length < COPIES_MAX && (members.length <= COPIES_MIN || world.chance(0.5)))
      return [...members, member(`node-${this.nodes.size + 1}`, false)];
    const gone = world.pick(members);
    return members.filter((m) => m !== gone);
  }

  /** As the command asks before it takes a step: enough voters are there, and know what they must. */
  private isSound(next: Configuration): boolean {
    const whole = votersOf(next).filter((id) => this.nodes.get(id)?.isWhole);
    return whole.length >= quorumOf(next).electQuorum;
  }

  /** As a writer of the WAL: commits in a configuration once enough voters hold it. */
  private settle(): void {
    const known = [...this.nodes.values()].flatMap((node) => node.ask((n) => n.peek())?.configuration ?? []);
    const newest = known.reduce((a, b) => (b.generation > a.generation ? b : a), this.proposed[0]!);
    const { generation } = newest;
    const { writeQuorum, electQuorum } = quorumOf(newest);
    const holders = votersOf(newest).filter((id) => this.nodes.get(id)!.holds(generation));
    if (holders.length < Math.max(writeQuorum, electQuorum)) return;
    for (const id of holders) this.nodes.get(id)!.ask((node) => node.configure(newest, generation));
  }

  private fault(): void {
    const { world } = this;
    const node = world.pick([...this.nodes.values()]);
    const kind = world.pick([
      'crash',
      'crash',
      'crash',
      'restart',
      'restart',
      'partition',
      'join',
      'join',
      'join',
    ] as const);
    if (kind === 'crash') node.crash();
    else if (kind === 'restart') for (const each of this.nodes.values()) world.chance(0.5) && each.restart();
    else if (kind === 'join') world.partition(new Map());
    else
      world.partition(
        new Map(
          [...this.nodes.keys(), ...this.hosts.map(({ id }) => id)].map((id) => [id, world.between(0, 1)]),
        ),
      );
  }

  /** Never more at a time than leave a quorum of each configuration that may be in use. */
  private wipe(node: RegisterNode): void {
    const newest = Math.max(...this.proposed.map(({ generation }) => generation));
    const inUse = this.proposed.filter(({ generation }) => generation >= newest - 2);
    const mayLose = inUse.every((configuration) => {
      const voters = votersOf(configuration);
      if (!voters.includes(node.id)) return true;
      const lost = voters.filter((id) => id !== node.id && !this.nodes.get(id)?.isWhole).length + 1;
      return lost <= voters.length - quorumOf(configuration).electQuorum;
    });
    if (!mayLose) return;
    this.wipes++;
    node.wipe();
    this.world.after(this.world.between(1, 60), () => node.restart());
  }

  private heal(): void {
    const { world, history } = this;
    world.partition(new Map());
    world.faults = { dropRate: 0, duplicateRate: 0, delayMin: 1, delayTail: 2 };
    for (const host of this.hosts) host.kill();
    const deadline = world.now + 60_000;
    const [host] = this.hosts as [RegisterHost];
    const before = history.changes;
    while (history.changes === before) {
      if (world.now > deadline) throw new Error('no change gets through after all was healed');
      for (const node of this.nodes.values()) node.restart();
      this.settle();
      if (!host.isBusy) host.change((mark) => (now) => marked(asOf(host.configuration, now), mark));
      world.run(world.now + 100);
    }
  }
}

function member(id: string, voter: boolean): Member {
  return { id, host: 'h', port: 1, zone: '', voter };
}

function marked(document: MembersDocument, mark: string): MarkedDocument {
  return { ...document, marks: [...((document as Partial<MarkedDocument>).marks ?? []), mark] };
}
