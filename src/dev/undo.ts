/** Undo, checkpoints, rollback and reset: each gives a database a copy of another state, and keeps the previous one. */
import { randomBytes } from 'node:crypto';
import type { CreatedBranch } from '../cluster/branches/create/create.js';
import { inheritUnlogged } from '../cluster/branches/create/inherit-unlogged.js';
import { withPrivateServer } from '../cluster/branches/private-server.js';
import { renameBranch, setExpiration } from '../cluster/branches/delete/delete.js';
import { rootOfBranch } from '../cluster/branches/registry/branch-directory.js';
import { isShared } from '../cluster/branches/list/located.js';
import { MAIN } from '../cluster/branches/registry/registry.js';
import { inSession } from '../cluster/computes/own-session.js';
import { sql } from '../cluster/computes/wire-sql.js';
import { defaultServer } from '../cluster/default-server.js';
import type { NewBranch } from '../cluster/manager/branches.js';
import { Interrupt } from '../cluster/operation/interrupt.js';
import { onlyWarnings } from '../cluster/operation/operation.js';
import { removeCaches } from '../cluster/computes/here.js';
import { restoreInPlace } from '../cluster/restore/in-place.js';
import { restoreBranch } from '../cluster/restore/of-branch.js';
import { DbError, errorMessage, isDbError, reworded } from '../base/errors.js';
import { formatLsn } from '../engine/lsn.js';
import { applyChoices, applyOnce } from './apply.js';
import { readChoices, type Choices } from './choices.js';
import {
  branchesOf,
  describe,
  isTemporary,
  lookUp,
  readyDatabase,
  type Found,
  type Ready,
} from './database.js';
import { makeEmpty } from './empty.js';
import type { Checkout } from './git.js';
import { whileUnusable } from './locks.js';
import { helperPrefix } from './names.js';
import { settled } from './owners.js';
import { databaseOf, parentOrDefault, type Ownership } from './ownership.js';
import { deleteOwn, managerOf, startDatabase, withDatabase, type SourceOf } from './prepare.js';
import { clusterOf, prefixOf, withStopHint, type Say } from './project.js';
import { readClaims } from './records.js';
import { isGone, States, type State } from './states.js';
import { beginStep, KEPT_MS, stepsDirectory, type Step } from './steps.js';
import { isAny, type Changes } from './summary.js';
import { carryUnlogged, TIMEOUT_MS, tryToCarry, unloggedIn } from './unlogged.js';
import { existingProject } from './upkeep.js';

/** Each previous state takes up to a segment of WAL, besides its own changes. */
const STATES_MAX = 30;
const STEPS_AT_ONCE = 8;

/** A state that `aurora dev rollback` can return to. */
export interface DevState {
  /** The argument for `aurora dev rollback`: a checkpoint's name, or a step's ID. */
  readonly name: string;
  /** ISO 8601. */
  readonly time: string;
  /** The command that began in this state; null for a checkpoint. */
  readonly before: string | null;
  /** Whether the data has changed while that command ran, or may have; null for a checkpoint. */
  readonly hasChanged: boolean | null;
  /** What it and other programs have committed meanwhile; null for a checkpoint. */
  readonly changes: Changes | null;
}

/** What an undo takes back. */
export interface Undone {
  readonly step: Step;
  /** What was committed while the step ran. */
  readonly changes: Changes;
  /** What was committed after it. */
  readonly laterChanges: Changes;
  /** The name of the state that it has replaced; null for a dry run. */
  readonly previous: string | null;
}

/** What all these operations work with. */
export interface Work {
  readonly ready: Ready;
  readonly ownership: Ownership;
  readonly states: States;
  readonly checkout: Checkout;
  readonly choices: Choices;
  readonly say: Say;
}

interface WorkOptions {
  /** The operation changes nothing, so it takes no lock. */
  readonly onlyReads?: boolean | undefined;
  readonly allowsTemporary?: boolean | undefined;
  readonly sourceOf?: SourceOf | undefined;
}

/** Throws DEV_UNKNOWN, and USAGE_OPTION under `aurora dev --temporary`. */
export function withStates<T>(
  checkout: Checkout,
  say: Say,
  operation: (work: Work) => Promise<T>,
  { onlyReads, allowsTemporary, sourceOf }: WorkOptions = {},
): Promise<T> {
  existingProject(checkout);
  const choices = readChoices(checkout.top);
  const work = (ready: Ready, ownership: Ownership): Promise<T> => {
    if (isTemporary(ready.project, ready) && !allowsTemporary)
      throw new DbError('USAGE_OPTION', 'a temporary database has no earlier states', {
        hint: 'Choose the data that it begins with, by adding --empty or --state NAME to "aurora dev --temporary".',
      });
    return States.use(ready.project, ready, (states) =>
      operation({ ready, ownership, states, checkout, choices, say }),
    );
  };
  const ready = onlyReads ? readyDatabase(checkout, choices) : null;
  return ready
    ? work(ready, { project: ready.project, claims: settled(readClaims(ready.project)) }).catch(
        withStopHint(ready.project.directory),
      )
    : withDatabase(checkout, choices, say, work, sourceOf);
}

/** Lists the checkpoints and the last `limit` steps, the oldest first. */
export async function listStates(work: Work, limit: number): Promise<DevState[]> {
  const { states } = work;
  const listed: DevState[] = usableCheckpoints(work).map(({ name, entry }) => ({
    name,
    time: entry.createdAt,
    before: null,
    hasChanged: null,
    changes: null,
  }));
  await flushWal(work);
  const steps = states.steps.slice(-limit);
  const all: (Changes | null)[] = [];
  for (let i = 0; i < steps.length; i += STEPS_AT_ONCE)
    all.push(...(await Promise.all(steps.slice(i, i + STEPS_AT_ONCE).map((step) => states.changesOf(step)))));
  for (const [i, step] of steps.entries()) {
    const changes = all[i] ?? null;
    if (changes !== null)
      listed.push({
        name: step.id,
        time: new Date(step.beganMs).toISOString(),
        before: step.title,
        hasChanged: isAny(changes),
        changes,
      });
  }
  return listed.sort((a, b) => a.time.localeCompare(b.time));
}

/** An asynchronous commit reaches the storage node a moment after its command has ended. */
async function flushWal({ ready: { project, entry, directory }, say }: Work): Promise<void> {
  if ((await managerOf(project).branches.server(entry.name))?.asleepSince) return;
  const flush =
    "select pg_logical_emit_message(false, 'aurora dev', '', true) where pg_current_wal_insert_lsn() > pg_current_wal_flush_lsn()";
  await inSession(defaultServer(directory)!, null, (wire) => sql(wire, flush)).catch((err: unknown) =>
    say(`warning: the commits of the last second may not be listed: ${errorMessage(err)}`),
  );
}

/** Throws DEV_UNKNOWN, and as replace(). */
export async function undo(work: Work, { isDryRun = false, dropsUnlogged = false }): Promise<Undone> {
  const { ready, states } = work;
  await flushWal(work);
  const last = await states.lastChange();
  const { step, changes } = last;
  const state = (await states.before(step))!;
  if (isDryRun) {
    if (!dropsUnlogged) await rehearse(work, state);
    return { step, changes, laterChanges: await states.changesAfter(last), previous: null };
  }
  const previous = await replace(
    work,
    state,
    { title: `aurora dev undo (of ${step.id})`, undoes: step.id },
    keepingUnlogged(work, dropsUnlogged),
  );
  // Programs have written until their sessions were ended.
  return States.use(ready.project, ready, async (now) => {
    const endMs = now.steps.find(({ id }) => id === previous)?.exchangedMs ?? Infinity;
    for (const span of last.spans) span.untilMs = Math.min(span.untilMs, endMs);
    const recount = step.endedMs === undefined ? await now.changesOf(step, last.spans[0].untilMs) : null;
    return { step, changes: recount ?? changes, laterChanges: await now.changesAfter(last), previous };
  });
}

/** Throws as an undo would, if the present unlogged rows do not fit `state`. The end of a volume has its own. */
async function rehearse(work: Work, state: State): Promise<void> {
  const { ready, say } = work;
  const root = rootOfBranch(clusterOf(ready.project), state.branch.name);
  if (state.lsn === null || (await unloggedIn(root, state.lsn)).length === 0) return;
  const made = await draftOf(work, state);
  await carryUnlogged(ready.directory, made, say)
    .catch(refusal('an undo would fail: '))
    .finally(() => deleteOwn(ready.project, made.branch.name, say));
}

/** The name for a temporary copy of `state`, and its parent as `branch create` takes it. */
export const temporaryOf = (
  { project, key }: Ready,
  { branch, lsn }: State,
): [name: string, parent: string] => [
  helperPrefix(prefixOf(project), 'temporary', key) + randomBytes(4).toString('hex'),
  lsn === null ? branch.name : `${branch.name}@${formatLsn(lsn)}`,
];

/** Makes a stopped copy. If it still has its name when this command ends, the next one deletes it. */
function draftOf({ ready, say }: Work, state: State): Promise<NewBranch> {
  const [name, parent] = temporaryOf(ready, state);
  return managerOf(ready.project).branches.create(name, { parent, start: false, warn: say });
}

const refusal =
  (prefix: string) =>
  (err: unknown): never => {
    if (!isDbError(err, 'SQL_FAILED')) throw err;
    throw reworded(err, prefix + err.message, {
      hint: 'The data has not changed. To continue with empty unlogged tables, add --empty-unlogged.',
    });
  };

/** Finds a checkpoint, or the state before a step. Throws DEV_UNKNOWN. */
export async function namedState(
  work: Pick<Work, 'ready' | 'ownership' | 'states'>,
  name: string,
): Promise<State> {
  const { states } = work;
  const checkpoint = usableCheckpoints(work).find((one) => one.name === name);
  const step = states.steps.find(({ id }) => id === name);
  const state = checkpoint ? { branch: checkpoint.entry, lsn: null } : step && (await states.before(step));
  if (state) return state;
  throw unknown(
    step ? `state "${name}" is no longer kept` : `this database has no checkpoint or state "${name}"`,
  );
}

/** Throws DEV_UNKNOWN, and as replace(). */
export async function rollBack(work: Work, name: string, dropsUnlogged: boolean): Promise<void> {
  const step = { title: `aurora dev rollback ${name}` };
  await replace(work, await namedState(work, name), step, keepingUnlogged(work, dropsUnlogged));
}

/** A state without unlogged rows of its own gets the present ones. */
function keepingUnlogged({ ready, say }: Work, dropsUnlogged: boolean): OnCopy {
  return async (made, held) => {
    if (dropsUnlogged) return tryToCarry(null, made, say);
    const kept = await carryUnlogged(ready.directory, made, say, { held }).catch(refusal(''));
    if (kept.length > 0)
      say(`note: unlogged tables have no history, and keep their rows: ${kept.join(', ')}`);
  };
}

/** `from` is a Git branch, or a branch of the cluster. Default: the parent. Throws BRANCH_PROTECTED, DEV_UNKNOWN. */
export function resetSource(ownership: Ownership, own: string, from: string | undefined): Found {
  const { project } = ownership;
  const byName = (name: string): Found | undefined =>
    name === MAIN
      ? lookUp(clusterOf(project), MAIN)!
      : branchesOf(project, name).find(({ entry }) => entry.name === name);
  const parent = (): Found | undefined =>
    project.source
      ? byName(project.source.parent)
      : parentOrDefault(ownership, ownership.claims.find(({ key }) => key === own)?.parent);
  // In an attached cluster, other branches may have data that the project's parent masks.
  const isOwn = from?.startsWith(prefixOf(project)) || (from === MAIN && !project.source);
  const source =
    from === undefined ? parent() : (databaseOf(ownership, from) ?? (isOwn ? byName(from) : undefined));
  if (!source)
    throw new DbError('DEV_UNKNOWN', `"${from ?? project.source?.parent}" has no database`, {
      hint: 'List the databases with: aurora dev list',
    });
  if (source.key === own || (from === undefined && own === MAIN))
    throw new DbError(
      'BRANCH_PROTECTED',
      `"${lookUp(clusterOf(project), own)!.entry.name}" ${from ? 'cannot be a copy of itself' : 'has no parent'}`,
      {
        hint: 'Name another Git branch with --from, or begin again without data: aurora dev reset --empty',
      },
    );
  return source;
}

/** The caller has the turn of resetSource(). Returns that database's name. */
export async function reset(work: Work, from: string | undefined): Promise<string> {
  const { ready, ownership, say } = work;
  const source = resetSource(ownership, ready.key, from);
  const isOwn = source.entry.name !== ready.project.source?.parent;
  if (isOwn) await startDatabase(ready.project, source, say);
  const title = `aurora dev reset${from === undefined ? '' : ` --from ${from}`}`;
  await replace(work, { branch: source.entry, lsn: null }, { title }, (made) =>
    tryToCarry(isOwn ? source.directory : null, made, say),
  );
  return source.entry.name;
}

/** Returns the name of the URL's database. */
export async function resetToEmpty(work: Work): Promise<string> {
  const { ready, checkout, choices, say } = work;
  const { connection, isAttached } = await describe(ready, checkout);
  if (isTemporary(ready.project, ready)) {
    await makeEmpty(defaultServer(ready.directory)!, connection, isAttached);
    await applyChoices(ready.project, ready, choices, say);
  } else
    await replace(
      work,
      { branch: ready.entry, lsn: null },
      { title: 'aurora dev reset --empty' },
      ({ root }) =>
        withPrivateServer({ root, timeoutMs: TIMEOUT_MS }, (server) =>
          makeEmpty(server, connection, isAttached),
        ),
    );
  return connection.database;
}

/** Throws USAGE_BRANCH_NAME, BRANCH_EXISTS. */
export async function createCheckpoint(work: Work, name: string): Promise<void> {
  const { ready, say } = work;
  const { project, key, entry } = ready;
  if (!/^[\p{L}\d][\p{L}\d_-]{0,49}$/u.test(name))
    throw new DbError('USAGE_BRANCH_NAME', `invalid checkpoint name "${name}"`, {
      hint: 'Use up to 50 letters, digits, "_" and "-".',
    });
  if (checkpointsOf(ready, key).some((one) => one.name === name))
    throw new DbError('BRANCH_EXISTS', `checkpoint "${name}" already exists`, {
      hint: `Choose another name, or delete it first: aurora dev checkpoint --delete ${name}`,
    });
  // Other work trees can use it as soon as it has its name.
  const made = await draftOf(work, { branch: entry, lsn: null });
  await tryToCarry(ready.directory, made, say);
  await removeCaches(made.root);
  await renameBranch(made.root, made.branch.name, helperPrefix(prefixOf(project), 'checkpoint', key) + name);
}

/** Throws DEV_UNKNOWN. */
export async function deleteCheckpoint({ ready, say }: Work, name: string): Promise<void> {
  const found = checkpointsOf(ready, ready.key).find((one) => one.name === name);
  if (!found) throw unknown(`this Git branch has no checkpoint "${name}" of its own`);
  await deleteOwn(ready.project, found.entry.name, say);
}

/** A checkpoint of the default branch serves all Git branches that have none of its name. */
function usableCheckpoints({
  ready,
  ownership,
}: Pick<Work, 'ready' | 'ownership'>): (Found & { name: string })[] {
  const all = [ready.key, parentOrDefault(ownership, undefined).key].flatMap((key) =>
    checkpointsOf(ready, key).filter(({ entry }) => entry.state === 'ready'),
  );
  return all.filter((one) => one === all.find(({ name }) => name === one.name));
}

function checkpointsOf({ project }: Ready, key: string): (Found & { name: string })[] {
  const prefix = helperPrefix(prefixOf(project), 'checkpoint', key);
  return branchesOf(project, prefix).map((found) => ({
    ...found,
    name: found.entry.name.slice(prefix.length),
  }));
}

function unknown(message: string): DbError {
  return new DbError('DEV_UNKNOWN', message, { hint: 'List its states with: aurora dev history' });
}

/** What it adds to `held` lasts until the database is replaced. */
type OnCopy = (made: CreatedBranch, held: AsyncDisposableStack) => Promise<void>;

/**
 * Gives the database a copy of `state`, and returns the name by which a rollback finds the previous one. If `onCopy`
 * fails, the database stays as it was. It is not called for the end of another, stopped volume, which has its own unlogged rows.
 */
async function replace(
  work: Work,
  state: State,
  step: Pick<Step, 'title' | 'undoes'>,
  onCopy: OnCopy,
): Promise<string> {
  const { ready, states, choices, say } = work;
  const { project, key, entry } = ready;
  const candidates = state.branch === entry ? [state] : await states.equivalents(state);
  const { id, note } = beginStep(stepsDirectory(project, key), {
    ...step,
    volumeId: entry.volumeId,
    replaces: true,
  });
  let hasOwnRows = false;
  await using held = new AsyncDisposableStack();
  const options = {
    root: clusterOf(project),
    preserveAs: helperPrefix(prefixOf(project), 'state', key) + id,
    onCreated: async (made: CreatedBranch) => {
      hasOwnRows = state.lsn === null && (await inheritUnlogged(made, TIMEOUT_MS));
    },
    onCopy: async (made: CreatedBranch) => {
      if (!hasOwnRows || state.branch === entry) await onCopy(made, held);
      note('copiedMs');
    },
    timeoutMs: TIMEOUT_MS,
    progress: onlyWarnings(say),
  };
  // Once the server is being stopped, a ^C would only leave it so.
  const exchange = async (interrupt: Interrupt): Promise<void> => {
    for (const { branch, lsn } of candidates)
      try {
        const source = { name: branch.name, moment: lsn === null ? null : ({ kind: 'lsn', lsn } as const) };
        if (key === MAIN) await restoreInPlace({ ...options, to: source, stop: interrupt.signal });
        else
          await restoreBranch({
            ...options,
            name: entry.name,
            source,
            // Its last call follows the exchange.
            onDirectory: async () => note('exchangedMs'),
            cancellation: new AbortController().signal,
          });
        break;
      } catch (err) {
        if (!isGone(err) || branch === state.branch) throw err;
      }
    note('endedMs');
    await applyOnce(project, lookUp(clusterOf(project), key)!, choices, say);
  };
  await whileUnusable(project, key, () => Interrupt.during('process', exchange));
  await limitStates(ready, say);
  return id;
}

/** A state that others share pages with cannot expire as a branch does, so it is deleted here. */
async function limitStates({ project, key }: Ready, say: Say): Promise<void> {
  const root = clusterOf(project);
  let unshared = 0;
  for (const { entry, directory } of branchesOf(project, helperPrefix(prefixOf(project), 'state', key))) {
    const { name, expiresAt, isProtected } = entry;
    const isOver = isShared(root, entry) ? Date.parse(expiresAt ?? '') < Date.now() : ++unshared > STATES_MAX;
    if (isOver && !isProtected) await deleteOwn(project, name, say);
    else if (expiresAt === null) {
      await removeCaches(directory);
      await setExpiration(root, name, new Date(Date.now() + KEPT_MS));
    }
  }
}
