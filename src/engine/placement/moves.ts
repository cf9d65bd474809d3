/**
 * The rules by which a storage node brings its holdings in line with the newest placement that it knows: what to
 * fill and drop next, and when a drop is allowed. They do no I/O and read no clock.
 *
 * Groups move in each volume separately. A branch reads its parent's pages on the same node, so parents fill first
 * and children drop first.
 *
 * A node that placement V does not name for a group may drop it in a volume once every node that V names has
 * answered that (a) it knows V or a later placement, (b) that placement names it for the group, and (c) it holds the
 * group in that volume. V is the dropping node's newest placement at the moment when it marks the group.
 *
 * Why that is safe: of all drops of the group so far, take the one with the highest V. Each node that V names held
 * the group when it answered, and knew a placement W >= V that named it. A node's placement never goes back, not
 * even in a crash, and it drops nothing that its placement names it for. So it could have dropped the group since
 * only under a version after W, and there was no such drop. Hence all nodes that V names still hold the group,
 * however late the answers arrived and however many nodes drop at once. They are at least `copies`, so a move never
 * leaves fewer copies than the placement before it asked for either, unless a command has lowered `copies`. The one
 * exception is asked for by a command too: a draining node leaves even if fewer nodes than `copies` remain.
 */
import type { Lsn } from '../lsn.js';
import { groupsIn, hasGroup, maskOf, type GroupMask } from './group-mask.js';
import { both, either, without } from './mask-algebra.js';
import { namedNodes, type Placement } from './placement.js';

/** One node's copy of one volume. A store that is not divided into groups holds them all. */
export interface VolumeHoldings {
  readonly volumeId: string;
  /** Null if the node has no copy of a parent. */
  readonly parentId: string | null;
  /**
   * unready: it is being made or rebuilt; unknown: it must be opened to learn its holdings. Either may turn out to
   * share any of its parent's groups.
   */
  readonly state: 'ready' | 'unready' | 'unknown';
  readonly held: GroupMask;
  readonly filling: GroupMask;
  readonly dropping: GroupMask;
}

export interface NodeView {
  readonly nodeId: string;
  readonly placement: Placement;
  readonly volumes: readonly VolumeHoldings[];
  /** See lackingGroups(). */
  readonly lacking: GroupMask;
}

export interface Move {
  /**
   *   open      learn the volume's holdings
   *   abandon   mark groups that are filling as dropping; they are no copy yet, so nobody need be asked
   *   continue  finish the fill that was begun
   *   fill      begin a fill of some of the groups: those that have a source, up to batchOf()
   *   drop      ask the named nodes, and mark the groups that dropVerdict() allows
   *   delete    delete the pages of groups that are dropping; other moves may be made meanwhile
   */
  readonly kind: 'open' | 'abandon' | 'continue' | 'fill' | 'drop' | 'delete';
  readonly volumeId: string;
  readonly groups: GroupMask;
}

/**
 * The moves that a node may make now, the most urgent first. A move may have to wait for other nodes; the next one
 * is tried then. Call it again after any change.
 */
export function movesOf({ nodeId, placement, volumes, lacking }: NodeView): Move[] {
  const named = namedMask(placement, nodeId);
  const byId = new Map(volumes.map((volume) => [volume.volumeId, volume]));
  const parentOf = ({ parentId }: VolumeHoldings): VolumeHoldings | undefined =>
    parentId === null ? undefined : byId.get(parentId);
  // The groups that each volume must keep for its children.
  const lent = new Map<string, GroupMask>();
  for (const child of volumes) {
    const parent = parentOf(child);
    if (!parent) continue;
    const needs = child.state === 'ready' ? present(child) : parent.held;
    lent.set(parent.volumeId, either(lent.get(parent.volumeId) ?? '', needs));
  }
  const fillable = (volume: VolumeHoldings): GroupMask => {
    const parent = parentOf(volume);
    if (volume.filling !== '' || (parent && parent.state !== 'ready')) return '';
    const absent = without(named, present(volume));
    return parent ? both(absent, parent.held) : absent;
  };
  const unnamedFill = ({ filling }: VolumeHoldings): GroupMask => without(filling, named);
  const ready = volumes.filter(({ state }) => state === 'ready');
  const each = (kind: Move['kind'], groupsOf: (volume: VolumeHoldings) => GroupMask): Move[] =>
    ready
      .map((volume) => ({ kind, volumeId: volume.volumeId, groups: groupsOf(volume) }))
      .filter(({ groups }) => groups !== '');
  const unknown = volumes.filter(
    (volume) => volume.state === 'unknown' && (parentOf(volume)?.state ?? 'ready') === 'ready',
  );
  return [
    ...each('abandon', unnamedFill),
    ...each('delete', ({ dropping }) => dropping),
    ...each('continue', (volume) => (unnamedFill(volume) === '' ? volume.filling : '')),
    ...each('fill', (volume) => both(fillable(volume), lacking)),
    ...unknown.map(({ volumeId }): Move => ({ kind: 'open', volumeId, groups: '' })),
    ...each('drop', ({ volumeId, held }) => without(without(held, named), lent.get(volumeId) ?? '')),
    ...each('fill', (volume) => (placement.isPaused ? '' : without(fillable(volume), lacking))),
  ];
}

/** Whether the node holds exactly its named groups in all of its volumes. */
export function isInLine({ nodeId, placement, volumes }: Omit<NodeView, 'lacking'>): boolean {
  const named = namedMask(placement, nodeId);
  return volumes.every(
    (volume) => volume.state === 'ready' && volume.held === named && present(volume) === named,
  );
}

export function namedMask({ nodes }: Placement, nodeId: string): GroupMask {
  return nodes.find(({ id }) => id === nodeId)?.groups ?? '';
}

function present({ held, filling, dropping }: VolumeHoldings): GroupMask {
  return either(held, either(filling, dropping));
}

/** The groups with fewer holders than they should have. `holders`: what each live node holds in all volumes. */
export function lackingGroups(placement: Placement, holders: readonly GroupMask[]): GroupMask {
  const count = (masks: readonly GroupMask[]): number[] => {
    const counts = Array.from({ length: placement.striping.groups }, () => 0);
    for (const mask of masks) for (const group of groupsIn(mask)) counts[group]! += 1;
    return counts;
  };
  const held = count(holders);
  const named = count(placement.nodes.map(({ groups }) => groups));
  return maskOf(named.flatMap((n, group) => (held[group]! < Math.min(n, placement.copies) ? [group] : [])));
}

/**
 * A fill keeps history from being removed, here and at its sources, and nothing that it copies counts before its
 * end. So it is limited to 1 GiB, or to one group if that is larger.
 */
const FILL_BLOCKS_MAX = 131_072;

/** The first of `groups` that make up one fill. `blocks`: the size of each group. */
export function batchOf(groups: readonly number[], blocks: readonly number[]): number[] {
  let sum = 0;
  return groups.filter((group, i) => (sum += blocks[group] ?? 0) <= FILL_BLOCKS_MAX || i === 0);
}

/** A node's answer to "do you hold these groups in this volume?". */
export interface HoldingsAnswer {
  /** The version of its newest placement; 0: it knows none. */
  readonly version: number;
  /** False if its copy of the volume is damaged, is being rebuilt or cannot ingest WAL. A full disk does not count. */
  readonly isSound: boolean;
  readonly appliedLsn: Lsn;
  /** Those of the groups that it holds durably. */
  readonly held: readonly HeldGroup[];
}

export interface HeldGroup {
  readonly group: number;
  /** It has no history of the group before this LSN. */
  readonly since: Lsn;
  /** Whether its own placement names it for the group. */
  readonly isNamed: boolean;
}

/** A node and its copy of one volume, all as of one moment. */
export interface Holder {
  readonly nodeId: string;
  readonly placement: Placement | null;
  readonly isSound: boolean;
  readonly appliedLsn: Lsn;
  readonly held: GroupMask;
  since(group: number): Lsn;
}

export function answerOf(holder: Holder, groups: GroupMask): HoldingsAnswer {
  const { nodeId, placement, isSound, appliedLsn } = holder;
  const named = placement ? namedMask(placement, nodeId) : '';
  const held = groupsIn(both(groups, holder.held)).map((group) => ({
    group,
    since: holder.since(group),
    isNamed: hasGroup(named, group),
  }));
  return { version: placement?.version ?? 0, isSound, appliedLsn, held };
}

/** A node that wants to drop groups in one volume, as of the moment when it would mark them. */
export interface Dropper {
  readonly nodeId: string;
  readonly placement: Placement;
  readonly appliedLsn: Lsn;
  readonly horizon: Lsn;
  since(group: number): Lsn;
  /** The lowest LSN on which a reader has a lease here; Infinity without leases. */
  readonly oldestLease: number;
  readonly isDiskShort: boolean;
  /** Whether another node's disk is full, as far as this one has heard. */
  isFull(nodeId: string): boolean;
  /** Whether it has kept the group for one history window: the horizon of a closed branch does not move. */
  hasWaited(group: number): boolean;
}

/**
 *   named        the placement names the node itself
 *   too-few      it names fewer nodes than `copies`
 *   unconfirmed  one of the named nodes has not answered as required
 *   full         one of them has a full disk, so its copy no longer follows the WAL
 *   history      none of those that stay has all the history that this node has
 *   lease        a reader needs history that one of them lacks
 */
export type DropVerdict = 'drop' | 'named' | 'too-few' | 'unconfirmed' | 'full' | 'history' | 'lease';

/** A holder that has applied this much less WAL than the dropping node could not take over its reads. */
export const LAG_BYTES_MAX = 64 * 1024 * 1024;

/** `answers`: by node. The group must be marked before the node adopts another placement. */
export function dropVerdict(
  dropper: Dropper,
  group: number,
  answers: ReadonlyMap<string, HoldingsAnswer>,
): DropVerdict {
  const { nodeId, placement } = dropper;
  const named = namedNodes(placement, group);
  const isDraining = placement.draining.includes(nodeId);
  if (named.includes(nodeId)) return 'named';
  if (named.length < (isDraining ? 1 : placement.copies)) return 'too-few';
  let [oldest, newest] = [Infinity, 0];
  for (const id of named) {
    const answer = answers.get(id);
    if (!answer?.isSound || answer.version < placement.version) return 'unconfirmed';
    const held = answer.held.find((one) => one.group === group);
    if (!held?.isNamed || answer.appliedLsn < dropper.appliedLsn - LAG_BYTES_MAX) return 'unconfirmed';
    if (!placement.draining.includes(id)) oldest = Math.min(oldest, held.since);
    newest = Math.max(newest, held.since);
  }
  // Its own copy is no better than one on a full disk, and full nodes must not wait for each other.
  if (dropper.isDiskShort) return 'drop';
  if (named.some((id) => dropper.isFull(id))) return 'full';
  const keptFrom = Math.max(dropper.horizon, dropper.since(group));
  // A draining node waits only for readers that no other node could serve.
  if (Math.max(dropper.oldestLease, keptFrom) < (isDraining ? oldest : newest)) return 'lease';
  return oldest <= keptFrom || isDraining || dropper.hasWaited(group) ? 'drop' : 'history';
}
