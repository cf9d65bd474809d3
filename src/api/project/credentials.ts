/** The URL and password that a key gets for a branch. */
import type { Access, AccessOptions } from '../../cluster/branches/access.js';
import type { BranchEntry } from '../../cluster/branches/entries.js';
import { DEFAULT_DATABASE, urlsOf } from '../../cluster/branches/url.js';
import type { ClusterManager } from '../../cluster/manager/manager.js';
import type { RoleOptions } from '../../cluster/manager/roles.js';
import { DbError } from '../../engine/errors.js';
import { urlHostOf } from './addresses.js';
import type { Project } from './project.js';
import type { Caller } from './rights.js';

export function roleOptions({ key }: Caller): RoleOptions {
  return { ordinaryOnly: key.isRestricted };
}

/**
 * Returns the access for a role and database; its password is null if none is stored. The defaults are those
 * of `aurora branch get`, but a restricted key gets the database's owner. The branch's server is started only if
 * it has to be asked. Throws ROLE_UNKNOWN, ROLE_PRIVILEGED.
 */
export async function accessFor(
  project: Project,
  caller: Caller,
  branch: BranchEntry,
  wanted: AccessOptions,
): Promise<Access> {
  const { cluster } = project;
  const running = (): Promise<ClusterManager> => cluster.forRunningBranch(branch.name);
  const database = wanted.database ?? branch.database ?? DEFAULT_DATABASE;
  const { isRestricted } = caller.key;
  const role =
    wanted.role ?? (isRestricted ? (await (await running()).databases.get(database)).owner : undefined);
  const isOwn = role === undefined || role === branch.passwordRole || branch.passwordRole === null;
  const password =
    isOwn && !isRestricted ? undefined : await (await running()).roles.password(role!, roleOptions(caller));
  const access = await cluster.branches.access(branch.name, { role, database });
  if (access === null)
    throw new DbError('CLUSTER_NO_COMPUTE', `this host knows no server of branch "${branch.name}"`);
  return routed(project, branch, password === undefined ? access : withPassword(access, password));
}

export function withPassword({ connection }: Access, password: string | null): Access {
  const changed = { ...connection, password };
  return { ...urlsOf(changed), connection: changed };
}

/** With a gateway the URLs lead there. `connection` has no field for the label, so it stays the server's own. */
export function routed({ options: { gateway } }: Project, { label }: BranchEntry, access: Access): Access {
  if (!gateway) return access;
  const address = { host: urlHostOf(gateway, label), port: gateway.port };
  return { ...access, ...urlsOf({ ...access.connection, ...address }, label) };
}
