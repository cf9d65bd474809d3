/** Checks a cluster's backups by comparing the storage nodes' report with the objects in the store. */
import { VolumeStore, readVolumeFacts } from '../../archive/format/volume.js';
import { keyOf } from '../../archive/settings.js';
import { BRIEFLY, checkStore, type StoreCheck } from '../../archive/stores/check.js';
import { openStore } from '../../archive/stores/open.js';
import { brokenText, gapsBetween, shortfall, surveyBackups } from '../../archive/survey.js';
import { volumeGone } from '../../archive/volumes.js';
import { formatLsn, parseLsn } from '../../engine/lsn.js';
import type { BackupReport } from '../status/backup.js';
import { clusterStatus } from '../status/status.js';
import { backupsInUse, startBase } from './configure.js';

export interface BackupCheck extends StoreCheck {
  readonly backup: BackupReport | null;
}

/**
 * Lists the store with the nodes' credentials. If objects are missing and the nodes have not noticed, it
 * requests a new base backup. Throws BACKUP_*, INSPECT_NO_NODE.
 */
export async function checkBackups(root: string): Promise<BackupCheck> {
  const { settings, volumeId } = await backupsInUse(root);
  const place = openStore(settings.place, BRIEFLY);
  const checked = await checkStore(place);
  // The nodes are asked first: everything that they report as archived must then be in the listing.
  const { backup: reported } = await clusterStatus(root);
  if (!reported) return { ...checked, backup: null };
  const survey = await surveyBackups(new VolumeStore(place, volumeId, keyOf(settings)), settings.form);
  const archived = reported.archivedLsn === null ? survey.knownEnd : parseLsn(reported.archivedLsn);
  const lost = (await readVolumeFacts(place, volumeId))
    ? shortfall(survey, archived)
    : volumeGone(place, volumeId).message;
  const notes = [...checked.notes, ...survey.broken.map(brokenText), ...gapsBetween(survey.whole)];
  const isUpdate =
    reported.base && (lost !== null || !survey.whole.some(({ base }) => base.id === reported.base?.id));
  if (isUpdate && reported.problem === null && !reported.making) {
    await startBase(root);
    notes.push('the storage nodes are asked for a new base backup');
  }
  const newest = survey.whole.at(-1)?.base;
  const base = newest ? { id: newest.id, lsn: formatLsn(newest.lsn), startedAt: newest.startedAt } : null;
  return { url: checked.url, notes, backup: { ...reported, base, problem: reported.problem ?? lost } };
}
