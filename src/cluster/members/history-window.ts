/** Reads and sets the history window of all storage nodes of a volume. */
import type { HistoryWindow } from '../../net/node-status.js';
import { syncMembers } from '../status/sync-members.js';
import { ASK_TIMEOUT_MS, type NodeAnswer, withNodes, type NodeClients } from '../connections/node-clients.js';
import { Cluster } from '../records/cluster.js';

export interface HistorySetting {
  /** How long history is kept: running time of a storage node. */
  historyWindowMs: number;
  /** Upper limit, in bytes of WAL. */
  historyBytes: number;
  nodes: {
    id: string;
    /** The node's own setting; null when it does not answer. */
    historyWindowMs: number | null;
    historyBytes: number | null;
    problem: string | null;
  }[];
}

export interface WantedHistory {
  readonly timeMs?: number | undefined;
  readonly bytes?: number | undefined;
}

/**
 * Sets the window, or only reads it when `wanted` is empty. A node that is down gets it from the others
 * later. Throws CLUSTER_MISSING, INSPECT_NO_NODE.
 */
export async function configureHistory(root: string, wanted: WantedHistory): Promise<HistorySetting> {
  return Cluster.use(root, (cluster) =>
    withNodes(root, 'storage configure', async (nodes) => {
      await syncMembers(cluster, nodes);
      const before = await nodes.ask(windowOf);
      const newest = newestOf(before);
      if (wanted.timeMs === undefined && wanted.bytes === undefined) return setting(newest, before);
      const next = {
        version: newest.version + 1,
        timeMs: wanted.timeMs ?? newest.timeMs,
        bytes: wanted.bytes ?? newest.bytes,
      };
      const after = await nodes.ask((client) => client.configureHistory(next, ASK_TIMEOUT_MS));
      return setting(newestOf(after), after);
    }),
  );
}

async function windowOf(client: Parameters<Parameters<NodeClients['ask']>[0]>[0]): Promise<HistoryWindow> {
  const { window, retention } = (await client.status(ASK_TIMEOUT_MS)).vacuum;
  return window ?? { ...retention, version: 0 };
}

function newestOf(answers: readonly NodeAnswer<HistoryWindow>[]): HistoryWindow {
  const windows = answers.flatMap(({ value }) => value ?? []);
  return windows.reduce((a, b) => ((b.version - a.version || b.timeMs - a.timeMs) > 0 ? b : a));
}

function setting(
  { timeMs, bytes }: HistoryWindow,
  answers: readonly NodeAnswer<HistoryWindow>[],
): HistorySetting {
  return {
    historyWindowMs: timeMs,
    historyBytes: bytes,
    nodes: answers.map(({ id, value, problem }) => ({
      id,
      historyWindowMs: value?.timeMs ?? null,
      historyBytes: value?.bytes ?? null,
      problem,
    })),
  };
}
