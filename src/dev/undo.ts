/** Undo, checkpoints, rollback and reset: each gives a database a copy of another state, and keeps the previous one. */
import { rm } from 'node:fs/promises';
import pg from 'pg';
import { setExpiration } from '../cluster/branches/delete/delete.js';
import { BranchRegistry, MAIN } from '../cluster/branches/registry/registry.js';
import { inSession } from '../cluster/computes/own-session.js';
import { sql } from '../cluster/computes/wire-sql.js';
import { defaultServer } from '../cluster/default-server.js';
import { Interrupt } from '../cluster/operation/interrupt.js';
import { onlyWarnings } from '../cluster/operation/operation.js';
import { Cluster } from '../cluster/records/cluster.js';
import { restoreInPlace } from '../cluster/restore/in-place.js';
import { restoreBranch } from '../cluster/restore/of-branch.js';
import { DbError, fallBackTo } from '../base/errors.js';
import { readChoices } from './choices.js';
import { branchesOf, describe, isTemporary, lookUp, type Found, type Ready } from './database.js';
import type { Checkout } from './git.js';
import { helperPrefix } from './names.js';
import { databaseOf, parentOrDefault, type Ownership } from './ownership.js';
import { deleteOwn, managerOf, startDatabase, withDatabase } from './prepare.js';
import { clusterOf, prefixOf, type Say } from './project.js';
import { isGone, States, type State } from './states.js';
import { beginStep, KEPT_MS, stepsDirectory, type Step } from './steps.js';
import { existingProject } from './upkeep.js';

/** Each previous state takes up to a segment of WAL, besides its own changes. */
const STATES_MAX = 30;
const TIMEOUT_MS = 60_000;

/** A state that `aurora dev rollback` can return to. */
export interface DevState {
  /** The argument for `aurora dev rollback`: a checkpoint's name, or a step's ID. */
  readonly name: string;
  /** ISO 8601. */
  readonly time: string;
  /** The command that began in this state; null for a checkpoint. */
  readonly before: string | null;
  /** Whether that command has changed the data; null for a checkpoint. */
  readonly hasChanged: boolean | null;
}

/** What all these operations work with. */
interface Work {
  readonly ready: Ready;
  readonly ownership: Ownership;
  readonly states: States;
  readonly checkout: Checkout;
  readonly say: Say;
}

/** Throws DEV_UNKNOWN, and USAGE_OPTION under `aurora dev --temporary`. */
export function withStates<T>(
  checkout: Checkout,
  say: Say,
  operation: (work: Work) => Promise<T>,
): Promise<T> {
  existingProject(checkout);
  return withDatabase(checkout, readChoices(checkout.top), say, (ready, ownership) => {
    if (isTemporary(ready.project, ready))
      throw new DbError('USAGE_OPTION', 'a temporary database has no earlier states', {
        hint: 'Run this command before "aurora dev --temporary", and not under it.',
      });
    return States.use(ready.project, ready, (states) =>
      operation({ ready, ownership, states, checkout, say }),
    );
  });
}

/** Lists the checkpoints and the last `limit` steps, the oldest first. */
export async function listStates(work: Work, limit: number): Promise<DevState[]> {
  const { states } = work;
  const listed: DevState[] = usableCheckpoints(work).map(({ name, entry }) => ({
    name,
    time: entry.createdAt,
    before: null,
    hasChanged: null,
  }));
  for (const step of states.steps.slice(-limit)) {
    const hasChanged = await states.hasChanged(step);
    if (hasChanged !== null)
      listed.push({
        name: step.id,
        time: new Date(step.beganMs).toISOString(),
        before: step.title,
        hasChanged,
      });
  }
  return listed.sort((a, b) => a.time.localeCompare(b.time));
}

/** Returns the step that is undone, and the name of the state that this replaces. Throws DEV_UNKNOWN. */
export async function undo(work: Work): Promise<{ step: Step; previous: string }> {
  const { states, say } = work;
  const step = await states.lastChange();
  const hasLaterChanges = await states.hasLaterChanges(step);
  const previous = await replace(work, (await states.before(step))!, {
    title: `aurora dev undo (of ${step.id})`,
    undoes: step.id,
  });
  const skipped = states.steps.slice(
    states.steps.findLastIndex((one) => one === step || one.replaces) + 1,
  ).length;
  if (skipped > 0)
    say(`note: it has passed over ${skipped} later command${skipped > 1 ? 's' : ''} that changed nothing`);
  if (hasLaterChanges) say('note: what other programs have changed since that command is undone too');
  return { step, previous };
}

/** Throws DEV_UNKNOWN. */
export async function rollBack(work: Work, name: string): Promise<void> {
  const { states } = work;
  const checkpoint = usableCheckpoints(work).find((one) => one.name === name);
  const step = states.steps.find(({ id }) => id === name);
  const state = checkpoint ? { branch: checkpoint.entry, lsn: null } : step && (await states.before(step));
  if (state) return void (await replace(work, state, { title: `aurora dev rollback ${name}` }));
  throw unknown(
    step ? `state "${name}" is no longer kept` : `this database has no checkpoint or state "${name}"`,
  );
}

/** `from` is a Git branch, or a branch of the cluster. Default: the parent. Returns the source's name. Throws BRANCH_PROTECTED, DEV_UNKNOWN. */
export async function reset(work: Work, from: string | undefined): Promise<string> {
  const { ready, ownership, say } = work;
  const { project } = ready;
  const byName = (name: string): Found | undefined =>
    name === MAIN
      ? lookUp(clusterOf(project), MAIN)!
      : branchesOf(project, name).find(({ entry }) => entry.name === name);
  const parent = (): Found | undefined =>
    project.source
      ? byName(project.source.parent)
      : parentOrDefault(ownership, ownership.claims.find(({ key }) => key === ready.key)?.parent);
  // In an attached cluster, other branches may have data that the project's parent masks.
  const isOwn = from?.startsWith(prefixOf(project)) || (from === MAIN && !project.source);
  const source =
    from === undefined ? parent() : (databaseOf(ownership, from) ?? (isOwn ? byName(from) : undefined));
  if (!source)
    throw new DbError('DEV_UNKNOWN', `"${from ?? project.source?.parent}" has no database`, {
      hint: 'List the databases with: aurora dev list',
    });
  if (source.key === ready.key || (from === undefined && ready.key === MAIN))
    throw new DbError(
      'BRANCH_PROTECTED',
      `"${ready.entry.name}" ${from ? 'cannot be a copy of itself' : 'has no parent'}`,
      {
        hint: 'Name another Git branch with --from, or begin again without data: aurora dev reset --empty',
      },
    );
  if (!project.source) await startDatabase(project, source, say);
  await replace(
    work,
    { branch: source.entry, lsn: null },
    { title: `aurora dev reset${from === undefined ? '' : ` --from ${from}`}` },
  );
  return source.entry.name;
}

/** Drops the database of the URL and creates it again, as a step like any command. Returns its name. */
export async function resetToEmpty({ ready, checkout }: Work): Promise<string> {
  const { database, role } = (await describe(ready, checkout)).connection;
  const step = { title: 'aurora dev reset --empty', volumeId: ready.entry.volumeId };
  const { end } = beginStep(stepsDirectory(ready.project, ready.key), step);
  const [name, owner] = [database, role].map(pg.escapeIdentifier);
  await inSession(defaultServer(ready.directory)!, 'template1', async (wire) => {
    await sql(wire, `drop database if exists ${name} with (force)`);
    await sql(wire, `create database ${name} owner ${owner}`);
  }).finally(end);
  return database;
}

/** Throws USAGE_BRANCH_NAME, BRANCH_EXISTS. */
export async function createCheckpoint({ ready, say }: Work, name: string): Promise<void> {
  const { project, key, entry } = ready;
  if (!/^[\p{L}\d][\p{L}\d_-]{0,49}$/u.test(name))
    throw new DbError('USAGE_BRANCH_NAME', `invalid checkpoint name "${name}"`, {
      hint: 'Use up to 50 letters, digits, "_" and "-".',
    });
  if (checkpointsOf(ready, key).some((one) => one.name === name))
    throw new DbError('BRANCH_EXISTS', `checkpoint "${name}" already exists`, {
      hint: `Choose another name, or delete it first: aurora dev checkpoint --delete ${name}`,
    });
  const branch = helperPrefix(prefixOf(project), 'checkpoint', key) + name;
  await managerOf(project).branches.create(branch, { parent: entry.name, start: false, warn: say });
}

/** Throws DEV_UNKNOWN. */
export async function deleteCheckpoint({ ready, say }: Work, name: string): Promise<void> {
  const found = checkpointsOf(ready, ready.key).find((one) => one.name === name);
  if (!found) throw unknown(`this Git branch has no checkpoint "${name}" of its own`);
  await deleteOwn(ready.project, found.entry.name, say);
}

/** A checkpoint of the default branch serves all Git branches that have none of its name. */
function usableCheckpoints({ ready, ownership }: Work): (Found & { name: string })[] {
  const all = [ready.key, parentOrDefault(ownership, undefined).key].flatMap((key) =>
    checkpointsOf(ready, key),
  );
  return all.filter((one) => one === all.find(({ name }) => name === one.name));
}

function checkpointsOf({ project }: Ready, key: string): (Found & { name: string })[] {
  const prefix = helperPrefix(prefixOf(project), 'checkpoint', key);
  const all = branchesOf(project, prefix).filter(({ entry }) => entry.state === 'ready');
  return all.map((found) => ({ ...found, name: found.entry.name.slice(prefix.length) }));
}

function unknown(message: string): DbError {
  return new DbError('DEV_UNKNOWN', message, { hint: 'List its states with: aurora dev history' });
}

/** Gives the database a copy of `state`, and returns the name by which a rollback finds the previous one. */
async function replace(work: Work, state: State, step: Pick<Step, 'title' | 'undoes'>): Promise<string> {
  const { ready, states, say } = work;
  const { project, key, entry } = ready;
  const candidates = await states.equivalents(state);
  const { id, end } = beginStep(stepsDirectory(project, key), {
    ...step,
    volumeId: entry.volumeId,
    replaces: true,
  });
  const options = {
    root: clusterOf(project),
    preserveAs: helperPrefix(prefixOf(project), 'state', key) + id,
    keepsUnlogged: true,
    timeoutMs: TIMEOUT_MS,
    progress: onlyWarnings(say),
  };
  // Once the server is being stopped, a ^C would only leave it so.
  await Interrupt.during('process', async (interrupt) => {
    for (const { branch, lsn } of candidates)
      try {
        const source = { name: branch.name, moment: lsn === null ? null : ({ kind: 'lsn', lsn } as const) };
        if (key === MAIN) await restoreInPlace({ ...options, to: source, stop: interrupt.signal });
        else
          await restoreBranch({
            ...options,
            name: entry.name,
            source,
            cancellation: new AbortController().signal,
          });
        break;
      } catch (err) {
        if (!isGone(err) || branch === state.branch) throw err;
      }
  });
  end();
  await limitStates(ready, say);
  await warnOfUnlogged(work);
  return id;
}

/** A state that others share pages with cannot expire as a branch does, so it is given up here. */
async function limitStates({ project, key }: Ready, say: Say): Promise<void> {
  const root = clusterOf(project);
  let unshared = 0;
  for (const { entry, directory } of branchesOf(project, helperPrefix(prefixOf(project), 'state', key))) {
    const { name, volumeId, expiresAt, isProtected } = entry;
    const isShared = BranchRegistry.use(root, (registry) => registry.sharing(volumeId).length > 0);
    const isOver = isShared ? Date.parse(expiresAt ?? '') < Date.now() : ++unshared > STATES_MAX;
    if (isOver && !isProtected) await deleteOwn(project, name, say);
    else if (expiresAt === null) {
      // The cache of its compute may be as large as the database.
      for (const { dir } of Cluster.use(directory, ({ manifest }) => manifest.computes))
        await rm(dir, { recursive: true, force: true });
      await setExpiration(root, name, new Date(Date.now() + KEPT_MS));
    }
  }
}

async function warnOfUnlogged({ ready, checkout, say }: Work): Promise<void> {
  const now = { ...ready, ...lookUp(clusterOf(ready.project), ready.key)! };
  const { database } = (await describe(now, checkout)).connection;
  const query =
    "select oid::regclass from pg_class where relpersistence = 'u' and relkind = 'r' and pg_relation_size(oid) = 0";
  const rows = await inSession(defaultServer(now.directory)!, database, (wire) => sql(wire, query)).catch(
    fallBackTo([]), // that state may lack the database
  );
  if (rows.length > 0) say(`warning: unlogged tables have no history, and are empty now: ${rows.join(', ')}`);
}
