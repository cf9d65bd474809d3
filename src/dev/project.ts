/**
 * A repository's record and cluster. Both are in the user's data directory, where neither `git clean` nor a move of the
 * repository touches them. Two files in the Git directory lead there: one has the ID, and one the path, for a
 * shell that has another data directory.
 */
import { randomBytes } from 'node:crypto';
import { existsSync, readdirSync, statSync } from 'node:fs';
import path from 'node:path';
import { clusterLayout } from '../cluster/directory/layout.js';
import { makeDirectories } from '../cluster/files/new-directory.js';
import { userData } from '../postgres/machine.js';
import { jsonOrNull, readIfThere, unlessAbsentNow } from '../base/absent-files.js';
import { DbError, isDbError, reworded } from '../base/errors.js';
import { replaceFileNow } from '../base/replace-file.js';
import { gitBranches, usualDefault } from './git.js';
import { whileAlone, whileLocked, whileShared } from './locks.js';

const ID_FILE = 'aurora-dev-id';
const PATH_FILE = 'aurora-dev-path';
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
  /** Has its record and its own cluster. It is not stored. */
  readonly directory: string;
  /** The Git branch that used main last, or is to use it first. */
  readonly defaultBranch: string;
  /** Git has records of its databases (records.ts). Absent before its first start, and in a project of release 0.13. */
  readonly hasRecords?: true | undefined;
  /** The superuser's, in the project's own cluster. */
  readonly password: string;
  /** The locale that aurora-dev.json named when that cluster was created. */
  readonly locale?: string | undefined;
  readonly source?: Source;
}

type Place = Pick<Project, 'directory' | 'commonDir'>;

/** Throws CLUSTER_DIR. */
function projectsDirectory(): string {
  const data = userData();
  if (data !== null) return path.join(data, 'dev');
  throw new DbError('CLUSTER_DIR', 'this account has no home directory in which to keep databases', {
    hint: 'Name a directory for them in XDG_DATA_HOME.',
  });
}

export const directoryOf = (id: string): string => path.join(projectsDirectory(), id);
const recordIn = (directory: string): string => path.join(directory, 'project.json');

export function clusterOf({ directory, source }: Project): string {
  return source?.cluster ?? path.join(directory, 'cluster');
}

export const hasCluster = (project: Project): boolean =>
  existsSync(clusterLayout(clusterOf(project)).manifest);

/** How the names of the project's branches begin. */
export const prefixOf = ({ id, source }: Project): string => (source ? `git-${id}/` : 'git/');

function lineIn(commonDir: string, file: string): string {
  return unlessAbsentNow(() => readIfThere(path.join(commonDir, file)), null, 'ENOTDIR')?.trim() ?? '';
}

/** Throws CLUSTER_FORMAT. */
export function readProject(directory: string): Project | null {
  const id = path.basename(directory);
  const text = ID.test(id) ? unlessAbsentNow(() => readIfThere(recordIn(directory)), null, 'EACCES') : null;
  if (text === null) return null;
  const stored = jsonOrNull<Project>(text);
  if (stored?.id === id && stored.format === FORMAT) return { ...stored, directory };
  throw new DbError(
    'CLUSTER_FORMAT',
    `file "${recordIn(directory)}" is damaged, or is from a later release`,
    {
      hint: 'Use the release that wrote it. To begin again, stop the cluster beside it, and remove their directory.',
    },
  );
}

export function saveProject(project: Project): Project {
  const { directory, ...stored } = project;
  makeDirectories(directory, 0o700);
  replaceFileNow(recordIn(directory), `${JSON.stringify(stored, null, 2)}\n`);
  return project;
}

export function allProjects(): Project[] {
  const ids = unlessAbsentNow(() => readdirSync(projectsDirectory()), []);
  return ids.flatMap((id) => readProject(directoryOf(id)) ?? []);
}

/** False after the repository was deleted or replaced by another clone, and after a move until it is used again. */
export const hasRepository = ({ id, commonDir }: Project): boolean => lineIn(commonDir, ID_FILE) === id;

/** A bind mount gives one repository two paths. */
function isOfOther(project: Project, commonDir: string): boolean {
  if (project.commonDir === commonDir || !hasRepository(project)) return false;
  const [one, other] = [project.commonDir, commonDir].map((dir) => statSync(dir, { bigint: true }));
  return one!.dev !== other!.dev || one!.ino !== other!.ino;
}

/** The project that the repository's files name. A copy of a repository has the original's files. */
function namedProject(commonDir: string): Project | null {
  const [id, elsewhere] = [lineIn(commonDir, ID_FILE), lineIn(commonDir, PATH_FILE)];
  if (!ID.test(id)) return null;
  return readProject(directoryOf(id)) ?? (path.basename(elsewhere) === id ? readProject(elsewhere) : null);
}

/** Null if the repository has none yet. */
export function findProject(commonDir: string): Project | null {
  const project = namedProject(commonDir);
  return project && !isOfOther(project, commonDir) ? project : null;
}

/** Finds or creates a repository's project, and runs `work` with its lock (locks.ts). `work` may be begun twice. */
export async function withProject<T>(
  commonDir: string,
  say: Say,
  work: (place: Place) => Promise<T>,
  isAlone = false,
): Promise<T> {
  const directory = await whileLocked(directoryOf('ids'), async () => claimDirectory(commonDir, say));
  const run = (): Promise<T> => work({ directory, commonDir });
  return (isAlone ? whileAlone : whileShared)(directory, run).catch(withStopHint(directory));
}

/** `directory`: the project's. The usual hint for daemons of another release is meant for a cluster's owner. */
export const withStopHint =
  (directory: string) =>
  (err: unknown): never => {
    if (!isDbError(err, 'WIRE_VERSION') || readProject(directory)?.source) throw err;
    throw reworded(err, err.message, {
      hint: 'Another release has started these databases. Stop them, and try again: aurora dev stop',
    });
  };

/** Runs `work` while no other command changes the project's record, or its records in Git. */
export function withRecords<T>(
  { directory, commonDir }: Place,
  work: (project: Project) => Promise<T>,
): Promise<T> {
  return whileLocked(`${directory}-records`, () => {
    const project = readProject(directory) ?? saveProject(newProject(directory, commonDir));
    return work(project.commonDir === commonDir ? project : saveProject({ ...project, commonDir }));
  });
}

function claimDirectory(commonDir: string, say: Say): string {
  const project = namedProject(commonDir);
  const isCopy = project !== null && isOfOther(project, commonDir);
  if (isCopy)
    say(`note: this repository is a copy of "${repositoryOf(project)}", and gets databases of its own`);
  const [named, former] = [lineIn(commonDir, ID_FILE), lineIn(commonDir, PATH_FILE)];
  const id = ID.test(named) && !isCopy ? named : randomBytes(4).toString('hex');
  const directory = project && !isCopy ? project.directory : directoryOf(id);
  if (!project && former !== '' && former !== directory)
    say(`note: this repository has used databases in "${former}", which cannot be read here`);
  if (id !== named) replaceFileNow(path.join(commonDir, ID_FILE), `${id}\n`, { mode: 0o644 });
  if (directory !== former)
    replaceFileNow(path.join(commonDir, PATH_FILE), `${directory}\n`, { mode: 0o644 });
  return directory;
}

function newProject(directory: string, commonDir: string): Project {
  const branches = gitBranches(commonDir);
  const defaultBranch = usualDefault(commonDir, branches) ?? branches[0] ?? 'main';
  const [id, password] = [path.basename(directory), randomBytes(18).toString('hex')];
  return { format: FORMAT, id, commonDir, directory, defaultBranch, password };
}

/** The directory by which a person knows the repository. */
export function repositoryOf({ commonDir }: Project): string {
  return path.basename(commonDir) === '.git' ? path.dirname(commonDir) : commonDir;
}
