/** Finds the database of a checkout. Each `aurora dev` runs this, so it imports little and asks no daemon. */
import { BranchRegistry, MAIN, type Branch } from '../cluster/branches/registry/registry.js';
import { DEFAULT_DATABASE, urlsOf, type Connection, type Urls } from '../cluster/branches/url.js';
import { Cluster } from '../cluster/directory/cluster.js';
import { offerInstallation } from '../cluster/directory/installation.js';
import { computePid, storagePid } from '../cluster/directory/running.js';
import { createdMs, type Checkout } from './git.js';
import { branchNameOf } from './names.js';
import { clusterOf, findProject, hasCluster, isBeingChanged, namingOf, type Project } from './project.js';

/** Not "postgres", because frameworks connect to that in order to drop and create their own. */
export const OWN_DATABASE = 'app';

export interface DevDatabase extends Urls {
  /** The name of its branch in the cluster. */
  readonly branch: string;
  /** Null if HEAD is detached. */
  readonly gitBranch: string | null;
  /** The branch's directory, for every command's -D. */
  readonly directory: string;
  /** The cluster is an existing one, which `aurora dev attach` has named. */
  readonly isAttached: boolean;
  readonly connection: Connection;
}

/** Null unless the database runs or sleeps, and nothing else is left to do or to say about it. */
export async function readyDatabase(checkout: Checkout): Promise<DevDatabase | null> {
  const project = findProject(checkout.commonDir);
  if (project?.commonDir !== checkout.commonDir || !hasCluster(project) || isBeingChanged(project))
    return null;
  const found = lookUp(project, checkout);
  if (!found || isOlderThanGitBranch(found.entry, checkout) || !hasStorage(clusterOf(project))) return null;
  const isUp = Cluster.use(found.directory, ({ layout, manifest }) =>
    manifest.computes.some(({ name }) => computePid(layout, name) !== null),
  );
  if (!isUp) return null;
  offerInstallation(found.directory);
  return describe(project, checkout, found);
}

interface Found {
  readonly entry: Branch;
  readonly directory: string;
}

export function lookUp(project: Project, { head }: Pick<Checkout, 'head'>): Found | null {
  const [home, name] = [clusterOf(project), branchNameOf(namingOf(project), head)];
  return BranchRegistry.use(home, (registry) => {
    if (name === MAIN) return { entry: registry.main, directory: home };
    const entry = registry.find(name);
    return entry?.state === 'ready' ? { entry, directory: registry.directory(entry) } : null;
  });
}

/** Whether the database was made for an earlier Git branch of the same name, and has not been changed since. */
export function isOlderThanGitBranch(
  entry: Branch,
  { commonDir, head }: Pick<Checkout, 'commonDir' | 'head'>,
): boolean {
  if (entry.name === MAIN || !('gitBranch' in head)) return false;
  const changedMs = Math.max(Date.parse(entry.createdAt), Date.parse(entry.updatedAt ?? entry.createdAt));
  return createdMs(commonDir, head.gitBranch) > changedMs;
}

export function hasStorage(home: string): boolean {
  return Cluster.use(home, ({ layout, manifest }) =>
    manifest.storageNodes.some(({ id, dir }) => dir === '' || storagePid(layout, id) !== null),
  );
}

/** The URL names the server's own port even while a gateway runs, so that it never changes. */
export async function describe(
  project: Project,
  { head }: Checkout,
  { entry, directory }: Found,
): Promise<DevDatabase> {
  const { volume, computes } = Cluster.use(directory, ({ manifest: { volume, computes } }) => ({
    volume,
    computes,
  }));
  const ownPassword =
    entry.password &&
    (await import('../cluster/branches/passwords/own-password.js')).openPassword(
      clusterOf(project),
      entry.password,
    );
  const connection: Connection = {
    host: volume.network?.advertise ?? '127.0.0.1',
    port: computes[0]!.port,
    role: entry.password?.role ?? volume.superuser,
    password: ownPassword ?? (project.source ? null : project.password),
    database: entry.database ?? (project.source ? DEFAULT_DATABASE : OWN_DATABASE),
  };
  const gitBranch = 'gitBranch' in head ? head.gitBranch : null;
  return {
    branch: entry.name,
    gitBranch,
    directory,
    isAttached: project.source !== undefined,
    ...urlsOf(connection),
    connection,
  };
}

/** Says which database was chosen, where Git's state leaves room for doubt. */
export function choiceNotes({ isInSubmodule }: Checkout, { branch, gitBranch }: DevDatabase): string[] {
  return [
    ...(isInSubmodule
      ? [`note: this is a submodule, so it uses "${branch}" of the repository around it`]
      : []),
    ...(gitBranch === null
      ? [`note: HEAD is detached, so this work tree uses its own branch, "${branch}"`]
      : []),
  ];
}
