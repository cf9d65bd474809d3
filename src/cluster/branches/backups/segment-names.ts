/**
 * Chooses the timeline in the names of a volume's archived segments. An archive keeps the timeline that it
 * began with, because its listings are sorted by name. The volume's own timeline can be a later one, after a
 * restore to an existing branch.
 */
import type { SegmentForm } from '../../../archive/format/names.js';
import { ASK_TIMEOUT_MS, type NodeClients } from '../../connections/node-clients.js';

/**
 * Returns the segment naming for a new archive of the volume that `nodes` serve, when that volume takes over
 * the backup settings of another.
 */
export async function newArchiveForm(nodes: NodeClients, inherited: SegmentForm): Promise<SegmentForm> {
  const answers = await nodes.ask((node) => node.status(ASK_TIMEOUT_MS));
  const [applied] = answers.flatMap(({ value }) => value?.appliedLsn ?? []).sort((a, b) => b - a);
  const { checkpoint } = await nodes.askOne((node) => node.controlState({ lsn: applied! }));
  return { ...inherited, timeline: checkpoint.thisTimeLineId };
}
