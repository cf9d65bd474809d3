/**
 * The count of a storage node's restarts. It is kept in the node's directory, so that restarts by systemd
 * count too.
 */
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import type { Logger } from 'pino';
import { readIfThere, removeFile } from '../../base/absent-files.js';
import { errorMessage } from '../../base/errors.js';
import { NO_RESTARTS, restartAfter, restartsText, type Restarts } from '../../base/daemon/restart-policy.js';

let restarts = NO_RESTARTS;

/** Returns the restarts of this process, which all its volumes share. */
export function ownRestarts(): Restarts {
  return restarts;
}

/** Counts a start that follows a crash; any other start resets the count. */
export function countStart(dir: string, isAfterDeath: boolean, logger: Logger): void {
  const file = path.join(dir, 'restarts');
  try {
    if (!isAfterDeath) return removeFile(file);
    restarts = restartAfter(Number(readIfThere(file)) || 0);
    logger.warn(`storage node ${restartsText(restarts)}`);
    writeFileSync(file, `${restarts.count}\n`);
  } catch (err) {
    logger.warn({ err }, `the count of restarts cannot be kept in ${file}: ${errorMessage(err)}`);
  }
}
