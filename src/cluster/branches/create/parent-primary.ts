/** What a new branch wants from its parent's primary: the exact values of its sequences, and its dirty buffers in its files. */
import { errorMessage, isDbError } from '../../../base/errors.js';
import type { Lsn } from '../../../engine/lsn.js';
import { Cluster } from '../../records/cluster.js';
import { Computes } from '../../status/all-computes.js';
import type { NodeClients } from '../../connections/node-clients.js';

/** The primary gives up after these times. */
const LOG_MS = 3000;
const WRITE_MS = 1000;
const ANSWER_MS = 1000;
/** How long the source's open transactions may hold up a follower's snapshot, and how long its refresh may take. */
const SNAPSHOT_MS = 10_000;
const REFRESH_MS = 600_000;

export class ParentPrimary {
  private constructor(
    private readonly parent: string,
    private readonly nodes: NodeClients,
    private readonly compute: { readonly name: string; readonly isHere: boolean },
    private readonly warn: (line: string) => void,
  ) {}

  /** Null if none runs. `parent`: the directory of the parent. */
  static async find(
    parent: string,
    nodes: NodeClients,
    warn: (line: string) => void,
  ): Promise<ParentPrimary | null> {
    const computes = await Cluster.use(parent, (cluster) => new Computes(cluster, nodes).list());
    const primary = computes.find(({ role, isRunning }) => role === 'primary' && isRunning);
    return primary ? new ParentPrimary(parent, nodes, primary, warn) : null;
  }

  /**
   * PostgreSQL logs sequences up to 32 ahead. A failure is only a warning, because the branch then skips values and
   * repeats none.
   */
  async logSequences(): Promise<void> {
    await this.ask(`/sequences?ms=${LOG_MS}`, LOG_MS, "the branch's sequences may skip up to 32 values");
  }

  /** See LogicalFollower.align(). Null, after a warning, if it cannot be done now. */
  async align(): Promise<Lsn | null> {
    const loss = 'what replication does not carry could not be refreshed';
    return (await this.ask<{ lsn: Lsn }>(`/logical/align?ms=${SNAPSHOT_MS}`, REFRESH_MS, loss))?.lsn ?? null;
  }

  /** The branch can borrow only blocks that were written before its LSN. Never rejects. */
  async writeBuffers(): Promise<void> {
    if (this.compute.isHere) await this.ask(`/write-buffers?ms=${WRITE_MS}`, WRITE_MS, null);
  }

  /** See Lender.prepare(). Never rejects. */
  async prepareLoan({ parentId, lsn }: { parentId: string; lsn: string }): Promise<void> {
    if (this.compute.isHere) await this.ask(`/lend?volume=${parentId}&point=${lsn}&prepare`, 0, null);
  }

  /** `loss`: the warning after a failure. Null: some more blocks come from storage, as when the time has not sufficed. */
  private async ask<T>(path: string, ms: number, loss: string | null): Promise<T | null> {
    try {
      return await Cluster.use(this.parent, (cluster) =>
        new Computes(cluster, this.nodes).ask<T>(this.compute, 'POST', path, ms + ANSWER_MS),
      );
    } catch (err) {
      // A sleeping primary has logged the sequences at its stop, and has no buffers.
      if (loss !== null && !isDbError(err, 'COMPUTE_ASLEEP'))
        this.warn(`warning: ${loss}: ${errorMessage(err)}`);
      return null;
    }
  }
}
