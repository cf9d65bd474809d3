/**
 * The share of the pages that each node should hold. Shares follow disk size, within two limits: a node holds a
 * page at most once, and the copies of each group are spread over the zones as evenly as possible. A small zone
 * therefore has fuller nodes than a large one.
 */
import type { PlanMember } from './plan-members.js';

export interface NodeShare {
  /** Between 0 and 1: 1 is every page. */
  readonly fraction: number;
  /** Groups can move between the nodes of one pool without being spread less evenly. */
  readonly pool: string;
}

const BISECTIONS = 50;

/** Returns the zone of each member. Hosts count as zones where the zones do not tell the members apart. */
export function zonesOf(members: readonly PlanMember[]): Map<string, string> {
  const hasZones = new Set(members.map(({ zone }) => zone)).size > 1;
  return new Map(
    members.map(({ id, zone, host }) => [id, hasZones && zone !== '' ? `zone ${zone}` : `host ${host}`]),
  );
}

/** The fractions add up to `copies`, or to the number of members if that is less. */
export function sharesOf(
  members: readonly PlanMember[],
  zoneOf: ReadonlyMap<string, string>,
  copies: number,
): Map<string, NodeShare> {
  const wanted = Math.min(copies, members.length);
  const sizes = members.flatMap(({ disk }) => (disk && disk.totalBytes > 0 ? [disk.totalBytes] : []));
  const usualSize = sizes.length === 0 ? 1 : sum(sizes) / sizes.length;
  const sizeOf = ({ disk }: PlanMember): number => disk?.totalBytes || usualSize;
  const zones = [...new Set(members.map(({ id }) => zoneOf.get(id)!))].map((name) => ({
    name,
    nodes: members.filter(({ id }) => zoneOf.get(id) === name),
  }));

  // Each zone has `most` copies of a group or one fewer, as far as it has the nodes.
  const copiesAt = (level: number): number => sum(zones.map(({ nodes }) => Math.min(nodes.length, level)));
  let most = 1;
  while (copiesAt(most) < wanted) most++;
  const least = copiesAt(most) === wanted ? most : most - 1;

  // A level is a fraction of the pages per byte of disk.
  const highest = 1 / Math.min(...members.map(sizeOf));
  const filled = (nodes: readonly PlanMember[], level: number): number =>
    sum(nodes.map((node) => Math.min(1, level * sizeOf(node))));
  const inZone = (nodes: readonly PlanMember[], level: number): number =>
    Math.min(most, Math.max(Math.min(nodes.length, least), filled(nodes, level)));
  const common = levelFor(wanted, highest, (level) => sum(zones.map(({ nodes }) => inZone(nodes, level))));
  return new Map(
    zones.flatMap(({ name, nodes }) => {
      const own = levelFor(inZone(nodes, common), highest, (level) => filled(nodes, level));
      const pool = least === most || nodes.length <= least ? name : '';
      return nodes.map((node) => [node.id, { fraction: Math.min(1, own * sizeOf(node)), pool }] as const);
    }),
  );
}

/** The lowest level at which `amountAt`, which never decreases, reaches `amount`. */
function levelFor(amount: number, highest: number, amountAt: (level: number) => number): number {
  let [low, high] = [0, highest];
  for (let i = 0; i < BISECTIONS; i++) {
    const middle = (low + high) / 2;
    if (amountAt(middle) < amount) low = middle;
    else high = middle;
  }
  return high;
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((a, b) => a + b, 0);
}
