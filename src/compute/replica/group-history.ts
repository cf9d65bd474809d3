/**
 * Whether a spread cluster can serve all pages as of an LSN. A node that has copied a group lacks its earlier
 * history, which the horizon of its store does not show.
 */
import { isDbError } from '../../base/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import { allGroups, maskOf } from '../../engine/placement/group-mask.js';
import type { StorageLinks } from '../nodes/links.js';

const ASK_MS = 5000;

/** Returns a group whose connected holders have all copied it after `at`; null if there is none. */
export async function groupCopiedAfter(
  links: Pick<StorageLinks, 'connected' | 'holders'>,
  volumeId: string,
  at: Lsn,
): Promise<number | null> {
  const { striping } = links.holders;
  if (!striping) return null;
  const groups = maskOf(allGroups(striping));
  const whole = new Set<number>();
  const copied = new Set<number>();
  await new Promise<void>((resolve, reject) => {
    const asked = links.connected().map(async (node) => {
      try {
        const { held } = await node.holdings(volumeId, groups, ASK_MS);
        for (const { group, since } of held) (since <= at ? whole : copied).add(group);
      } catch (err) {
        if (!isDbError(err)) throw err; // otherwise the node counts as away
      }
      if (whole.size === striping.groups) resolve();
    });
    Promise.all(asked).then(() => resolve(), reject);
  });
  return [...copied].find((group) => !whole.has(group)) ?? null;
}
