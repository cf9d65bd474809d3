/** An upgrade is made of branches, but unlike other branches it keeps the contents of unlogged relations. */
import { writeOn } from '../../compute/primary/write-on.js';
import { storedUnlogged, unloggedFile } from '../../engine/copies/unlogged-file.js';
import { fileMessageRecord } from '../../engine/copies/inherited.js';
import { DbError } from '../../engine/errors.js';
import { loadFileSecret } from '../../net/security/secret.js';
import { readCopy } from '../branches/copy-notice.js';
import { whileWritten } from '../computes/own-writer.js';
import { withNodes } from '../status/node-clients.js';

/**
 * Lets the unused branch in `root` begin with the unlogged relations that its parent's stop has stored.
 * Throws CLUSTER_BUSY, and as whileWritten().
 */
export function inheritUnlogged(root: string, parentId: string, timeoutMs: number): Promise<void> {
  return withNodes(root, 'upgrade', (nodes) =>
    whileWritten(root, timeoutMs, async (epoch) => {
      if (!epoch) throw new DbError('CLUSTER_BUSY', `a server was started in "${root}" during the upgrade`);
      const { files, state } = await readCopy(nodes, epoch.point.lsn);
      const stored = storedUnlogged(files, parentId, state);
      if (!stored) return;
      const file = unloggedFile({ ...stored, volumeId: nodes.members().volume.volumeId });
      const { point } = writeOn(epoch, [fileMessageRecord(loadFileSecret(nodes.layout.secret), file)]);
      await epoch.writer.committed(point.lsn, timeoutMs);
    }),
  );
}
