/** A cluster's volume as a tool sees it: the storage nodes that answer, and how far the WAL is committed. */
import { type VolumeInfo } from '../../cluster/records/manifest.js';
import { computeStatus } from '../../cluster/daemons/control-client.js';
import { DbError, isDbError } from '../../base/errors.js';
import { parseLsn, type Lsn } from '../../engine/lsn.js';
import { holdsGroup } from '../../engine/placement/held-groups.js';
import { groupOf, isStriped, type Striping } from '../../engine/placement/striping.js';
import type { NodeStatus } from '../../net/node-status.js';
import type { StorageClient } from '../../net/storage-client.js';
import { ASK_TIMEOUT_MS, NodeClients } from '../../cluster/connections/node-clients.js';
import { Cluster } from '../../cluster/records/cluster.js';
import { currentStatus } from '../../net/current-status.js';

interface LiveNode {
  readonly client: StorageClient;
  status: NodeStatus;
}

type Question<T> = (client: StorageClient, status: NodeStatus) => Promise<T>;

interface Block {
  readonly relNumber: number;
  readonly fork: number;
  readonly blkno: number;
}

export class VolumeTool {
  /** Highest LSN known to be held by a write quorum; moves with refresh(). */
  commitLsn = 0 as Lsn;

  private constructor(
    private readonly clients: NodeClients,
    private readonly volume: VolumeInfo,
    private readonly computes: readonly string[],
    private nodes: LiveNode[],
  ) {}

  /** Connects to every storage node that answers. Throws CLUSTER_MISSING, INSPECT_NO_NODE, NET_AUTH. */
  static async open(root: string): Promise<VolumeTool> {
    const clients = new NodeClients(root);
    try {
      const answers = await clients.ask(async (client) => ({
        client,
        status: await currentStatus(client, ASK_TIMEOUT_MS),
      }));
      const nodes = answers.flatMap(({ value }) => (value ? [value] : []));
      const tool = Cluster.use(
        root,
        ({ manifest: { volume, computes } }) =>
          new VolumeTool(
            clients,
            volume,
            computes.map(({ name }) => name),
            nodes,
          ),
      );
      await tool.refresh();
      return tool;
    } catch (err) {
      clients.close();
      throw err;
    }
  }

  /** The cluster's directory. */
  get root(): string {
    return this.clients.layout.root;
  }

  /** Some node still has the WAL from where its pages were imported. */
  get logIsWhole(): boolean {
    return this.nodes.some((node) => node.status.history[0]?.startLsn === node.status.logStart);
  }

  /** First LSN of the WAL that any node still has. */
  get logStart(): Lsn {
    return Math.min(...this.nodes.map((node) => node.status.logStart)) as Lsn;
  }

  /** How far some node can serve pages. */
  get appliedLsn(): Lsn {
    return Math.max(...this.nodes.map((node) => node.status.appliedLsn)) as Lsn;
  }

  /** Null if every node that answers holds every page. */
  get striping(): Striping | null {
    return this.nodes.find(({ status }) => status.holdings)?.status.holdings?.striping ?? null;
  }

  /** The group of a block, and the nodes that serve it. Null if every node holds it. */
  placeOf({ relNumber, fork, blkno }: Block): { group: number; holders: string[] } | null {
    const { striping } = this;
    if (striping === null || !isStriped(fork)) return null;
    const group = groupOf(striping, relNumber, blkno);
    const holders = this.nodes.filter(({ status }) => holdsGroup(status, group));
    return { group, holders: holders.map(({ status }) => status.id) };
  }

  /**
   * Updates the commit LSN from the nodes and the running computes. Nodes learn of a commit only with the
   * writer's next message.
   */
  async refresh(): Promise<void> {
    await Promise.allSettled(
      this.nodes.map(async (node) => {
        node.status = await node.client.status(ASK_TIMEOUT_MS);
      }),
    );
    const told = await Promise.all(this.computes.map((name) => committedAt(this.volume, name)));
    const most = Math.max(this.commitLsn, ...this.nodes.map((node) => node.status.commitLsn), ...told);
    this.commitLsn = most as Lsn;
  }

  /**
   * Asks one node after the other, those with the most WAL first, until one answers. An answer that is the
   * same on every node (`usage`) ends the search. Throws the last node's error, INSPECT_NO_NODE when all
   * connections are gone.
   */
  ask<T>(question: Question<T>): Promise<T> {
    return this.askInTurn(question, []);
  }

  /**
   * As ask(), for a question about the stripe of this block. Its holders are asked first, and then the others, to which
   * it may have moved. Throws PAGE_NOT_HERE if none has it.
   */
  async askHolder<T>(block: Block, question: Question<T>): Promise<T> {
    try {
      return await this.askInTurn(question, this.placeOf(block)?.holders ?? []);
    } catch (cause) {
      if (!isDbError(cause, 'PAGE_NOT_HERE')) throw cause;
      throw new DbError(
        'PAGE_NOT_HERE',
        `no storage node that answers holds block ${block.blkno} of relation file ${block.relNumber}`,
        { hint: '"aurora inspect placement" shows which nodes are missing.', cause },
      );
    }
  }

  close(): void {
    this.clients.close();
  }

  private async askInTurn<T>(question: Question<T>, preferred: readonly string[]): Promise<T> {
    const open = this.nodes.filter((node) => node.client.isOpen);
    const rank = ({ status }: LiveNode): number =>
      2 * Number(preferred.includes(status.id)) + Number(status.voter);
    open.sort((a, b) => rank(b) - rank(a) || b.status.scl - a.status.scl);
    let failure: unknown = null;
    for (const { client, status } of open) {
      try {
        return await question(client, status);
      } catch (err) {
        if (!isDbError(err) || err.reaction === 'usage') throw err;
        // A holder's reason says more than another node's refusal.
        if (failure === null || err.code !== 'PAGE_NOT_HERE') failure = err;
      }
    }
    throw failure ?? this.clients.noNode();
  }
}

/** A compute's commit LSN; 0 when it does not run or has none. */
async function committedAt(volume: VolumeInfo, compute: string): Promise<number> {
  try {
    const { commitLsn } = await computeStatus(volume, compute);
    return commitLsn === null ? 0 : parseLsn(commitLsn);
  } catch (err) {
    if (isDbError(err)) return 0;
    throw err;
  }
}
