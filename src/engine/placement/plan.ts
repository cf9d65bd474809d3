/**
 * The planner: a pure function from the placement, the members and the sizes of the groups to the next placement.
 * The balancer (storage/node/placement/balancer.ts) runs it. In order, it
 *
 *   1. names `copies` nodes for every group,
 *   2. replaces dead nodes, and the targets of moves that cannot end,
 *   3. empties draining nodes,
 *   4. spreads each group over as many zones as possible,
 *   5. evens out disk use (plan-even.ts).
 *
 * It only changes names. A node drops a group after the named nodes have confirmed that they hold it, so a bad plan,
 * or one made from old statuses, costs copying but no copy.
 *
 * All moves are planned at once, but only one holder of a group is replaced until that move is done. Steps 1 to 3 do
 * not wait for the former holder to drop the group: it may keep it for a whole history window, and it waits for the
 * confirmation of the very node that is dead.
 */
import type { Placement } from './placement.js';
import { Draft, EVEN_FULL, lowest, type DraftNode } from './plan-draft.js';
import { evenOutInSteps } from './plan-even.js';
import { isAway, isFull, isOverdue, isShort, nodesText, outageOf, type PlanMember } from './plan-members.js';

export interface PlanInput {
  readonly placement: Placement;
  readonly members: readonly PlanMember[];
  /** The size of each group. Null if the sizes are not known: nothing is evened out then. */
  readonly groupBytes: readonly number[] | null;
}

export interface Plan {
  /** Null if there is nothing to change now. */
  readonly next: Placement | null;
  /** What it should do but cannot, and why. Waiting for a move to end is not among them. */
  readonly problems: readonly string[];
}

const GROUPS_PER_STEP = 32;

export function* planInSteps({ placement, members, groupBytes }: PlanInput): Generator<void, Plan> {
  const outage = outageOf(placement, members);
  const isLost = (member: PlanMember): boolean => outage === null && isOverdue(member, placement);
  const draft = new Draft(placement, members, groupBytes ?? [], isLost);
  const planner = new Planner(draft);
  yield* planner.run();
  const { problems } = planner;

  const away = draft.nodes.filter(
    (node) => isAway(node.member) && draft.groups.some((group) => draft.namedFor(group).includes(node)),
  );
  const spared = away.filter(({ member, isDraining }) => !isDraining && isOverdue(member, placement));
  if (outage !== null && spared.length > 0)
    problems.unshift(`the pages of ${nodesText(spared)} are not copied to other nodes while ${outage}`);
  // The shares depend on whether those nodes return.
  const tooFull = groupBytes && away.length === 0 ? yield* evenOutInSteps(draft) : [];
  if (tooFull.length > 0)
    problems.push(
      `disk use is not evened out: it would fill the disk of ${nodesText(tooFull)} beyond ${100 * EVEN_FULL} %`,
    );

  const nodes = draft.namedNodes;
  const draining = placement.draining.filter((id) => members.some((member) => member.id === id));
  const before = placement.nodes.filter(({ groups }) => groups !== '');
  const isSame =
    nodes?.length === before.length &&
    nodes.every(({ id, groups }) => before.some((node) => node.id === id && node.groups === groups));
  if (!nodes || (isSame && draining.length === placement.draining.length)) return { next: null, problems };
  if (placement.isPaused) {
    if (!isSame) problems.unshift('pages should be moved, but the balancer is paused');
    return { next: null, problems };
  }
  return { next: { ...placement, version: placement.version + 1, nodes, draining }, problems };
}

/** Steps 1 to 4. */
class Planner {
  /** The number of names that each group should have. */
  private readonly wanted: number;
  /** The number of groups that each problem concerns. */
  private readonly troubles = new Map<string, number>();

  constructor(private readonly draft: Draft) {
    const staying = draft.nodes.filter(({ isDraining }) => !isDraining);
    this.wanted = Math.min(draft.placement.copies, staying.length || draft.nodes.length);
  }

  get problems(): string[] {
    return [...this.troubles].map(([text, n]) => `${text} (${n} ${n === 1 ? 'group' : 'groups'})`);
  }

  *run(): Generator<void, void> {
    const { draft } = this;
    // All of these names are taken away first, so that each choice sees only the load that stays.
    const surplus = new Map<number, readonly DraftNode[]>();
    for (const group of draft.groups) {
      const named = draft.namedFor(group);
      if (named.length <= this.wanted || !draft.hasHolder(group)) continue;
      surplus.set(group, named);
      for (const node of named) draft.remove(group, node);
    }
    const steps: ((group: number) => void)[] = [
      (group) => this.keepBest(group, surplus.get(group) ?? []),
      (group) => this.addMissing(group),
      (group) => this.replaceUseless(group),
      (group) => this.drain(group),
      (group) => this.spread(group),
    ];
    for (const step of steps)
      for (const [i, group] of draft.groups.entries()) {
        if (i % GROUPS_PER_STEP === 0) yield;
        step(group);
      }
  }

  /** Chooses among too many names. */
  private keepBest(group: number, named: readonly DraftNode[]): void {
    const { draft } = this;
    while (draft.namedFor(group).length < Math.min(this.wanted, named.length)) {
      const others = named.filter((node) => !draft.namedFor(group).includes(node));
      const hasHistory = draft.keepsHistory(group);
      const best = lowest(others, (node) => [
        node.isDraining,
        draft.isLost(node.member),
        draft.inZoneOf(group, node),
        // A node that is only restarting should not lose all of its groups.
        !node.heldInAny.has(group) && !isAway(node.member),
        !hasHistory && node.recent.has(group),
        draft.loadWith(node, group),
      ]);
      draft.add(group, best!);
    }
  }

  private addMissing(group: number): void {
    const { draft } = this;
    while (draft.namedFor(group).length < this.wanted) {
      const to = this.target(group, 'copies are missing');
      if (!to) return;
      draft.add(group, to);
    }
  }

  /** Replaces names that stand for no copy that can be read, and are not going to. Any number of them at once. */
  private replaceUseless(group: number): void {
    const { draft } = this;
    for (const node of draft.namedFor(group)) {
      const { member, isDraining, heldInAny, id } = node;
      const isStuck = !heldInAny.has(group) && (isDraining || isShort(member));
      if (!isStuck && !draft.isLost(member)) continue;
      const what = `node ${id} cannot be ${isDraining ? 'emptied' : 'replaced'}`;
      // A node that is away may have the last copy, and while it is named the others keep the WAL that it needs.
      if (isAway(member) ? draft.hasSource(group) : draft.hasHolder(group)) this.replace(group, node, what);
      else if (draft.hasHolder(group)) this.report(`${what}: only nodes with full disks have the pages`);
      else this.report(`${what}: no running node has the pages`);
    }
  }

  private drain(group: number): void {
    const { draft } = this;
    const leaving = draft.namedFor(group).find((node) => node.isDraining && node.heldInAny.has(group));
    if (!leaving || draft.moved.has(group)) return;
    const what = `node ${leaving.id} cannot be emptied`;
    const away = draft.namedFor(group).filter(({ member }) => isAway(member));
    if (away.length > 0) this.report(`${what} without ${nodesText(away)}`);
    else if (draft.isFilled(group, leaving)) this.replace(group, leaving, what);
  }

  /** Moves a copy out of a zone that has at least two more than another. */
  private spread(group: number): void {
    const { draft } = this;
    const from = lowest(draft.namedFor(group), (node) => [
      -draft.inZoneOf(group, node),
      !draft.keepsHistory(group, node),
      -draft.loadWith(node, group),
    ]);
    if (!from) return;
    const better = draft.nodes.filter(
      (node) =>
        draft.isOpen(node) &&
        draft.inZoneOf(group, node) + 1 < draft.inZoneOf(group, from) &&
        draft.mayMoveTo(group, node),
    );
    const to = this.best(group, better, from);
    if (to) draft.move(group, from, to);
    else if (better.length > 0)
      this.report(`too many copies are in one zone or on one host: no room on ${nodesText(better)}`);
  }

  private replace(group: number, from: DraftNode, what: string): void {
    const to = this.target(group, what, from);
    if (to) this.draft.move(group, from, to);
  }

  /** The node that should get a further copy, or that of `from`. If there is none, it reports why. */
  private target(group: number, what: string, from?: DraftNode): DraftNode | undefined {
    const { draft } = this;
    let others = draft.nodes.filter(
      (node) => draft.isExpected(node) && !draft.namedFor(group).includes(node),
    );
    // A missing copy is made wherever possible. One that still exists can wait for a node in the right zone.
    if (from?.heldInAny.has(group)) {
      const fewest = Math.min(...others.map((node) => draft.inZoneOf(group, node, from)));
      others = others.filter((node) => draft.inZoneOf(group, node, from) === fewest);
    }
    const open = others.filter((node) => draft.isOpen(node));
    const to = this.best(group, open, from);
    if (to) return to;
    const tooFull = others.filter((node) => open.includes(node) || isFull(node.member));
    if (tooFull.length > 0) this.report(`${what}: no room on ${nodesText(tooFull)}`);
    else if (others.length > 0) this.report(`${what}: waiting for ${nodesText(others)}`);
    else this.report(`${what}: no other node is left to take the pages`);
    return undefined;
  }

  private best(group: number, nodes: readonly DraftNode[], from?: DraftNode): DraftNode | undefined {
    const { draft } = this;
    return lowest(
      nodes.filter((node) => draft.hasRoom(node, group)),
      (node) => [
        draft.inZoneOf(group, node, from),
        !node.heldInAny.has(group),
        !draft.hasRoom(node, group, EVEN_FULL),
        draft.loadWith(node, group),
      ],
    );
  }

  private report(problem: string): void {
    this.troubles.set(problem, (this.troubles.get(problem) ?? 0) + 1);
  }
}
