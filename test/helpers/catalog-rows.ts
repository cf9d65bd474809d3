/** The rows of all system catalogs in a form that an upgrade should not change: with names in place of OIDs. */
import type pg from 'pg';

/** Columns that name an object of any catalog, and the columns that say of which. */
const CLASS_OF: Readonly<Record<string, string>> = {
  objid: 'classid',
  refobjid: 'refclassid',
  objoid: 'classoid',
};

/** Expressions, lists of OIDs and NO INHERIT are compared by a dump. Estimates and horizons are not part of an object. */
const COLUMNS = `select c.relname as catalog, json_agg(json_build_object('name', attname, 'isOid', atttypid = 'oid'::regtype,
    'target', (select pktable from pg_get_catalog_foreign_keys() where fktable = c.oid and fkcols = array[attname::text] and pkcols = '{oid}'))
    order by attnum) as columns
  from pg_class c join pg_attribute on attrelid = c.oid
  where c.oid < 16384 and relnamespace = 'pg_catalog'::regnamespace and relkind = 'r' and attnum > 0
    and atttypid <> all ('{pg_node_tree,oidvector,oid[],xid}'::regtype[])
    and attname !~ '^(oid|relpages|reltuples|relall.*|relhas.*|attcacheoff|attndims|connoinherit|indcheckxmin|dathasloginevt)$'
  group by 1`;

interface Column {
  readonly name: string;
  readonly isOid: boolean;
  readonly target: string | null;
}

/** What to select from each catalog, by the columns of this server's version. */
export async function catalogQueries(client: pg.Client): Promise<Map<string, string>> {
  const { rows } = await client.query<{ catalog: string; columns: Column[] }>(COLUMNS);
  const valueOf = ({ name, isOid, target }: Column): string[] => {
    const catalog = CLASS_OF[name] ?? (target && `'${target}'::regclass`);
    if (catalog) return [`(pg_identify_object(${catalog}, ${name}, 0)).identity`];
    return isOid ? [] : [name];
  };
  return new Map(
    rows.map(({ catalog, columns }) => [
      catalog,
      `select concat_ws(' | ', ${columns.flatMap(valueOf).join(', ')}) as row from ${catalog} own`,
    ]),
  );
}

/** Each row begins with its catalog's name. Only those count that were written by `firstXid` or later. */
export async function catalogRows(
  client: pg.Client,
  queries: ReadonlyMap<string, string>,
  firstXid = 0,
): Promise<string[]> {
  const all: string[] = [];
  for (const [catalog, query] of queries) {
    const { rows } = await client.query<{ row: string }>(
      `${query} where own.xmin::text::bigint >= ${firstXid}`,
    );
    // The triggers of a foreign key are named after their OIDs.
    all.push(...rows.map(({ row }) => `${catalog}: ${row.replace(/(RI_ConstraintTrigger_._)\d+/g, '$1')}`));
  }
  return all.filter((row) => !/\.pg\.dropped\.|^pg_namespace: pg_(toast_)?temp_/.test(row));
}
