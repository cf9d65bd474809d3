/**
 * The timeline in the names of a volume's archived segments. An archive keeps the one that it began with,
 * because its listings go by name. The volume's own timeline is later after a restore to an existing branch,
 * or with a node away.
 */
import type { SegmentForm } from '../../archive/format/names.js';
import { lacking, TIMELINES_FEATURE } from '../../net/features.js';
import { Cluster } from '../directory/cluster.js';
import { FORMAT_TIMELINE } from '../directory/format.js';
import { ASK_TIMEOUT_MS, type NodeClients } from '../status/node-clients.js';

/** The form for a new archive of the volume that `nodes` serve, which takes over the backups of another. */
export async function newArchiveForm(nodes: NodeClients, inherited: SegmentForm): Promise<SegmentForm> {
  const answers = await nodes.ask((node) => node.status(ASK_TIMEOUT_MS));
  const statuses = answers.map(({ id, value: status }) => ({ id, status }));
  // An older node would copy the other volume's timeline into volume.json. One that is away may be such a node.
  if (lacking(TIMELINES_FEATURE, statuses).length > 0) {
    markTimelineFormat(nodes.layout.root);
    return inherited;
  }
  const [applied] = statuses.map(({ status }) => status!.appliedLsn).sort((a, b) => b - a);
  const { checkpoint } = await nodes.askOne(
    (node) => node.controlState({ lsn: applied! }),
    () => true,
  );
  return { ...inherited, timeline: checkpoint.thisTimeLineId };
}

/** Marks a cluster in which a volume is about to leave the timeline of its archive's names. */
export function markTimelineFormat(root: string): void {
  Cluster.use(root, ({ manifest }) => manifest.markFormat(FORMAT_TIMELINE));
}
