/**
 * A policy, view or function that hides rows by looking into other tables is right only if all of them show one moment.
 * Where they do not, main refuses the query. Hiding the rows instead would be a wrong answer too.
 */
import { someNames, type Guard } from '../../../engine/copies/logical-state.js';
import type { Entry } from './archive.js';
import { catalogOf, resetting, withholding } from './privileges.js';
import { identifier, literal, type Session } from '../sessions/session.js';
import { isStreamed, type Relation } from '../source/catalog.js';
import { requoted } from '../source/keywords.js';

const POLICY = 'aurora_follower_guard';

const words = (text: string): string => `' ' || regexp_replace(lower(${text}), '\\W+', ' ', 'g') || ' '`;

/**
 * A query for each object that decides which rows a role gets, with the relations whose rows it uses. No catalog says what
 * the body of a function reads, so any mention counts, and EXECUTE or a function like query_to_xml() stands for everything.
 */
const CONSULTED = `with recursive
  named (catalog, object, words) as materialized (
    select tableoid, oid, ${words('relname')} from pg_class
    where oid >= 16384 and relkind in ('r', 'p', 'v', 'm') and relpersistence <> 't'
    union all select tableoid, oid, ${words('proname')} from pg_proc where oid >= 16384
    union all select tableoid, oid, ${words('typname')} from pg_type where oid >= 16384 and typtype = 'd'),
  policies as (select p.tableoid, p.oid, polrelid from pg_policy p join pg_class c on c.oid = polrelid
    where relrowsecurity and polcmd in ('r', '*')),
  lenders (catalog, root, signature, grantees) as (
    select tableoid, oid, oid::regclass::text, array(select grantee from aclexplode(relacl) where grantee <> relowner
        union select grantee from pg_attribute, aclexplode(attacl) where attrelid = c.oid)
    from pg_class c where oid >= 16384 and relkind = 'v' and not coalesce((select option_value::bool
      from pg_options_to_table(reloptions) where option_name = 'security_invoker'), false)
    union all select tableoid, oid, oid::regprocedure::text,
      array(select grantee from aclexplode(coalesce(proacl, acldefault('f', proowner))) where grantee <> proowner)
    from pg_proc p where oid >= 16384 and prosecdef and prorettype <> all ('{trigger,event_trigger}'::regtype[])
      and not exists (select from pg_depend where refclassid = p.tableoid and refobjid = p.oid and classid = 'pg_class'::regclass)),
  reached (root, catalog, object, guessed) as (
    select polrelid, tableoid, oid, false from policies
    union select root, catalog, root, false from lenders where grantees <> '{}'
    union select root, next.* from reached, lateral (
      select refclassid, refobjid, guessed from pg_depend where classid = catalog and objid = object and refobjid >= 16384
        and catalog <> 'pg_class'::regclass and deptype = 'n' and refobjid <> root
        and refclassid = any ('{pg_class,pg_proc,pg_operator,pg_type}'::regclass[])
      union all select r.tableoid, r.oid, guessed from pg_rewrite r join pg_class c on c.oid = ev_class and relkind = 'v'
        where catalog = 'pg_class'::regclass and ev_class = object
      union all select tableoid, oid, guessed from policies where catalog = 'pg_class'::regclass and polrelid = object
      union all select catalog, inhrelid, guessed from pg_inherits where catalog = 'pg_class'::regclass and inhparent = object
      union all select tableoid, oid, guessed from pg_constraint where catalog = 'pg_type'::regclass and contypid = object
      union all select o.tableoid, o.oid, true from pg_proc f join pg_operator o on o.oid >= 16384 and strpos(prosrc, oprname) > 0
        where catalog = 'pg_proc'::regclass and f.oid = object and probin is null
      union all select n.catalog, n.object, guessed or strpos(body, words) = 0
        from (select body, body ~ ' (execute|\\w+_to_xml\\w*) ' as is_dynamic from (
          select ${words('prosrc')} from pg_proc
            where reached.catalog = 'pg_proc'::regclass and oid = reached.object and probin is null
          union all select ' execute ' from pg_policy
            where reached.catalog = 'pg_policy'::regclass and oid = reached.object and pg_get_expr(polqual, polrelid) ~ '_to_xml'
          ) bodies (body) offset 0) f
        join named n on strpos(body, words) > 0 or is_dynamic and n.catalog = 'pg_class'::regclass) next),
  own (root, relation) as (select polrelid, polrelid from policies
    union select root, inhrelid from own join pg_inherits on inhparent = relation)
  select root::int8, signature, c.oid::int8, c.oid::regclass::text as name, tree::int8,
    not guessed and signature is null
      and c.oid in (select inhrelid from pg_inherits
        union select objid from pg_depend where classid = 'pg_class'::regclass and deptype = 'e') as "isPart",
    signature is null or relrowsecurity or exists (select from unnest(grantees) grantee
      where not has_table_privilege(case grantee when 0 then 'public' else pg_get_userbyid(grantee) end, tree, 'select'))
      as "isHidden"
  from (select root, object, bool_and(guessed) as guessed
      from (select root, object, guessed from reached where catalog = 'pg_class'::regclass union select *, false from own) uses
      group by root, object) found
    join pg_class c on c.oid = object and relkind in ('r', 'm') left join lenders using (root),
    lateral (select coalesce(pg_partition_root(c.oid)::oid, c.oid)) trees (tree)
  order by name`;

interface Consulted {
  /** The oid of a table with row security, or of a view or function that reads as its owner. */
  readonly root: number;
  /** Null for a table. */
  readonly signature: string | null;
  readonly oid: number;
  readonly name: string;
  /** The same for all partitions of a table. */
  readonly tree: number;
  /** A policy names it. If it is not followed, the policy still works on main, without its rows. */
  readonly isPart: boolean;
  /** Some who may use the root cannot simply read all of this. */
  readonly isHidden: boolean;
}

/** Turns `entries` into what main is to have. */
export async function withGuards(
  source: Session,
  major: number,
  entries: readonly Entry[],
  relations: readonly Relation[],
): Promise<{ entries: Entry[]; guards: Guard[] }> {
  const followed = new Map(relations.map((one) => [one.oid, one]));
  const byRoot = new Map<number, Consulted[]>();
  for (const one of await source.objects<Consulted>(CONSULTED))
    (byRoot.get(one.root) ?? byRoot.set(one.root, []).get(one.root)!).push(one);
  const [added, replaced, guards] = [[] as Entry[], new Set<Entry>(), [] as Guard[]];
  for (const entry of entries) {
    const all = (catalogOf(entry) && byRoot.get(entry.oid)) || [];
    // One table by itself shows a role what it has shown that role before.
    if (new Set(all.map(({ tree }) => tree)).size < 2 || !all.some(({ isHidden }) => isHidden)) continue;
    const older = all.filter(({ oid }) => followed.has(oid) && !isStreamed(followed.get(oid)!));
    const lacking = all.filter(({ oid, tree, isPart }) => isPart && tree !== entry.oid && !followed.has(oid));
    if (older.length + lacking.length === 0) continue;
    const isLasting = lacking.length > 0;
    const names = someNames((isLasting ? lacking : older).map(({ name }) => name));
    const { signature } = all[0]!;
    const label = signature === null ? 'row security of' : 'privileges on';
    const line = `${label} ${entry.schema}.${entry.name}: queries are refused, because it depends on ${names}, which main does not ${isLasting ? 'follow' : 'stream'}`;
    const privileges = entries.filter(({ kind, needs }) => kind === 'ACL' && needs.includes(entry.id));
    const [guard, removal] =
      signature === null ? policyOf(entry, line) : denialOf(entry, requoted(signature, major), privileges);
    if (signature !== null) for (const one of privileges) replaced.add(one);
    added.push({ ...entry, id: -entry.id, oid: 0, accessMethod: '', needs: [entry.id], ...guard });
    guards.push({ line, isLasting, removal });
  }
  return { entries: [...entries.filter((entry) => !replaced.has(entry)), ...added], guards };
}

/** The cast fails and quotes the message, so no function is needed. The follower passes, to compute materialized views. */
function policyOf({ schema, name }: Entry, message: string): [Partial<Entry>, string] {
  const policy = `${POLICY} ON ${identifier(schema)}.${identifier(name)}`;
  const verdict = `CASE current_setting('session_replication_role') WHEN 'replica' THEN 'true' ELSE ${literal(message)} END`;
  const create = `CREATE POLICY ${policy} AS RESTRICTIVE FOR SELECT USING ((${verdict})::boolean);\n`;
  return [
    { kind: 'POLICY', name: `${name} ${POLICY}`, isPostData: true, create, drop: `DROP POLICY ${policy};\n` },
    `DROP POLICY IF EXISTS ${policy}`,
  ];
}

/** It takes the place of the object's privileges, and has the name that a dump gives those. */
function denialOf(entry: Entry, signature: string, privileges: readonly Entry[]): [Partial<Entry>, string] {
  const catalog = catalogOf(entry)!;
  const where = `oid = ${literal(signature)}::${catalog === 'pg_class' ? 'regclass' : 'regprocedure'}`;
  const name = entry.drop
    .replace(/^DROP (\w+) (?:"(?:[^"]|"")+"|[^.]+)\.(.*);\s*$/s, '$1 $2')
    .replace(/^VIEW/, 'TABLE');
  return [
    { kind: 'ACL', name, create: `${withholding(catalog, where)};`, drop: '' },
    [`${resetting(catalog, where)};`, ...privileges.map(({ create }) => create.trim())].join('\n'),
  ];
}
