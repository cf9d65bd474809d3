/**
 * A branch begins with empty unlogged relations. But an init volume is only a step towards its branch, which must get
 * what init SQL has written to them, and an upgrade must keep those of main.
 */
import { writeOn } from '../../../compute/primary/write-on.js';
import { fileMessageRecord } from '../../../engine/copies/inherited.js';
import { storedUnlogged, unloggedFile } from '../../../engine/copies/unlogged-file.js';
import { DbError } from '../../../base/errors.js';
import { parseLsn } from '../../../engine/lsn.js';
import { loadFileSecret } from '../../../net/security/secret.js';
import { whileWritten } from '../../computes/own-writer.js';
import { withNodes } from '../../connections/node-clients.js';
import { readCopy } from '../copy-notice.js';
import type { CreatedBranch } from './create.js';

/** Gives an unused branch the unlogged relations that its parent's stop has stored; false: it has stored none. Throws CLUSTER_BUSY, and as whileWritten(). */
export function inheritUnlogged({ root, branch }: CreatedBranch, timeoutMs: number): Promise<boolean> {
  return withNodes(root, 'copy', async (nodes) => {
    const { files, state } = await readCopy(nodes, parseLsn(branch.lsn));
    const stored = storedUnlogged(files, branch.parentId, state);
    if (!stored) return false;
    const file = unloggedFile({ ...stored, volumeId: branch.volumeId });
    await whileWritten(root, timeoutMs, async (epoch) => {
      if (!epoch) throw new DbError('CLUSTER_BUSY', `a server was started in "${root}" during its set-up`);
      const { point } = writeOn(epoch, [fileMessageRecord(loadFileSecret(nodes.layout.secret), file)]);
      await epoch.writer.committed(point.lsn, timeoutMs);
    });
    return true;
  });
}
