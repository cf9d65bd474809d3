/**
 * What a command says about a copy that it has made. It is read from the storage nodes, so no compute has to
 * run.
 */
import { catalogsAt } from '../../compute/nodes/catalogs.js';
import type { ReadRouter } from '../../compute/nodes/read-router.js';
import type { ControlState } from '../../engine/control/index.js';
import { inheritedNotice, type Copy } from '../../engine/copies/inherited.js';
import { errorMessage, isDbError } from '../../base/errors.js';
import { lsn as lsnOf, type Lsn } from '../../engine/lsn.js';
import { ASK_TIMEOUT_MS, withNodes, type NodeClients } from '../connections/node-clients.js';
import { storedUnlogged } from '../../engine/copies/unlogged-file.js';
import { emptiedNames, emptiedNotice } from '../../engine/copies/unlogged.js';
import { ForkCursor } from '../../engine/pages/rows/packed-forks.js';
import type { RelationFork } from '../../engine/pages/types.js';
import { ForkNumber } from '../../engine/wal/types.js';
import type { StorageClient } from '../../net/storage-client.js';
import { currentStatus } from '../../net/current-status.js';

const APPLIED_MS = 60_000;

/**
 * Reads a volume's files and catalogs as of `lsn`, from the first node that can serve them. `volumeId` names the volume
 * if it will run as itself from there, and so keeps the unlogged relations that a clean stop has stored.
 */
export async function readCopy(
  nodes: NodeClients,
  lsn: Lsn,
  { timeoutMs = APPLIED_MS, volumeId = '' } = {},
): Promise<Required<Copy> & { state: ControlState }> {
  let answering: StorageClient | undefined;
  const reader: Pick<ReadRouter, 'read' | 'getPages'> = {
    // Each askOne() reads the manifest, which takes longer than a page. It also reports a failure that lasts.
    read(_, question) {
      const ofAny = (): ReturnType<typeof question> => nodes.askOne((node) => question((answering = node)));
      return answering ? question(answering).catch(ofAny) : ofAny();
    },
    async getPages(what, run) {
      try {
        return await this.read(what, (node) => node.getPages(run));
      } catch (err) {
        if (run.count === 1 || !isDbError(err, 'PAGE_NOT_HERE')) throw err;
      }
      // In a spread cluster, no node need hold two consecutive pages.
      const pages: Buffer[] = [];
      for (let i = 0; i < run.count; i++)
        pages.push(await this.getPages(what, { ...run, blkno: run.blkno + i, count: 1 }));
      return Buffer.concat(pages);
    },
  };
  const [frame, state] = await reader.read('the list of databases', async (node) => {
    await node.waitApplied({ lsn, timeoutMs });
    return Promise.all([node.dataDirFrame({ lsn }), node.controlState({ lsn })]);
  });
  const catalogs = catalogsAt(reader, frame);
  const emptied = async (): Promise<string[]> => {
    const { relations } = await reader.read('the list of relations', (node) => node.packedManifest({ lsn }));
    const inits: RelationFork[] = [];
    for (const fork = new ForkCursor(relations); fork.next();)
      if (fork.fork === ForkNumber.init) inits.push(fork.copy());
    return emptiedNames(catalogs, inits, storedUnlogged(frame.files, volumeId, state), state);
  };
  return { catalogs, files: frame.files, state, emptied };
}

/** The highest of the nodes' positions. */
export async function newest(nodes: NodeClients, position: 'appliedLsn' | 'commitLsn'): Promise<Lsn> {
  const answers = await nodes.ask((node) => currentStatus(node, ASK_TIMEOUT_MS));
  return lsnOf(Math.max(...answers.map(({ value }) => value?.[position] ?? 0)));
}

/**
 * The lines about the copy that the directory `root` serves, as of `lsn`; none if nothing was disabled in it.
 * Never throws: the copy is made, and safe, whether or not this can be read.
 */
export async function copyNotice(root: string, lsn: Lsn, linesOf = inheritedNotice): Promise<string[]> {
  try {
    return await withNodes(root, 'copy', async (nodes) => linesOf(await readCopy(nodes, lsn)));
  } catch (err) {
    return [`warning: could not list what is disabled or empty in the copy: ${errorMessage(err)}`];
  }
}

/**
 * The line about the unlogged relations that `root` has now, for a copy that lacks their contents and is `where`. Never
 * throws, because the command goes ahead in any case.
 */
export async function unloggedNotice(root: string, where: string): Promise<string[]> {
  try {
    return await withNodes(root, 'copy', async (nodes) => {
      const copy = await readCopy(nodes, await newest(nodes, 'commitLsn'), { timeoutMs: ASK_TIMEOUT_MS });
      return emptiedNotice(await copy.emptied(), where);
    });
  } catch (err) {
    return [`warning: any unlogged tables are empty ${where}, but could not be listed: ${errorMessage(err)}`];
  }
}
