/** `aurora restore --branch NAME --to`: sets a branch back as main is, so that the previous state is always kept. */
import { homeOf } from '../cluster/branches/branch-directory.js';
import { restoreBranch } from '../cluster/branches/restore.js';
import { isName, type RestoredInPlace } from '../cluster/restore/in-place.js';
import { parseMoment } from '../engine/moment.js';
import { MAIN } from '../storage/branch-row.js';
import type { InPlaceOptions } from './restore-in-place.js';

/** Throws USAGE_MOMENT, and as restoreBranch. */
export async function restoreBranchInPlace(
  name: string,
  { root, to, timeoutMs, say }: InPlaceOptions & { readonly to: string },
): Promise<RestoredInPlace> {
  const source =
    to === MAIN || isName(homeOf(root), to)
      ? { name: to, moment: null }
      : { name, moment: parseMoment(to, new Date()) };
  const { branch, keptAs, ran } = await restoreBranch({
    root,
    name,
    source,
    preserveAs: null,
    keeps: true,
    timeoutMs,
    progress: say,
  });
  say(`\nRestored. To go back to the previous state:\n\n    aurora restore --to ${keptAs}\n`);
  return { lsn: source.moment && branch.lsn, keptAs: keptAs!, running: ran };
}
