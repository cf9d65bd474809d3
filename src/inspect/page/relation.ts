/** Resolves a relation to its files. Numbers need no server; a name is looked up in PostgreSQL. */
import type pg from 'pg';
import { resolveConnection, type DefaultServer } from '../../pgwire/client/options.js';
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import type { RelFileLocator } from '../../engine/wal/types.js';
import type { Attribute } from './decode.js';
import { parseRelation } from '../wal/input.js';
import { sessionOptions, WITH_USERS_NAMES } from '../../postgres/session-settings.js';
import { connect } from '../../pgwire/client/connect.js';

export interface InspectedRelation {
  readonly rel: RelFileLocator;
  /** Qualified name; null when only numbers were given. */
  readonly name: string | null;
  /** Sequence, heap, btree, ...; null when only the page itself shows it. */
  readonly kind: string | null;
  /** Columns in order, dropped ones included; null when unknown. */
  readonly attributes: readonly Attribute[] | null;
}

interface Row {
  name: string;
  relkind: string;
  relpersistence: string;
  amname: string | null;
  filenode: number | null;
  spc: number;
  db: number;
  attributes: Attribute[] | null;
}

const QUERY = `
  select format('%I.%I', n.nspname, c.relname) as name, c.relkind, c.relpersistence, am.amname,
         pg_relation_filenode(c.oid)::int8::float8 as filenode,
         coalesce(nullif(c.reltablespace, 0), d.dattablespace)::int8::float8 as spc,
         (case when c.relisshared then 0 else d.oid end)::int8::float8 as db,
         (select json_agg(json_build_object('name', a.attname, 'type', coalesce(t.typname, '-'), 'length', a.attlen, 'align', a.attalign)
                 order by a.attnum)
          from pg_attribute a left join pg_type t on t.oid = a.atttypid where a.attrelid = c.oid and a.attnum > 0) as attributes
  from pg_class c join pg_namespace n on n.oid = c.relnamespace left join pg_am am on am.oid = c.relam, pg_database d
  where d.datname = current_database() and c.oid = $1`;
const NAMES_QUERY = `
  select format('%s/%s/%s', coalesce(nullif(c.reltablespace, 0), d.dattablespace),
                case when c.relisshared then 0 else d.oid end, pg_relation_filenode(c.oid)) as numbers,
         format('%I.%I', n.nspname, c.relname) as name
  from pg_class c join pg_namespace n on n.oid = c.relnamespace, pg_database d
  where d.datname = current_database() and c.relpersistence <> 't'`;
/** Only this runs with the user's search path, in which a database's owner may have put functions. */
const OID_QUERY = 'select pg_catalog.to_regclass($1)::pg_catalog.oid as oid';

/**
 * `text` is `SPC/DB/REL` in numbers, or a name as SQL writes it (resolved in `database` on `server`). Throws
 * USAGE_RELATION, PSQL_CONNECT.
 */
export async function resolveRelation(
  text: string,
  server: DefaultServer,
  database: string | undefined,
  askPassword: () => Promise<string>,
): Promise<InspectedRelation> {
  if (/^\d+\/\d+\/\d+$/.test(text))
    return { rel: parseRelation(text), name: null, kind: null, attributes: null };
  const dbname = database ?? 'postgres';
  const row = await lookUp(`relation "${text}"`, { ...server, dbname, askPassword }, async (client) => {
    const named = await client.query<{ oid: number | null }>(OID_QUERY, [text]);
    await client.query('set search_path to pg_catalog');
    return (await client.query<Row>(QUERY, [named.rows[0]!.oid])).rows[0];
  });
  if (!row)
    throw new DbError('USAGE_RELATION', `relation "${text}" does not exist in database "${dbname}"`, {
      hint: 'Specify another database with --db, or specify the relation as SPC/DB/REL.',
    });
  if (row.filenode === null)
    throw new DbError('USAGE_RELATION', `relation "${text}" has no storage of its own`, {
      hint: 'Views, partitioned tables and the like have no pages; inspect the underlying tables or partitions.',
    });
  if (row.relpersistence !== 'p')
    throw new DbError(
      'USAGE_RELATION',
      `relation "${text}" is ${row.relpersistence === 't' ? 'temporary: its' : 'unlogged: its current'} pages are not in the volume`,
    );
  return {
    rel: { spcOid: row.spc, dbOid: row.db, relNumber: row.filenode },
    name: row.name,
    kind: row.relkind === 'S' ? 'sequence' : row.amname,
    attributes: row.relkind === 'i' ? null : row.attributes,
  };
}

/** Returns the names that a database's relations have now, by `SPC/DB/REL`. Throws as resolveRelation(). */
export function relationNames(
  server: DefaultServer,
  dbname = 'postgres',
  askPassword: () => Promise<string>,
): Promise<Map<string, string>> {
  return lookUp('the names of relations', { ...server, dbname, askPassword }, async (client) => {
    await client.query('set search_path to pg_catalog');
    const { rows } = await client.query<{ numbers: string; name: string }>(NAMES_QUERY);
    return new Map(rows.map(({ numbers, name }) => [numbers, name]));
  });
}

async function lookUp<T>(
  what: string,
  options: DefaultServer & { dbname: string; askPassword: () => Promise<string> },
  ask: (client: pg.Client) => Promise<T>,
): Promise<T> {
  const wanted = {
    ...options,
    applicationName: 'aurora inspect',
    sessionOptions: sessionOptions(WITH_USERS_NAMES),
  };
  let client;
  try {
    client = await connect(resolveConnection(wanted, {}, null), wanted);
  } catch (err) {
    if (!isDbError(err, 'PSQL_CONNECT')) throw err;
    throw new DbError('PSQL_CONNECT', `cannot look up ${what}: ${err.message.split('\n')[0]}`, {
      hint: 'PostgreSQL resolves names. While it is down, specify the relation as SPC/DB/REL, e.g. 1663/5/1259.',
      cause: err,
    });
  }
  try {
    return await ask(client);
  } catch (err) {
    throw new DbError('USAGE_RELATION', `cannot look up ${what}: ${errorMessage(err)}`, {
      cause: err,
    });
  } finally {
    await client.end();
  }
}
