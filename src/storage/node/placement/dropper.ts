/**
 * Drops the groups that the placement no longer names this node for, as engine/placement/moves.ts allows, and
 * deletes their pages.
 *
 * A drop may have to wait for hours, and a question wakes a peer from idle mode and may open a branch there. So the
 * named nodes are asked only when gossip, and their last answers, suggest that the drop will be allowed. The drop
 * itself relies on fresh answers alone.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { deleteDroppedInSteps, dropGroups } from '../../../engine/pages/upkeep/drop.js';
import { groupsIn, hasGroup, maskOf, type GroupMask } from '../../../engine/placement/group-mask.js';
import { holdsGroup } from '../../../engine/placement/held-groups.js';
import {
  dropVerdict,
  LAG_BYTES_MAX,
  type Dropper as DropperState,
  type DropVerdict,
  type HoldingsAnswer,
} from '../../../engine/placement/moves.js';
import { namedNodes } from '../../../engine/placement/placement.js';
import { nodesText } from '../../../engine/placement/plan-members.js';
import type { PeerStatus } from '../../volume/members/peer-status.js';
import { Rests } from '../../volume/giving-way.js';
import type { Volume } from '../../volume/volume.js';
import {
  askHoldings,
  assertOpen,
  groupsText,
  livePeers,
  takeStepsIn,
  type MoveParts,
  type Waiting,
} from './move-parts.js';

/** A confirmed group that is kept for its history. */
interface Kept {
  /** When one history window has passed. */
  readonly untilMs: number;
  readonly version: number;
  readonly answers: ReadonlyMap<string, HoldingsAnswer>;
  readonly verdict: 'history' | 'lease';
}

interface Memory {
  readonly kept: Map<number, Kept>;
  /** When the named nodes were last asked, or the first drop became due. */
  askedMs: number;
}

/** Gossip does not tell what a peer holds in one branch while it lacks the group in another. */
const UNSURE_MS = 60_000;
const LARGE_BRANCH_BYTES = 128 * 1024 * 1024;

export class Dropper {
  private readonly memories = new Map<string, Memory>();

  constructor(private readonly parts: MoveParts) {}

  /** Call it when the node has nothing to drop. */
  forget(): void {
    this.memories.clear();
  }

  /** What a drop would wait for. It opens no branch and sends no message. */
  obstacle(volumeId: string, groups: GroupMask): Waiting {
    const all = groupsIn(groups);
    const verdicts = this.forecast(volumeId, all);
    return verdicts.includes('drop') ? null : this.waitText(all, verdicts);
  }

  /** Whether the named nodes have confirmed all of these groups, so that only their history keeps them here. */
  keepsForHistory(volumeId: string, groups: GroupMask): boolean {
    return this.forecast(volumeId, groupsIn(groups)).every((one) => one === 'history' || one === 'lease');
  }

  /** `allowed`: the groups that the rules allow it to ask about at the moment of the call. */
  async drop(volume: Volume, allowed: () => GroupMask): Promise<Waiting> {
    const { parts } = this;
    const wanted = groupsIn(allowed());
    const forecast = this.forecast(volume.id, wanted);
    const asked = wanted.filter((_, i) => forecast[i] === 'drop');
    if (asked.length === 0) return wanted.length === 0 ? null : this.waitText(wanted, forecast);
    const named = new Set(asked.flatMap((group) => namedNodes(parts.placement.current!, group)));
    await volume.pages.flush();
    const peers = livePeers(parts).filter(({ id }) => named.has(id));
    const answers = await askHoldings(parts, peers, volume.id, maskOf(asked));
    assertOpen(parts, volume);

    // Nothing is awaited from here on: neither a placement nor a new branch can come between verdict and mark.
    const still = allowed();
    const groups = asked.filter((group) => hasGroup(still, group));
    const state = this.stateOf(volume);
    const verdicts = groups.map((group) => dropVerdict(state, group, answers));
    const memory = this.memoryOf(volume.id);
    const { version, striping } = state.placement;
    memory.askedMs = performance.now();
    for (const [i, group] of groups.entries()) {
      const verdict = verdicts[i]!;
      const untilMs =
        memory.kept.get(group)?.untilMs ?? memory.askedMs + volume.history.window.current.timeMs;
      if (verdict === 'history' || verdict === 'lease')
        memory.kept.set(group, { untilMs, version, answers, verdict });
      else memory.kept.delete(group);
    }
    const dropped = groups.filter((_, i) => verdicts[i] === 'drop');
    if (dropped.length === 0) return groups.length === 0 ? null : this.waitText(groups, verdicts);
    parts.inventory.change(volume, () => {
      volume.pages.holdings.divide(striping);
      dropGroups(volume.pages, dropped);
    });
    parts.logger.info(
      { volumeId: volume.id, groups: dropped, version },
      `dropping ${groupsText(dropped)}: the nodes that are named instead have the pages`,
    );
    return null;
  }

  /** Deletes the pages of the groups that are dropping, with the share of the thread that garbage collection has. */
  async delete(volume: Volume): Promise<void> {
    const { parts } = this;
    const rest = 100 / volume.config.vacuum.dutyPercent - 1;
    const rests = new Rests();
    await takeStepsIn(parts, volume, deleteDroppedInSteps(volume.pages), (tookMs) =>
      sleep(rests.lengthMs(tookMs * rest), undefined, { signal: parts.stop }),
    );
    parts.inventory.record(volume);
    // RocksDB frees the space later, and only while it is open. So a large branch stays open as after a session.
    const bytes = (await parts.branches.find(volume.id)?.use.bytes()) ?? 0;
    if (bytes >= LARGE_BRANCH_BYTES) await parts.volumes.open(volume.id);
  }

  /** The verdicts that fresh answers are expected to bring. */
  private forecast(volumeId: string, groups: readonly number[]): DropVerdict[] {
    const { nodeId, home, volumes, disk } = this.parts;
    const placement = this.parts.placement.current!;
    const { kept, askedMs } = this.memoryOf(volumeId);
    const now = performance.now();
    const isDraining = placement.draining.includes(nodeId);
    const statuses = new Map(livePeers(this.parts).map(({ id, status }) => [id, status]));
    const seemsToHold = (status: PeerStatus | undefined, group: number): boolean => {
      if (!status || (status.placementVersion ?? 0) < placement.version) return false;
      if (volumeId === home.id) return holdsGroup(status, group);
      return hasGroup(now - askedMs < UNSURE_MS ? status.moves!.heldInAll : status.moves!.heldInAny, group);
    };
    const open = volumes.find(volumeId);
    // The old answers say nothing about how far behind the peers are now.
    const state = open && { ...this.stateOf(open), appliedLsn: open.pages.horizon };
    return groups.map((group) => {
      const named = namedNodes(placement, group);
      if (!isDraining && named.length < placement.copies) return 'too-few';
      if (!named.every((id) => seemsToHold(statuses.get(id), group))) return 'unconfirmed';
      if (!disk.short && named.some((id) => statuses.get(id)?.state === 'disk-full')) return 'full';
      const last = kept.get(group);
      if (last?.version !== placement.version) return 'drop';
      if (!state) return last.verdict === 'history' && now < last.untilMs && !disk.short ? 'history' : 'drop';
      const verdict = dropVerdict(state, group, last.answers);
      return verdict === 'history' || verdict === 'lease' ? verdict : 'drop';
    });
  }

  private stateOf({ id, pages, history }: Volume): DropperState {
    const { nodeId, placement, disk } = this.parts;
    const now = performance.now();
    const { kept } = this.memoryOf(id);
    const full = this.fullPeers();
    return {
      nodeId,
      placement: placement.current!,
      appliedLsn: pages.appliedLsn,
      horizon: pages.horizon,
      since: (group) => pages.holdings.since(group),
      oldestLease: Math.min(...history.gc.leases.list(now).map(({ lsn }) => lsn)),
      isDiskShort: disk.short,
      isFull: (peer) => full.includes(peer),
      hasWaited: (group) => now >= (kept.get(group)?.untilMs ?? Infinity),
    };
  }

  private fullPeers(): string[] {
    return livePeers(this.parts).flatMap(({ id, status }) => (status.state === 'disk-full' ? [id] : []));
  }

  private memoryOf(volumeId: string): Memory {
    const memory = this.memories.get(volumeId) ?? { kept: new Map(), askedMs: performance.now() };
    this.memories.set(volumeId, memory);
    return memory;
  }

  /** Describes the wait of the first group, and of those that wait for the same. */
  private waitText(groups: readonly number[], verdicts: readonly DropVerdict[]): string {
    const alike = groups.filter((_, i) => verdicts[i] === verdicts[0]);
    const these = groupsText(alike);
    const named = [
      ...new Set(alike.flatMap((group) => namedNodes(this.parts.placement.current!, group))),
    ].sort();
    switch (verdicts[0]) {
      case 'too-few':
        return `${this.parts.placement.current!.copies} other nodes to be named for ${these}`;
      case 'history':
        return `the history window to pass: no other node has all the history of ${these}`;
      case 'lease':
        return `readers that need the history of ${these}`;
      case 'full': {
        const full = this.fullPeers().filter((id) => named.includes(id));
        return `free disk space on ${nodesText(full.map((id) => ({ id })))}, before it hands over ${these}`;
      }
      default: {
        const troubles = named.flatMap((id) => this.troubleOf(id) ?? []);
        return `other nodes to hold ${these}${troubles.length > 0 ? ` (${troubles.join(', ')})` : ''}`;
      }
    }
  }

  /** Why a peer cannot confirm any group, as far as gossip tells; null if it can. */
  private troubleOf(id: string): string | null {
    const status = livePeers(this.parts).find((peer) => peer.id === id)?.status;
    if (!status) return `node ${id} does not answer`;
    if (status.rebuild || status.damaged.length > 0) return `node ${id} is being repaired`;
    if (status.ingestError) return `node ${id} cannot apply WAL`;
    if (status.appliedLsn >= this.parts.home.pages.appliedLsn - LAG_BYTES_MAX) return null;
    return `node ${id} is far behind${status.state === 'disk-full' ? ' with a full disk' : ''}`;
  }
}
