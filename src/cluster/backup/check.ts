/** Checks a cluster's backups by comparing the storage nodes' report with the objects in the store. */
import type { Catalog } from '../../archive/catalog.js';
import { aboutEarlier, earlierMains } from '../../archive/earlier-mains.js';
import { isLoss, VolumeStore, readVolumeFacts } from '../../archive/format/volume.js';
import { withAncestors } from '../../archive/inherited.js';
import { isForeign, ofAnotherCopy } from '../../archive/ownership.js';
import { keyOf } from '../../archive/settings.js';
import { BRIEFLY, type StoreCheck } from '../../archive/stores/check.js';
import { openStore } from '../../archive/stores/open.js';
import { brokenText, gapsBetween, shortfall, surveyBackups } from '../../archive/survey.js';
import { volumeGone } from '../../archive/volumes.js';
import { formatLsn, parseLsn } from '../../engine/lsn.js';
import type { BackupReport } from '../status/backup.js';
import { withNodes } from '../connections/node-clients.js';
import { clusterStatus } from '../status/status.js';
import { backupsInUse, startBase } from './configure.js';
import { checkDestination } from './destination-check.js';

export interface BackupCheck extends StoreCheck {
  readonly backup: BackupReport | null;
}

/**
 * Lists the store with the nodes' credentials. If objects are missing and the nodes have not noticed, it
 * requests a new base backup. Throws BACKUP_*, INSPECT_NO_NODE.
 */
export async function checkBackups(root: string): Promise<BackupCheck> {
  const { settings, volumeId, owner } = await backupsInUse(root);
  const place = openStore(settings.place, BRIEFLY);
  const checked = await withNodes(root, 'backup', (nodes) => checkDestination(nodes, settings.place, true));
  // The nodes are asked first: everything that they report as archived must then be in the listing.
  const { backup: reported } = await clusterStatus(root);
  if (!reported) return { ...checked, backup: null };
  const volume = await readVolumeFacts(place, volumeId);
  // Nodes notice a take-over only when they have WAL to archive.
  if (volume && isForeign(volume, owner))
    return { ...checked, backup: { ...reported, problem: reported.problem ?? ofAnotherCopy(place).message } };
  const key = keyOf(settings);
  const store = volume ? await withAncestors(place, volume, key) : new VolumeStore(place, volumeId, key);
  const survey = await surveyBackups(store, volume ?? settings.form);
  const archived = reported.archivedLsn === null ? survey.knownEnd : parseLsn(reported.archivedLsn);
  const lost = volume ? shortfall(survey, archived) : volumeGone(place, volumeId).message;
  const notes = [...checked.notes, ...survey.broken.map(brokenText), ...gapsBetween(survey.whole)];
  const isUpdate =
    reported.base && (lost !== null || !survey.whole.some(({ base }) => base.id === reported.base?.id));
  if (isUpdate && reported.problem === null && !reported.making) {
    await startBase(root);
    notes.push('the storage nodes are asked for a new base backup');
  }
  const newest = survey.whole.at(-1)?.base;
  const base = newest ? { id: newest.id, lsn: formatLsn(newest.lsn), startedAt: newest.startedAt } : null;
  const earlier = volume ? await checkEarlier({ volume, store }) : { notes: [], losses: [] };
  const problem = reported.problem ?? lost ?? earlier.losses.shift() ?? null;
  notes.push(...earlier.notes, ...earlier.losses);
  return { url: checked.url, notes, backup: { ...reported, base, problem } };
}

/** As for main itself, it is a loss if a volume's last commit cannot be restored. No new base backup repairs that. */
async function checkEarlier(main: Catalog): Promise<{ notes: string[]; losses: string[] }> {
  const notes: string[] = [];
  const losses: string[] = [];
  for (const one of await earlierMains(main, null)) {
    if ('error' in one) {
      const { message } = one.error;
      if (isLoss(one.error)) losses.push(aboutEarlier(one, message));
      else notes.push(aboutEarlier(one, `nothing was checked: ${message}`));
      continue;
    }
    const { whole, broken, knownEnd } = one.survey;
    notes.push(...[...broken.map(brokenText), ...gapsBetween(whole)].map((text) => aboutEarlier(one, text)));
    const lost = shortfall(one.survey, knownEnd);
    if (lost !== null) losses.push(aboutEarlier(one, lost));
  }
  return { notes, losses };
}
