/**
 * The copy of a branch's init SQL, which a reset runs again. It is a file in the branch's directory, on the
 * host that ran it. The registry, which all hosts share and whose size is limited, has only its digest.
 */
import { createHash } from 'node:crypto';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { readIfThere } from '../../../base/absent-files.js';
import { DbError } from '../../../base/errors.js';

export const INIT_SQL_BYTES_MAX = 4 * 1024 * 1024;

const fileIn = (root: string): string => path.join(root, 'init.sql');

export function digestOf(script: string): string {
  return createHash('sha256').update(script).digest('hex');
}

/** Throws USAGE_INIT_SQL. */
export async function assertInitSql(script: string): Promise<void> {
  if (Buffer.byteLength(script) > INIT_SQL_BYTES_MAX)
    throw new DbError('USAGE_INIT_SQL', 'init SQL is larger than 4 MiB');
  if (/[\0\p{Cs}]/u.test(script))
    throw new DbError('USAGE_INIT_SQL', 'init SQL must be Unicode text without zero bytes');
  await (await import('./run.js')).checkMetaCommands(script);
}

export function storeInitSql(root: string, script: string): Promise<void> {
  return fs.writeFile(fileIn(root), script, { mode: 0o600, flush: true });
}

/** Null: this host has no copy with that digest. */
export function storedInitSql(root: string, digest: string): string | null {
  const script = readIfThere(fileIn(root));
  return script !== null && digestOf(script) === digest ? script : null;
}
