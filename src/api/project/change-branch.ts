/** The requests that restore, update and delete a branch. */
import type { BranchEntry } from '../../cluster/branches/list/entries.js';
import { assertBranchName } from '../../cluster/branches/registry/names.js';
import { MAIN } from '../../cluster/branches/registry/registry.js';
import { DbError } from '../../base/errors.js';
import type { ChangeResponse, RestoreRequest, UpdateRequest } from '../schemas.js';
import { branchAt, branchObject, expiryOf, momentText } from './objects.js';
import type { Project } from './project.js';
import { notSupported } from './refusals.js';
import { assertFullKey, assertMayUse, isGuarded, visible, type Caller } from './rights.js';

type Answer = Omit<ChangeResponse, 'operations'>;

function answerOf(project: Project, caller: Caller, entry: BranchEntry, notice: string[] = []): Answer {
  const branch = { ...entry, parent: undefined };
  return { branch: branchObject(project.id, entry), aurora: { branch: visible(caller, branch), notice } };
}

export function restoreBranch(
  project: Project,
  caller: Caller,
  id: string,
  request: RestoreRequest,
): Promise<ChangeResponse> {
  const { preserve_under_name: preserveAs, aurora: { init_sql: initSql, timeout_ms: timeoutMs } = {} } =
    request;
  const moment = momentText(request.source_lsn, request.source_timestamp);
  const { branches } = project.cluster;

  return project.withBranch(caller, id, async (branch, initSqlSignal) => {
    const source = await project.find(request.source_branch_id);
    const isSelf = source.name === branch.name;
    assertFullKey(caller, {
      'run init SQL, which has the rights of the superuser': initSql !== undefined,
      // The script would run the key's own triggers and functions as the superuser.
      'restore a branch with init SQL from a branch that it can change':
        branch.initSqlDigest !== undefined && !isSelf && !isGuarded(source),
    });
    const notice: string[] = [];
    const options = { timeoutMs, progress: (line: string) => void notice.push(line) };
    const keeps = preserveAs !== undefined || isSelf || branch.name === MAIN;
    const restore = (): Promise<ChangeResponse> =>
      project.record(caller, { action: 'create_timeline', branch }, async () => {
        const { keptAs } =
          branch.name === MAIN
            ? await restoreMain(project, source, moment, request, options)
            : await branches.restore(branch.name, branchAt(source, moment), {
                ...options,
                preserveAs,
                initSql,
                initSqlSignal,
              });
        const restored = await project.find(id);
        // Neon's clients find the state that they have asked to keep as the parent, and it is the data's source.
        const kept = isSelf && preserveAs !== undefined ? await project.named(preserveAs) : undefined;
        const answer = answerOf(project, caller, { ...restored, parent: kept ?? restored.parent }, notice);
        return { ...answer, aurora: { ...answer.aurora, kept_as: keptAs ?? undefined } };
      });
    return keeps ? project.withinBranchLimit(null, restore) : restore();
  });
}

/** A restore in place. Its source stops being a branch, which Neon's users would not expect of any other one. */
async function restoreMain(
  project: Project,
  source: BranchEntry,
  moment: string | null,
  { preserve_under_name: preserveAs, aurora }: RestoreRequest,
  options: { timeoutMs: number | undefined; progress: (line: string) => void },
): Promise<{ keptAs: string }> {
  const to =
    source.name === MAIN ? moment : source.keptAt !== undefined && moment === null ? source.name : null;
  if (to === null || aurora?.init_sql !== undefined)
    throw notSupported(
      'restoring main to anything but a moment of its own, or a state that a restore has kept',
    );
  if (preserveAs !== undefined) {
    assertBranchName(preserveAs);
    if (await project.named(preserveAs))
      throw new DbError('BRANCH_EXISTS', `branch "${preserveAs}" already exists`);
  }
  const { keptAs, notice = [] } = await project.cluster.restore(to, options);
  for (const line of notice) options.progress(line);
  if (preserveAs !== undefined) await project.cluster.branches.rename(keptAs, preserveAs);
  return { keptAs: preserveAs ?? keptAs };
}

export function updateBranch(
  project: Project,
  caller: Caller,
  id: string,
  { branch: wanted, aurora: { allowed_destinations: destinations } = {} }: UpdateRequest,
): Promise<ChangeResponse> {
  const { branches } = project.cluster;
  const expiresAt = expiryOf(wanted.expires_at);
  assertFullKey(caller, {
    'protect a branch': wanted.protected === true,
    'change where a branch may connect': destinations !== undefined,
  });
  return project.withBranch(caller, id, (branch) =>
    project.record(caller, { action: 'apply_config', branch }, async () => {
      const { name = branch.name } = wanted;
      // First, because these steps can be refused.
      if (destinations) await branches.setDestinations(branch.name, destinations);
      if (name !== branch.name) await branches.rename(branch.name, name);
      if (wanted.expires_at !== undefined) await branches.setExpiration(name, expiresAt);
      // A restricted key must not undo a protection that a command has set just now.
      if (wanted.protected !== undefined && wanted.protected !== branch.isProtected)
        await branches.protect(name, wanted.protected);
      return answerOf(project, caller, await project.find(id));
    }),
  );
}

export async function deleteBranch(project: Project, caller: Caller, id: string): Promise<ChangeResponse> {
  const remove = (branch: BranchEntry, ifExists = false): Promise<ChangeResponse> =>
    project.record(caller, { action: 'delete_timeline', branch }, async () => {
      const notice: string[] = [];
      await project.cluster.branches.delete(branch.name, {
        ifExists,
        warn: (line) => void notice.push(line),
      });
      return answerOf(project, caller, branch, notice);
    });
  const found = await project.find(id);
  if (!isGuarded(found)) project.stopInitSql(found.name);
  if (found.state !== 'creating') return project.withBranch(caller, id, (branch) => remove(branch));
  // A creation that is stopped removes the branch itself. One that was past its init SQL gives it another ID.
  return project.inTurn(caller, found.name, async () => {
    const branch = (await project.named(found.name)) ?? found;
    assertMayUse(caller, branch);
    return remove(branch, true);
  });
}
