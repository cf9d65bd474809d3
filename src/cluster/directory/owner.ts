/** The account that a cluster belongs to. Files that another account creates in it would lock the owner out. */
import { accessSync, constants, statSync } from 'node:fs';
import path from 'node:path';
import { readIfThere, unlessAbsentNow } from '../../base/absent-files.js';
import { DbError, hasErrno } from '../../base/errors.js';
import { shellWord } from '../../base/shell-word.js';
import { clusterLayout, homeLayout, type ClusterLayout } from './layout.js';

/** Null if the directory has no cluster yet. Its own owner may be another account, as that of a mount point. */
function ownerOf({ manifest, run, root }: ClusterLayout): number | null {
  const uidOf = (file: string): number | null => unlessAbsentNow(() => statSync(file).uid, null, 'ENOTDIR');
  try {
    return uidOf(manifest) ?? uidOf(run);
  } catch {
    return unlessAbsentNow(() => uidOf(root), null, 'EACCES', 'ELOOP', 'ENAMETOOLONG'); // it may not be searched
  }
}

/** Returns the owner's user ID, unless it is this process's. */
export function otherOwner(layout: ClusterLayout): number | null {
  const owner = ownerOf(layout);
  return owner === process.geteuid?.() ? null : owner;
}

/** sudo drops the environment, so the hint repeats the variable that names the cluster. */
function asOwner(owner: number): string {
  const [, program = '', ...args] = process.argv;
  if (!['aurora', 'run.js'].includes(path.basename(program)))
    return 'Run this as the account that the directory belongs to.';
  const home = process.env['AURORA_HOME'];
  const account = owner === 0 ? [] : ['-u', accountName(owner)];
  const variable = home ? ['env', `AURORA_HOME=${path.resolve(home)}`] : [];
  return `Run it as the account that the directory belongs to: ${['sudo', ...account, ...variable, 'aurora', ...args].map(shellWord).join(' ')}`;
}

/** Builds CLUSTER_DENIED. A cluster whose files cannot be read must not be reported as missing. */
export function clusterDenied(root: string, cause: unknown): DbError {
  const owner = otherOwner(clusterLayout(root));
  return new DbError('CLUSTER_DENIED', `could not access directory "${root}": Permission denied`, {
    hint:
      owner === null
        ? `Check the permissions of that directory, and of those above it. This restores its own: chmod -R u+rwX ${shellWord(root)}`
        : asOwner(owner),
    cause,
  });
}

/** Throws CLUSTER_DENIED. */
export function assertOwner(layout: ClusterLayout): void {
  const owner = otherOwner(layout);
  if (owner === null) return;
  try {
    accessSync(layout.manifest, constants.R_OK);
  } catch (cause) {
    if (hasErrno(cause, 'EACCES')) throw clusterDenied(layout.root, cause);
  }
  const [name, own] = [accountName(owner), accountName(process.geteuid!())];
  throw new DbError(
    'CLUSTER_DENIED',
    `cluster "${homeLayout(layout).root}" belongs to the account "${name}", and "${own}" may not change it`,
    { hint: asOwner(owner) },
  );
}

/** An account without a name is written as sudo takes it. */
export function accountName(uid: number): string {
  const accounts = (readIfThere('/etc/passwd') ?? '').split('\n').map((line) => line.split(':'));
  return accounts.find((fields) => fields[2] === String(uid))?.[0] ?? `#${uid}`;
}
