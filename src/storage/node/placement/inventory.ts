/**
 * The groups of pages that a storage node holds in each of its volumes. An open volume is asked; a closed branch's
 * row remembers its holdings, so that it stays closed unless there is work in it.
 *
 * A row must never claim a group that the store has discarded. So it is marked as unknown before such a change, and
 * whenever the branch's pages may be replaced; the mover opens a branch whose row is unknown.
 */
import { INVALID_LSN } from '../../../engine/lsn.js';
import { retainedPoints } from '../../../engine/pages/upkeep/share.js';
import { allGroups, maskOf, parseMask, type GroupMask } from '../../../engine/placement/group-mask.js';
import type { HeldGroups } from '../../../engine/placement/held-groups.js';
import { both, either } from '../../../engine/placement/mask-algebra.js';
import { answerOf, type HoldingsAnswer, type VolumeHoldings } from '../../../engine/placement/moves.js';
import type { Placement } from '../../../engine/placement/placement.js';
import type { BranchStatus } from '../../../net/node-status.js';
import type { BranchRow } from '../../branch-row.js';
import type { Volume } from '../../volume/volume.js';
import type { Branches } from '../volumes/branches.js';
import type { Volumes } from '../volumes/volumes.js';

export interface InventoryParts {
  readonly nodeId: string;
  readonly homeId: string;
  readonly volumes: Volumes;
  readonly branches: Branches;
  readonly placement: { readonly current: Placement | null };
}

export interface Survey {
  /** The home volume first, and parents before their children. */
  readonly volumes: readonly VolumeHoldings[];
  readonly heldInAll: GroupMask;
  readonly heldInAny: GroupMask;
  /** A branch of which this node is not a member yet; null if there is none. */
  readonly missing: string | null;
}

type Masks = Omit<HeldGroups, 'striping'>;

const NOTHING: Masks = { held: '', filling: '', dropping: '' };

export class Inventory {
  constructor(private readonly parts: InventoryParts) {}

  survey({ striping }: Placement): Survey {
    const { homeId, volumes, branches } = this.parts;
    const everything: Masks = { ...NOTHING, held: maskOf(allGroups(striping)) };
    const ofOpen = (volume: Volume, parentId: string | null): VolumeHoldings => ({
      volumeId: volume.id,
      parentId,
      state: isReady(volume) ? 'ready' : 'unready',
      ...(hasPages(volume) ? (volume.pages.holdings.summary ?? everything) : NOTHING),
    });
    const found = new Map([[homeId, ofOpen(volumes.find(homeId)!, null)]]);
    const ofBranch = (row: BranchRow): VolumeHoldings => {
      const { volumeId, parentId } = row;
      const known = found.get(volumeId);
      if (known) return known;
      const parentRow = branches.find(parentId)?.row;
      const parent = parentRow?.state === 'ready' ? ofBranch(parentRow) : found.get(parentId);
      const ids = { volumeId, parentId: parent ? parentId : null };
      const open = volumes.find(volumeId);
      const { held, filling, dropping } = row.holdings ?? everything;
      const lacksPages = row.condition?.pages === 'lacking';
      const one: VolumeHoldings = open
        ? ofOpen(open, ids.parentId)
        : lacksPages || row.holdings === null
          ? { ...ids, state: lacksPages ? 'unready' : 'unknown', ...NOTHING }
          : {
              ...ids,
              state: 'ready',
              held: row.shares ? both(held, parent?.held ?? '') : held,
              filling,
              dropping,
            };
      found.set(volumeId, one);
      return one;
    };
    const { rows } = branches;
    for (const row of rows) if (row.state === 'ready') ofBranch(row);
    const served = [...found.values()];
    const missing = rows.find(({ state }) => state === 'elsewhere')?.volumeId ?? null;
    const isWhole = missing === null && served.every(({ state }) => state === 'ready');
    const masks = served.map(({ held }) => held);
    const making = rows
      .filter(({ state }) => state === 'making')
      .map(({ volumeId, parentId }): VolumeHoldings => ({
        volumeId,
        parentId,
        state: 'unready',
        ...NOTHING,
      }));
    return {
      volumes: [...served, ...making],
      heldInAll: isWhole ? masks.reduce(both) : '',
      heldInAny: masks.reduce(either),
      missing,
    };
  }

  /** Brings the rows of all branches up to date. */
  recordAll(): void {
    const { volumes, branches } = this.parts;
    const points = new Map<Volume, ReadonlySet<string>>();
    const isOrphan = ({ volumeId, parentId, shares }: BranchRow): boolean => {
      const parent = shares ? volumes.find(parentId) : null;
      if (!parent || !isReady(parent)) return false; // not known now
      if (!points.has(parent))
        points.set(parent, new Set(retainedPoints(parent.pages).map(({ name }) => name)));
      return !points.get(parent)!.has(volumeId);
    };
    for (const { row } of branches.ready) {
      const open = volumes.find(row.volumeId);
      if (open) this.record(open);
      else if (isOrphan(row)) branches.recordHoldings(row.volumeId, null);
    }
  }

  /** Brings the row of an open branch up to date. Does nothing for the home volume. */
  record(volume: Volume): void {
    if (volume.isStopping) return;
    // After a failed write the store may have discarded groups that it still reports.
    const isKnown = isReady(volume) && volume.pages.isWritable;
    const holdings = isKnown ? (volume.pages.holdings.summary ?? undefined) : null;
    this.parts.branches.recordHoldings(volume.id, holdings);
  }

  /** Changes the holdings of a volume so that its row is not wrong after a crash at any moment. */
  change<T>(volume: Volume, work: () => T): T {
    this.parts.branches.recordHoldings(volume.id, null);
    try {
      return work();
    } finally {
      this.record(volume);
    }
  }

  /** Adds the holdings to the status of branches. */
  describe(branches: readonly BranchStatus[]): BranchStatus[] {
    const placement = this.parts.placement.current;
    if (!placement) return [...branches];
    const byId = new Map(this.survey(placement).volumes.map((volume) => [volume.volumeId, volume]));
    return branches.map((branch) => {
      const { held, filling, dropping } = byId.get(branch.volumeId) ?? NOTHING;
      return { ...branch, holdings: { striping: placement.striping, held, filling, dropping } };
    });
  }

  /** Answers a peer's GetHoldings. Throws WIRE_BAD_VALUE, NODE_STOPPING. */
  async answer(peerId: string, volumeId: string, asked: string): Promise<HoldingsAnswer> {
    const { nodeId, volumes, branches, placement } = this.parts;
    const first = placement.current;
    const nothing = { version: first?.version ?? 0, isSound: false, appliedLsn: INVALID_LSN, held: [] };
    if (!first || !volumes.has(volumeId)) return nothing;
    const groups = parseMask(asked, first.striping);
    const remembered = volumes.find(volumeId) ? null : branches.find(volumeId)?.row.holdings;
    if (remembered && both(remembered.held, groups) === '') return nothing;
    return volumes.visit(`node ${peerId}`, volumeId, (volume) => {
      if (volume.isStopping || !hasPages(volume)) return nothing;
      const { holdings, appliedLsn } = volume.pages;
      const holder = {
        nodeId,
        placement: placement.current,
        isSound: isSound(volume),
        appliedLsn,
        held: holdings.summary?.held ?? groups,
        since: (group: number) => holdings.since(group),
      };
      return answerOf(holder, groups);
    });
  }
}

/** Whether the store has pages, and those that it shares are still there. */
function hasPages({ pages, rebuild }: Volume): boolean {
  return (
    rebuild.pagesReady &&
    pages.appliedLsn > 0 &&
    (pages.sharedFrom === null || pages.parts.origin.isRetainedByParent)
  );
}

/** Whether groups may be filled and dropped: the pages are there, and are not about to be replaced. */
export function isReady(volume: Volume): boolean {
  return hasPages(volume) && (volume.rebuild.status?.state ?? 'following') === 'following';
}

function isSound(volume: Volume): boolean {
  const { state, ingestError, writeError, storeError } = volume.status();
  const hasError =
    ingestError !== null || Boolean(storeError) || (writeError !== null && state !== 'disk-full');
  return state !== 'draining' && !hasError && !volume.needsRepair && volume.pages.isWritable;
}
