/**
 * Updates this host's record of the members from the storage nodes: a command on another host may have
 * changed them.
 */
import { DbError } from '../../base/errors.js';
import { parseConfiguration, type Configuration } from '../../engine/quorum/index.js';
import { isDiskFull } from '../../base/sqlite.js';
import type { NodeStatus } from '../../net/node-status.js';
import type { Cluster } from '../records/cluster.js';
import type { ClusterLayout } from '../directory/layout.js';
import { adoptDocument } from '../records/members-document.js';
import type { VolumeRecord } from '../records/volume-record.js';
import { ASK_TIMEOUT_MS, type NodeAnswer, type NodeClients } from '../connections/node-clients.js';

/** The members, as a storage node or a host's directory records them. */
export interface KnownMembers {
  readonly configuration: Configuration;
  readonly settled: number;
  readonly retired: readonly string[];
}

/** Updates the record, if these members are newer. */
export function adoptMembers(layout: ClusterLayout, record: VolumeRecord, known: KnownMembers): void {
  const { generation, replacing = {} } = record.membership;
  if (known.configuration.generation <= generation) return;
  const configuration = parseConfiguration(known.configuration);
  adoptDocument(layout, record, { configuration, retired: known.retired, replacing, homes: {} });
  record.setSettled(Math.min(known.settled, configuration.generation));
}

/**
 * Updates the record from the nodes' statuses. Returns true if it has changed, and so may list nodes that
 * were not asked.
 */
export function takeOverMembers(
  layout: ClusterLayout,
  record: VolumeRecord,
  answers: Iterable<NodeAnswer<NodeStatus>>,
): boolean {
  const before = record.membership.generation;
  for (const { value } of answers) {
    const { configuration = null, settled = 0 } = value?.membership ?? {};
    try {
      if (value?.placementVersion) record.markSpread();
      if (configuration) adoptMembers(layout, record, { configuration, settled, retired: [] });
    } catch (cause) {
      if (!isDiskFull(cause)) throw cause;
      throw new DbError(
        'CLUSTER_MANIFEST',
        `the disk is full: ${layout.manifest} cannot take the new members`,
        {
          hint: 'Free some disk space on this host. Until then "aurora status" works on the others.',
          cause,
        },
      );
    }
  }
  return record.membership.generation > before;
}

/**
 * Asks the nodes, and updates the record of their volume as takeOverMembers does. Silent nodes are skipped.
 */
export async function syncMembers({ layout, manifest }: Cluster, nodes: NodeClients): Promise<void> {
  const record = manifest.cluster.volume(nodes.members().volume.volumeId);
  while (
    takeOverMembers(layout, record, await nodes.askAllSettled((client) => client.status(ASK_TIMEOUT_MS)))
  );
}
