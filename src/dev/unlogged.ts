/**
 * Unlogged tables have no history, and are empty in a copy. So their present rows are copied into it by SQL: their
 * pages could name transactions that the copy does not know.
 */
import { readCopy } from '../cluster/branches/copy-notice.js';
import { withPrivateServer } from '../cluster/branches/private-server.js';
import { inSession } from '../cluster/computes/own-session.js';
import { copyBetween, sql } from '../cluster/computes/wire-sql.js';
import { withNodes } from '../cluster/connections/node-clients.js';
import { defaultServer } from '../cluster/default-server.js';
import { runsHere } from '../cluster/records/runs-here.js';
import { errorMessage, isDbError, reworded } from '../base/errors.js';
import { quoted } from '../engine/copies/unlogged.js';
import { parseLsn } from '../engine/lsn.js';
import type { DefaultServer } from '../pgwire/client/options.js';
import type { Wire } from '../pgwire/client/wire.js';
import type { Say } from './project.js';

export const TIMEOUT_MS = 60_000;

export interface Copy {
  readonly root: string;
  readonly branch: { readonly lsn: string };
}

interface Relation {
  readonly oid: string;
  readonly name: string;
  readonly isSequence: boolean;
  readonly isUnlogged: boolean;
  readonly columns: { name: string; place: string }[] | null;
  readonly foreignKeys: string[] | null;
}

const RELATIONS = `
  select coalesce(json_agg(r), '[]') from (
    select oid, oid::regclass as name, relkind = 'S' as "isSequence", relpersistence = 'u' as "isUnlogged",
      (select json_agg(json_build_object('name', quote_ident(attname), 'place', concat_ws(' ', attrelid, attnum, atttypid)))
       from pg_attribute where attrelid = c.oid and attnum > 0 and not attisdropped and attgenerated = '') as columns,
      (select json_agg(pg_get_constraintdef(oid)) from pg_constraint
       where conrelid = c.oid and contype = 'f' and convalidated and relpersistence = 'u'
         and confrelid in (select oid from pg_class where relkind = 'p' or conparentid = 0 and not relispartition)) as "foreignKeys"
    from pg_class c where relkind in ('r', 'S') and oid >= 16384 and relpersistence <> 't') r`;

/** Names the unlogged tables and sequences of a new copy. */
function unloggedIn({ root, branch }: Copy): Promise<string[]> {
  return withNodes(root, 'copy', async (nodes) => (await readCopy(nodes, parseLsn(branch.lsn))).emptied());
}

/**
 * Gives the unlogged relations of `copy` the contents that they have in the running database of the directory `from`.
 * Returns their names. Throws SQL_FAILED.
 */
export async function carryUnlogged(from: string, copy: Copy, say: Say): Promise<string[]> {
  const names = await unloggedIn(copy);
  if (names.length === 0) return [];
  const { root } = copy;
  const source = defaultServer(from)!;
  const databasesOf = async (server: DefaultServer): Promise<string[]> =>
    (await inSession(server, null, (wire) => sql(wire, 'select datname from pg_database where datallowconn')))
      .map(([name]) => name!)
      .filter((name) => names.some((one) => one.startsWith(`${quoted(name)}.`)));
  const fill = async (target: DefaultServer): Promise<string[]> => {
    const [present, filled] = [await databasesOf(source), [] as string[]];
    for (const database of await databasesOf(target))
      if (!present.includes(database))
        say(`warning: the unlogged tables of database "${database}" are empty`);
      else
        await inSession(source, database, (one) =>
          inSession(target, database, async (other) => filled.push(...(await copyRows(one, other, say)))),
        );
    return filled;
  };
  return runsHere(root)
    ? fill(defaultServer(root)!)
    : withPrivateServer({ root, timeoutMs: TIMEOUT_MS }, fill);
}

/** For a copy that replaces nothing, so that a failure loses no row. */
export async function tryToCarry(from: string | null, copy: Copy, say: Say): Promise<void> {
  const warn = async (why: string): Promise<void> => {
    const names = await unloggedIn(copy);
    if (names.length > 0) say(`warning: the copy lacks the unlogged rows of ${names.join(', ')}${why}`);
  };
  if (from === null) await warn('');
  else await carryUnlogged(from, copy, say).catch((err: unknown) => warn(`: ${errorMessage(err)}`));
}

async function copyRows(from: Wire, to: Wire, say: Say): Promise<string[]> {
  await sql(from, 'begin isolation level repeatable read read only');
  // Triggers have fired for these rows already, and foreign keys are checked when all tables are filled.
  await sql(to, 'begin; set local session_replication_role = replica');
  const relationsOf = async (wire: Wire): Promise<Relation[]> =>
    JSON.parse((await sql(wire, RELATIONS))[0]![0]!) as Relation[];
  const [sources, all] = await Promise.all([relationsOf(from), relationsOf(to)]);
  const [targets, filled] = [all.filter(({ isUnlogged }) => isUnlogged), [] as string[]];
  const failedIn = (name: string) => (err: unknown) => {
    throw isDbError(err)
      ? reworded(err, `could not keep the unlogged rows of ${name}: ${err.message}`, {})
      : err;
  };
  for (const { oid, name, isSequence, columns } of targets) {
    // A table or a column may have been renamed since.
    const alike = sources.filter((one) => one.isSequence === isSequence);
    const source =
      alike.find((one) => one.name === name) ??
      alike.find((one) => one.oid === oid && !all.some((other) => other.name === one.name));
    const pairs = (columns ?? []).flatMap((column) => {
      const match = (key: 'name' | 'place') => source?.columns?.find((one) => one[key] === column[key]);
      const found = match('name') ?? match('place');
      if (source && !found)
        say(`warning: column ${column.name} of unlogged table ${name} has lost its values`);
      return found ? [[found.name, column.name] as const] : [];
    });
    if (!source || pairs.length === 0) say(`warning: unlogged relation ${name} has no history, and is empty`);
    else if (isSequence) {
      const [row] = await sql(from, `select last_value, is_called from ${source.name}`);
      await sql(to, `select setval(${oid}, ${row![0]}, '${row![1]}')`).catch(failedIn(name));
    } else {
      const [read, written] = [0, 1].map((side) => pairs.map((pair) => pair[side]).join());
      const copyTo = `copy (select ${read} from only ${source.name}) to stdout`;
      await copyBetween(from, copyTo, to, `copy ${name} (${written}) from stdin`).catch(failedIn(name));
      filled.push(name);
    }
  }
  for (const { name, foreignKeys } of targets)
    for (const key of foreignKeys ?? [])
      await sql(to, `savepoint s; alter table ${name} add ${key}; rollback to s`).catch(failedIn(name));
  // The commit must show in the WAL, even without any row, so that the copy is not taken for its source.
  await sql(to, 'select pg_current_xact_id(); commit');
  return filled;
}
