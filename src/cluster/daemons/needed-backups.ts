/** The backups on which a start depends, while this host's storage nodes are part of an instant restore. */
import { existsSync } from 'node:fs';
import path from 'node:path';
import { errorMessage } from '../../base/errors.js';
import { loadPageSource, PAGE_SOURCE_FILE } from '../../storage/fetch/source-file.js';
import type { Manifest } from '../records/manifest.js';

const CHECK_MS = 5000;

/** The directory of a node that does not have all its pages yet. */
export function restoringNode({ storageNodes }: Manifest): string | undefined {
  return storageNodes.find(({ dir }) => dir !== '' && existsSync(path.join(dir, PAGE_SOURCE_FILE)))?.dir;
}

/** Lines for a start that has failed; none if it does not depend on backups. */
export async function whyRestoreWaits(manifest: Manifest): Promise<string[]> {
  const dir = restoringNode(manifest);
  if (dir === undefined) return [];
  const { readPacks } = await import('../../archive/base/page-index.js');
  const { openSource } = await import('../../storage/fetch/source-store.js');
  const depends = 'note: the cluster still depends on the backups of an instant restore';
  try {
    const source = loadPageSource(dir);
    if (source === null) return [];
    await readPacks(openSource(source, AbortSignal.timeout(CHECK_MS)), source.base);
    return [`${depends}; "aurora logs" shows what the storage nodes could not fetch`];
  } catch (err) {
    return [
      `${depends}, which cannot be read: ${errorMessage(err)}`,
      'note: for a new location or new credentials: aurora restore URL --resume',
    ];
  }
}
