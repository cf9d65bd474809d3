/** Removes the passwords that a branch has inherited: those of roles, and those with which it would log in elsewhere. */
import pg from 'pg';
import type { DefaultServer } from '../../../pgwire/client/options.js';
import type { Wire } from '../../../pgwire/client/wire.js';
import { inEachDatabase } from '../../computes/each-database.js';
import { sql } from '../../computes/wire-sql.js';
import type { OwnPassword } from '../registry/registry.js';
import { saltOf } from './set-password.js';

const text = (pattern: RegExp): string => pg.escapeLiteral(pattern.source);

/** libpq's keywords for secrets. */
const KEYWORD = '(?:password|sslpassword|oauth_client_secret|scram_client_key|scram_server_key)';
const URI_PASSWORD = pg.escapeLiteral(String.raw`(postgres(?:ql)?://[^:/@\s']*):[^/@\s']+@`);

/** SQL for a connection string without its secrets. */
function cleanConnection(value: string): string {
  const parameter = pg.escapeLiteral(String.raw`(?<=[?&])${KEYWORD}=[^&]*&?`);
  const pair = pg.escapeLiteral(
    String.raw`(?<![^\s'])${KEYWORD}\s*=\s*(?:'(?:\\.|[^'\\])*'|(?:\\.|[^\s\\])*)`,
  );
  return `case when ${value} ~ '^postgres(ql)?://'
    then regexp_replace(regexp_replace(${value}, ${URI_PASSWORD}, '\\1@'), ${parameter}, '', 'g')
    else regexp_replace(${value}, ${pair}, '', 'g') end`;
}

/**
 * SQL for code or a setting whose connection strings, such as those for dblink, have lost their passwords. A password counts
 * only if no quote is between it and another keyword of libpq, so that assignments to a column "password" stay.
 */
function cleanCode(value: string): string {
  const other = String.raw`\m(?:host|hostaddr|port|dbname|user)=`;
  const inside = String.raw`(?:[^';,\n]|'')*`;
  const secret = String.raw`(?:''[^']+''|[^\s'"$%][^\s']*)`;
  const after = pg.escapeLiteral(String.raw`(${other}${inside}\spassword=)${secret}`);
  const before = pg.escapeLiteral(String.raw`('password=)${secret}(?=\s${inside}${other})`);
  return `regexp_replace(regexp_replace(regexp_replace(${value},
    ${after}, '\\1removed', 'g'), ${before}, '\\1removed', 'g'), ${URI_PASSWORD}, '\\1@', 'g')`;
}

/** Every wrapper has its own names for credentials, so a user mapping keeps only what is known to be none. */
const HARMLESS = `option ~ '^(user|username|password_required|use_scram_passthrough)='`;
const SECRET_OPTION = text(
  /^[^=]*(password|passwd|pwd|passphrase|secret|token|credentials?|(api|access|account|private|secret|sa)_?key)=|=.*((password|pwd)\s*=|:\/\/[^/@]*:[^/@]*@)/,
);

/** SQL that replaces an array by `element` for each `option` of it that satisfies `condition`. */
function changeArray(catalog: string, column: string, condition: string, element = 'option'): string {
  const changed = `(select array_agg(${element} order by n) from unnest(${column}) with ordinality o(option, n) where ${condition})`;
  return `update ${catalog} set ${column} = ${changed} where ${column} is distinct from ${changed}`;
}

const SHARED = [
  'update pg_authid set rolpassword = null where rolpassword is not null',
  `update pg_subscription set subconninfo = ${cleanConnection('subconninfo')}
   where subconninfo <> ${cleanConnection('subconninfo')}`,
  changeArray('pg_db_role_setting', 'setconfig', 'true', cleanCode('option')),
];

/** dblink has a wrapper, too. Most databases have none, and a new branch would have to fetch the other catalogs. */
const HAS_WRAPPER = 'select exists (select from pg_foreign_data_wrapper)';

const IN_DATABASE = [
  changeArray('pg_user_mapping', 'umoptions', HARMLESS),
  ...Object.entries({
    pg_foreign_data_wrapper: 'fdwoptions',
    pg_foreign_server: 'srvoptions',
    pg_foreign_table: 'ftoptions',
  }).map(([catalog, column]) => changeArray(catalog, column, `option !~* ${SECRET_OPTION}`)),
  `update pg_proc set prosrc = ${cleanCode('prosrc')} where oid >= 16384 and prosrc ~ 'password=|://' and prosrc <> ${cleanCode('prosrc')}`,
  // They may quote the old values.
  `delete from pg_statistic where starelid = any ('{pg_user_mapping, pg_foreign_data_wrapper, pg_foreign_server,
     pg_foreign_table, pg_proc, pg_rewrite, pg_subscription, pg_db_role_setting}'::regclass[])`,
];

/** The statements that define views again. Only those that call dblink can have a connection string. */
const VIEWS = `select format('create or replace view %s%s as %s', c.oid::regclass,
    ' with (' || array_to_string(reloptions, ', ') || ')', ${cleanCode('definition')})
  from pg_class c, pg_get_viewdef(c.oid) definition
  where relkind = 'v' and definition <> ${cleanCode('definition')} and c.oid in (
    select ev_class from pg_proc p join pg_depend on refclassid = 'pg_proc'::regclass and refobjid = p.oid
      join pg_rewrite r on classid = 'pg_rewrite'::regclass and objid = r.oid where proname = 'dblink')`;

/**
 * Data that already has one of the branch's passwords comes from its own history, and stays as it is. The caller
 * makes the changes durable. Throws SQL_FAILED.
 */
export async function removeInheritedPasswords(
  server: DefaultServer,
  wire: Wire,
  own: readonly OwnPassword[],
): Promise<void> {
  const patterns = own.map((one) => pg.escapeLiteral(`%:${saltOf(one).toString('base64')}$%`));
  const found = await sql(
    wire,
    `select 1 from pg_authid where rolpassword like any (array[${patterns.join()}])`,
  );
  if (found.length > 0) return;
  await sql(wire, SHARED.join(';'));
  await inEachDatabase(server, async (inner) => {
    const [row] = await sql(inner, HAS_WRAPPER);
    if (row![0] === 'f') return;
    await sql(inner, `set synchronous_commit = off; set event_triggers = off; ${IN_DATABASE.join(';')}`);
    for (const [statement] of await sql(inner, VIEWS)) await sql(inner, statement!);
  });
}
