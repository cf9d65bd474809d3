/** Brings the records in Git and the names in the cluster up to date, and chooses the parent of a new database. */
import { renameBranch } from '../cluster/branches/delete/delete.js';
import { withSuffix } from '../cluster/branches/registry/names.js';
import { creationOf, MAIN } from '../cluster/branches/registry/registry.js';
import { readIfThere } from '../base/absent-files.js';
import { shellWord } from '../base/shell-word.js';
import { DbError } from '../base/errors.js';
import { branchesOf, lookUp, type Found } from './database.js';
import {
  allHeads,
  checkoutLines,
  committedBranches,
  gitIn,
  reflogLines,
  usualDefault,
  workTrees,
} from './git.js';
import { isInTurn, requireAlone } from './locks.js';
import { branchNameOf, digestOf, gitBranchOf, type Head } from './names.js';
import { settled, type Claim } from './owners.js';
import { clusterOf, prefixOf, saveProject, type Project, type Say } from './project.js';
import { detachedUseFile, readClaims, settingOf, valueOf, writeClaim } from './records.js';
import { formerNames, lastDetaching, originOf } from './reflog.js';

/** The project as it is after settle(). */
export interface Ownership {
  readonly project: Project;
  /** The claims of the heads that can use a database now. */
  readonly claims: readonly Claim[];
}

/** The caller holds the lock of the records. Each step may be repeated after a crash. Throws USAGE_GIT. */
export async function settle(stored: Project, say: Say): Promise<Ownership> {
  let project = stored.hasRecords ? stored : await recordByName(stored);
  const heads = allHeads(project.commonDir);
  const keys = [
    null,
    ...(project.source ? [] : [MAIN]),
    ...branchesOf(project, '').flatMap(({ key, entry }) => (entry.state === 'ready' ? key : [])),
  ];
  await passOnDetached(project, heads);
  const recorded = readClaims(project);
  const isValid = ({ head, key }: Claim): boolean =>
    (heads.includes(head) || gitBranchOf(head) === null) && keys.includes(key);
  const claims = settled(recorded.filter(isValid));
  for (const head of new Set(recorded.map((claim) => claim.head))) {
    const [claim, other] = claims.filter((one) => one.head === head);
    if (other) throw ambiguous(project, claim!, other);
    if (claim?.key === MAIN && head !== project.defaultBranch)
      project = saveProject({ ...project, defaultBranch: head });
    else if (claim?.key && claim.key !== MAIN && claim.writtenFor !== head)
      await giveName(project, claim, say);
    const before = recorded.filter((one) => one.head === head);
    if (before.length > 1 || before[0] !== claim || claim?.writtenFor !== head)
      await writeClaim(project, head, claim ?? null);
  }
  return { project, claims: claims.filter(({ head }) => heads.includes(head)) };
}

function ambiguous(project: Project, ...claims: Claim[]): DbError {
  const ways = claims.map((claim) => {
    const words = [settingOf(project, claim.head), valueOf(claim)].map(shellWord).join(' ');
    return `\n    git config --replace-all ${words}  # ${lookUp(clusterOf(project), claim.key)?.entry.name ?? 'a new one'}`;
  });
  return new DbError(
    'USAGE_GIT',
    `Git branch "${claims[0]!.head}" has overwritten another, and has two databases`,
    {
      hint: `Choose the one that it keeps, with one of:${ways.join('')}`,
    },
  );
}

/** Gives each head the branch of its name: main in a new project, and all of them in one of release 0.13. */
async function recordByName(project: Project): Promise<Project> {
  const [home, branches] = [clusterOf(project), branchesOf(project)];
  const keyOf = (name: string | null): string | undefined =>
    branches.find(({ entry }) => entry.name === name)?.key;
  const [heads, lines] = [allHeads(project.commonDir), reflogLines(project.commonDir)];
  const keyFor = (head: Head): string | undefined =>
    head === project.defaultBranch && !project.source ? MAIN : keyOf(branchNameOf(prefixOf(project), head));
  for (const head of heads) {
    // That release followed a rename only at its next command.
    const writtenFor = [head, ...formerNames(lines, head).filter((name) => !heads.includes(name))].find(
      keyFor,
    );
    if (writtenFor === undefined) continue;
    const key = keyFor(writtenFor)!;
    const parent = branches.find((one) => one.key === lookUp(home, key)?.entry.parentBranchId);
    await writeClaim(project, head, { key, parent: parent?.key ?? MAIN }, writtenFor);
  }
  return saveProject({ ...project, hasRecords: true });
}

/** Moves the database of a detached HEAD to the Git branch that was created there, unless HEAD was on a branch since its last use. */
async function passOnDetached(project: Project, heads: readonly Head[]): Promise<void> {
  const { commonDir } = project;
  const claims = readClaims(project);
  const without = heads.filter((head) => !claims.some((claim) => claim.head === head));
  for (const { gitDir, detached } of workTrees(commonDir)) {
    const claim = claims.find(({ head }) => head === detached);
    const found = claim && lookUp(clusterOf(project), claim.key);
    if (!found) continue;
    const lines = reflogLines(gitDir);
    const since = Math.floor(Date.parse(creationOf(found.entry)) / 1000);
    const heir = without.find((head) => {
      const origin = originOf(lines, head);
      if (origin?.checkedOutIn !== 'HEAD' || origin.seconds < since || !/^[0-9a-f]{40,}$/.test(origin.from))
        return false;
      const used = readIfThere(detachedUseFile(project, detached));
      return used === null || used === lastDetaching(checkoutLines(gitDir), origin);
    });
    // The work tree's own record is then a copy, because those of Git branches come first.
    if (heir !== undefined) await writeClaim(project, heir, claim, detached);
  }
}

/** Names a branch like its Git branch. */
async function giveName(project: Project, { key, head }: Claim, say: Say): Promise<void> {
  const [former, name] = [lookUp(clusterOf(project), key)!.entry.name, branchNameOf(prefixOf(project), head)];
  if (former === name) return;
  requireAlone(project);
  await freeName(project, name);
  await renameBranch(clusterOf(project), former, name);
  say(`branch "${former}" renamed to "${name}", like its Git branch`);
}

/** Renames the database of an earlier Git branch of this name, which stays until it is pruned. */
export async function freeName(project: Project, name: string): Promise<void> {
  const holder = branchesOf(project).find(({ entry }) => entry.name === name && entry.state === 'ready');
  if (!holder) return;
  // Other commands find their databases by name.
  requireAlone(project);
  await renameBranch(clusterOf(project), name, withSuffix(name, `_former_${holder.key.slice(0, 8)}`));
}

/** Whether another command is preparing this branch: as a new database, or to replace one. */
export function isBeingMade({ project, claims }: Ownership, { key, entry: { name } }: Found): boolean {
  if (claims.some((claim) => claim.key === key)) return false;
  return /_new_[0-9a-f]{8}$/.test(name) || isInTurn(project, digestOf(name));
}

export function databaseOf({ project, claims }: Ownership, head: Head | undefined): Found | null {
  return lookUp(clusterOf(project), claims.find((claim) => claim.head === head)?.key);
}

/** The database with this key. If its Git branch is gone, it has usually been merged, so the default one takes its place. */
export function parentOrDefault(ownership: Ownership, key: string | undefined): Found {
  const { project, claims } = ownership;
  const owner = [key, MAIN].flatMap((one) => claims.find((claim) => claim.key === one)?.head ?? [])[0];
  const heads = claims.map(({ head }) => head);
  return (
    databaseOf(ownership, owner ?? usualDefault(project.commonDir, heads)) ??
    lookUp(clusterOf(project), MAIN)!
  );
}

/** The database of the Git branch that this head was created from. */
export function parentFor(ownership: Ownership, head: Head): Found {
  const copied = ownership.claims.find((claim) => claim.head === head)?.parent;
  if (gitBranchOf(head) === null) return parentOrDefault(ownership, undefined);
  return parentOrDefault(ownership, copied ?? originDatabase(ownership, head)?.key);
}

function originDatabase(ownership: Ownership, gitBranch: string): Found | null {
  const { commonDir, defaultBranch } = ownership.project;
  const committed = committedBranches(commonDir);
  const from = originOf(reflogLines(commonDir), gitBranch)?.from;
  // A remote's branch counts as the local one of its name.
  const local = [from, from?.replace(/^(refs\/remotes\/)?[^/]+\//, '')].find((one) =>
    committed.includes(one!),
  );
  if (local !== undefined) return databaseOf(ownership, local);
  // "git worktree add -b" does not record it. So it is the latest branch that this one contains, and the default one lacks.
  if (![gitBranch, defaultBranch].every((one) => committed.includes(one))) return null;
  const defaults = gitIn(
    commonDir,
    'for-each-ref',
    '--format=%(refname)',
    `refs/heads/${defaultBranch}`,
    `refs/remotes/*/${defaultBranch}`,
  );
  const latest = committedBranches(
    commonDir,
    `--merged=refs/heads/${gitBranch}`,
    ...defaults.map((ref) => `--no-merged=${ref}`),
    '--sort=-committerdate',
  ).find((one) => databaseOf(ownership, one));
  if (latest === undefined) return null;
  // Others at the same commit are its children, which may have changed their databases already.
  const since = ({ entry }: Found): string => creationOf(entry);
  return committedBranches(commonDir, `--points-at=refs/heads/${latest}`)
    .flatMap((one) => databaseOf(ownership, one) ?? [])
    .sort((a, b) => since(a).localeCompare(since(b)))[0]!;
}
