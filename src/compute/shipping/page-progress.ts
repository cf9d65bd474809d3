/** How far the storage nodes have applied the WAL to pages, from their acknowledgements. Back-pressure follows it. */
import type { Lsn } from '../../engine/lsn.js';
import type { WriterCore } from '../../engine/quorum/writer.js';
import type { StorageLinks } from '../nodes/links.js';

/**
 * A node that has applied nothing for this long, although it could, does not count for back-pressure: slowing
 * writers would not help it.
 */
const STUCK_MS = 10_000;
/** This many holders of each group must keep up. */
const HOLDERS = 2;

export class PageProgress {
  private readonly applied = new Map<string, { lsn: Lsn; movedAtMs: number }>();

  constructor(
    private readonly core: Pick<WriterCore, 'commitLsn' | 'quorum'>,
    private readonly links: Pick<StorageLinks, 'connected' | 'holders'>,
  ) {}

  observe(nodeId: string, at: Lsn): void {
    const known = this.applied.get(nodeId);
    const moved = !known || at > known.lsn || at >= this.core.commitLsn;
    this.applied.set(nodeId, { lsn: at, movedAtMs: moved ? performance.now() : known.movedAtMs });
    if (this.links.holders.isSpread) this.links.holders.reached(nodeId, at);
  }

  appliedBy(nodeId: string): Lsn | null {
    return this.applied.get(nodeId)?.lsn ?? null;
  }

  /**
   * How far a write quorum has applied the WAL, and in a spread cluster also two holders of each group; null while
   * too little is known. Then the next start finds nodes that are not far behind even if some are lost. Nodes that
   * are disconnected or stuck do not count, nor does a group that has no other holders.
   */
  get ofQuorum(): { applied: Lsn; lag: number } | null {
    const { commitLsn, quorum } = this.core;
    const { holders } = this.links;
    const now = performance.now();
    const able: { nodeId: string; lsn: Lsn }[] = [];
    for (const { nodeId } of this.links.connected()) {
      const known = this.applied.get(nodeId);
      if (known && (known.lsn >= commitLsn || now - known.movedAtMs < STUCK_MS))
        able.push({ nodeId, lsn: known.lsn });
    }
    able.sort((a, b) => b.lsn - a.lsn);
    /** The index in `able` of the last of the `count` quickest among these nodes; -1 if none of them is there. */
    const lastOf = (nodeIds: readonly string[], count: number): number => {
      let last = -1;
      for (let i = 0, found = 0; i < able.length && found < count; i++)
        if (nodeIds.includes(able[i]!.nodeId)) [last, found] = [i, found + 1];
      return last;
    };
    let slowest = lastOf(quorum.voters, quorum.writeQuorum);
    for (const nodeIds of holders.sets) slowest = Math.max(slowest, lastOf(nodeIds, HOLDERS));
    if (slowest < 0) return null;
    const applied = able[slowest]!.lsn;
    return { applied, lag: Math.max(0, commitLsn - applied) };
  }
}
