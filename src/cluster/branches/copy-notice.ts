/**
 * What a command says about a copy that it has made. It is read from the storage nodes, so no compute has to
 * run.
 */
import { catalogsAt } from '../../compute/nodes/catalogs.js';
import type { ReadRouter } from '../../compute/nodes/read-router.js';
import type { ControlState } from '../../engine/control/index.js';
import { inheritedNotice, type Copy } from '../../engine/copies/inherited.js';
import { errorMessage } from '../../engine/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import { withNodes, type NodeClients } from '../status/node-clients.js';

const APPLIED_MS = 60_000;

/** Reads a volume's files and shared catalogs as of `lsn`, from the first node that can serve them. */
export async function readCopy(
  nodes: NodeClients,
  lsn: Lsn,
  timeoutMs = APPLIED_MS,
): Promise<Copy & { state: ControlState }> {
  const reader: Pick<ReadRouter, 'read' | 'getPages'> = {
    read: (_, question) => nodes.askOne(question, () => true),
    // One page at a time, because no node need hold two consecutive ones. These catalogs are small.
    async getPages(what, run) {
      const pages: Buffer[] = [];
      for (let blkno = run.blkno; blkno < run.blkno + run.count; blkno++)
        pages.push(await this.read(what, (node) => node.getPages({ ...run, blkno, count: 1 })));
      return Buffer.concat(pages);
    },
  };
  const [frame, state] = await reader.read('the list of databases', async (node) => {
    await node.waitApplied({ lsn, timeoutMs });
    return Promise.all([node.dataDirFrame({ lsn }), node.controlState({ lsn })]);
  });
  return { catalogs: catalogsAt(reader, frame), files: frame.files, state };
}

/**
 * The lines about the copy that the directory `root` serves, as of `lsn`; none if nothing was disabled in it.
 * Never throws: the copy is made, and safe, whether or not this can be read.
 */
export async function copyNotice(root: string, lsn: Lsn): Promise<string[]> {
  try {
    return await withNodes(root, 'copy', async (nodes) => inheritedNotice(await readCopy(nodes, lsn)));
  } catch (err) {
    return [`warning: any subscriptions are disabled here, but could not be listed: ${errorMessage(err)}`];
  }
}
