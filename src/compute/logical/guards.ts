/**
 * A policy that looks into other tables is right only if all of them show one moment. Where they do not, main gives the
 * table one more policy, which raises an error. Hiding its rows instead would be a wrong answer too.
 */
import { hasOneMoment, someNames, type LogicalState } from '../../engine/copies/logical-state.js';
import type { Entry } from './archive.js';
import { identifier, literal, type Session } from './sessions/session.js';
import { isStreamed, type Relation } from './source/catalog.js';

/** The names of the policies. The first is for rows that are older, and the second for rows that main never gets. */
const OF_OLDER = 'aurora_follower_older_rows';
const OF_LACKING = 'aurora_follower_lacking_rows';

const words = (text: string): string => `' ' || regexp_replace(lower(${text}), '\\W+', ' ', 'g') || ' '`;

/**
 * A query for each table with row security, and the relations with rows that decide what it shows. No catalog says what
 * the body of a function reads, so any mention counts, and EXECUTE stands for everything.
 */
const CONSULTED = `with recursive
  named (catalog, object, words) as materialized (
    select tableoid, oid, ${words('relname')} from pg_class
    where oid >= 16384 and relkind in ('r', 'p', 'v', 'm') and relpersistence <> 't'
    union all select tableoid, oid, ${words('proname')} from pg_proc where oid >= 16384),
  policies as (select p.tableoid, p.oid, polrelid from pg_policy p join pg_class c on c.oid = polrelid
    where relrowsecurity and polcmd in ('r', '*')),
  reached (root, catalog, object) as (
    select polrelid, tableoid, oid from policies
    union select root, next.* from reached, lateral (
      select refclassid, refobjid from pg_depend where classid = catalog and objid = object and refobjid >= 16384
        and catalog <> 'pg_class'::regclass and deptype = 'n' and refobjid <> root
        and refclassid = any ('{pg_class,pg_proc,pg_operator}'::regclass[])
      union all select tableoid, oid from pg_rewrite where catalog = 'pg_class'::regclass and ev_class = object
      union all select tableoid, oid from policies where catalog = 'pg_class'::regclass and polrelid = object
      union all select catalog, inhrelid from pg_inherits where catalog = 'pg_class'::regclass and inhparent = object
      union all select n.catalog, n.object from (select ${words('prosrc')} as body from pg_proc
          where reached.catalog = 'pg_proc'::regclass and oid = reached.object and probin is null offset 0) f
        join named n on strpos(body, words) > 0 or strpos(body, ' execute ') > 0 and n.catalog = 'pg_class'::regclass) next),
  consulted (root, relation) as (select root, object from reached join pg_class c on c.oid = object
    where catalog = 'pg_class'::regclass and relkind in ('r', 'm')),
  own (root, relation) as (select root, root from consulted
    union select root, inhrelid from own join pg_inherits on inhparent = relation)
  select root::int8, c.oid::int8, c.oid::regclass::text as name, (root, c.oid) in (table consulted) and c.oid <> root as "isOther",
    relispartition or c.oid in (select inhrelid from pg_inherits)
      or c.oid in (select unnest(extconfig) from pg_extension) as "isPart"
  from (table consulted union table own) found join pg_class c on c.oid = relation
  where relkind in ('r', 'm') order by name`;

interface Consulted {
  readonly root: number;
  readonly oid: number;
  readonly name: string;
  readonly isOther: boolean;
  /** If it is not followed, a query still succeeds on main, without its rows. */
  readonly isPart: boolean;
}

/** The policies that main needs in addition to `entries`, and lines for LogicalState.leftOut. */
export async function readGuards(
  source: Session,
  entries: readonly Entry[],
  relations: readonly Relation[],
): Promise<{ guards: Entry[]; leftOut: string[] }> {
  const followed = new Map(relations.map((one) => [one.oid, one]));
  const byRoot = new Map<number, Consulted[]>();
  for (const one of await source.objects<Consulted>(CONSULTED))
    (byRoot.get(one.root) ?? byRoot.set(one.root, []).get(one.root)!).push(one);
  const found = { guards: [] as Entry[], leftOut: [] as string[] };
  for (const table of entries) {
    const all = (table.kind === 'TABLE' && byRoot.get(table.oid)) || [];
    if (!all.some(({ isOther }) => isOther)) continue;
    const older = all.filter(({ oid }) => followed.has(oid) && !isStreamed(followed.get(oid)!));
    const lacking = all.filter(({ oid, isOther, isPart }) => isOther && isPart && !followed.has(oid));
    if (older.length + lacking.length === 0) continue;
    const names = someNames((lacking.length > 0 ? lacking : older).map(({ name }) => name));
    const label = `row security of ${table.schema}.${table.name}`;
    const reason =
      lacking.length > 0
        ? `it depends on ${names}, whose rows are not followed, so policy ${OF_LACKING} refuses queries`
        : `it depends on ${names}, which main does not stream, so it refuses queries. Use tables with a primary key, or a branch`;
    found.guards.push(guard(table, lacking.length > 0 ? OF_LACKING : OF_OLDER, `${label}: ${reason}`));
    if (lacking.length > 0) found.leftOut.push(`${label}: ${reason}`);
  }
  return found;
}

/** The cast fails and quotes the message, so no function is needed. The follower passes, to compute materialized views. */
function guard(table: Entry, name: string, message: string): Entry {
  const policy = `POLICY ${name} ON ${identifier(table.schema)}.${identifier(table.name)}`;
  const verdict = `CASE current_setting('session_replication_role') WHEN 'replica' THEN 'true' ELSE ${literal(message)} END`;
  return {
    ...table,
    id: -table.id,
    oid: 0,
    kind: 'POLICY',
    name: `${table.name} ${name}`,
    isPostData: true,
    create: `CREATE ${policy} AS RESTRICTIVE FOR SELECT USING ((${verdict})::boolean);\n`,
    drop: `DROP ${policy};\n`,
    accessMethod: '',
    needs: [table.id],
  };
}

const UNGUARD = `do $$ declare one regclass; begin
  for one in select polrelid from pg_policy where polname = '${OF_OLDER}'
  loop execute format('drop policy ${OF_OLDER} on %s', one); end loop; end $$`;

/** Statements for a copy of main. It keeps the policies if its tables show different moments. */
export const unguarding = (state: LogicalState): string[] =>
  hasOneMoment(state) && state.hasGuards ? [UNGUARD] : [];

export const hasGuards = async (main: Session): Promise<boolean> =>
  (await main.value(`select exists (select from pg_policy where polname = '${OF_OLDER}')`)) === 't';
