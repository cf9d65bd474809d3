/** Lists, stops and deletes the databases of projects, and points a project at an existing cluster. */
import { spawnSync } from 'node:child_process';
import { promises as fs } from 'node:fs';
import type { ListedBranch } from '../cluster/branches/list/list.js';
import { assertIdentifier } from '../cluster/branches/passwords/own-password.js';
import { homeOf, stopComputes } from '../cluster/branches/registry/branch-directory.js';
import { MAIN } from '../cluster/branches/registry/registry.js';
import { destroyCluster, placesOf } from '../cluster/destroy.js';
import { ClusterManager } from '../cluster/manager/manager.js';
import { unlessAbsent } from '../base/absent-files.js';
import { DbError, fallBackTo, isDbError } from '../base/errors.js';
import { branchesOf, isTemporary, lookUp, type Found } from './database.js';
import type { Checkout } from './git.js';
import { ALL, whileAlone, whileUnusable } from './locks.js';
import { gitBranchOf, isHelper, KEPT_SUFFIX } from './names.js';
import { settled } from './owners.js';
import { isBeingMade, type Ownership } from './ownership.js';
import { deleteOwn, managerOf, startProject, startStorage } from './prepare.js';
import {
  allProjects,
  clusterOf,
  directoryOf,
  findProject,
  hasCluster,
  hasRepository,
  prefixOf,
  readProject,
  repositoryOf,
  saveProject,
  withProject,
  withRecords,
  type Project,
  type Say,
  type Source,
} from './project.js';
import { readClaims, writeClaim } from './records.js';
import { stepsDirectory } from './steps.js';
import { hasStorage, runsHere } from '../cluster/computes/here.js';

export interface DevBranch extends ListedBranch {
  /** Null if it is gone, and for a work tree whose HEAD is detached. */
  readonly gitBranch: string | null;
  /** Nothing in the repository leads to it any more, so `aurora dev prune` deletes it. */
  readonly isUnused: boolean;
}

export interface DevProject {
  readonly id: string;
  /** Where the repository was last used. */
  readonly repository: string;
  /** The repository is no longer there. */
  readonly isGone: boolean;
  /** The cluster's directory. */
  readonly cluster: string;
  readonly isRunning: boolean;
  /** Disk space of the project's own cluster; null if it uses an existing one. */
  readonly bytes: number | null;
}

export interface DevStatus extends Omit<DevProject, 'isGone'> {
  readonly databases: {
    /** The name of its branch in the cluster. */
    readonly branch: string;
    /** Null if it is gone, for a detached HEAD, and for a temporary copy. */
    readonly gitBranch: string | null;
    readonly state: 'running' | 'asleep' | 'stopped';
    readonly port: number | null;
  }[];
}

function noProject(what: string): DbError {
  return new DbError('DEV_UNKNOWN', `${what} has no databases`, {
    hint: 'Create one with "aurora dev", or list all projects with "aurora dev list --all".',
  });
}

/** Throws DEV_UNKNOWN. */
export function existingProject({ commonDir }: Checkout): Project {
  const found = findProject(commonDir);
  if (found && (found.source || hasCluster(found))) return found;
  throw noProject('this repository');
}

/** Starts the project's storage node, because only that can measure or change branches. Throws DEV_UNKNOWN. */
function whileRunning<T>(
  checkout: Checkout,
  say: Say,
  work: (ownership: Ownership) => Promise<T>,
  isAlone = false,
): Promise<T> {
  existingProject(checkout);
  const start = (project: Project): Promise<Ownership> => startProject(project, say);
  return withProject(
    checkout.commonDir,
    say,
    async (place) => work(await withRecords(place, start)),
    isAlone,
  );
}

/** Lists main, if it is the project's, and the branches that are or were a head's, by name. */
function databasesOf(project: Project): Found[] {
  const others = branchesOf(project).filter(({ entry }) => !isHelper(prefixOf(project), entry.name));
  others.sort((a, b) => (a.entry.name < b.entry.name ? -1 : 1));
  return project.source ? others : [lookUp(clusterOf(project), MAIN)!, ...others];
}

export function listBranches(checkout: Checkout, say: Say): Promise<DevBranch[]> {
  return whileRunning(checkout, say, async (ownership) => {
    const { project, claims } = ownership;
    const listed: DevBranch[] = [];
    for (const { key, entry } of databasesOf(project).filter((one) => !isBeingMade(ownership, one))) {
      const head = claims.find((claim) => claim.key === key)?.head;
      const details = await managerOf(project).branches.get(entry.name, { warn: say });
      const parent = lookUp(clusterOf(project), claims.find((claim) => claim.key === key)?.parent)?.entry
        .name;
      listed.push({
        ...details,
        // The registry names the checkpoint or the previous state that a rollback has copied.
        ...(isHelper(prefixOf(project), details.parent ?? '') && {
          parent: project.source?.parent ?? parent ?? null,
        }),
        ...(key === MAIN && { parent: null, parentId: '' }),
        // Those URLs would lack the password.
        ...{ url: undefined, jdbcUrl: undefined, connection: undefined },
        gitBranch: gitBranchOf(head),
        isUnused: head === undefined && key !== MAIN,
      });
    }
    return listed;
  });
}

/** Starts and changes nothing. Throws DEV_UNKNOWN. */
export async function statusOf(checkout: Checkout): Promise<DevStatus> {
  const project = existingProject(checkout);
  const claims = settled(readClaims({ ...project, commonDir: checkout.commonDir }));
  const copies = branchesOf(project).filter((found) => isTemporary(project, found));
  const databases = [...databasesOf(project), ...copies].map(async ({ key, entry }) => {
    const server = await managerOf(project).branches.server(entry.name);
    return {
      branch: entry.name,
      gitBranch: gitBranchOf(claims.find((claim) => claim.key === key)?.head),
      state: server?.asleepSince ? 'asleep' : server?.isUp ? 'running' : 'stopped',
      port: server?.port ?? null,
    } as const;
  });
  const [repository, cluster] = [repositoryOf(project), clusterOf(project)];
  return {
    id: project.id,
    repository,
    cluster,
    isRunning: hasStorage(cluster),
    bytes: diskBytes(project),
    databases: await Promise.all(databases),
  };
}

/** In a cluster that the project has only named, this stops its branches and nothing else. False: nothing ran. */
export function stopProject(checkout: Checkout, say: Say): Promise<boolean> {
  const project = existingProject(checkout);
  const stop = async (): Promise<boolean> => {
    if (!project.source)
      return managerOf(project)
        .stop({ warn: say })
        .then(() => true, fallBackTo(false, 'CLUSTER_NOT_RUNNING'));
    const running = branchesOf(project).filter(
      ({ entry, directory }) => entry.state === 'ready' && runsHere(directory),
    );
    for (const { directory } of running) await stopComputes(directory);
    return running.length > 0;
  };
  return whileAlone(project.directory, () => whileUnusable(project, ALL, stop));
}

export function listProjects(): DevProject[] {
  return allProjects().map((project) => ({
    id: project.id,
    repository: repositoryOf(project),
    isGone: !hasRepository(project),
    cluster: clusterOf(project),
    isRunning: hasCluster(project) && hasStorage(clusterOf(project)),
    bytes: diskBytes(project),
  }));
}

/** Includes history, WAL and the computes' caches. du also prints a total when it fails because a file has vanished meanwhile. */
export function diskBytes(project: Project): number | null {
  if (project.source) return null;
  const places = [project.directory, ...(hasCluster(project) ? placesOf(clusterOf(project)) : [])];
  const outside = places.filter((one) => !one.startsWith(`${project.directory}/`));
  const { stdout } = spawnSync('du', ['-skc', ...outside], { encoding: 'utf8' });
  const kilobytes = /(\d+)\t.*\n$/.exec(stdout ?? '');
  return kilobytes && 1024 * Number(kilobytes[1]);
}

/** `onDeleted` is called for each branch at once, so that a later failure hides no deletion. */
export function pruneBranches(
  checkout: Checkout,
  say: Say,
  onDeleted: (name: string) => void,
): Promise<void> {
  const prune = async ({ project, claims }: Ownership): Promise<void> => {
    const prefix = prefixOf(project);
    const protectedKeys = branchesOf(project).flatMap(({ key, entry }) => (entry.isProtected ? key : []));
    const used = [MAIN, ...claims.flatMap(({ key }) => key ?? [])];
    const kept = [...used, ...protectedKeys];
    for (const found of branchesOf(project)) {
      const { name } = found.entry;
      if (
        used.includes(found.key) ||
        (isTemporary(project, found)
          ? !name.endsWith(KEPT_SUFFIX)
          : kept.some((key) => isHelper(prefix, name, key)))
      )
        continue;
      try {
        await deleteOwn(project, name, say);
        if (!isHelper(prefix, name) || isTemporary(project, found)) onDeleted(name);
      } catch (err) {
        if (isDbError(err, 'BRANCH_PROTECTED')) say(`note: not deleted: ${err.message}`);
        else if (!isDbError(err, 'BRANCH_UNKNOWN')) throw err; // it has expired meanwhile
      }
    }
    for (const key of await unlessAbsent(fs.readdir(stepsDirectory(project)), []))
      if (!kept.includes(key)) await fs.rm(stepsDirectory(project, key), { recursive: true });
  };
  return whileRunning(checkout, say, prune, true);
}

/** Throws DEV_UNKNOWN. */
export function projectToDestroy(which: string | Checkout): Project {
  const project =
    typeof which === 'string'
      ? /^\w+$/.test(which)
        ? readProject(directoryOf(which))
        : null
      : findProject(which.commonDir);
  if (project) return project;
  throw noProject(typeof which === 'string' ? `project "${which}"` : 'this repository');
}

/** In a cluster that the project has only named, this deletes its branches and nothing else. */
export function destroyProject({ id, directory }: Project, say: Say): Promise<void> {
  return whileAlone(directory, async () => {
    const project = readProject(directory);
    if (!project) throw noProject(`project "${id}"`);
    if (!project.source) await whileUnusable(project, ALL, () => destroyCluster(clusterOf(project)));
    else if (!hasCluster(project))
      say(`warning: no branch is deleted, because "${clusterOf(project)}" has no cluster`);
    else {
      await startStorage(project, say);
      for (const { entry } of branchesOf(project)) {
        await managerOf(project).branches.delete(entry.name, { ifExists: true, warn: say });
        if (!isHelper(prefixOf(project), entry.name)) say(`branch "${entry.name}" deleted`);
      }
    }
    await fs.rm(directory, { recursive: true, force: true });
    for (const head of new Set(hasRepository(project) ? readClaims(project).map((claim) => claim.head) : []))
      await writeClaim(project, head, null);
  });
}

/** Throws CLUSTER_MISSING, CLUSTER_DENIED, BRANCH_UNKNOWN, CLUSTER_NOT_EMPTY, USAGE_OPTION. */
export async function attachProject({ commonDir }: Checkout, wanted: Source, say: Say): Promise<void> {
  const source = { ...wanted, cluster: homeOf(wanted.cluster) };
  if (source.database !== undefined) assertIdentifier('database', source.database);
  const cluster = new ClusterManager(source.cluster);
  await cluster.admitCommand({ createsFiles: true });
  await cluster.forBranch(source.parent);
  source.database ??= await onlyDatabase(cluster, source.parent, say);
  const attach = async (project: Project): Promise<void> => {
    const isSame = project.source?.cluster === source.cluster;
    if (!isSame && hasCluster(project) && (!project.source || branchesOf(project).length > 0))
      throw new DbError('CLUSTER_NOT_EMPTY', `this repository has databases in "${clusterOf(project)}"`, {
        hint: 'Delete them first, with: aurora dev destroy --force',
      });
    saveProject({ ...project, source });
  };
  await withProject(commonDir, say, (place) => withRecords(place, attach), true);
}

/** The database that has the parent's data; undefined: the parent's URL names it. Throws USAGE_OPTION. */
async function onlyDatabase(cluster: ClusterManager, parent: string, say: Say): Promise<string | undefined> {
  if ((await cluster.branches.entries()).find(({ name }) => name === parent)?.database !== undefined)
    return undefined;
  const running = await cluster.forRunningBranch(parent, { warn: say });
  if (!runsHere(running.root))
    throw new DbError(
      'USAGE_OPTION',
      `could not list the databases of "${parent}", whose server does not run here`,
      {
        hint: 'Start the cluster, or name the database with -d.',
      },
    );
  const names = (await running.databases.inUse()).databases.map(({ name }) => name);
  if (names.length <= 1) return names[0];
  throw new DbError('USAGE_OPTION', `branch "${parent}" has several databases: ${names.join(', ')}`, {
    hint: 'Name the one for this project with -d.',
  });
}
