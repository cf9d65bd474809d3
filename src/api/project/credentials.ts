/** The URL and password that a key gets for a branch. */
import { gatewayOf, type Access, type AccessOptions } from '../../cluster/branches/access.js';
import type { BranchEntry } from '../../cluster/branches/list/entries.js';
import { DEFAULT_DATABASE, throughGateway, urlsOf } from '../../cluster/branches/url.js';
import type { ClusterManager } from '../../cluster/manager/manager.js';
import type { RoleOptions } from '../../cluster/manager/roles.js';
import { DbError } from '../../base/errors.js';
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
  wanted: AccessOptions & { readonly isPooled?: boolean | undefined },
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
  return routed(
    project,
    branch,
    password === undefined ? access : withPassword(access, password),
    wanted.isPooled,
  );
}

export function withPassword({ connection }: Access, password: string | null): Access {
  const changed = { ...connection, password };
  return { ...urlsOf(changed), connection: changed };
}

/** The URLs lead to the gateway of --gateway, or else to one that runs here. `isPooled`: if the request says so. */
export function routed(
  { cluster, options }: Project,
  { label }: BranchEntry,
  access: Access,
  isPooled?: boolean,
): Access {
  const gateway = options.gateway ?? gatewayOf(cluster.root);
  if (!gateway) return access;
  return throughGateway(access, { ...gateway, isPooled: isPooled ?? gateway.isPooled }, label);
}
