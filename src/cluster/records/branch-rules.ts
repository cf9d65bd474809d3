/** What the registry of branches demands of a directory's computes and copies: where they may connect, and masking. */
import { DbError } from '../../base/errors.js';
import { MAIN } from '../../storage/branch-row.js';
import { shellWord } from '../../base/shell-word.js';
import { isMasked } from './branch-entries.js';
import { entriesIn, withTables } from './branch-tables.js';
import { Cluster } from './cluster.js';
import { homeOfBranch } from '../directory/layout.js';

/** `root`: the directory of a branch, or of main. */
export function branchRules(root: string): {
  name: string;
  isMasked: boolean;
  hasOwnPassword: boolean;
  allowed: readonly string[];
} {
  const { isBranch, volumeId } = Cluster.use(root, ({ manifest }) => manifest.volume);
  const entries = isBranch ? withTables(homeOfBranch({ root }), entriesIn) : [];
  const entry = entries.find((one) => one.volumeId === volumeId);
  const { name = entry ? volumeId : MAIN, password, allowedDestinations: allowed = [] } = entry?.branch ?? {};
  return { name, isMasked: isMasked(entries, volumeId), hasOwnPassword: password !== undefined, allowed };
}

/** For `what`, which would copy the pages of `root`. Throws BRANCH_MASKED. */
export function assertNotMasked(root: string, what: string): void {
  const { name, isMasked } = branchRules(root);
  if (!isMasked) return;
  throw new DbError(
    'BRANCH_MASKED',
    `${what} of branch "${name}" would contain the rows from before the init SQL that masked it`,
    { hint: `Copy only its present rows, with: aurora pg_dump --branch ${shellWord(name)} DBNAME` },
  );
}
