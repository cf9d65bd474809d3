/** Finds the files of a cluster that are lost, or that its owner cannot use, and says how to repair that. */
import { accessSync, constants, existsSync, lstatSync, readdirSync } from 'node:fs';
import path from 'node:path';
import { unlessAbsentNow } from '../../base/absent-files.js';
import { DbError, hasErrno, isDbError, reworded } from '../../base/errors.js';
import { loadSecret } from '../../net/security/secret.js';
import { shellWord } from '../../base/shell-word.js';
import { homeLayout, type ClusterLayout } from '../directory/layout.js';
import { accountName } from '../directory/owner.js';
import { spareHint } from '../records/spare-copies.js';

/** Throws USAGE_SECRET. */
export function secretOf(layout: ClusterLayout): Buffer {
  const { secret } = homeLayout(layout);
  try {
    return loadSecret(secret);
  } catch (err) {
    const hint = spareHint(secret);
    throw isDbError(err) && !err.hint && hint ? reworded(err, err.message, { hint }) : err;
  }
}

/** Directories that a start only removes, or whose contents it leaves alone. */
const SKIPPED = /^(term-.*|spare|lost\+found|tls|branches)$/;

/**
 * Returns an error for the first file at or below `directory` that a start must write, and this account cannot; null if there
 * is none. It lists whole directories, so it is for explaining a failure, or for a check before a stop.
 */
export function unwritableIn(layout: ClusterLayout, directory: string, depth: number): DbError | null {
  const stats = unlessAbsentNow(() => lstatSync(directory), null, 'EACCES');
  if (!stats || !(stats.isFile() || stats.isDirectory()) || directory === layout.secret) return null;
  try {
    accessSync(directory, constants.R_OK | constants.W_OK | (stats.isDirectory() ? constants.X_OK : 0));
  } catch (cause) {
    if (hasErrno(cause, 'EACCES')) return denied(layout, directory, stats.uid, cause);
  }
  if (depth === 0 || !stats.isDirectory()) return null;
  for (const name of unlessAbsentNow(() => readdirSync(directory), [])) {
    const error = SKIPPED.test(name) ? null : unwritableIn(layout, path.join(directory, name), depth - 1);
    if (error) return error;
  }
  return null;
}

function denied(layout: ClusterLayout, file: string, uid: number, cause: unknown): DbError {
  const [home, own] = [homeLayout(layout).root, process.geteuid!()];
  const whole = shellWord(file.startsWith(home) && existsSync(home) ? home : file);
  return new DbError('CLUSTER_DENIED', `could not write to "${file}": Permission denied`, {
    cause,
    hint:
      uid === own
        ? `Allow it again: chmod -R u+rwX ${whole}`
        : `It belongs to "${accountName(uid)}". Take the cluster's files back: sudo chown -R ${own} ${whole}`,
  });
}
