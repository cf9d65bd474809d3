/** What a new branch wants from its parent's primary: the exact values of its sequences, and the blocks in use. */
import { errorMessage, isDbError } from '../../../engine/errors.js';
import type { BlockRun } from '../../../engine/pages/pooled-pages.js';
import { Cluster } from '../../directory/cluster.js';
import { Computes } from '../../status/all-computes.js';
import type { NodeClients } from '../../status/node-clients.js';

/** The primary gives up after these times. */
const LOG_MS = 3000;
const LIST_MS = 1000;
const ANSWER_MS = 1000;
/** A sleeping primary has logged the sequences at its stop and uses no blocks, and one of an earlier release cannot answer. */
const NEEDLESS = ['COMPUTE_ASLEEP', 'USAGE_NO_ROUTE'];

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
    await this.ask('POST', '/sequences', LOG_MS, "the branch's sequences may skip up to 32 values");
  }

  /** The most useful first. Never rejects. */
  async hotBlocks(): Promise<BlockRun[]> {
    const answer = await this.ask<{ runs: BlockRun[] }>(
      'GET',
      '/hot-blocks',
      LIST_MS,
      "the branch's first reads may be slow",
    );
    return answer?.runs ?? [];
  }

  private async ask<T>(method: 'GET' | 'POST', path: string, ms: number, loss: string): Promise<T | null> {
    try {
      return await Cluster.use(this.parent, (cluster) =>
        new Computes(cluster, this.nodes).ask<T>(this.compute, method, `${path}?ms=${ms}`, ms + ANSWER_MS),
      );
    } catch (err) {
      if (!NEEDLESS.some((code) => isDbError(err, code))) this.warn(`warning: ${loss}: ${errorMessage(err)}`);
      return null;
    }
  }
}
