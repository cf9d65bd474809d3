/**
 * Reports what other storage nodes know, by gossip, about a node that a command cannot reach. This shows
 * whether the node is down, or only cut off from this host.
 */
import type { MemberView } from '../../engine/gossip/types.js';
import { formatLsn } from '../../engine/lsn.js';
import { ASK_TIMEOUT_MS, type NodeClients } from '../connections/node-clients.js';

interface NodeReport {
  readonly id: string;
  readonly state: string;
  /** Null if the node did not answer. */
  readonly voter: boolean | null;
  problem: string | null;
}

/** Adds the view of one node that did answer to the problem of each unreachable node. */
export async function addPeerViews(
  reports: readonly NodeReport[],
  nodes: Pick<NodeClients, 'askAllSettled'>,
): Promise<void> {
  const unreachable = reports.filter(({ state }) => state === 'unreachable');
  const viewer = reports.find(({ voter }) => voter !== null);
  if (unreachable.length === 0 || !viewer) return;
  const [answer] = await nodes.askAllSettled(
    (client) => client.gossipView(ASK_TIMEOUT_MS),
    ({ id }) => id === viewer.id,
  );
  for (const report of unreachable) {
    const member = answer?.value?.members.find(({ id }) => id === report.id);
    if (!member || member.newsAgeMs === null) continue;
    report.problem = [report.problem, viewText(viewer.id, member)].filter(Boolean).join('; ');
  }
}

function viewText(viewer: string, { state, condition, scl, appliedLsn, newsAgeMs }: MemberView): string {
  const states = condition === 'ok' ? state : `${state} and ${condition}`;
  const positions = `durable ${formatLsn(scl)}, applied ${formatLsn(appliedLsn)}`;
  return `node ${viewer} has it as ${states} (${positions}, ${Math.round(newsAgeMs! / 1000)} s ago)`;
}
