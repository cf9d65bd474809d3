/** Fetches each storage node's view of all members. */
import { formatLsn } from '../../engine/lsn.js';
import type { GossipView } from '../../engine/gossip/types.js';
import type { StorageClient } from '../../net/storage-client.js';
import { ASK_TIMEOUT_MS, NodeClients } from '../../cluster/connections/node-clients.js';

export interface NodeGossip {
  readonly id: string;
  readonly address: string;
  /** Null when the node could not be asked; `problem` says why. */
  readonly view: GossipView | null;
  readonly problem: string | null;
}

/** Queries the nodes, and keeps the connections open between queries. */
export class GossipTool {
  private readonly nodes: NodeClients;

  /** Asks all nodes, or `node` alone. Throws CLUSTER_MISSING, USAGE_NODE. */
  constructor(root: string, node: string | undefined) {
    this.nodes = new NodeClients(root, { node });
  }

  /** Returns one entry per node, including those that do not answer. Throws INSPECT_NO_NODE if none does. */
  async ask(): Promise<NodeGossip[]> {
    return (await this.nodes.ask(viewOf)).map(({ value, ...rest }) => ({ ...rest, view: value }));
  }

  /** Like ask(), but does not throw when no node answers: the live view keeps waiting. */
  async poll(): Promise<NodeGossip[]> {
    return (await this.nodes.askAllSettled(viewOf)).map(({ value, ...rest }) => ({ ...rest, view: value }));
  }

  close(): void {
    this.nodes.close();
  }
}

function viewOf(client: StorageClient): Promise<GossipView> {
  return client.gossipView(ASK_TIMEOUT_MS);
}

type Position = 'scl' | 'commitLsn' | 'appliedLsn' | 'horizon' | 'gcLsn';

/** The output of --json, with positions as text. With --watch it also has the time, in `at`. */
export interface GossipJson {
  readonly nodes: readonly {
    readonly id: string;
    readonly address: string;
    readonly problem: string | null;
    readonly intervalMs: number | null;
    readonly rounds: number | null;
    /** This node's view of all members. */
    readonly members: (Omit<GossipView['members'][number], Position> & Record<Position, string>)[] | null;
  }[];
}

export function gossipJson(nodes: readonly NodeGossip[]): GossipJson {
  return {
    nodes: nodes.map(({ id, address, view, problem }) => ({
      id,
      address,
      problem,
      intervalMs: view?.intervalMs ?? null,
      rounds: view?.rounds ?? null,
      members:
        view?.members.map(({ scl, commitLsn, appliedLsn, gcLsn, ...rest }) => ({
          ...rest,
          newsAgeMs: rest.newsAgeMs === null ? null : Math.round(rest.newsAgeMs),
          stateAgeMs: Math.round(rest.stateAgeMs),
          scl: formatLsn(scl),
          commitLsn: formatLsn(commitLsn),
          appliedLsn: formatLsn(appliedLsn),
          horizon: formatLsn(gcLsn),
          gcLsn: formatLsn(gcLsn),
        })) ?? null,
    })),
  };
}
