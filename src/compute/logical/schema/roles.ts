/** The source's roles with their memberships and settings, and the database's owner, privileges and settings. No passwords. */
import { isServiceRole, type Scope } from '../source/catalog.js';
import { requoted } from '../source/keywords.js';
import {
  identifier,
  isRefusal,
  literal,
  reasonOf,
  sqlstate,
  textArray,
  type Session,
} from '../sessions/session.js';

export const READS_ALL = 'pg_read_all_data';
const DEPENDENT_OBJECTS = '2BP01';
const ATTRIBUTES = {
  rolsuper: 'superuser',
  rolinherit: 'inherit',
  rolcreaterole: 'createrole',
  rolcreatedb: 'createdb',
  rolcanlogin: 'login',
  rolreplication: 'replication',
  rolbypassrls: 'bypassrls',
};
/** A service's role is copied only for its members' rights in the database. It gives no way into this host. */
const NOT_OF_GROUPS = ['rolsuper', 'rolcanlogin', 'rolreplication'];
const OF_HOST = ['pg_execute_server_program', 'pg_read_server_files', 'pg_write_server_files'];
/** They name files of the source's host. */
const NOT_COPIED = '^(.*_preload_libraries|default_tablespace|temp_tablespaces|dynamic_library_path)=';

export interface Roles {
  readonly names: readonly string[];
  /** They give existing roles all that they have at the source. */
  readonly statements: readonly string[];
}

/** `superuser`: main's, which stays as it is. */
export async function readRoles(source: Session, scope: Scope, superuser: string): Promise<Roles> {
  const column = async (select: string): Promise<string[]> =>
    (
      await source.query(`with known as (select * from pg_roles
            where not ${isServiceRole('rolname', scope)} and rolname <> ${literal(superuser)}),
          copied as (select * from known where rolname !~ '^pg_'),
          db as (select * from pg_database where datname = current_database())
        ${select} order by 1`)
    ).map(([text]) => text!);
  const isGroup = (name: string): string => `${name} = any (${textArray(scope.groups)})`;
  const attributes = Object.entries(ATTRIBUTES).map(
    ([has, word]) =>
      `case when ${has} and not ${NOT_OF_GROUPS.includes(has) && isGroup('rolname')} then '' else 'no' end || '${word}'`,
  );
  const alterations =
    await column(`select format('alter role %I %s connection limit %s valid until %L', rolname,
    concat_ws(' ', ${attributes.join()}), rolconnlimit, coalesce(rolvaliduntil, 'infinity')) from copied`);
  // Before PostgreSQL 16, a membership has only the first of its options.
  const memberships =
    await column(`select format('grant %I to %I with admin %s, inherit %s, set %s', r.rolname, m.rolname,
      bool_or(admin_option)::text, bool_or(coalesce((to_jsonb(a) ->> 'inherit_option')::bool, m.rolinherit))::text,
      bool_or(coalesce((to_jsonb(a) ->> 'set_option')::bool, true))::text)
    from pg_auth_members a join known r on r.oid = roleid join copied m on m.oid = member
    where not (${isGroup('m.rolname')} and r.rolname = any (${textArray(OF_HOST)})) group by r.rolname, m.rolname`);
  const owner =
    await column(`select format('alter database %I owner to %I', datname, coalesce(rolname, session_user))
    from db left join known r on r.oid = datdba`);
  const privileges = await column(`select format('grant %s on database %I to %s%s', privilege_type, datname,
      case when grantee = 0 then 'public' else quote_ident(coalesce(rolname, session_user)) end,
      case when is_grantable then ' with grant option' end)
    from db cross join aclexplode(coalesce(datacl, acldefault('d', datdba))) left join known r on r.oid = grantee
    where grantee in (0, datdba) or rolname is not null`);
  // pg_dump leaves information_schema out.
  const standard =
    await column(`select format('grant %s on %s %s to %s', privilege_type, kind, string_agg(name, ', ' order by name),
      coalesce(quote_ident(rolname), 'public'))
    from (select 'schema', nspname::text, nspacl, nspowner from pg_namespace where nspname = 'information_schema'
        union all select 'table', c.oid::regclass::text, relacl, relowner from pg_class c join pg_namespace n on n.oid = relnamespace
        where nspname = 'information_schema' and c.oid < 16384) objects (kind, name, acl, owner)
      cross join aclexplode(acl) left join known r on r.oid = grantee
    where privilege_type in ('USAGE', 'SELECT') and (grantee = 0 or grantee <> owner and rolname is not null)
    group by privilege_type, kind, rolname`);
  // ALTER ROLE would need to know how each setting quotes its value. A database that was made read-only for the move
  // must not stay so.
  const settings =
    await column(`select format('insert into pg_db_role_setting select %s, %s, array_agg(s) from unnest(%L::text[]) s
        where current_setting(split_part(s, ''='', 1), true) is not null or split_part(s, ''='', 1) like ''%%.%%'' having count(*) > 0',
      case when setdatabase = 0 then '0' else '(select oid from pg_database where datname = current_database())' end,
      case when setrole = 0 then '0' else format('%L::regrole', quote_ident(rolname)) end,
      array(select s from unnest(setconfig) s
        where s !~ '${NOT_COPIED}' and (setrole <> 0 or s !~ '^default_transaction_read_only=')))
    from pg_db_role_setting left join copied r on r.oid = setrole
    where setdatabase in (0, (select oid from db)) and (setrole = 0 or rolname is not null)`);
  return {
    names: await column('select rolname from copied'),
    statements: [...alterations, ...memberships, ...owner, ...privileges, ...standard, ...settings].map(
      (text) => requoted(text, scope.major),
    ),
  };
}

const grantsAllData = (statement: string): boolean => statement.startsWith(`grant ${READS_ALL} to `);

/**
 * In one transaction. `former`: the roles that were copied before. Returns lines for LogicalState.leftOut. Memberships in
 * pg_read_all_data stay as they are: withholding.ts takes them away, and grantAllData() gives them.
 */
export async function applyRoles(main: Session, roles: Roles, former: readonly string[]): Promise<string[]> {
  const ours = `(select oid from pg_roles where rolname = any (${textArray([...roles.names, ...former])}))`;
  const preparations = await main.query(`
    select format('create role %I', name) from unnest(${textArray(roles.names)}) name
    where name not in (select rolname from pg_roles)
    union all select format('revoke %s from %s granted by %s cascade', roleid::regrole, member::regrole, grantor::regrole)
    from pg_auth_members where member in ${ours} and roleid <> '${READS_ALL}'::regrole
    union all select format('alter role %I nosuperuser nologin nobypassrls', rolname) from pg_roles
    where oid in ${ours} and rolname <> all (${textArray(roles.names)})
    union all select format('revoke all on database %I from %2$s cascade; revoke all on schema information_schema from %2$s cascade;
      revoke all on all tables in schema information_schema from %2$s cascade', current_database(), name)
    from (select oid::regrole::text from ${ours} r union all select 'public') grantees (name)`);
  const forget = `delete from pg_db_role_setting where setrole = 0 or setrole in ${ours}`;
  const statements = roles.statements.filter((statement) => !grantsAllData(statement));
  return tryEach(main, [...preparations.map(([statement]) => statement!), forget, ...statements]);
}

/** Returns lines for LogicalState.leftOut. */
export const grantAllData = (main: Session, { statements }: Roles): Promise<string[]> =>
  tryEach(main, statements.filter(grantsAllData));

async function tryEach(main: Session, statements: readonly string[]): Promise<string[]> {
  const leftOut = new Set<string>();
  await main.query('begin');
  for (const statement of statements)
    await main.query(`savepoint one; ${statement}; release one`).catch(async (err: unknown) => {
      if (!isRefusal(err)) throw err;
      await main.query('rollback to one');
      leftOut.add(`a role, or one of its rights or settings: ${reasonOf(err)}`);
    });
  await main.query('commit');
  return [...leftOut];
}

/** Returns those that must stay, because something here still belongs to them. applyRoles() has taken their LOGIN away. */
export async function dropRoles(main: Session, names: readonly string[]): Promise<string[]> {
  const staying: string[] = [];
  for (const name of names)
    await main.query(`drop role if exists ${identifier(name)}`).catch((err: unknown) => {
      if (sqlstate(err) !== DEPENDENT_OBJECTS) throw err;
      staying.push(name);
    });
  return staying;
}
