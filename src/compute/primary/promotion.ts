/**
 * The second half of a promotion. The first only changes the volume's mode. The next primary to start finds that
 * the volume has no timeline of its own since then, and begins one. So a crash at any point is repaired by a start.
 */
import { encodeSlots, FORMER_SOURCE_SLOT, physicalSlot, SLOTS_FILE } from '../../engine/control/slots.js';
import { fileMessageRecord } from '../../engine/copies/inherited.js';
import { loginRecords } from '../../engine/copies/superuser.js';
import { historyFile, nextTimeline, timelineOf } from '../../engine/copies/timeline.js';
import { formatLsn } from '../../engine/lsn.js';
import { modeSince } from '../../engine/quorum/index.js';
import { catalogsAt } from '../nodes/catalogs.js';
import { anyApplied } from '../nodes/waits.js';
import { readSource, writeSource } from '../replication/source.js';
import type { RunContext } from '../run/context.js';
import { readContents } from '../run/data-dir.js';
import { keptParameters } from '../settings/kept-parameters.js';
import { readLocalFiles, recordsOfOwnUse, removeLocalFiles } from '../settings/local-files.js';
import { standbysFile } from '../slots/standbys.js';
import type { BegunEpoch } from './epoch.js';
import { writeOn } from './write-on.js';

/** Returns whether it has written anything. Throws NODE_*, and as VolumeWriter.committed(). */
export async function completePromotion(context: RunContext, epoch: BegunEpoch): Promise<boolean> {
  const { config, links, reader, secret, log } = context;
  const { followDir, volumeId, electTimeoutMs } = config;
  const { core, state, point, writer } = epoch;
  if (!core.history.some(({ begins }) => begins === 'following')) return false;
  const fork = modeSince(core.history);
  await anyApplied(links, point.lsn, electTimeoutMs);
  const { frame } = await readContents(context, point.lsn);
  const followed = timelineOf(state, frame.files);
  const isDue = (followed.ancestors.at(-1)?.end ?? 0) < fork;
  if (isDue) {
    const timeline = nextTimeline(followed, followed, fork, 'promoted');
    const source = await readSource(followDir);
    const slots = source?.isCluster || source?.keepsSlot ? [physicalSlot(FORMER_SOURCE_SLOT, fork)] : [];
    const copy = { catalogs: catalogsAt(reader, frame), files: frame.files, state };
    const files = [
      historyFile(timeline),
      { name: SLOTS_FILE, content: encodeSlots(volumeId, slots, state.segmentSize) },
      // The source may become an ordinary standby.
      ...(source?.keepsSlot && !source.isCluster
        ? [standbysFile(volumeId, { wantsImages: true, standbysFrom: 0 })]
        : []),
    ];
    const own = { files: frame.files, local: await readLocalFiles(followDir) };
    const { local } = await keptParameters(state, own, secret);
    const records = [
      // Only a forced promotion gets here with a superuser that cannot log in.
      ...(await loginRecords(copy.catalogs, config.superuser)),
      ...(await recordsOfOwnUse(copy, local, secret)),
      ...files.map((file) => fileMessageRecord(secret, file)),
    ];
    await writer.committed(writeOn(epoch, records, timeline.id).point.lsn, electTimeoutMs);
    log.warn({ timeline: timeline.id, lsn: formatLsn(fork) }, 'following has ended; a new timeline begins');
    if (followDir !== null) await writeSource(followDir, null);
  }
  // Those of another host are out of date now, and must not come back with a demotion.
  if (followDir !== null) await removeLocalFiles(followDir);
  return isDue;
}
