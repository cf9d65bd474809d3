/** The statistics that a replica's clean shutdown leaves in its data directory, for the next run. */
import { DbState, type ControlState } from '../../engine/control/index.js';
import { errorMessage } from '../../base/errors.js';
import { readKeptFiles } from '../files/kept-files.js';
import type { NamedFile } from '../files/named-files.js';
import { readControlFile } from '../postgres/standby-limits.js';
import type { RunContext } from '../run/context.js';

/**
 * Reads the last run's files, before a start on a full disk removes them. The result gives those that are
 * valid for a start in this state: none after a crash, a restore, or a run as the primary, whose statistics
 * have gone to its successor. Never rejects.
 */
export async function lastStatistics({
  dirs,
  log,
}: Pick<RunContext, 'dirs' | 'log'>): Promise<(state: ControlState) => readonly NamedFile[]> {
  try {
    const control = readControlFile(dirs.current);
    if (control?.dbState !== DbState.shutdownedInRecovery) return () => [];
    const files = await readKeptFiles(dirs.current, (file) =>
      log.warn({ file }, 'a file of statistics is too large to be kept'),
    );
    return ({ systemIdentifier, checkpoint }) =>
      String(control.systemIdentifier) === systemIdentifier &&
      control.checkpoint.thisTimeLineId === checkpoint.thisTimeLineId
        ? files
        : [];
  } catch (err) {
    log.warn({ err: errorMessage(err) }, 'could not read the statistics of the last run');
    return () => [];
  }
}
