/** Imports a data directory into a single storage node. */
import type { PageStoreOptions } from '../../src/engine/pages/types.js';
import {
  createNodes,
  type ImportProgress,
  type ImportResult,
  type SourceCluster,
} from '../../src/storage/import/import.js';

export function createNode(
  { dir, nodeId, ...volume }: { dir: string; nodeId: string; volumeId: string; pages?: PageStoreOptions },
  cluster: SourceCluster,
  onProgress?: (progress: ImportProgress) => void,
): Promise<ImportResult> {
  return createNodes({ ...volume, nodes: [{ dir, nodeId }] }, cluster, onProgress);
}
