/** The next placement while the planner (plan.ts) works on it: the names of each group, and what they add up to. */
import { BLCKSZ } from '../page/constants.js';
import { shortBelow } from './disk-room.js';
import { allGroups, groupsIn } from './group-mask.js';
import { namedGroups, nodesFrom, type NamedNode, type Placement } from './placement.js';
import { isAway, isFull, isOverdue, type PlanMember } from './plan-members.js';
import { sharesOf, zonesOf } from './plan-shares.js';

/** Evening out fills no disk beyond this fraction. */
export const EVEN_FULL = 0.8;
/** A group counts as empty below this fraction of a stripe. */
const EMPTY_STRIPES = 0.25;

export interface DraftNode {
  readonly id: string;
  readonly member: PlanMember;
  /** See zonesOf(). */
  readonly zone: string;
  readonly isDraining: boolean;
  /** See NodeShare. The fraction is 0 for a node that is leaving, or that cannot take its first groups yet. */
  readonly fraction: number;
  readonly pool: string;
  readonly heldInAll: ReadonlySet<number>;
  readonly heldInAny: ReadonlySet<number>;
  readonly recent: ReadonlySet<number>;
  /** The bytes that have yet to be copied to its disk. Nodes that share a disk share this object. */
  readonly incoming: { bytes: number };
  /** The size of the groups that it is named for, and how many of them are empty. */
  bytes: number;
  emptyGroups: number;
}

export class Draft {
  readonly nodes: readonly DraftNode[];
  readonly stripeBytes: number;
  /** All groups. Large ones come first, so that small ones can even out; similar ones are in their own order. */
  readonly groups: readonly number[];
  /** The groups in which this plan has replaced a name. */
  readonly moved = new Set<number>();
  private readonly names: DraftNode[][];

  /** Names of former members are left out. `isLost`: the node is dead, and others are to take its groups. */
  constructor(
    readonly placement: Placement,
    members: readonly PlanMember[],
    private readonly groupBytes: readonly number[],
    readonly isLost: (member: PlanMember) => boolean,
  ) {
    const { striping, draining, copies } = placement;
    this.stripeBytes = striping.stripeBlocks * BLCKSZ;
    const magnitudes = allGroups(striping).map((group) =>
      this.isEmpty(group) ? -Infinity : Math.round(Math.log2(this.sizeOf(group) / this.stripeBytes)),
    );
    this.groups = allGroups(striping).sort((a, b) => magnitudes[b]! - magnitudes[a]! || a - b);
    this.names = this.groups.map(() => []);

    const named = new Map(members.map(({ id }) => [id, namedGroups(placement, id)]));
    const staying = members.filter(
      (member) =>
        !draining.includes(member.id) &&
        !isLost(member) &&
        ((member.isReady && member.id !== placement.adding) || named.get(member.id)!.length > 0),
    );
    const zones = zonesOf(members);
    const shares = sharesOf(staying, zones, copies);
    const disks = new Map<string, { bytes: number }>();
    this.nodes = members.map((member): DraftNode => {
      const { id, host, disk } = member;
      const groupsOf = (mask: string): Set<number> => new Set(isAway(member) ? [] : groupsIn(mask));
      // Disks of one host that have the same size are taken for one.
      const diskName = `${host} ${disk?.totalBytes}`;
      if (!disks.has(diskName)) disks.set(diskName, { bytes: 0 });
      return {
        id,
        member,
        zone: zones.get(id)!,
        isDraining: draining.includes(id),
        ...(shares.get(id) ?? { fraction: 0, pool: '' }),
        heldInAll: groupsOf(member.heldInAll),
        heldInAny: groupsOf(member.heldInAny),
        recent: groupsOf(member.recent),
        incoming: disks.get(diskName)!,
        bytes: 0,
        emptyGroups: 0,
      };
    });
    for (const node of this.nodes) for (const group of named.get(node.id)!) this.add(group, node);
  }

  namedFor(group: number): readonly DraftNode[] {
    return this.names[group]!;
  }

  /** Null if a group has no name, which no placement may have. */
  get namedNodes(): NamedNode[] | null {
    if (this.names.some((nodes) => nodes.length === 0)) return null;
    return nodesFrom(this.names.map((nodes) => nodes.map(({ id }) => id)));
  }

  sizeOf(group: number): number {
    return this.groupBytes[group] ?? 0;
  }

  isEmpty(group: number): boolean {
    return this.sizeOf(group) < EMPTY_STRIPES * this.stripeBytes;
  }

  add(group: number, node: DraftNode): void {
    this.names[group] = [...this.namedFor(group), node];
    this.count(group, node, 1);
  }

  remove(group: number, node: DraftNode): void {
    this.names[group] = this.namedFor(group).filter((other) => other !== node);
    this.count(group, node, -1);
  }

  move(group: number, from: DraftNode, to: DraftNode): void {
    this.remove(group, from);
    this.add(group, to);
    this.moved.add(group);
  }

  /** The number of the group's names in the zone of `node`, not counting `without`. */
  inZoneOf(group: number, { zone }: DraftNode, without?: DraftNode): number {
    let count = 0;
    for (const other of this.namedFor(group)) if (other.zone === zone && other !== without) count++;
    return count;
  }

  /** Whether a node that can be copied from has the group. */
  hasSource(group: number): boolean {
    return this.nodes.some(({ member, heldInAll }) => member.isReady && heldInAll.has(group));
  }

  /** As hasSource(), but a node whose disk is full counts too: it has the group as of the LSN at which it stopped. */
  hasHolder(group: number): boolean {
    return this.nodes.some(
      ({ member, heldInAll }) => (member.isReady || isFull(member)) && heldInAll.has(group),
    );
  }

  /** Whether all of its named nodes answer and have it, apart from `except`. */
  isFilled(group: number, except?: DraftNode): boolean {
    return this.namedFor(group).every((node) => node === except || node.heldInAll.has(group));
  }

  /**
   * Whether a move that can wait may give the group to `to`: its last move must be done. If a former holder has not
   * dropped the group yet, only a move back to such a node may begin.
   */
  mayMoveTo(group: number, to: DraftNode): boolean {
    const named = this.namedFor(group);
    if (named.includes(to) || !this.isFilled(group) || this.moved.has(group)) return false;
    return (
      to.heldInAll.has(group) ||
      this.nodes.every((node) => !node.heldInAny.has(group) || named.includes(node))
    );
  }

  /** Whether, without `from`, one of the group's named nodes that stay has all of its history. */
  keepsHistory(group: number, from?: DraftNode): boolean {
    return this.namedFor(group).some(
      (node) => node !== from && !node.isDraining && node.heldInAll.has(group) && !node.recent.has(group),
    );
  }

  /** Whether the node may get further groups. */
  isOpen(node: DraftNode): boolean {
    return node.member.isReady && !node.isDraining && node.id !== this.placement.adding;
  }

  /** Whether the node is open, or can be expected to be soon. */
  isExpected({ member, isDraining }: DraftNode): boolean {
    return !isDraining && !isOverdue(member, this.placement);
  }

  /** `fullest`: the fraction of its disk that may be in use afterwards. */
  hasRoom(node: DraftNode, group: number, fullest = 1): boolean {
    const { disk } = node.member;
    if (node.heldInAll.has(group)) return true;
    if (!disk) return false;
    const left = disk.freeBytes - node.incoming.bytes - this.sizeOf(group);
    return left >= Math.max(shortBelow(disk), (1 - fullest) * disk.totalBytes);
  }

  /** How full the node would be with this group, for comparing nodes. */
  loadWith(node: DraftNode, group: number): number {
    const load = this.isEmpty(group) ? node.emptyGroups + 0.5 : node.bytes + this.sizeOf(group) / 2;
    return node.fraction === 0 ? Number.MAX_VALUE : load / node.fraction;
  }

  private count(group: number, node: DraftNode, sign: 1 | -1): void {
    const bytes = sign * this.sizeOf(group);
    node.bytes += bytes;
    if (this.isEmpty(group)) node.emptyGroups += sign;
    if (!isAway(node.member) && !node.heldInAny.has(group)) node.incoming.bytes += bytes;
  }
}

/** The first of the items with the lowest keys. Earlier keys count more, and false is less than true. */
export function lowest<T>(items: Iterable<T>, keysOf: (item: T) => (number | boolean)[]): T | undefined {
  let best: { item: T; keys: (number | boolean)[] } | undefined;
  for (const item of items) {
    const keys = keysOf(item);
    const at = best ? keys.findIndex((key, i) => key !== best!.keys[i]) : -1;
    if (!best || (at >= 0 && keys[at]! < best.keys[at]!)) best = { item, keys };
  }
  return best?.item;
}
