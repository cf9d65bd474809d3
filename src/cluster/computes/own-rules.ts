/** A promoted replica keeps the access rules that were edited on it, and a new copy would get the volume's instead. */
import path from 'node:path';
import { DbError } from '../../base/errors.js';
import { shellWord } from '../../base/shell-word.js';
import { ownRulesIn } from '../../compute/settings/own-files.js';
import { Cluster } from '../records/cluster.js';

/** Throws COMPUTE_SETTINGS_CONFLICT if the primary of the directory `root` is on this host, and has such rules. */
export async function assertRulesAreShared(root: string): Promise<void> {
  const primary = Cluster.use(root, ({ manifest }) =>
    manifest.computes.find(({ role }) => role === 'primary'),
  );
  if (!primary) return;
  const place = path.join(primary.dir, 'pgdata');
  const names = await ownRulesIn(place);
  if (names.length === 0) return;
  throw new DbError(
    'COMPUTE_SETTINGS_CONFLICT',
    `the primary "${primary.name}" has its own ${names.join(', ')} from its time as a replica, which a copy would lack`,
    {
      reaction: 'usage',
      hint: `To give all servers such a file, change it and reload: echo '#' >> ${shellWord(path.join(place, names[0]!))}; aurora reload -D ${shellWord(root)}`,
    },
  );
}
