/** The check of a cluster's backups: the storage nodes' report, compared with the objects in the store. */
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
 * Checks with the nodes' credentials, and asks for a new base backup after a loss that they have not noticed.
 * Throws BACKUP_*, INSPECT_NO_NODE.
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
