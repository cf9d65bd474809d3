/**
 * The placement says which storage nodes should hold each group of pages (striping.ts). A cluster has one for all
 * of its volumes, or none: then every node holds every page. What a node does hold is in its page stores
 * (pages/rows/holdings.ts), and only that decides what it serves.
 */
import { DbError } from '../../base/errors.js';
import { MEMBERS_MAX } from '../quorum/membership.js';
import { allGroups, groupsIn, hasGroup, maskOf, parseMask, type GroupMask } from './group-mask.js';
import { DEFAULT_STRIPING, parseStriping, type Striping } from './striping.js';

/** A later release may add fields, so a change must preserve the fields that it does not know. */
export interface Placement {
  /** 1, 2, 3, ... No two placements of a cluster have the same version. */
  readonly version: number;
  readonly striping: Striping;
  /** How many nodes each group should be on. */
  readonly copies: number;
  /** The groups that each node is named for. A member that is not listed is named for none. */
  readonly nodes: readonly NamedNode[];
  /** The nodes that are being emptied, to be removed. */
  readonly draining: readonly string[];
  /** A node that is not a member of all branches yet. The balancer gives it no groups. */
  readonly adding?: string | undefined;
  /** While it is set, the balancer changes nothing, and nodes copy only groups that lack copies. */
  readonly isPaused: boolean;
  /** How long a node must be dead before others take over its groups and its vote. */
  readonly replaceAfterMs: number;
}

export interface NamedNode {
  readonly id: string;
  readonly groups: GroupMask;
}

/** The groups that a new page store begins with. */
export interface Share {
  readonly striping: Striping;
  readonly groups: readonly number[];
}

/** The scrub needs a majority among the holders of a page. */
export const COPIES_MIN = 3;
export const COPIES_MAX = 9;
export const DEFAULT_REPLACE_AFTER_MS = 600_000;

export function namedGroups({ nodes }: Placement, nodeId: string): number[] {
  return groupsIn(nodes.find(({ id }) => id === nodeId)?.groups ?? '');
}

export function namedNodes({ nodes }: Placement, group: number): string[] {
  return nodes.filter(({ groups }) => hasGroup(groups, group)).map(({ id }) => id);
}

export function shareOf(placement: Placement, nodeId: string): Share {
  return { striping: placement.striping, groups: namedGroups(placement, nodeId) };
}

/** Builds Placement.nodes from the names for each group. */
export function nodesFrom(namesByGroup: readonly (readonly string[])[]): NamedNode[] {
  const groups = allGroups({ groups: namesByGroup.length });
  return [...new Set(namesByGroup.flat())]
    .sort()
    .map((id) => ({ id, groups: maskOf(groups.filter((group) => namesByGroup[group]!.includes(id))) }));
}

/**
 * The placement of a new cluster. Each group goes to the nodes that have the fewest so far, in as many zones as
 * possible, so the stripes of a large relation alternate between the nodes.
 */
export function firstPlacement(
  members: readonly { readonly id: string; readonly zone: string }[],
  copies: number,
  striping = DEFAULT_STRIPING,
): Placement {
  const nodes = members.map(({ id, zone }) => ({ id, zone, groups: 0 }));
  const namesByGroup = allGroups(striping).map(() => {
    const chosen: typeof nodes = [];
    const inZone = (zone: string): number => chosen.filter((node) => node.zone === zone).length;
    while (chosen.length < Math.min(copies, nodes.length)) {
      const others = nodes.filter((node) => !chosen.includes(node));
      const best = others.sort((a, b) => inZone(a.zone) - inZone(b.zone) || a.groups - b.groups)[0]!;
      best.groups++;
      chosen.push(best);
    }
    return chosen.map(({ id }) => id);
  });
  return {
    version: 1,
    striping,
    copies,
    nodes: nodesFrom(namesByGroup),
    draining: [],
    isPaused: false,
    replaceAfterMs: DEFAULT_REPLACE_AFTER_MS,
  };
}

/** Validates a placement from a peer, a tool or a file. Throws WIRE_BAD_VALUE. */
export function parsePlacement(value: unknown): Placement {
  const bad = (what: string): never => {
    throw new DbError('WIRE_BAD_VALUE', `invalid placement: ${what}`);
  };
  const whole = (n: unknown, min: number, max = Number.MAX_SAFE_INTEGER): n is number =>
    Number.isInteger(n) && (n as number) >= min && (n as number) <= max;
  const isName = (id: unknown): id is string => typeof id === 'string' && id !== '' && id.length <= 64;
  const isShort = (list: unknown): list is unknown[] => Array.isArray(list) && list.length <= 2 * MEMBERS_MAX;
  if (typeof value !== 'object' || value === null) return bad('it is not an object');
  const given = value as Partial<Record<keyof Placement, unknown>>;
  const { version, copies, draining, isPaused, replaceAfterMs } = given;
  const striping = parseStriping(given.striping);
  if (!whole(version, 1)) return bad('it has no valid version');
  if (!whole(copies, COPIES_MIN, COPIES_MAX)) return bad('it has no valid number of copies');
  if (typeof isPaused !== 'boolean' || !whole(replaceAfterMs, 0)) return bad('its settings are invalid');
  if (!isShort(given.nodes) || !isShort(draining) || !draining.every(isName))
    return bad('its lists of nodes are invalid');
  if (given.adding !== undefined && !isName(given.adding)) return bad('its new node has an invalid name');
  const nodes = given.nodes.map((node): NamedNode => {
    const { id, groups } = (node ?? {}) as Partial<Record<keyof NamedNode, unknown>>;
    return isName(id) ? { id, groups: parseMask(groups, striping) } : bad('a node has an invalid name');
  });
  if (new Set(nodes.map(({ id }) => id)).size !== nodes.length) return bad('a node is listed twice');
  // Every node would be free to drop such a group.
  const nowhere = allGroups(striping).find((group) => !nodes.some(({ groups }) => hasGroup(groups, group)));
  if (nowhere !== undefined) return bad(`it names no node for group ${nowhere}`);
  return { ...value, version, striping, copies, nodes, draining, isPaused, replaceAfterMs };
}
