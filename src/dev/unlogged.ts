/**
 * Unlogged tables have no history, and are empty in a copy. So their present rows are copied into it by SQL: their
 * pages could name transactions that the copy does not know.
 */
import { readCopy } from '../cluster/branches/copy-notice.js';
import { withPrivateServer } from '../cluster/branches/private-server.js';
import { inSession, ownSession } from '../cluster/computes/own-session.js';
import { copyBetween, sql } from '../cluster/computes/wire-sql.js';
import { withNodes } from '../cluster/connections/node-clients.js';
import { defaultServer } from '../cluster/default-server.js';
import { runsHere } from '../cluster/computes/here.js';
import { errorMessage, isDbError, reworded } from '../base/errors.js';
import { quoted } from '../engine/copies/unlogged.js';
import { parseLsn, type Lsn } from '../engine/lsn.js';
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
  readonly columns: { name: string; place: string; type: string }[] | null;
  /** Those that fire under session_replication_role = replica, each with the word that enables it so. */
  readonly triggers: { name: string; mode: string }[] | null;
  /** `orphans` deletes the rows that violate the key, and returns them. */
  readonly foreignKeys: { definition: string; orphans: string }[] | null;
}

interface Manner {
  /** Rows that do not fit the copy are left out, with a warning. */
  readonly isLenient?: boolean;
  /** The source is about to be replaced. Its sessions are ended, and its tables accept no change until this is disposed of. */
  readonly held?: AsyncDisposableStack;
}

const ORPHANS = `
  select format('delete from only %s c where row(%s) is not null and not exists (select from %s p where %s) returning 1',
    conrelid::regclass, string_agg(format('c.%I', a.attname), ','), confrelid::regclass,
    string_agg(format('p.%I operator(%s) c.%I', b.attname, op::regoper, a.attname), ' and '))
  from unnest(conkey, confkey, conpfeqop) k (own, other, op), pg_attribute a, pg_attribute b
  where (a.attrelid, a.attnum, b.attrelid, b.attnum) = (conrelid, own, confrelid, other)`;

const RELATIONS = `
  select coalesce(json_agg(r), '[]') from (
    select oid, oid::regclass as name, relkind = 'S' as "isSequence", relpersistence = 'u' as "isUnlogged",
      (select json_agg(json_build_object('name', quote_ident(attname), 'place', concat_ws(' ', attrelid, attnum, atttypid),
         'type', format_type(atttypid, atttypmod)))
       from pg_attribute where attrelid = c.oid and attnum > 0 and not attisdropped and attgenerated = '') as columns,
      (select json_agg(json_build_object('name', quote_ident(tgname), 'mode', case tgenabled when 'A' then 'always' else 'replica' end))
       from pg_trigger where tgrelid = c.oid and tgenabled in ('A', 'R')) as triggers,
      (select json_agg(json_build_object('definition', pg_get_constraintdef(oid), 'orphans', (${ORPHANS})))
       from pg_constraint where conrelid = c.oid and contype = 'f' and convalidated and relpersistence = 'u'
         and confrelid in (select oid from pg_class where relkind = 'p' or conparentid = 0 and not relispartition)) as "foreignKeys"
    from pg_class c where relkind in ('r', 'S') and oid >= 16384 and relpersistence <> 't') r`;

/** Names the unlogged tables and sequences that the volume of the directory `root` has at `lsn`. */
export function unloggedIn(root: string, lsn: Lsn): Promise<string[]> {
  return withNodes(root, 'copy', async (nodes) => (await readCopy(nodes, lsn)).emptied());
}

/**
 * Gives the unlogged relations of `copy` the contents that they have in the running database of the directory `from`.
 * Returns their names. Throws SQL_FAILED.
 */
export async function carryUnlogged(
  from: string,
  copy: Copy,
  say: Say,
  manner: Manner = {},
): Promise<string[]> {
  const { root } = copy;
  const names = await unloggedIn(root, parseLsn(copy.branch.lsn));
  if (names.length === 0) return [];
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
      else {
        await using own = new AsyncDisposableStack();
        const one = (manner.held ?? own).adopt(await ownSession(source, database), (wire) => wire.close());
        filled.push(...(await inSession(target, database, (other) => copyRows(one, other, say, manner))));
      }
    return filled;
  };
  return runsHere(root)
    ? fill(defaultServer(root)!)
    : withPrivateServer({ root, timeoutMs: TIMEOUT_MS }, fill);
}

/** For a copy that replaces nothing, so that a failure loses no row. */
export async function tryToCarry(from: string | null, copy: Copy, say: Say): Promise<void> {
  const warn = async (why: string): Promise<void> => {
    const names = await unloggedIn(copy.root, parseLsn(copy.branch.lsn));
    if (names.length > 0) say(`warning: the copy lacks the unlogged rows of ${names.join(', ')}${why}`);
  };
  if (from === null) await warn('');
  else
    await carryUnlogged(from, copy, say, { isLenient: true }).catch((err: unknown) =>
      warn(`: ${errorMessage(err)}`),
    );
}

const relationsOf = async (wire: Wire): Promise<Relation[]> =>
  JSON.parse((await sql(wire, RELATIONS))[0]![0]!) as Relation[];

/**
 * Begins the transaction in which the source is read, and locks the tables that `kept` may be filled from. The server's
 * stop signals the newest sessions first, so once the older ones are ended, no writer outlives this lock.
 */
async function beginReading(from: Wire, kept: readonly Relation[] | undefined): Promise<void> {
  const tables = (kept ? await relationsOf(from) : [])
    .filter((one) => !one.isSequence && kept!.some(({ oid, name }) => one.oid === oid || one.name === name))
    .map(({ name }) => `lock only ${name} in share mode`);
  const others = 'pg_stat_activity where datname = current_database() and pid <> pg_backend_pid()';
  if (tables.length > 0) await sql(from, `select pg_terminate_backend(pid) from ${others}`);
  // In a deadlock, the writer is the one to fail.
  await sql(
    from,
    `begin isolation level repeatable read read only; set local deadlock_timeout = '1min'; ${tables.join(';')}`,
  );
}

async function copyRows(from: Wire, to: Wire, say: Say, { isLenient, held }: Manner): Promise<string[]> {
  // Triggers have fired for these rows already, and foreign keys are checked when all tables are filled.
  await sql(to, 'begin; set local session_replication_role = replica; set local event_triggers = off');
  const all = await relationsOf(to);
  const [targets, filled] = [all.filter(({ isUnlogged }) => isUnlogged), [] as string[]];
  const triggers = targets.flatMap(({ name, triggers }) =>
    (triggers ?? []).map((trigger) => ({ table: `alter table only ${name}`, ...trigger })),
  );
  for (const { table, name } of triggers) await sql(to, `${table} disable trigger ${name}`);
  await beginReading(from, held && targets);
  const sources = await relationsOf(from);
  const onBoth = (text: string): Promise<unknown> => Promise.all([sql(from, text), sql(to, text)]);
  const failure = (name: string, err: unknown): unknown =>
    isDbError(err) ? reworded(err, `could not keep the unlogged rows of ${name}: ${err.message}`, {}) : err;
  for (const { oid, name, isSequence, columns } of targets) {
    // A table or a column may have been renamed since, and another may have taken its name.
    const alike = sources.filter((one) => one.isSequence === isSequence);
    const [sameName, sameOid] = [
      alike.find((one) => one.name === name),
      alike.find((one) => one.oid === oid),
    ];
    const isRenamed = sameOid && (sameName || !all.some((other) => other.name === sameOid.name));
    const source = isRenamed ? sameOid : sameName;
    if (sameName && source !== sameName)
      say(`note: unlogged relation ${name} has the contents of ${source!.name}`);
    const pairs = (columns ?? []).flatMap((column) => {
      const match = (key: 'name' | 'place') => source?.columns?.find((one) => one[key] === column[key]);
      const found = match('place') ?? match('name');
      if (found && found.name !== column.name && match('name'))
        say(`note: column ${column.name} of unlogged table ${name} has the values of column ${found.name}`);
      if (found && found.type !== column.type)
        say(
          `warning: column ${column.name} of unlogged table ${name} is converted from ${found.type} to ${column.type}`,
        );
      if (source && !found)
        say(`warning: column ${column.name} of unlogged table ${name} has lost its values`);
      return found ? [[found.name, column.name] as const] : [];
    });
    if (!source || pairs.length === 0) say(`warning: unlogged relation ${name} has no history, and is empty`);
    else
      try {
        await onBoth('savepoint t');
        if (isSequence) {
          const [row] = await sql(from, `select last_value, is_called from ${source.name}`);
          await sql(to, `select setval(${oid}, ${row![0]}, '${row![1]}')`);
        } else {
          const [read, written] = [0, 1].map((side) => pairs.map((pair) => pair[side]).join());
          const copyTo = `copy (select ${read} from only ${source.name}) to stdout`;
          await copyBetween(from, copyTo, to, `copy ${name} (${written}) from stdin`);
          filled.push(name);
        }
        await onBoth('release t');
      } catch (err) {
        if (!isLenient) throw failure(name, err);
        await onBoth('rollback to t');
        say(`warning: ${errorMessage(failure(name, err))}`);
      }
  }
  const keys = targets.flatMap(({ name, foreignKeys }) =>
    (foreignKeys ?? []).map((key) => ({ name, ...key })),
  );
  for (let i = 0; i < keys.length; i++) {
    const { name, definition, orphans } = keys[i]!;
    try {
      await sql(to, `savepoint s; alter table ${name} add ${definition}; rollback to s`);
    } catch (err) {
      // The key held at the copy's moment, so such rows were written after it.
      const { length } = isLenient ? await sql(to, `rollback to s; ${orphans}`) : [];
      if (length === 0) throw failure(name, err);
      say(
        `warning: the copy lacks the rows of unlogged table ${name} that refer to rows newer than it: ${length}`,
      );
      // Other tables may refer to the deleted rows.
      i = -1;
    }
  }
  for (const { table, name, mode } of triggers) await sql(to, `${table} enable ${mode} trigger ${name}`);
  // The commit must show in the WAL, even without any row, so that the copy is not taken for its source.
  await sql(to, 'select pg_current_xact_id(); commit');
  return filled;
}
