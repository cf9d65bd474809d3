/** What a command says about a copy that it has made. It is read from the storage nodes, so no compute has to run. */
import { catalogsAt } from '../../compute/nodes/catalogs.js';
import type { ReadRouter } from '../../compute/nodes/read-router.js';
import type { CatalogSource } from '../../engine/copies/catalog.js';
import { listSubscriptions, subscriptionNotice } from '../../engine/copies/subscriptions.js';
import { errorMessage } from '../../engine/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import type { DataDirFrame } from '../../engine/pages/types.js';
import { withNodes, type NodeClients } from '../status/node-clients.js';

const APPLIED_MS = 60_000;

/** Reads a volume's files and shared catalogs as of `lsn`, from the first node that can serve them. */
export async function readCopy(
  nodes: NodeClients,
  lsn: Lsn,
): Promise<{ frame: DataDirFrame; catalogs: CatalogSource }> {
  const reader: Pick<ReadRouter, 'read'> = { read: (_, question) => nodes.askOne(question, () => true) };
  const frame = await reader.read('the list of databases', async (node) => {
    await node.waitApplied({ lsn, timeoutMs: APPLIED_MS });
    return node.dataDirFrame({ lsn });
  });
  return { frame, catalogs: catalogsAt(reader, frame) };
}

/**
 * The lines about the copy that the directory `root` serves, as of `lsn`; none if nothing was disabled in it. Never
 * throws: the copy is made, and safe, whether or not this can be read.
 */
export async function copyNotice(root: string, lsn: Lsn): Promise<string[]> {
  try {
    return await withNodes(root, 'copy', async (nodes) =>
      subscriptionNotice(await listSubscriptions((await readCopy(nodes, lsn)).catalogs)),
    );
  } catch (err) {
    return [`warning: any subscriptions are disabled here, but could not be listed: ${errorMessage(err)}`];
  }
}
