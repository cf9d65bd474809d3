/** The step of a start that decides whether it is warm, and takes over the last run's cache if so. */
import { existsSync } from 'node:fs';
import { errorMessage } from '../../base/errors.js';
import { PoolCheck } from '../../engine/pages/pool/check.js';
import { untilStopped } from '../../base/time/waiting.js';
import type { RunDirs } from '../dirs.js';
import { Adoption } from '../warm/adoption.js';
import {
  compareWithVolume,
  findCache,
  keptFileOf,
  type FoundCache,
  type StartingVolume,
} from '../warm/kept-cache.js';
import { adoptsIndexes, type ColdReason } from '../warm/rule.js';
import { programsOf } from '../warm/surroundings.js';
import { CacheWarmer } from '../warm/cache-warmer.js';
import type { RunContext } from './context.js';
import { pageinOf } from './start-paging.js';
import { directoriesOfStart, freeSpace, type OnFailure } from './start-steps.js';

/** If storage takes longer to supply the WAL that decides, the start is cold. */
const COMPARE_MS = 3000;

/** The directories of a start, and what it knows of the last run's cache before it asks storage. */
export interface LocalStart {
  readonly dirs: RunDirs;
  readonly programs: string;
  readonly found: FoundCache | ColdReason;
}

/** Throws COMPUTE_DISK. */
export async function beginLocally(context: RunContext, onFailure: OnFailure): Promise<LocalStart> {
  const programs = programsOf(context.install);
  const found = await lastCache(context, programs);
  const dirs = await directoriesOfStart(context, onFailure, typeof found === 'string' ? null : found.dataDir);
  return { dirs, programs, found };
}

async function lastCache(context: RunContext, programs: string): Promise<FoundCache | ColdReason> {
  if (!context.config.keepCache) return 'off';
  if (context.hasLostFiles) return 'unreadable';
  return findCache(context.dirs.current, programs).catch((err: unknown) => {
    context.log.warn({ err: errorMessage(err) }, 'could not read what the last run has left');
    return 'unreadable';
  });
}

/** Any doubt, and any error in the comparison, makes the start cold. Throws COMPUTE_DISK, COMPUTE_STOPPED. */
export async function warmerOfStart(
  context: RunContext,
  { dirs, programs, found }: LocalStart,
  start: StartingVolume,
  onFailure: OnFailure,
  stop: AbortSignal | undefined,
): Promise<CacheWarmer> {
  const { config, install, log } = context;
  const outcome = typeof found === 'string' ? found : await tryToAdopt(context, dirs, found, start, stop);
  if (typeof outcome !== 'string') log.info('warm start: the cache of the last run is adopted');
  else {
    log.info({ why: outcome }, 'cold start');
    if (typeof found !== 'string') await freeSpace(context, dirs, null);
  }
  const pagein = pageinOf(context, dirs);
  const followsFault = typeof outcome !== 'string' && typeof found !== 'string' && found.hasFault;
  const warmer = new CacheWarmer(
    { config, dirs, install, pagein, programs, start, followsFault, log },
    outcome,
  );
  onFailure(() => warmer.close());
  return warmer;
}

async function tryToAdopt(
  { install, log, reader }: RunContext,
  dirs: RunDirs,
  found: FoundCache,
  start: StartingVolume,
  stop: AbortSignal | undefined,
): Promise<Adoption | ColdReason> {
  if (!existsSync(keptFileOf(found.dataDir))) return 'no-space'; // freeSpace() has removed it
  try {
    const compared = untilStopped(
      compareWithVolume(found.kept, start, found.changes),
      AbortSignal.timeout(COMPARE_MS),
    );
    const changes = await untilStopped(compared, stop);
    if (typeof changes === 'string') return changes;
    const withIndexes = adoptsIndexes(found.kept, start);
    const adoption = Adoption.claim(found, { dirs, owner: install.runAs, changes, withIndexes, log });
    const check = PoolCheck.fromEnvironment();
    if (check) {
      const { checkAdoption } = await import('../warm/check.js');
      await untilStopped(checkAdoption(adoption, reader, start, check), stop);
    }
    return adoption;
  } catch (err) {
    if (stop?.aborted) throw err;
    log.warn({ err: errorMessage(err) }, 'could not compare the cache with the volume, or take it over');
    return 'unreadable';
  }
}
