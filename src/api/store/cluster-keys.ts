/** The commands on API keys, which act on all hosts of the cluster. Each throws CLUSTER_MISSING. */
import { existsSync } from 'node:fs';
import { homeOf } from '../../cluster/branches/registry/branch-directory.js';
import { describeHost } from '../../cluster/hosts/record/host-list.js';
import { isDbError, reworded, type DbError } from '../../base/errors.js';
import type { MembersDocument } from '../../engine/register/index.js';
import { apiDatabaseFile, openApiDatabase } from './database.js';
import { ApiKeys, type ApiKey, type NewApiKey } from './keys.js';
import { syncKeys } from './shared-keys.js';

type Warn = (line: string) => void;

/** Throws as ApiKeys.create(). */
export function createKey(
  root: string,
  name: string,
  options: Parameters<ApiKeys['create']>[1],
  warn: Warn,
): Promise<NewApiKey> {
  return withKeys(root, async (keys, sync) => {
    const isCut = (await sync()) !== null;
    const created = keys.create(name, options);
    if (isCut || (await sync()) !== null)
      warn(
        'warning: the other hosts do not know the key yet; when the storage nodes answer, run: aurora api key list',
      );
    return created;
  });
}

export function listKeys(root: string, warn: Warn): Promise<ApiKey[]> {
  return withKeys(root, async (keys, sync) => {
    if (await sync()) warn('warning: too few storage nodes answer, so this is what this host has last heard');
    return keys.list();
  });
}

/** Throws API_KEY_UNKNOWN, and DOCUMENT_* if other hosts may still accept the key. */
export function revokeKey(root: string, name: string): Promise<void> {
  return withKeys(root, async (keys, sync) => {
    const before = await sync();
    keys.revoke(name);
    const problem = before ?? (await sync());
    if (problem)
      throw reworded(problem, `API key "${name}" is revoked on this host only: ${problem.message}`, {
        hint: 'Run the command again when most storage nodes answer.',
      });
  });
}

/** As syncKeys(), on a host that has used the API. Throws DOCUMENT_*. */
export async function shareKeys(home: string, seen: MembersDocument | null): Promise<void> {
  if (!existsSync(apiDatabaseFile(home))) return;
  const db = openApiDatabase(home);
  await syncKeys(home, db, seen).finally(() => db.close());
}

/** `sync` returns why other hosts are left out; null if they are not, or there are none. */
async function withKeys<T>(
  root: string,
  work: (keys: ApiKeys, sync: () => Promise<DbError | null>) => Promise<T>,
): Promise<T> {
  const home = homeOf(root);
  const db = openApiDatabase(home);
  const sync = (): Promise<DbError | null> =>
    syncKeys(home, db).then(
      () => null,
      (err: unknown) => {
        if (!isDbError(err) || !err.code.startsWith('DOCUMENT_')) throw err;
        return err.code === 'DOCUMENT_TOO_FEW' && isAlone(home) ? null : err;
      },
    );
  return work(new ApiKeys(db), sync).finally(() => db.close());
}

function isAlone(home: string): boolean {
  const { hasOthers, hosts } = describeHost(home);
  return !hasOthers && hosts.filter(({ state }) => state === 'member').length <= 1;
}
