/** Removes the passwords that a branch has inherited: those of roles, and those with which it would log in elsewhere. */
import pg from 'pg';
import type { DefaultServer } from '../../../pgwire/client/options.js';
import type { Wire } from '../../../pgwire/client/wire.js';
import { inEachDatabase } from '../../computes/each-database.js';
import { sql } from '../../computes/wire-sql.js';
import type { OwnPassword } from '../../records/branch-entries.js';
import { saltOf } from './set-password.js';
import { hideInNodeTree, hidePasswords, SECRET_KEYWORD } from './written-out.js';

const text = (pattern: RegExp): string => pg.escapeLiteral(pattern.source);

const URI_PASSWORD = pg.escapeLiteral(String.raw`(postgres(?:ql)?://[^:/@\s']*):[^/@\s']+@`);

/** SQL for a connection string without its secrets. */
function cleanConnection(value: string): string {
  const parameter = pg.escapeLiteral(String.raw`(?<=[?&])${SECRET_KEYWORD}=[^&]*&?`);
  const pair = pg.escapeLiteral(
    String.raw`(?<![^\s'])${SECRET_KEYWORD}\s*=\s*(?:'(?:\\.|[^'\\])*'|(?:\\.|[^\s\\])*)`,
  );
  return `case when ${value} ~ '^postgres(ql)?://'
    then regexp_replace(regexp_replace(${value}, ${URI_PASSWORD}, '\\1@'), ${parameter}, '', 'g')
    else regexp_replace(${value}, ${pair}, '', 'g') end`;
}

/** Every wrapper has its own names for credentials, so a user mapping keeps only what is known to be none. */
const HARMLESS = `option ~ '^(user|username|password_required|use_scram_passthrough)='`;
const SECRET_OPTION = text(
  /^[^=]*(password|passwd|pwd|passphrase|secret|token|credentials?|(api|access|account|private|secret|sa)_?key)=|=.*((password|pwd)\s*=|:\/\/[^/@]*:[^/@]*@)/,
);

/** A change of a catalog. Resolves with whether it has changed any row. */
type Change = readonly [catalog: string, run: (wire: Wire) => Promise<boolean>];

const updating = (catalog: string, column: string, value: string): Change => [
  catalog,
  async (wire) =>
    (
      await sql(
        wire,
        `update ${catalog} set ${column} = ${value} where ${column} is distinct from ${value} returning 1`,
      )
    ).length > 0,
];

/** Keeps each `option` of an array that satisfies `condition`. */
const keeping = (catalog: string, column: string, condition: string): Change =>
  updating(
    catalog,
    column,
    `(select array_agg(option order by n) from unnest(${column}) with ordinality o(option, n) where ${condition})`,
  );

/** dblink has a wrapper, too. Most databases have none, and a new branch would have to fetch the other catalogs. */
const HAS_WRAPPER = 'select exists (select from pg_foreign_data_wrapper)';

/** How a column's value becomes bytes, and back. Bytes need no encoding that suits all databases. */
interface Form {
  readonly toBytes: (column: string) => string;
  readonly fromBytes: (bytes: string) => string;
  readonly hide: (text: string) => string;
}

const BYTES: Form = { toBytes: String, fromBytes: String, hide: hidePasswords };
const TEXT: Form = {
  toBytes: (column) => `convert_to(${column}, getdatabaseencoding())`,
  fromBytes: (bytes) => `convert_from(${bytes}, getdatabaseencoding())`,
  hide: hidePasswords,
};
const LIST: Form = {
  ...TEXT,
  toBytes: (column) => TEXT.toBytes(`array_to_string(${column}, chr(1))`),
  fromBytes: (bytes) => `string_to_array(${TEXT.fromBytes(bytes)}, chr(1))`,
};
const TREE: Form = {
  ...TEXT,
  fromBytes: (bytes) => `${TEXT.fromBytes(bytes)}::pg_node_tree`,
  hide: hideInNodeTree,
};

/** The columns with code. They are changed in place, since not all objects can be replaced, and DDL has other effects. */
const CODE: Record<string, Record<string, Form>> = {
  pg_proc: { prosrc: TEXT, prosqlbody: TREE, proargdefaults: TREE, proconfig: LIST },
  pg_rewrite: { ev_action: TREE, ev_qual: TREE },
  pg_trigger: { tgargs: BYTES, tgqual: TREE },
  pg_attrdef: { adbin: TREE },
  pg_policy: { polqual: TREE, polwithcheck: TREE },
  pg_constraint: { conbin: TREE },
};

/** Spares most values the way to this process. Constants in trees are lists of numbers. */
const MAY_HAVE_SECRET = pg.escapeLiteral(
  ['password', '_secret', '_key', '://'].flatMap((word) => [word, Buffer.from(word).join(' ')]).join('|'),
);

const fromHex = (hex: string): string => Buffer.from(hex, 'hex').toString('latin1');
const asBytes = (value: string): string => `decode('${Buffer.from(value, 'latin1').toString('hex')}', 'hex')`;

async function hideInColumn(
  wire: Wire,
  catalog: string,
  column: string,
  form: Form,
  rows: string,
): Promise<boolean> {
  let hasChanged = false;
  const bytes = form.toBytes(column);
  const found = `select ctid, encode(${bytes}, 'hex') from ${catalog}
    where ${rows} and encode(${bytes}, 'escape') ~ ${MAY_HAVE_SECRET}`;
  for (const [ctid, hex] of await sql(wire, found)) {
    const hidden = form.hide(fromHex(hex!));
    if (hidden === fromHex(hex!)) continue;
    const update = `update ${catalog} set ${column} = ${form.fromBytes(asBytes(hidden))} where ctid = '${ctid}'`;
    const cast = 'cast (text as pg_node_tree)';
    await sql(wire, form === TREE ? `create ${cast} without function; ${update}; drop ${cast}` : update);
    hasChanged = true;
  }
  return hasChanged;
}

const SHARED: Change[] = [
  updating('pg_authid', 'rolpassword', 'null'),
  updating('pg_subscription', 'subconninfo', cleanConnection('subconninfo')),
  ['pg_db_role_setting', (wire) => hideInColumn(wire, 'pg_db_role_setting', 'setconfig', LIST, 'true')],
];

const IN_DATABASE: Change[] = [
  keeping('pg_user_mapping', 'umoptions', HARMLESS),
  keeping('pg_foreign_data_wrapper', 'fdwoptions', `option !~* ${SECRET_OPTION}`),
  keeping('pg_foreign_server', 'srvoptions', `option !~* ${SECRET_OPTION}`),
  keeping('pg_foreign_table', 'ftoptions', `option !~* ${SECRET_OPTION}`),
  ...Object.entries(CODE).flatMap(([catalog, columns]) =>
    Object.entries(columns).map(([column, form]): Change => [
      catalog,
      (wire) => hideInColumn(wire, catalog, column, form, 'oid >= 16384'),
    ]),
  ),
];

/** Statistics may quote the old values. */
const STATISTICS = `delete from pg_statistic
  where starelid = any ('{${[...SHARED, ...IN_DATABASE].map(([catalog]) => catalog).join()}}'::regclass[])`;

/** Rewrites the changed catalogs, or an export or a base backup would have the old row versions. */
async function apply(wire: Wire, changes: readonly Change[]): Promise<void> {
  const changed = new Set<string>();
  for (const [catalog, run] of changes) if (await run(wire)) changed.add(catalog);
  if (changed.size > 0) await sql(wire, `vacuum full ${[...changed].join()}`);
}

/** Every role can read the custom settings of the server. */
async function hideInServerSettings(wire: Wire): Promise<void> {
  const found = `select name, encode(${TEXT.toBytes('setting')}, 'hex') from pg_file_settings
    where name like '%.%' and applied and setting ~ ${MAY_HAVE_SECRET}`;
  for (const [name, hex] of await sql(wire, found)) {
    const hidden = hidePasswords(fromHex(hex!));
    if (hidden === fromHex(hex!)) continue;
    const value = pg.escapeLiteral(Buffer.from(hidden, 'latin1').toString());
    await sql(wire, `alter system set ${pg.escapeIdentifier(name!)} = ${value}`);
    await sql(wire, 'select pg_reload_conf()');
  }
}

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
  await apply(wire, SHARED);
  await hideInServerSettings(wire);
  await inEachDatabase(server, async (inner) => {
    const [row] = await sql(inner, HAS_WRAPPER);
    if (row![0] === 'f') return;
    await sql(inner, `set synchronous_commit = off; set event_triggers = off; ${STATISTICS}`);
    await apply(inner, IN_DATABASE);
  });
}
