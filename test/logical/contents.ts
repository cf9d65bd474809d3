/** The tests' own description of a database, which is the same on all versions of PostgreSQL and uses none of the follower's code. */
import pg from 'pg';
import { Cluster } from '../../src/cluster/records/cluster.js';
import type { TestCluster } from '../helpers/cluster.js';
import type { Address } from './dumps.js';

export type Query = (text: string) => Promise<Record<string, unknown>[]>;

export const queryOf =
  (client: pg.Client): Query =>
  async (text) =>
    [(await client.query(text)) as pg.QueryResult | pg.QueryResult[]].flat().at(-1)!.rows as Record<
      string,
      unknown
    >[];

/** Checks a new branch, and deletes it. `said`: the warnings and notes of its creation. */
export async function inBranch(
  { manager, superuser: user }: TestCluster,
  check: (query: Query, said: string, address: Address) => Promise<void>,
  initSql?: string,
): Promise<void> {
  const said: string[] = [];
  const { root, port, notice, connection } = await manager.branches.create('b', {
    initSql,
    warn: (line) => said.push(line),
  });
  const host = Cluster.use(root, ({ manifest }) => manifest.volume.socketDir);
  const client = new pg.Client({ host, port, user, database: connection.database });
  await client.connect();
  await check(queryOf(client), [...said, ...notice].join('\n'), { host, port, user }).finally(() =>
    client.end(),
  );
  await manager.branches.delete('b');
}

const USERS = `nspname !~ '^(pg_|aurora_follower_|information_schema|unfollowed)'`;

/** The rows of each table by its name, and the definitions under "KIND NAME". */
export async function contentsOf(query: Query): Promise<Record<string, string>> {
  const relations = `pg_class c join pg_namespace n on n.oid = relnamespace and ${USERS}`;
  const name = `format('%I.%I', nspname, relname)`;
  const rows = (await query(`
    select 'relation ' || ${name} as key, concat_ws(' ', relkind, relowner::regrole, relrowsecurity, relreplident,
        pg_get_expr(relpartbound, c.oid), obj_description(c.oid, 'pg_class'), case relkind when 'i' then pg_get_indexdef(c.oid) end,
        array(select grantee::regrole || privilege_type from aclexplode(relacl)
          where grantee <> relowner order by 1),
        array(select concat_ws(' ', attname, format_type(atttypid, atttypmod), attnotnull, attidentity, pg_get_expr(adbin, adrelid))
          from pg_attribute left join pg_attrdef on adrelid = attrelid and adnum = attnum
          where attrelid = c.oid and attnum > 0 and not attisdropped and relkind in ('r', 'p', 'v', 'm') order by attname),
        array(select conname || contype::text || convalidated from pg_constraint
          where conrelid = c.oid and contype <> 'n' and conparentid = 0 order by conname),
        array(select polname from pg_policy where polrelid = c.oid order by 1),
        array(select tgname from pg_trigger where tgrelid = c.oid and not tgisinternal order by 1)) as value,
      case relkind when 'r' then ${name} end as "table"
    from ${relations}
    union all select 'function ' || p.oid::regprocedure, proowner::regrole || prosrc, null
    from pg_proc p join pg_namespace n on n.oid = pronamespace and ${USERS} where probin is null and prolang <> 12
      and not exists (select from pg_depend where objid = p.oid and deptype = 'e')
    union all select 'enum ' || enumtypid::regtype, string_agg(enumlabel, ' ' order by enumsortorder), null
    from pg_enum group by enumtypid`)) as { key: string; value: string; table: string | null }[];
  const digests = rows.flatMap(({ table }) =>
    table === null
      ? []
      : `select ${pg.escapeLiteral(table)} as key, count(*) || ' ' || coalesce(md5(string_agg(to_jsonb(t.*)::text, ''
          order by to_jsonb(t.*)::text collate "C")), '') as value from only ${table} t`,
  );
  const all = [...rows, ...(digests.length > 0 ? await query(digests.join(' union all ')) : [])];
  return Object.fromEntries(all.map(({ key, value }) => [key as string, value as string]));
}
