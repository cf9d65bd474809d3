/** Has this host's storage nodes build a new branch's pages into their pool, for the compute that is about to start here. */
import { errorMessage } from '../../../engine/errors.js';
import type { BlockRun } from '../../../engine/pages/pooled-pages.js';
import { FILL_POOL_FEATURE, lacking } from '../../../net/features.js';
import type { NodeStatus } from '../../../net/node-status.js';
import { ASK_TIMEOUT_MS, type NodeAnswer, type NodeClients } from '../../status/node-clients.js';

/** The IDs of this host's nodes that have a pool, and can fill it. */
export function poolFillers(nodes: NodeClients, statuses: readonly NodeAnswer<NodeStatus>[]): string[] {
  const here = nodes.members().nodes.flatMap(({ id, dir }) => (dir === '' ? [] : [id]));
  return statuses.flatMap(({ id, value: status }) =>
    here.includes(id) &&
    status?.metrics['poolLimitBytes'] &&
    lacking(FILL_POOL_FEATURE, [{ id, status }]).length === 0
      ? [id]
      : [],
  );
}

/** The nodes answer at once, and work afterwards. One is enough, since each also takes the others' shares. */
export async function fillPools(
  nodes: NodeClients,
  { volumeId, runs, fillers }: { volumeId: string; runs: BlockRun[]; fillers: readonly string[] },
  warn: (line: string) => void,
): Promise<void> {
  if (runs.length === 0 || fillers.length === 0) return;
  const answers = await nodes.askAllSettled(
    async (client) => {
      const index = fillers.indexOf(client.nodeId);
      await client.fillPool({ volumeId, index, count: fillers.length, runs }, ASK_TIMEOUT_MS);
      return true;
    },
    ({ id }) => fillers.includes(id),
  );
  if (answers.length > 0 && answers.every(({ value }) => value === null))
    warn(`warning: the branch's first reads may be slow: ${errorMessage(answers[0]!.cause)}`);
}
