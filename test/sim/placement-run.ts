/** One seed of the simulation of moves: the writer, the commands and the faults, and the checks of the invariants. */
import { allGroups, hasGroup } from '../../src/engine/placement/group-mask.js';
import { isInLine, namedMask } from '../../src/engine/placement/moves.js';
import { firstPlacement, namedNodes, type Placement } from '../../src/engine/placement/placement.js';
import { defaultQuorum } from '../../src/engine/quorum/config.js';
import { votersOf } from '../../src/engine/quorum/membership.js';
import type { Configuration, Member } from '../../src/engine/quorum/types.js';
import { asOf, newestPlacement, type MembersDocument } from '../../src/engine/register/index.js';
import {
  COMMIT_BYTES,
  continuousFrom,
  NO_COPY,
  PlacementNode,
  ROUND,
  STALL_MAX,
  STRIPING,
  VOLUMES,
  type BrokenMoveRule,
  type PlacementCluster,
} from './placement-node.js';
import { propose } from './placement-proposal.js';
import { World } from './world.js';

export type PlacementCounts = PlacementCluster['counts'] &
  Record<'versions' | 'wipes' | 'generations', number>;

const GROUPS = allGroups(STRIPING);
const NODES_MAX = 7;
const CALM = { dropRate: 0, duplicateRate: 0, delayMin: 1, delayTail: 2 };
const CONVERGE_MAX = 400 * ROUND;
/** Longer than a node waits before it acts on anything. */
const STILL = 12 * ROUND;

/** Seeds first, first + 1, ...; throws at the first that fails, with all that is needed to replay it. */
export function runPlacement(
  first: number,
  count: number,
  broken: BrokenMoveRule | null = null,
): PlacementCounts {
  const totals = noCounts();
  for (let seed = first; seed < first + count; seed++)
    try {
      const counts = new PlacementRun(seed, broken).play();
      for (const key of Object.keys(totals) as (keyof PlacementCounts)[]) totals[key] += counts[key];
    } catch (cause) {
      throw new Error(
        `placement, seed ${seed} failed: ${(cause as Error).message}; replay with: npm run sim -- --seed ${seed}`,
        { cause },
      );
    }
  return totals;
}

function noCounts(): PlacementCounts {
  return { ballots: 0, plans: 0, fills: 0, drops: 0, rebuilds: 0, versions: 0, wipes: 0, generations: 0 };
}

type Command = (placement: Placement, document: MembersDocument) => Partial<MembersDocument> | null;

class PlacementRun implements PlacementCluster {
  readonly world: World;
  readonly nodes = new Map<string, PlacementNode>();
  readonly counts = noCounts();
  readonly groupBytes: readonly number[];
  readonly allBalance: boolean;
  stallRate: number;
  /** Commands make groups move to and fro between a few nodes, so that drops under different placements overlap. */
  private readonly isRestless: boolean;
  /** Disks also fill up for a while. */
  private readonly fillsDisks: boolean;
  private readonly zones: readonly string[];
  /** Each placement that a node has acted on, by version. */
  private readonly placements = new Map<number, Placement>();
  /** The holdings that nodes have lost other than by a drop. */
  private readonly losses: { id: string; at: number; copies: PlacementNode['copies'] }[] = [];
  private readonly commits = VOLUMES.map(() => COMMIT_BYTES);
  /** Nodes that are not to be started again. */
  private readonly gone = new Set<string>();
  private configuration: Configuration;
  private sides = new Map<string, number>();
  private noFaultUntil = 0;
  private highest = 0;
  private isHealed = false;

  constructor(
    seed: number,
    readonly broken: BrokenMoveRule | null,
  ) {
    const world = (this.world = new World(seed * 7919 + 5, CALM));
    this.isRestless = seed % 2 === 0;
    this.fillsDisks = seed % 4 === 3;
    world.faults = {
      dropRate: world.pick(this.isRestless ? [0, 0.02] : [0, 0.05, 0.2]),
      duplicateRate: world.pick([0, 0.1]),
      delayMin: 1,
      delayTail: world.pick(this.isRestless ? [2, 5] : [2, 8, 25]),
    };
    this.allBalance = world.chance(0.4);
    this.stallRate = this.isRestless ? 0.4 : 0.1;
    this.zones = !this.isRestless && world.chance(0.4) ? ['a', 'b', 'c'] : [''];
    this.groupBytes = GROUPS.map(() => world.pick([0, 1, 1, 2]) * 2 ** 20);
    const members = Array.from({ length: this.isRestless ? 4 : world.pick([4, 5, 6, 6, 6]) }, (_, i) =>
      this.member(i),
    );
    this.configuration = { generation: 1, members, ...defaultQuorum(3) };
    const placement = { ...firstPlacement(members, 3, STRIPING), replaceAfterMs: world.pick([1, 5]) * ROUND };
    for (const { id } of members) {
      const node = new PlacementNode(id, this, this.configuration);
      node.copies = this.commits.map((end) => ({
        ...NO_COPY,
        start: end,
        end,
        held: namedMask(placement, id),
      }));
      node.adopt(placement);
      this.nodes.set(id, node);
    }
  }

  play(): PlacementCounts {
    const { world, isRestless } = this;
    this.write();
    this.every(isRestless ? 30 * ROUND : world.pick([2, 6]) * ROUND, () => this.fault());
    this.every(isRestless ? 3 * ROUND : 6 * ROUND, () => this.command(this.someCommand(), true));
    if (!isRestless) this.every(15 * ROUND, () => this.wipe(world.pick(this.members)));
    if (this.fillsDisks) this.every(8 * ROUND, () => this.fillDisk(world.pick(this.members)));
    world.run((isRestless ? 120 : 70) * ROUND);
    this.heal();
    this.converge('the faults have ended');
    // A node that stays dead is replaced, wherever that is allowed.
    const { copies, draining } = this.newest;
    const staying = this.members.filter(({ id }) => !draining.includes(id));
    if (!isRestless && this.zones.length === 1 && staying.length > copies) {
      const node = world.pick(staying);
      if (this.fillsDisks) this.relieve(staying);
      this.gone.add(node.id);
      node.crash();
      this.converge(`node ${node.id} has died`);
    }
    return { ...this.counts, versions: this.newest.version, generations: this.configuration.generation };
  }

  adopted(placement: Placement): void {
    const known = this.placements.get(placement.version) ?? placement;
    if (known !== placement && JSON.stringify(known) !== JSON.stringify(placement))
      throw new Error(`two placements have version ${placement.version}`);
    this.placements.set(placement.version, known);
  }

  dropped(node: PlacementNode, volume: number, group: number, version: number): void {
    this.counts.drops++;
    // A command may have asked for fewer copies since, and a disk may be lost after its node has confirmed.
    const later = [...this.placements.values()].filter((placement) => placement.version >= version);
    const wanted = Math.min(...later.map((one) => Math.min(one.copies, namedNodes(one, group).length)));
    const lately = this.losses.filter(({ at }) => at >= this.world.now - 2 * STALL_MAX);
    const holders = [...this.nodes.values(), ...lately].filter(({ copies }) =>
      hasGroup(copies[volume]!.held, group),
    );
    if (holders.length < wanted)
      throw new Error(
        `node ${node.id} has left ${holders.length} of ${wanted} copies of group ${group} in volume ${volume}`,
      );
    if (volume === 0 && hasGroup(node.copies[1]!.held, group))
      throw new Error(`node ${node.id} has dropped group ${group}, which its branch shares`);
    this.trimmed(volume);
  }

  losing({ id, copies }: PlacementNode): void {
    this.losses.push({ id, at: this.world.now, copies });
  }

  trimmed(volume: number): void {
    const group = this.followers(volume, null).indexOf(0);
    if (group >= 0)
      throw new Error(`no holder of group ${group} can get the WAL that it lacks in volume ${volume}`);
  }

  /** For each group, the holders that can get all committed WAL from some node, whether it runs now or not. */
  private followers(volume: number, except: PlacementNode | null): number[] {
    const copies = [...this.nodes.values()].flatMap((node) => (node === except ? [] : node.copies[volume]!));
    const from = copies.some(({ end }) => end === this.commits[volume]) ? continuousFrom(copies) : Infinity;
    const following = copies.filter(({ end }) => end >= from);
    return GROUPS.map((group) => following.filter(({ held }) => hasGroup(held, group)).length);
  }

  private get members(): PlacementNode[] {
    return this.configuration.members.map(({ id }) => this.nodes.get(id)!);
  }

  private get newest(): Placement {
    return this.placements.get(Math.max(...this.placements.keys()))!;
  }

  private member(i: number): Member {
    return { id: String(i + 1), host: 'h', port: 1, zone: this.zones[i % this.zones.length]!, voter: i < 3 };
  }

  private every(mean: number, run: () => void): void {
    this.world.after(-Math.log(1 - this.world.random()) * mean, () => {
      if (this.isHealed) return;
      run();
      this.every(mean, run);
    });
  }

  /** The writers commit while they reach two voters that are up to date, and settle the newest configuration. */
  private write(): void {
    this.world.after(ROUND / 2, () => this.write());
    const reached = [...this.nodes.values()].filter(({ id, isUp }) => isUp && !this.sides.get(id));
    const isQuorum = (nodes: readonly PlacementNode[]): boolean =>
      nodes.filter(({ id }) => votersOf(this.configuration).includes(id)).length >= 2;
    for (const volume of VOLUMES) {
      const current = reached.filter(
        ({ copies, isFull }) => !isFull && copies[volume]!.end === this.commits[volume],
      );
      if (!isQuorum(current)) continue;
      const end = (this.commits[volume]! += COMMIT_BYTES);
      for (const node of current) node.change(volume, { end });
    }
    const { generation } = this.configuration;
    const ahead = reached.filter(({ register }) => register.holds(generation + 1));
    if (!isQuorum(ahead)) return;
    const before = this.members;
    this.configuration = ahead[0]!.configuration!;
    for (const { register } of ahead) register.configure(this.configuration, generation + 1);
    for (const node of before.filter((one) => !this.members.includes(one))) {
      this.gone.add(node.id);
      node.crash();
    }
  }

  private fault(): void {
    const { world } = this;
    if (world.now < this.noFaultUntil) return;
    const node = world.pick(this.members);
    const kind = world.pick(['crash', 'crash', 'partition', 'holders', 'holders', 'join'] as const);
    if (kind === 'crash') {
      node.crash();
      return this.restartAfter(node, world.pick([1, 5, 20]) * ROUND);
    }
    // The writers and the commands are on side 0.
    const ids = kind === 'join' ? [] : [...this.nodes.keys()];
    const cutOff = kind === 'holders' ? this.holdersWithFewestVotes() : ids.filter(() => world.chance(0.5));
    const sides = (this.sides = new Map(['host', ...ids].map((id) => [id, Number(cutOff.includes(id))])));
    world.partition(sides);
    // The writers must get far ahead of those holders, which most other faults would prevent.
    const lasts = kind === 'holders' ? 16 * ROUND : world.pick([3, 10, 25]) * ROUND;
    if (kind === 'holders' && world.chance(0.7)) this.noFaultUntil = world.now + lasts;
    world.after(lasts, () => this.sides === sides && world.partition((this.sides = new Map())));
  }

  /** All holders of the group that the writers can best do without. */
  private holdersWithFewestVotes(): string[] {
    const voters = votersOf(this.configuration);
    const votesOf = (ids: readonly string[]): number => ids.filter((id) => voters.includes(id)).length;
    return GROUPS.map((group) =>
      this.members.filter(({ copies }) => hasGroup(copies[0]!.held, group)).map(({ id }) => id),
    ).sort((a, b) => votesOf(a) - votesOf(b))[0]!;
  }

  private fillDisk(node: PlacementNode): void {
    node.isFull = true;
    this.world.after(this.world.pick([3, 10, 25]) * ROUND, () => this.isHealed || (node.isFull = false));
  }

  /** All disks but one are full. A node that is drained must still hand a group over to that one. */
  private relieve(staying: readonly PlacementNode[]): void {
    const { world } = this;
    const holds = ({ copies }: PlacementNode): boolean => hasGroup(copies[0]!.held, 0);
    const [leaving, roomy] = [staying.find(holds)!, staying.find((node) => !holds(node))!];
    const { draining } = this.newest;
    const drain = (ids: readonly string[]): void =>
      this.command((now) => ({ placement: { ...now, draining: ids, version: now.version + 1 } }), false);
    const until = (isDone: () => boolean, failure: string, meanwhile = (): void => undefined): void => {
      for (const deadline = world.now + CONVERGE_MAX; !isDone(); world.run(world.now + 3 * ROUND)) {
        if (world.now > deadline) throw new Error(failure);
        meanwhile();
      }
    };
    const isDraining = (): boolean => this.newest.draining.includes(leaving.id);
    for (const node of this.members) node.isFull = node !== roomy;
    until(isDraining, 'no node can be drained', () => drain([...draining, leaving.id]));
    until(() => !holds(leaving), `full node ${leaving.id} does not give up group 0`);
    for (const node of this.members) node.isFull = false;
    until(
      () => !isDraining(),
      'no node can be taken back',
      () => drain(draining),
    );
    this.converge('the disks were full');
  }

  private restartAfter(node: PlacementNode, delay: number): void {
    this.world.after(delay, () => this.gone.has(node.id) || node.restart());
  }

  /** Only a loss that the cluster is meant to survive: each group keeps two holders, and the register a quorum. */
  private mayLose(node: PlacementNode): boolean {
    const voters = votersOf(this.configuration).map((id) => this.nodes.get(id)!);
    return (
      voters.every((voter) => voter === node || voter.register.isWhole) &&
      VOLUMES.every((volume) => this.followers(volume, node).every((count) => count >= 2))
    );
  }

  private wipe(node: PlacementNode): void {
    if (!this.mayLose(node)) return;
    this.counts.wipes++;
    node.wipe();
    this.restartAfter(node, this.world.between(1, 5) * ROUND);
  }

  private someCommand(): Command {
    const { world } = this;
    const { id } = world.pick(this.members);
    const set =
      (fields: (placement: Placement) => Partial<Placement>): Command =>
      (placement) => ({ placement: { ...placement, ...fields(placement), version: placement.version + 1 } });
    if (this.isRestless) return set(({ draining }) => ({ draining: [draining[0] === '3' ? '4' : '3'] }));
    return world.pick<Command>([
      set(() => ({ draining: [id] })),
      set(({ draining }) => ({ draining: [...new Set([...draining.slice(-1), id])] })),
      set(() => ({ draining: [] })),
      set(({ isPaused }) => ({ isPaused: !isPaused && world.chance(0.7) })),
      set(() => ({ copies: world.pick([3, 3, 4]) })),
      (_, { configuration }) => this.add(configuration),
      (placement, { configuration }) => this.remove(placement, configuration),
    ]);
  }

  private add(configuration: Configuration): Partial<MembersDocument> | null {
    if (this.nodes.size === NODES_MAX) return null;
    const member = this.member(this.nodes.size);
    this.nodes.set(member.id, new PlacementNode(member.id, this, null));
    return this.withMembers(configuration, [...configuration.members, member]);
  }

  /** Takes out a page node that has been emptied. */
  private remove(placement: Placement, configuration: Configuration): Partial<MembersDocument> | null {
    const isEmpty = ({ id, voter }: Member): boolean => {
      const node = this.nodes.get(id)!;
      const hasNothing = namedMask(placement, id) === '' && node.copies.every(({ held }) => held === '');
      return (
        !voter &&
        placement.draining.includes(id) &&
        hasNothing &&
        node.placement?.version === placement.version
      );
    };
    const leaving = configuration.members.find(isEmpty);
    if (!leaving || configuration.members.length <= 4) return null;
    return this.withMembers(
      configuration,
      configuration.members.filter((member) => member !== leaving),
    );
  }

  /** A step begins from a settled configuration. */
  private withMembers(
    configuration: Configuration,
    members: readonly Member[],
  ): Partial<MembersDocument> | null {
    const { generation } = configuration;
    if (generation !== this.configuration.generation) return null;
    return { configuration: { ...configuration, generation: generation + 1, members } };
  }

  /** One attempt of a command. `mayDie`: before all nodes have its value, or before it has announced it. */
  private command(command: Command, mayDie: boolean): void {
    const { world } = this;
    const running = this.members.filter(({ isUp }) => isUp);
    const known = running
      .flatMap(({ placement }) => placement ?? [])
      .sort((a, b) => b.version - a.version)[0];
    const configuration = running
      .flatMap((node) => node.configuration ?? [])
      .reduce((a, b) => (b.generation > a.generation ? b : a), this.configuration);
    if (!known) return;
    const fate = mayDie
      ? world.pick(['ends', 'ends', 'ends', 'dies sending', 'dies silent'] as const)
      : 'ends';
    const promised = running.map(({ register }) => register.peek().state.promised?.number ?? 0);
    propose(this, {
      by: 'host',
      configuration,
      highest: Math.max(this.highest, ...promised),
      reach: fate === 'dies sending' ? 0.3 : 1,
      isAlive: () => true,
      apply: (now) => {
        const document = asOf(configuration, now);
        const changes = command(newestPlacement(now, known)!, document);
        return changes && { ...document, ...changes };
      },
      onBallot: (highest) => (this.highest = Math.max(this.highest, highest)),
      onChosen: ({ placement, configuration: chosen }) => {
        if (placement) this.adopted(placement);
        for (const node of fate === 'ends' ? this.nodes.values() : [])
          world.send('host', node.id, () => {
            if (!node.isUp) return;
            node.register.configure(chosen, 0);
            if (placement) node.adopt(placement);
          });
      },
    });
  }

  /** Ends the faults. A command is needed only if the balancer is paused, or may be about to be. */
  private heal(): void {
    const { world } = this;
    this.isHealed = true;
    this.stallRate = 0;
    world.faults = CALM;
    world.partition((this.sides = new Map()));
    for (const node of this.nodes.values()) {
      node.isFull = false;
      this.restartAfter(node, 0);
    }
    world.run(world.now + 5 * ROUND);
    for (let tries = 0; this.members.some(({ accepted }) => accepted?.placement?.isPaused); tries++) {
      if (tries === 100) throw new Error('the balancer cannot be resumed');
      this.command((now) => ({ placement: { ...now, isPaused: false, version: now.version + 1 } }), false);
      world.run(world.now + 2 * ROUND);
    }
  }

  /** Waits until everything is in its place, and nothing has moved for a while. */
  private converge(since: string): void {
    const { world, counts } = this;
    const activity = (): string => `${counts.ballots} ${counts.fills} ${counts.drops} ${counts.rebuilds}`;
    for (const deadline = world.now + CONVERGE_MAX; ;) {
      const before = activity();
      const wasInPlace = this.outOfPlace() === null;
      world.run(world.now + (wasInPlace ? STILL : 3 * ROUND));
      const why =
        this.outOfPlace() ?? (wasInPlace && activity() === before ? null : 'it does not stay still');
      if (why === null) return;
      if (world.now > deadline) throw new Error(`long after ${since}, ${why}`);
    }
  }

  private outOfPlace(): string | null {
    const placement = this.newest;
    const running = this.members.filter(({ isUp }) => isUp);
    const staying = running.filter(({ id }) => !placement.draining.includes(id)).map(({ id }) => id);
    const { generation } = this.configuration;
    const behind = running.find(({ configuration }) => (configuration?.generation ?? 0) < generation);
    if (behind) return `node ${behind.id} lacks generation ${generation}`;
    for (const { id: nodeId, volumes, placement: known, copies, accepted } of running) {
      if ((accepted?.configuration.generation ?? 0) > generation)
        return 'a change of the members is left unfinished';
      if (known?.version !== placement.version) return `node ${nodeId} lacks placement ${placement.version}`;
      if (!isInLine({ nodeId, placement, volumes }) && staying.length >= placement.copies)
        return `node ${nodeId} has ${JSON.stringify(volumes)} under ${JSON.stringify(placement)}`;
      if (copies.some(({ end }, volume) => end !== this.commits[volume])) return `node ${nodeId} lacks WAL`;
    }
    for (const group of GROUPS) {
      const names = namedNodes(placement, group);
      const zones = new Set(
        this.configuration.members.filter(({ id }) => names.includes(id)).map(({ zone }) => zone),
      );
      const possible = new Set(
        this.configuration.members.filter(({ id }) => staying.includes(id)).map(({ zone }) => zone),
      );
      const holds = (id: string): boolean =>
        staying.includes(id) && this.nodes.get(id)!.copies.every(({ held }) => hasGroup(held, group));
      if (
        names.length !== Math.min(placement.copies, staying.length) ||
        !names.every(holds) ||
        zones.size < possible.size
      )
        return `group ${group} is not in place on ${names.join()} under ${JSON.stringify(placement)}`;
    }
    return null;
  }
}
