/**
 * A repository's record and cluster. Both are in the user's data directory, where neither `git clean` nor a move of the
 * repository touches them. A file in the Git directory holds the ID that leads there.
 */
import { randomBytes } from 'node:crypto';
import { existsSync, readdirSync } from 'node:fs';
import path from 'node:path';
import { clusterLayout } from '../cluster/directory/layout.js';
import { developmentLock, isHeld, whileDeveloping } from '../cluster/directory/lock.js';
import { makeDirectories } from '../cluster/directory/new-directory.js';
import { realPath } from '../cluster/directory/place.js';
import { userData } from '../compute/postgres/machine.js';
import { jsonOrNull, readIfThere, unlessAbsentNow } from '../engine/absent-files.js';
import { DbError } from '../engine/errors.js';
import { replaceFileNow } from '../engine/replace-file.js';
import { gitBranches, usualDefault } from './git.js';
import type { Naming } from './names.js';

const ID_FILE = 'aurora-dev-id';
const ID = /^[0-9a-f]{8}$/;
const FORMAT = 1;

export type Say = (line: string) => void;

/** An existing cluster that a project uses in place of one of its own. */
export interface Source {
  readonly cluster: string;
  /** The branch of which each Git branch gets a copy. */
  readonly parent: string;
  readonly database?: string | undefined;
}

export interface Project {
  readonly format: number;
  readonly id: string;
  /** Where the repository's common Git directory was last seen. */
  readonly commonDir: string;
  readonly defaultBranch: string;
  /** The superuser's, in the project's own cluster. */
  readonly password: string;
  readonly source?: Source;
}

/** Throws CLUSTER_DIR. */
function projectsDirectory(): string {
  const data = userData();
  if (data !== null) return path.join(data, 'dev');
  throw new DbError('CLUSTER_DIR', 'this account has no home directory in which to keep databases', {
    hint: 'Name a directory for them in XDG_DATA_HOME.',
  });
}

export const directoryOf = (id: string): string => path.join(projectsDirectory(), id);
const recordOf = (id: string): string => path.join(directoryOf(id), 'project.json');

export function clusterOf({ id, source }: Project): string {
  return source?.cluster ?? path.join(directoryOf(id), 'cluster');
}

export const hasCluster = (project: Project): boolean =>
  existsSync(clusterLayout(clusterOf(project)).manifest);

export function namingOf({ id, source, defaultBranch }: Project): Naming {
  return source ? { prefix: `git-${id}/`, mainFor: null } : { prefix: 'git/', mainFor: defaultBranch };
}

function idIn(commonDir: string): string | null {
  const id = unlessAbsentNow(() => readIfThere(path.join(commonDir, ID_FILE)), null, 'ENOTDIR')?.trim() ?? '';
  return ID.test(id) ? id : null;
}

/** Throws CLUSTER_FORMAT. */
export function readProject(id: string | null): Project | null {
  const text = id !== null && ID.test(id) ? readIfThere(recordOf(id)) : null;
  if (text === null) return null;
  const project = jsonOrNull<Project>(text);
  if (project?.format === FORMAT && project.id === id) return project;
  throw new DbError('CLUSTER_FORMAT', `file "${recordOf(id!)}" is damaged, or is from a later release`, {
    hint: 'Use the release that wrote it. To begin again, stop the cluster beside it, and remove their directory.',
  });
}

export function saveProject(project: Project): Project {
  makeDirectories(directoryOf(project.id), 0o700);
  replaceFileNow(recordOf(project.id), `${JSON.stringify(project, null, 2)}\n`);
  return project;
}

export function allProjects(): Project[] {
  return unlessAbsentNow(() => readdirSync(projectsDirectory()), []).flatMap((id) => readProject(id) ?? []);
}

/** False after the repository was deleted or replaced by another clone, and after a move until it is used again. */
export const hasRepository = ({ id, commonDir }: Project): boolean => idIn(commonDir) === id;

const isOfOther = (project: Project, commonDir: string): boolean =>
  realPath(project.commonDir) !== commonDir && hasRepository(project);

/** Null if the repository has none yet. A copy of a repository does not get the original's. */
export function findProject(commonDir: string): Project | null {
  const project = readProject(idIn(commonDir));
  return project && !isOfOther(project, commonDir) ? project : null;
}

export function isBeingChanged({ id }: Project): boolean {
  return isHeld(developmentLock(clusterLayout(projectsDirectory()), id));
}

/** Runs `work` while no other command holds the lock of this name: a project's ID, or that for new IDs. */
export function whileLocked<T>(name: string, work: () => Promise<T>): Promise<T> {
  makeDirectories(projectsDirectory(), 0o700);
  return whileDeveloping(clusterLayout(projectsDirectory()), name, work);
}

/** Finds or creates a repository's project, and runs `work` while no other command changes that. */
export async function withProject<T>(
  commonDir: string,
  say: Say,
  work: (project: Project) => Promise<T>,
): Promise<T> {
  const id = await whileLocked('ids', async () => claimId(commonDir, say));
  return whileLocked(id, () => {
    const project = readProject(id) ?? saveProject(newProject(id, commonDir));
    return work(project.commonDir === commonDir ? project : saveProject({ ...project, commonDir }));
  });
}

function claimId(commonDir: string, say: Say): string {
  let id = idIn(commonDir);
  const project = readProject(id);
  if (project && isOfOther(project, commonDir))
    say(`note: this repository is a copy of "${repositoryOf(project)}", and gets databases of its own`);
  else if (id !== null) return id;
  id = randomBytes(4).toString('hex');
  replaceFileNow(path.join(commonDir, ID_FILE), `${id}\n`, { mode: 0o644 });
  return id;
}

function newProject(id: string, commonDir: string): Project {
  const branches = gitBranches(commonDir);
  const defaultBranch = usualDefault(commonDir, branches) ?? branches[0] ?? 'main';
  return { format: FORMAT, id, commonDir, defaultBranch, password: randomBytes(18).toString('hex') };
}

/** The directory by which a person knows the repository. */
export function repositoryOf({ commonDir }: Project): string {
  return path.basename(commonDir) === '.git' ? path.dirname(commonDir) : commonDir;
}
