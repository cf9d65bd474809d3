/**
 * The planner's last step (plan.ts): it evens out disk use. It begins when a node is 10 % off its share, and continues
 * until all are within 5 %, so that ordinary growth causes no moves.
 *
 * Empty groups are evened out by their number, because tables will grow into them, and the others by their size.
 * No group is in both classes, so neither undoes the work of the other. Groups go only from nodes above their share
 * to nodes below it, and each move brings the two closer to their shares. Hence the moves end, and a new node is the
 * only one that receives anything.
 */
import { EVEN_FULL, lowest, type Draft, type DraftNode } from './plan-draft.js';

const BEGIN_OFF = 0.1;
const END_OFF = 0.05;
/** Smaller differences are ignored, however small the shares are: in stripes, or in empty groups. */
const BEGIN_UNITS = 4;
const END_UNITS = 1;

/** One class of groups, and how it is measured. */
interface Measure {
  readonly groups: readonly number[];
  readonly unit: number;
  weightOf(group: number): number;
  loadOf(node: DraftNode): number;
}

/** Returns the nodes that stay well below their share because their disks are too full. */
export function* evenOutInSteps(draft: Draft): Generator<void, DraftNode[]> {
  const measures: Measure[] = [
    {
      groups: draft.groups.filter((group) => draft.isEmpty(group)),
      unit: 1,
      weightOf: () => 1,
      loadOf: ({ emptyGroups }) => emptyGroups,
    },
    {
      groups: draft.groups.filter((group) => !draft.isEmpty(group)),
      unit: draft.stripeBytes,
      weightOf: (group) => draft.sizeOf(group),
      loadOf: ({ bytes }) => bytes,
    },
  ];
  const sharing = draft.nodes.filter(({ fraction }) => fraction > 0);
  const tooFull = new Set<DraftNode>();
  for (const pool of new Set(sharing.map((node) => node.pool)))
    for (const measure of measures) {
      const nodes = sharing.filter((node) => node.pool === pool);
      for (const node of yield* new Evening(draft, nodes, measure).run()) tooFull.add(node);
    }
  return draft.nodes.filter((node) => tooFull.has(node));
}

/** Evens out one class of groups among the nodes of one pool. */
class Evening {
  /** The load of a node whose fraction is 1. */
  private readonly whole: number;
  private readonly givers = new Set<DraftNode>();
  private readonly takers = new Set<DraftNode>();
  private readonly refusedForRoom = new Set<DraftNode>();
  private readonly crowdings = new Map<DraftNode, Float64Array>();

  constructor(
    private readonly draft: Draft,
    private readonly nodes: readonly DraftNode[],
    private readonly measure: Measure,
  ) {
    const total = (of: (node: DraftNode) => number): number => nodes.reduce((n, node) => n + of(node), 0);
    this.whole = total((node) => measure.loadOf(node)) / total(({ fraction }) => fraction);
  }

  *run(): Generator<void, DraftNode[]> {
    const isFarOff = (node: DraftNode): boolean => this.isOff(node, BEGIN_OFF, BEGIN_UNITS);
    if (!this.nodes.some(isFarOff)) return [];
    const stuck = new Set<DraftNode>();
    for (;;) {
      const off = this.nodes.filter((node) => !stuck.has(node) && this.isOff(node, END_OFF, END_UNITS));
      const worst = lowest(off, (node) => [-Math.abs(this.relativeExcess(node))]);
      if (!worst) return [...this.refusedForRoom].filter((node) => this.excess(node) < 0 && isFarOff(node));
      if (!(yield* this.improve(worst))) stuck.add(worst);
    }
  }

  /** Moves one group to or from the node, if possible. Its partner is as far off in the other direction as can be. */
  private *improve(node: DraftNode): Generator<void, boolean> {
    const sign = Math.sign(this.excess(node));
    const partners = this.nodes
      .filter((other) => sign * this.excess(other) < 0)
      .sort((a, b) => sign * (this.relativeExcess(a) - this.relativeExcess(b)));
    for (const partner of partners) {
      const [from, to] = sign > 0 ? [node, partner] : [partner, node];
      if (this.takers.has(from) || this.givers.has(to) || !this.draft.isOpen(to)) continue;
      yield;
      const group = this.bestGroup(from, to);
      if (group === undefined) continue;
      addCrowding(this.crowdingOf(from), group, -1);
      addCrowding(this.crowdingOf(to), group, 1);
      this.draft.move(group, from, to);
      this.givers.add(from);
      this.takers.add(to);
      return true;
    }
    return false;
  }

  private bestGroup(from: DraftNode, to: DraftNode): number | undefined {
    const { draft, measure } = this;
    // A heavier group would increase the sum of the squared differences, each divided by the share.
    const heaviest =
      (2 * (this.relativeExcess(from) - this.relativeExcess(to))) /
      (1 / this.shareOf(from) + 1 / this.shareOf(to));
    const useful = measure.groups.filter(
      (group) =>
        measure.weightOf(group) < 0.99 * heaviest &&
        draft.namedFor(group).includes(from) &&
        draft.inZoneOf(group, to, from) <= draft.inZoneOf(group, from, from) &&
        draft.mayMoveTo(group, to),
    );
    const fitting = useful.filter((group) => draft.hasRoom(to, group, EVEN_FULL));
    if (fitting.length === 0 && useful.length > 0) this.refusedForRoom.add(to);
    const [here, there] = [this.crowdingOf(from), this.crowdingOf(to)];
    return lowest(fitting, (group) => [
      !to.heldInAll.has(group),
      !draft.keepsHistory(group, from),
      there[group]! - here[group]!,
    ]);
  }

  /**
   * For each group, how many of its neighbours the node is named for; near ones count more. Consecutive groups are the
   * stripes of a growing table, so they should alternate between the nodes.
   */
  private crowdingOf(node: DraftNode): Float64Array {
    const { draft, crowdings } = this;
    let crowding = crowdings.get(node);
    if (crowding) return crowding;
    crowdings.set(node, (crowding = new Float64Array(draft.groups.length)));
    for (const group of draft.groups)
      if (draft.namedFor(group).includes(node)) addCrowding(crowding, group, 1);
    return crowding;
  }

  private shareOf({ fraction }: DraftNode): number {
    return fraction * this.whole;
  }

  private excess(node: DraftNode): number {
    return this.measure.loadOf(node) - this.shareOf(node);
  }

  private relativeExcess(node: DraftNode): number {
    return this.excess(node) / this.shareOf(node);
  }

  private isOff(node: DraftNode, fraction: number, units: number): boolean {
    return Math.abs(this.excess(node)) > Math.max(fraction * this.shareOf(node), units * this.measure.unit);
  }
}

/** The groups form a ring. */
function addCrowding(crowding: Float64Array, group: number, sign: 1 | -1): void {
  const { length } = crowding;
  for (let step = 1; step < length; step++)
    crowding[(group + step) % length]! += sign / Math.min(step, length - step) ** 2;
}
