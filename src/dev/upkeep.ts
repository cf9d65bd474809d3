/** Lists, resets and deletes the databases of projects, and points a project at an existing cluster. */
import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { promises as fs } from 'node:fs';
import type { ListedBranch } from '../cluster/branches/list/list.js';
import { homeOf } from '../cluster/branches/registry/branch-directory.js';
import { assertIdentifier } from '../cluster/branches/passwords/own-password.js';
import { MAIN } from '../cluster/branches/registry/registry.js';
import { destroyCluster } from '../cluster/destroy.js';
import { ClusterManager } from '../cluster/manager/manager.js';
import { DbError, isDbError } from '../engine/errors.js';
import { hasStorage } from './database.js';
import type { Checkout } from './git.js';
import { branchNameOf } from './names.js';
import { branchNames, followRenames, headsByBranch, managerOf, startCluster } from './prepare.js';
import {
  allProjects,
  clusterOf,
  directoryOf,
  findProject,
  hasCluster,
  hasRepository,
  namingOf,
  readProject,
  repositoryOf,
  saveProject,
  whileLocked,
  withProject,
  type Project,
  type Say,
  type Source,
} from './project.js';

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

function noProject(what: string): DbError {
  return new DbError('DEV_UNKNOWN', `${what} has no databases`, {
    hint: 'Create one with "aurora dev", or list all projects with "aurora dev list --all".',
  });
}

/** Starts the project's cluster, because only its storage node can measure or change branches. Throws DEV_UNKNOWN. */
function whileRunning<T>(
  { commonDir }: Checkout,
  say: Say,
  work: (project: Project) => Promise<T>,
): Promise<T> {
  const found = findProject(commonDir);
  if (!found || !(found.source || hasCluster(found))) throw noProject('this repository');
  return withProject(commonDir, say, async (project) => {
    await startCluster(project, say);
    return work(await followRenames(project, say));
  });
}

export function listBranches(checkout: Checkout, say: Say): Promise<DevBranch[]> {
  return whileRunning(checkout, say, async (project) => {
    const { branches } = managerOf(project);
    const heads = headsByBranch(project);
    const listed: ListedBranch[] = (await branches.list({ warn: say })).filter(({ name }) =>
      name.startsWith(namingOf(project).prefix),
    );
    if (!project.source) {
      // Those URLs would lack the password.
      const main = {
        ...(await branches.get(MAIN)),
        url: undefined,
        jdbcUrl: undefined,
        connection: undefined,
      };
      listed.unshift(main);
    }
    return listed.map((branch) => {
      const head = heads.get(branch.name);
      const gitBranch = head && 'gitBranch' in head ? head.gitBranch : null;
      return { ...branch, gitBranch, isUnused: !head && branch.name !== MAIN };
    });
  });
}

export function listProjects(): DevProject[] {
  return allProjects().map((project) => ({
    id: project.id,
    repository: repositoryOf(project),
    isGone: !hasRepository(project),
    cluster: clusterOf(project),
    isRunning: hasCluster(project) && hasStorage(clusterOf(project)),
    bytes: project.source ? null : diskBytes(directoryOf(project.id)),
  }));
}

/** du also prints a total when it fails because a file has vanished meanwhile. */
function diskBytes(directory: string): number | null {
  const kilobytes = /^\d+/.exec(spawnSync('du', ['-sk', directory], { encoding: 'utf8' }).stdout ?? '');
  return kilobytes && 1024 * Number(kilobytes[0]);
}

/** A parent whose Git branch is gone has usually been merged, so main takes its place. Throws BRANCH_PROTECTED. */
export function resetBranch(checkout: Checkout, say: Say): Promise<{ name: string; from: string }> {
  return whileRunning(checkout, say, async (project) => {
    const { branches } = managerOf(project);
    const name = branchNameOf(namingOf(project), checkout.head);
    if (name === MAIN)
      throw new DbError(
        'BRANCH_PROTECTED',
        `Git branch "${project.defaultBranch}" uses "${MAIN}", which has no parent`,
        {
          hint: 'To begin again without any data, in all branches, run: aurora dev destroy --force',
        },
      );
    const entries = await branches.entries();
    const entry = entries.find((one) => one.name === name);
    if (!entry) throw noProject('this Git branch');
    const parent = entry.parent?.name ?? MAIN;
    const from = project.source?.parent ?? (headsByBranch(project).has(parent) ? parent : MAIN);
    const hasChildren = entries.some(({ parentId }) => parentId === entry.volumeId);
    const preserveAs = hasChildren
      ? `${namingOf(project).prefix}.before-reset-${randomBytes(4).toString('hex')}`
      : undefined;
    await branches.restore(name, from, { preserveAs, warn: say });
    if (preserveAs)
      say(`note: its previous state is kept as "${preserveAs}", because other branches share its pages`);
    return { name, from };
  });
}

/** `onDeleted` is called for each branch at once, so that a later failure hides no deletion. */
export function pruneBranches(
  checkout: Checkout,
  say: Say,
  onDeleted: (name: string) => void,
): Promise<void> {
  return whileRunning(checkout, say, async (project) => {
    const used = headsByBranch(project);
    for (const name of (await branchNames(project)).filter((one) => !used.has(one)))
      try {
        await managerOf(project).branches.delete(name, { warn: say });
        onDeleted(name);
      } catch (err) {
        if (!isDbError(err) || !['BRANCH_HAS_CHILDREN', 'BRANCH_PROTECTED'].includes(err.code)) throw err;
        say(`note: not deleted: ${err.message}`);
      }
  });
}

/** Throws DEV_UNKNOWN. */
export function projectToDestroy(which: string | Checkout): Project {
  const project = typeof which === 'string' ? readProject(which) : findProject(which.commonDir);
  if (project) return project;
  throw noProject(typeof which === 'string' ? `project "${which}"` : 'this repository');
}

/** In a cluster that the project has only named, this deletes its branches and nothing else. */
export function destroyProject(id: string, say: Say): Promise<void> {
  return whileLocked(id, async () => {
    const project = projectToDestroy(id);
    if (!project.source) await destroyCluster(clusterOf(project));
    else if (!hasCluster(project))
      say(`warning: no branch is deleted, because "${clusterOf(project)}" has no cluster`);
    else {
      await startCluster(project, say);
      for (const name of await branchNames(project)) {
        await managerOf(project).branches.delete(name, { warn: say });
        say(`branch "${name}" deleted`);
      }
    }
    await fs.rm(directoryOf(id), { recursive: true, force: true });
  });
}

/** Throws CLUSTER_MISSING, CLUSTER_DENIED, BRANCH_UNKNOWN, CLUSTER_NOT_EMPTY. */
export async function attachProject({ commonDir }: Checkout, wanted: Source, say: Say): Promise<void> {
  const source = { ...wanted, cluster: homeOf(wanted.cluster) };
  if (source.database !== undefined) assertIdentifier('database', source.database);
  const cluster = new ClusterManager(source.cluster);
  await cluster.admitCommand({ createsFiles: true });
  await cluster.forBranch(source.parent);
  await withProject(commonDir, say, async (project) => {
    const isSame = project.source?.cluster === source.cluster;
    if (!isSame && hasCluster(project) && (!project.source || (await branchNames(project)).length > 0))
      throw new DbError('CLUSTER_NOT_EMPTY', `this repository has databases in "${clusterOf(project)}"`, {
        hint: 'Delete them first, with: aurora dev destroy --force',
      });
    saveProject({ ...project, source });
  });
}
