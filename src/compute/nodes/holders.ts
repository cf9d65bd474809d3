/**
 * Which storage nodes hold which groups of pages, as they have reported it. A reader needs no placement: a node
 * refuses a page that it lacks, so an outdated answer costs only another request.
 */
import { isDbError } from '../../engine/errors.js';
import { hasGroup, type GroupMask } from '../../engine/placement/group-mask.js';
import type { Striping } from '../../engine/placement/striping.js';
import { checkNodeStatus } from '../../net/node-status.js';
import type { StorageClient } from '../../net/storage-client.js';

const ASK_MS = 2000;

export class Holders {
  /** Null until a node has reported that it holds only some pages. */
  striping: Striping | null = null;
  /** `all`: the node holds every page. */
  private readonly held = new Map<string, GroupMask | 'all'>();
  private readonly asking = new WeakMap<StorageClient, Promise<void>>();

  /** Undefined if the node has not answered yet. */
  holds(nodeId: string, group: number): boolean | undefined {
    const held = this.held.get(nodeId);
    return held === undefined ? undefined : held === 'all' || hasGroup(held, group);
  }

  /** Asks a node, unless a question is on its way. Never rejects for a node that does not answer. */
  refresh(client: StorageClient): Promise<void> {
    const asked = this.asking.get(client) ?? this.ask(client).finally(() => this.asking.delete(client));
    this.asking.set(client, asked);
    return asked;
  }

  private async ask(client: StorageClient): Promise<void> {
    try {
      const { holdings, appliedLsn } = checkNodeStatus(await client.status(ASK_MS));
      this.held.set(client.nodeId, appliedLsn === 0 ? '' : (holdings?.held ?? 'all'));
      this.striping ??= holdings?.striping ?? null;
    } catch (err) {
      if (!isDbError(err)) throw err; // otherwise its last answer stands, and reads find out for themselves
    }
  }
}
