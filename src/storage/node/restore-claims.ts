/** The first storage node's part in a restore on several hosts (import/pending-restore.ts). */
import * as m from '../../net/messages.js';
import {
  awaitedNodes,
  loadPendingRestore,
  savePendingRestore,
  withClaim,
  type PendingRestore,
} from '../import/pending-restore.js';
import { route, TOOLS, type Route } from '../volume/sessions.js';

export class RestoreClaims {
  private restore: PendingRestore | null;

  /** Throws NODE_RESTORE_FILE. */
  constructor(private readonly dir: string) {
    this.restore = loadPendingRestore(dir);
  }

  /** See NodeStatus.awaitedNodes. */
  awaited(members: readonly { readonly id: string }[] = []): string[] | undefined {
    const awaited = this.restore ? awaitedNodes(this.restore, members) : [];
    return awaited.length > 0 ? awaited : undefined;
  }

  get routes(): Route[] {
    return [
      route(m.GetPendingRestore, TOOLS, (_, reply) =>
        reply.send(m.PendingRestoreOf, { restore: this.restore }),
      ),
      route(m.ClaimRestoredNode, TOOLS, ({ nodeId, claim }, reply) => {
        const claimed = withClaim(this.restore, nodeId, claim);
        savePendingRestore(this.dir, claimed);
        this.restore = claimed;
        reply.send(m.PendingRestoreOf, { restore: claimed });
      }),
    ];
  }
}
