/** Creates and starts whatever a checkout's database lacks. */
import { existsSync } from 'node:fs';
import path from 'node:path';
import { MAIN } from '../cluster/branches/registry/registry.js';
import { withUtf8 } from '../cluster/create/utf8.js';
import { Cluster } from '../cluster/directory/cluster.js';
import { isUnfinishedCluster, removeUnfinishedCluster } from '../cluster/directory/new-directory.js';
import { ClusterManager } from '../cluster/manager/manager.js';
import { freePort } from '../cluster/ports.js';
import { shellWord } from '../cluster/shell-word.js';
import { DbError, isDbError, reworded } from '../engine/errors.js';
import {
  describe,
  hasStorage,
  isOlderThanGitBranch,
  lookUp,
  OWN_DATABASE,
  type DevDatabase,
} from './database.js';
import {
  committedBranches,
  gitBranches,
  gitIn,
  reflogLines,
  usualDefault,
  workTreeHeads,
  type Checkout,
} from './git.js';
import { History } from './history.js';
import { branchNameOf, type Head } from './names.js';
import {
  allProjects,
  clusterOf,
  hasCluster,
  hasRepository,
  namingOf,
  saveProject,
  withProject,
  type Project,
  type Say,
} from './project.js';

/** Sleep closes idle sessions, which should not happen during a short break. */
const SUSPEND_AFTER_MS = 15 * 60_000;

export const managerOf = (project: Project): ClusterManager =>
  new ClusterManager(clusterOf(project), { handleSignals: true });

export function prepareDatabase(checkout: Checkout, say: Say): Promise<DevDatabase> {
  return withProject(checkout.commonDir, say, async (stored) => {
    if (!stored.source) await createIfMissing(stored, say);
    await startCluster(stored, say);
    const project = await followRenames(stored, say);
    const cluster = managerOf(project);
    const found = lookUp(project, checkout);
    if (!found) await createBranch(project, checkout.head, say);
    else {
      const { name, expiresAt } = found.entry;
      await cluster.forRunningBranch(name, { warn: say }).catch(withPortHint(found.directory));
      if (isOlderThanGitBranch(found.entry, checkout)) {
        say(
          `note: "${name}" has the data of an earlier Git branch of this name. For a new copy, run: aurora dev reset`,
        );
        // This marks the branch as changed, so the note appears once.
        await cluster.branches.setExpiration(name, expiresAt === null ? null : new Date(expiresAt));
      }
    }
    return describe(project, checkout, lookUp(project, checkout)!);
  });
}

async function createIfMissing(project: Project, say: Say): Promise<void> {
  const root = clusterOf(project);
  // Every daemon has a log, so nobody can have stored anything in a cluster without one.
  if (existsSync(path.join(root, 'log'))) return;
  if (isUnfinishedCluster(root)) removeUnfinishedCluster(root);
  if (!hasCluster(project)) {
    say(`creating a cluster in "${root}"; Git branch "${project.defaultBranch}" uses its branch "${MAIN}"`);
    await managerOf(project).create({
      port: await freePort(),
      storageNodes: 1,
      superuser: 'postgres',
      password: project.password,
      database: OWN_DATABASE,
      authLocal: 'trust',
      authHost: 'scram-sha-256',
      initdbArgs: await withUtf8([], process.env, say),
      warn: say,
    });
    if (!allProjects().every(hasRepository))
      say('note: some clusters belong to repositories that are gone. List them with: aurora dev list --all');
  }
  Cluster.use(root, ({ manifest }) => manifest.setSuspendAfter(manifest.computes[0]!.name, SUSPEND_AFTER_MS));
}

/** A cluster that the project has only named may have been stopped for a reason. Throws CLUSTER_NOT_RUNNING. */
export async function startCluster(project: Project, say: Say): Promise<void> {
  const cluster = managerOf(project);
  if (project.source) {
    if (!hasStorage(cluster.root))
      throw new DbError('CLUSTER_NOT_RUNNING', `cluster "${cluster.root}" is not running`, {
        hint: `Start it with: aurora start -D ${shellWord(cluster.root)}`,
      });
    await cluster.finishReplacements({ warn: say });
    return;
  }
  const progress: Say = (line) => void (line.startsWith('warning:') && say(line));
  await cluster.start({ progress, warn: say }).catch((err: unknown) => {
    if (!isDbError(err, 'CLUSTER_RUNNING')) withPortHint(cluster.root)(err);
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

/** Gives each renamed Git branch the database of its former name, and returns the project as it is then. */
export async function followRenames(stored: Project, say: Say): Promise<Project> {
  let project = stored;
  const { commonDir } = project;
  const branches = gitBranches(commonDir);
  const history = new History(reflogLines(commonDir));
  const entryOf = (gitBranch: string) => lookUp(project, { head: { gitBranch } })?.entry;
  const giveMain = (gitBranch: string): void => {
    say(`note: Git branch "${project.defaultBranch}" is gone, so "${gitBranch}" now uses "${MAIN}"`);
    project = saveProject({ ...project, defaultBranch: gitBranch });
  };
  for (const gitBranch of branches)
    for (const former of history.formerNames(gitBranch)) {
      const entry = entryOf(former);
      const overwritten = entryOf(gitBranch);
      if (!entry) continue;
      if (overwritten) {
        // After "git branch -M", both names have a database.
        const wasRenamed = Date.parse(entry.createdAt) < history.renamedMs(gitBranch, former);
        if (branches.includes(former) || !wasRenamed || [entry.name, overwritten.name].includes(MAIN))
          continue;
        const aside = `${namingOf(project).prefix}.overwritten-${overwritten.volumeId.slice(0, 8)}`;
        await managerOf(project).branches.rename(overwritten.name, aside);
        say(`branch "${overwritten.name}" renamed to "${aside}", because its Git branch was overwritten`);
      }
      if (
        branches.includes(former) &&
        !isOlderThanGitBranch(entry, { commonDir, head: { gitBranch: former } })
      )
        continue;
      if (entry.name === MAIN) giveMain(gitBranch);
      else {
        const name = branchNameOf(namingOf(project), { gitBranch });
        await managerOf(project).branches.rename(entry.name, name);
        say(`branch "${entry.name}" renamed to "${name}", like its Git branch`);
      }
    }
  if (!project.source && !branches.includes(project.defaultBranch)) {
    // Git does not record the renaming of a branch that has no commit yet.
    const heir = usualDefault(commonDir, branches) ?? (branches.length === 1 ? branches[0] : undefined);
    if (heir !== undefined && !entryOf(heir)) giveMain(heir);
  }
  return project;
}

/** Maps the name of each branch that the repository can use now to its head. */
export function headsByBranch(project: Project): Map<string, Head> {
  const { commonDir } = project;
  const heads = [...gitBranches(commonDir).map((gitBranch) => ({ gitBranch })), ...workTreeHeads(commonDir)];
  return new Map(heads.map((head) => [branchNameOf(namingOf(project), head), head]));
}

/** Lists the project's branches, except main, the newest first. So children come before their parents. */
export async function branchNames(project: Project): Promise<string[]> {
  return (await managerOf(project).branches.entries())
    .filter(({ name }) => name.startsWith(namingOf(project).prefix))
    .sort((a, b) => Date.parse(b.createdAt) - Date.parse(a.createdAt))
    .map(({ name }) => name);
}

async function createBranch(project: Project, head: Head, say: Say): Promise<void> {
  const { source } = project;
  const { branches } = managerOf(project);
  const name = branchNameOf(namingOf(project), head);
  const parent = source?.parent ?? parentFor(project, head);
  const entry = (await branches.entries()).find((one) => one.name === parent);
  // The superuser may have a masked parent's password without anybody having asked for that.
  const role = entry?.isMasked ? (await branches.access(parent))?.connection.role : entry?.passwordRole;
  const creation = branches.create(name, {
    parent,
    ifNotExists: true,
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
  const { notice } = await creation.catch((err: unknown) => {
    if (!entry?.isMasked || !isDbError(err, 'USAGE_PASSWORD')) throw err;
    throw new DbError('USAGE_PASSWORD', err.message, {
      hint: `Create branch "${parent}" again with --password and --role, whose role the Git branches then get. Or let an ordinary role own the database.`,
    });
  });
  for (const line of [`branch "${name}" created from "${parent}"`, ...notice]) say(line);
  const used = headsByBranch(project);
  if ((await branchNames(project)).some((one) => !used.has(one)))
    say('note: some branches have lost their Git branches. Delete them with: aurora dev prune');
}

/** The branch of the Git branch that this one was created from, or main if that has none. */
function parentFor(project: Project, head: Head): string {
  if (!('gitBranch' in head)) return MAIN;
  const { commonDir, defaultBranch } = project;
  const entryOf = (gitBranch: string) => lookUp(project, { head: { gitBranch } })?.entry ?? [];
  const origin = new History(reflogLines(commonDir)).origin(head.gitBranch);
  const committed = committedBranches(commonDir);
  if (origin !== null) {
    // A remote's branch counts as the local one of its name.
    const local = [origin, origin.replace(/^(refs\/remotes\/)?[^/]+\//, '')].find((one) =>
      committed.includes(one),
    );
    return (local === undefined ? [] : [local]).flatMap(entryOf)[0]?.name ?? MAIN;
  }
  // "git worktree add -b" does not record it. So it is the latest branch that this one contains, and the default one lacks.
  if (![head.gitBranch, defaultBranch].every((one) => committed.includes(one))) return MAIN;
  const defaults = gitIn(
    commonDir,
    'for-each-ref',
    '--format=%(refname)',
    `refs/heads/${defaultBranch}`,
    `refs/remotes/*/${defaultBranch}`,
  );
  const latest = committedBranches(
    commonDir,
    `--merged=refs/heads/${head.gitBranch}`,
    ...defaults.map((ref) => `--no-merged=${ref}`),
    '--sort=-committerdate',
  ).find((one) => [one].flatMap(entryOf).length > 0);
  if (latest === undefined) return MAIN;
  // Others at the same commit are its children, which may have changed their databases already.
  return committedBranches(commonDir, `--points-at=refs/heads/${latest}`)
    .flatMap(entryOf)
    .sort((a, b) => Date.parse(a.createdAt) - Date.parse(b.createdAt))[0]!.name;
}
