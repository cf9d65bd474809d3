/** Digests of all that decides who may read or run an object of the source. withholding.ts compares them with earlier ones. */
import { digestSql, excludedTables, isServiceRole, like, type Scope } from './catalog.js';
import type { Session } from '../sessions/session.js';

export interface RelationRights {
  readonly oid: number;
  /** Neither is quoted. */
  readonly schema: string;
  readonly name: string;
  /** It changes with the owner, privileges, schema, parents, policies or query. */
  readonly digest: string;
  /** A table without row security, or a sequence: privileges alone decide who reads it, and they give all rows. */
  readonly isPlain: boolean;
  readonly hasRows: boolean;
  readonly parents: readonly number[];
  readonly hasChildren: boolean;
  readonly hasRowSecurity: boolean;
}

export interface Rights {
  /** One digest of all roles and memberships, and of the database's owner and privileges. */
  readonly roles: string;
  readonly relations: readonly RelationRights[];
  /** Of what a policy or a view may compute with: each function, and each role's settings. */
  readonly others: readonly string[];
  /** The SECURITY DEFINER functions that an index calls, as schema.name. */
  readonly indexed: readonly string[];
}

export async function readRights(source: Session, scope: Scope): Promise<Rights> {
  const isFollowed = (object: string): string => `${object}.oid >= 16384 and nspname !~ '^pg_(toast_)?temp_'
    and not ${like('nspname', scope.schemas)}
    and not exists (select from pg_depend where classid = ${object}.tableoid and objid = ${object}.oid and deptype = 'e')`;
  const ofRelation = `row(c.oid, nspname, nspowner, nspacl, relname, relowner, relacl, relrowsecurity, relforcerowsecurity,
    case when relkind = 'v' then reloptions end,
    array(select row(attnum, attacl)::text from pg_attribute where attrelid = c.oid and attacl is not null order by attnum),
    array(select inhparent from pg_inherits where inhrelid = c.oid order by 1),
    array(select xmin::text from pg_policy where polrelid = c.oid order by oid),
    array(select xmin::text from pg_rewrite where ev_class = c.oid order by oid))::text`;
  const relations = await source.objects<RelationRights>(`with recursive ${excludedTables(scope)}
    select c.oid::int8, nspname as schema, relname as name, ${digestSql(ofRelation)} as digest,
      relkind in ('r', 'p', 'S') and not relrowsecurity as "isPlain", relkind = 'r' as "hasRows",
      array(select inhparent::int8 from pg_inherits where inhrelid = c.oid) as parents,
      exists (select from pg_inherits where inhparent = c.oid) as "hasChildren", relrowsecurity as "hasRowSecurity"
    from pg_class c join pg_namespace n on n.oid = relnamespace
    where relkind in ('r', 'p', 'S', 'v', 'm', 'f') and ${isFollowed('c')} and c.oid not in (table excluded) order by 1`);
  const roles = await source.value(`select ${digestSql(`row(datdba, datacl,
      array(select row(oid, rolname, rolsuper, rolinherit, rolcanlogin, rolbypassrls)::text from pg_roles
        where not ${isServiceRole('rolname', scope)} order by oid),
      array(select m::text from pg_auth_members m join pg_roles r on r.oid = member
        where not ${isServiceRole('rolname', scope)} order by roleid, member, grantor))::text`)}
    from pg_database where datname = current_database()`);
  const others =
    await source.query(`select ${digestSql('row(p.oid, p.xmin, nspname, nspowner, nspacl)::text')}
    from pg_proc p join pg_namespace n on n.oid = pronamespace where ${isFollowed('p')}
    union all select ${digestSql('s::text')} from pg_db_role_setting s order by 1`);
  const indexed = await source.query(`select distinct nspname || '.' || proname
    from pg_proc p join pg_namespace n on n.oid = pronamespace
      join pg_depend on refclassid = p.tableoid and refobjid = p.oid and classid = 'pg_class'::regclass
      join pg_index on indexrelid = objid
    where prosecdef`);
  const first = ([value]: readonly (string | null)[]): string => value!;
  return { roles: roles!, relations, others: others.map(first), indexed: indexed.map(first) };
}
