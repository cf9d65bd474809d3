/** Creates and starts whatever a checkout's database lacks. */
import { existsSync } from 'node:fs';
import path from 'node:path';
import { deleteBranch } from '../cluster/branches/delete/delete.js';
import { MAIN } from '../cluster/branches/registry/registry.js';
import { findProgram } from '../cluster/client-program.js';
import { withUtf8 } from '../cluster/create/utf8.js';
import { storeBindir } from '../cluster/daemons/start-needs.js';
import { onlyWarnings } from '../cluster/operation/operation.js';
import { forgetStarts, markForDevelopment, suspendWhenIdle } from '../cluster/daemons/for-development.js';
import { isUnfinishedCluster, removeUnfinishedCluster } from '../cluster/files/new-directory.js';
import type { NewBranch, NewBranchOptions } from '../cluster/manager/branches.js';
import { ClusterManager } from '../cluster/manager/manager.js';
import { freePort } from '../cluster/ports.js';
import { isInterrupted } from '../cluster/replace/journal.js';
import { shellWord } from '../base/shell-word.js';
import { isEmptiedNotice } from '../engine/copies/unlogged.js';
import { DbError, ignoring, isDbError, reworded } from '../base/errors.js';
import { applyOnce } from './apply.js';
import { CHOICES_FILE, type Choices } from './choices.js';
import {
  abandonedCopies,
  branchesOf,
  inheritedCopy,
  lacksChoices,
  lookUp,
  OWN_DATABASE,
  type Found,
  type Ready,
} from './database.js';
import { programsWith } from './extensions.js';
import { gitBranches, usualDefault, type Checkout } from './git.js';
import { ALL, inTurn, whileUnusable } from './locks.js';
import { branchNameOf, digestOf, isHelper, type Head } from './names.js';
import { databaseOf, freeName, isBeingMade, parentFor, settle, type Ownership } from './ownership.js';
import { makeLinks } from './programs.js';
import {
  allProjects,
  clusterOf,
  hasCluster,
  hasRepository,
  prefixOf,
  saveProject,
  withProject,
  withRecords,
  type Project,
  type Say,
} from './project.js';
import { noteDetachedUse, readClaims, writeClaim } from './records.js';
import { tryToCarry } from './unlogged.js';
import { hasStorage, runsHere } from '../cluster/computes/here.js';

/** Sleep closes idle sessions, which should not happen during a short break. */
const SUSPEND_AFTER_MS = 15 * 60_000;

export const managerOf = (project: Project): ClusterManager =>
  new ClusterManager(clusterOf(project), { handleSignals: true });

/** Names another database that a command copies. `key`: that of its own. */
export type SourceOf = (ownership: Ownership, key: string) => Found;

/** Runs `work` with the checkout's database, while no other command changes or copies that, or its source. */
export function withDatabase<T>(
  checkout: Checkout,
  choices: Choices,
  say: Say,
  work: (ready: Ready, ownership: Ownership) => T | Promise<T>,
  sourceOf?: SourceOf,
): Promise<T> {
  return withProject(checkout.commonDir, say, async (place) => {
    let ownership = await withRecords(place, async (stored) =>
      startProject(stored.source ? stored : await createIfMissing(stored, choices, say), say),
    );
    const { project } = ownership;
    const find = (): Found | null => inheritedCopy(project) ?? databaseOf(ownership, checkout.head);
    if (!find()) ownership = await createDatabase(ownership, checkout.head, choices, say);
    noteDetachedUse(project, checkout);
    const { key } = find()!;
    return inTurn(project, [key, sourceOf?.(ownership, key).key ?? key], async () => {
      await finishReplacements(project, say);
      const ready = await withPrograms(project, find()!, choices, say);
      if (lacksChoices(project, ready, choices))
        await whileUnusable(project, key, () => applyOnce(project, ready, choices, say));
      return work({ ...ready, ...find()! }, ownership);
    });
  });
}

async function createIfMissing(
  stored: Project,
  { postgresVersion, locale }: Choices,
  say: Say,
): Promise<Project> {
  let project = stored;
  const root = clusterOf(project);
  // Every daemon has a log, so nobody can have stored anything in a cluster without one.
  if (existsSync(path.join(root, 'log'))) return project;
  if (isUnfinishedCluster(root)) removeUnfinishedCluster(root);
  if (!hasCluster(project)) {
    say(`creating a cluster in "${root}"; Git branch "${project.defaultBranch}" uses its branch "${MAIN}"`);
    project = saveProject({ ...project, locale, hasRecords: undefined });
    await managerOf(project)
      .create({
        port: await freePort(),
        storageNodes: 1,
        postgresMajor: postgresVersion,
        superuser: 'postgres',
        password: project.password,
        database: OWN_DATABASE,
        authLocal: 'trust',
        authHost: 'scram-sha-256',
        initdbArgs: await withUtf8(locale === undefined ? [] : [`--locale=${locale}`], process.env, say),
        warn: say,
      })
      .catch((err: unknown) => {
        if (locale === undefined || !isDbError(err, 'CLUSTER_INITDB')) throw err;
        throw reworded(err, err.message, {
          hint: `Install the locale that ${CHOICES_FILE} names, or name "C.UTF-8" there.`,
        });
      });
    if (!allProjects().every(hasRepository))
      say('note: some clusters belong to repositories that are gone. List them with: aurora dev list --all');
  }
  suspendWhenIdle(root, SUSPEND_AFTER_MS);
  return project;
}

/** Starts the storage node, and catches up with what Git and killed commands have done. Throws as startStorage(). */
export async function startProject(project: Project, say: Say): Promise<Ownership> {
  await startStorage(project, say);
  for (const { entry } of abandonedCopies(project))
    await deleteOwn(project, entry.name, say).catch(ignoring('BRANCH_UNKNOWN')); // it has expired just now
  return settle(project, say);
}

/** A cluster that the project has only named may have been stopped for a reason. Throws CLUSTER_NOT_RUNNING. */
export async function startStorage(project: Project, say: Say): Promise<void> {
  const cluster = managerOf(project);
  const { root } = cluster;
  if (!project.source && !project.hasRecords) markForDevelopment(root);
  if (!hasStorage(root)) {
    if (project.source)
      throw new DbError('CLUSTER_NOT_RUNNING', `cluster "${root}" is not running`, {
        hint: `Start it with: aurora start -D ${shellWord(root)}`,
      });
    // Otherwise the next undo on main would wait for every database that ran or slept before.
    forgetStarts(root);
    await cluster.storage.start(undefined, { progress: onlyWarnings(say), warn: say });
  }
  await finishReplacements(project, say);
}

/** The command that had a turn before may have been killed. */
async function finishReplacements(project: Project, say: Say): Promise<void> {
  const root = clusterOf(project);
  if (isInterrupted(root))
    await (await import('../cluster/upgrade/interrupted.js')).finishInterrupted({ root, warn: say }, true);
}

export async function startDatabase(
  project: Project,
  { key, entry, directory }: Found,
  say: Say,
): Promise<void> {
  if (runsHere(directory)) return;
  const cluster = managerOf(project);
  // An undo in another work tree may just have stopped its branch.
  const start = (): Promise<unknown> =>
    key === MAIN
      ? cluster.start({ progress: onlyWarnings(say), warn: say, skipsBranches: true })
      : cluster.forRunningBranch(entry.name, { warn: say });
  await whileUnusable(project, key, start).catch((err: unknown) => {
    if (!isDbError(err, 'CLUSTER_RUNNING')) withPortHint(directory)(err);
  });
}

/** The usual hint names no directory, and "aurora dev -- aurora ..." would need the same port. */
function withPortHint(directory: string): (err: unknown) => never {
  return (err) => {
    if (!isDbError(err, 'CLUSTER_PORT_IN_USE')) throw err;
    throw reworded(err, err.message, {
      hint: `Stop the program that has the port, or choose another, which changes the URL: aurora start -D ${shellWord(directory)} -p PORT`,
    });
  };
}

/** Starts the database, on a PostgreSQL that has the chosen extensions. */
async function withPrograms(project: Project, found: Found, choices: Choices, say: Say): Promise<Ready> {
  const root = found.directory;
  const start = async (): Promise<string> => {
    await startDatabase(project, found, say);
    const bindir = path.dirname(await findProgram('postgres', root));
    return withRecords(project, async () => makeLinks(project, bindir));
  };
  let links = await start();
  const bindir = await programsWith(choices.extensions ?? [], { project, root, links }, say);
  if (bindir !== null) {
    say("note: other Git branches' databases stop now, and run on that PostgreSQL from their next use on");
    await whileUnusable(project, ALL, () => managerOf(project).stop({ warn: say }));
    await storeBindir(root, bindir);
    await startStorage(project, say);
    links = await start();
  }
  return { ...lookUp(clusterOf(project), found.key)!, project, links };
}

async function createDatabase(
  ownership: Ownership,
  head: Head,
  choices: Choices,
  say: Say,
): Promise<Ownership> {
  const { project, claims } = ownership;
  const { source, commonDir } = project;
  const parent = parentFor(ownership, head);
  const record = (key: string | undefined): Promise<Ownership> =>
    withRecords(project, async (stored) => {
      if (key) await writeClaim(stored, head, { key, parent: parent.key });
      return settle(stored, say);
    });
  if (!source && parent.key === MAIN && !claims.some(({ key }) => key === MAIN)) {
    // Its data would be a copy of main anyway. Git keeps no record of a branch that has no commit yet.
    const branches = gitBranches(commonDir);
    const heir =
      usualDefault(commonDir, branches) ?? (branches.length === 1 ? branches[0] : project.defaultBranch);
    if (head === heir) return record(MAIN);
  }
  const [name, from] = [branchNameOf(prefixOf(project), head), source?.parent ?? parent.entry.name];
  return inTurn(project, [digestOf(name), ...(source ? [] : [parent.key])], async () => {
    // Another command of this head may have been first.
    if (readClaims(project).some((claim) => claim.head === head && claim.key)) return record(undefined);
    await finishReplacements(project, say);
    const original = source ? null : lookUp(clusterOf(project), parent.key)!;
    // After a crash, only its primary can tell where the WAL of a volume ends.
    if (original) await startDatabase(project, original, say);
    // If Git's directory is read-only, this fails before there is a database without an owner.
    await writeClaim(project, head, { key: null, parent: parent.key });
    await freeName(project, name);
    const made = await createCopy(project, name, { parent: from, allowedDestinations: choices.allow }, say);
    await tryToCarry(original?.directory ?? null, made, say);
    const notice = made.notice.filter((line) => !isEmptiedNotice(line));
    for (const line of [`branch "${name}" created from "${from}"`, ...notice]) say(line);
    const now = await record(made.branch.identity ?? made.branch.volumeId);
    const isUsed = (found: Found): boolean =>
      isHelper(prefixOf(project), found.entry.name) ||
      now.claims.some(({ key }) => key === found.key) ||
      isBeingMade(now, found);
    if (!branchesOf(project).every(isUsed))
      say('note: some branches have lost their Git branches. Delete them with: aurora dev prune');
    return now;
  });
}

/** Creates and starts a branch for commands. */
export async function createCopy(
  project: Project,
  name: string,
  options: NewBranchOptions & { readonly parent: string },
  say: Say,
): Promise<NewBranch> {
  const { source } = project;
  const parent = options.parent.replace(/@[0-9A-F]+\/[0-9A-F]+$/, '');
  const { branches } = managerOf(project);
  const entry = source && (await branches.entries()).find((one) => one.name === parent);
  // The superuser may have a masked parent's password without anybody having asked for that.
  const role = entry?.isMasked ? (await branches.access(parent))?.connection.role : entry?.passwordRole;
  const creation = branches.create(name, {
    ...options,
    suspendAfterMs: SUSPEND_AFTER_MS,
    warn: say,
    // The passwords of another cluster are not known, and must not end up in a work tree.
    ...(source
      ? {
          password: true,
          role: entry?.passwordRole && role ? role : undefined,
          database: source.database ?? entry?.database,
        }
      : { database: OWN_DATABASE }),
  });
  return creation.catch((err: unknown) => {
    if (!entry?.isMasked || !isDbError(err, 'USAGE_PASSWORD')) throw err;
    throw new DbError('USAGE_PASSWORD', err.message, {
      hint: `Create branch "${parent}" again with --password and --role, whose role the Git branches then get. Or let an ordinary role own the database.`,
    });
  });
}

/** Deletes a branch of the project, even if others share its pages. Throws as deleteBranch(). */
export async function deleteOwn(project: Project, name: string, say: Say): Promise<void> {
  await deleteBranch({ root: clusterOf(project), name, evenIfShared: true, progress: say });
}
