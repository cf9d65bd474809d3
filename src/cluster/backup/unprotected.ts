/** The warning that the commits of a new main cannot be restored yet. */
import { shortfall, surveyBackups } from '../../archive/survey.js';
import { isDbError } from '../../base/errors.js';
import { parseLsn } from '../../engine/lsn.js';
import { pollUntil } from '../../base/time/waiting.js';
import { backupReport, type BackupReport } from '../status/backup.js';
import { ASK_TIMEOUT_MS, withNodes } from '../connections/node-clients.js';
import { clusterCatalog } from './configure.js';

/** For the first upload, which begins as soon as a node has the settings. */
const UPLOAD_MS = 15_000;
const POLL_MS = 100;

/**
 * Call it after a change of main. No ancestor's base backup serves after an upgrade, for a point before the oldest one,
 * or for a branch that no longer has the WAL since its branch point.
 */
export async function warnIfUnprotected(home: string, warn: (line: string) => void): Promise<void> {
  const why = await obstacle(home).catch((err: unknown) => {
    if (!isDbError(err)) throw err;
    return err.message;
  });
  if (why !== null) warn(`warning: main's new commits cannot be restored from backups yet: ${why}`);
}

async function obstacle(home: string): Promise<string | null> {
  let report = null as BackupReport | null;
  await withNodes(home, 'backup', (nodes) => {
    const isKnown = async (): Promise<boolean> => {
      const answers = await nodes.ask((node) => node.status(ASK_TIMEOUT_MS));
      report = backupReport(answers.flatMap(({ value }) => value ?? []));
      return report === null || report.archivedLsn !== null || report.problem !== null;
    };
    return pollUntil(isKnown, UPLOAD_MS, POLL_MS);
  });
  if (report === null) return null;
  if (report.archivedLsn === null) return report.problem ?? 'no WAL is archived yet';
  const { store, volume } = await clusterCatalog(home);
  const survey = await surveyBackups(store, volume);
  return survey.ids.length === 0
    ? 'that takes a new base backup; wait for it with: aurora backup start --wait'
    : shortfall(survey, parseLsn(report.archivedLsn));
}
