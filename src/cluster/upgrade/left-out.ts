/**
 * Keeps what pg_upgrade leaves out, and SQL can make again: the settings of ALTER ROLE ALL, replication origins with
 * their positions, and the properties of the built-in tablespaces. They are added to pg_upgrade's result, so they reach
 * the volume with the other catalogs.
 */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import pg from 'pg';
import { serverCommand, type PgInstall } from '../../postgres/install.js';
import { DbError, errorMessage } from '../../base/errors.js';
import type { Major } from '../../engine/majors.js';
import type { Wire } from '../../pgwire/client/wire.js';
import { bytesOf } from '../../pgwire/text/text.js';
import { sql } from '../computes/wire-sql.js';

export interface LeftOut {
  /** Each is NAME=VALUE. */
  readonly settings: readonly string[];
  readonly origins: readonly { readonly id: number; readonly name: string; readonly lsn: string | null }[];
  /** How many origins can have a position. */
  readonly originsMax: number;
  readonly tablespaces: readonly Tablespace[];
}

/** pg_default or pg_global. Roles are given by their OIDs, which pg_upgrade keeps. */
interface Tablespace {
  readonly oid: number;
  readonly owner: number;
  readonly privileges: string | null;
  readonly options: string | null;
  readonly comment: string | null;
  /** The rows of pg_shdepend that keep its roles from being dropped, as an array. */
  readonly dependencies: string | null;
}

const FOR_ALL = 'setdatabase = 0 and setrole = 0';

/** pg_upgrade makes those of subscriptions itself. */
const ORIGINS = `select roident, roname, remote_lsn from pg_replication_origin left join pg_replication_origin_status on local_id = roident
  where not exists (select from pg_subscription where roname ~ ('^pg_' || oid || '(_[0-9]+)?$')) order by 1`;

const TABLESPACES = `select * from (
    select oid, spcowner, spcacl, spcoptions, shobj_description(oid, 'pg_tablespace') as comment,
      (select array_agg(d) from pg_shdepend d where classid = t.tableoid and objid = t.oid)
    from pg_tablespace t where oid < 16384) built_in
  where spcowner <> 10 or num_nonnulls(spcacl, spcoptions, comment) > 0`;

/** Whatever the user's files say. */
const SETTINGS = [
  'exit_on_error=on',
  'search_path=pg_catalog',
  'client_encoding=SQL_ASCII',
  'synchronous_commit=off',
  'log_destination=stderr',
  'log_min_messages=error',
  'log_line_prefix=',
];

/** The session must not convert text. Throws SQL_FAILED. */
export async function readLeftOut(wire: Wire, { originsSetting }: Major): Promise<LeftOut> {
  const settings = await sql(wire, `select unnest(setconfig) from pg_db_role_setting where ${FOR_ALL}`);
  const origins = await sql(wire, ORIGINS);
  const [limit] = await sql(wire, `show ${originsSetting}`);
  const tablespaces = await sql(wire, TABLESPACES);
  return {
    settings: settings.map(([one]) => one!),
    origins: origins.map(([id, name, lsn]) => ({ id: Number(id), name: name!, lsn: lsn ?? null })),
    originsMax: Number(limit![0]),
    tablespaces: tablespaces.map(([oid, owner, privileges, options, comment, dependencies]) => ({
      oid: Number(oid),
      owner: Number(owner),
      privileges: privileges ?? null,
      options: options ?? null,
      comment: comment ?? null,
      dependencies: dependencies ?? null,
    })),
  };
}

/** Runs a server in single-user mode on `dataDir`. Throws UPGRADE_FAILED, and the reason of the signal. */
export async function addLeftOut(
  leftOut: LeftOut,
  { install, originsSetting }: Major & { readonly install: PgInstall },
  dataDir: string,
  signal: AbortSignal,
): Promise<void> {
  const statements = [
    ...settingStatements(leftOut),
    ...originStatements(leftOut),
    ...leftOut.tablespaces.flatMap(tablespaceStatements),
  ];
  if (statements.length === 0) return;
  const options = [...SETTINGS, `${originsSetting}=${leftOut.originsMax}`].flatMap((one) => ['-c', one]);
  const server = serverCommand(install, ['--single', '-D', dataDir, ...options, 'template1'], {});
  const running = promisify(execFile)(server.file, server.args, { ...server.options, cwd: '/', signal });
  // Its exit status says why it stopped reading.
  running.child.stdin!.on('error', () => undefined).end(bytesOf(`${statements.join('\n')}\n`));
  try {
    await running;
  } catch (cause) {
    signal.throwIfAborted();
    const reason = (cause as { stderr?: string }).stderr?.trim() || errorMessage(cause);
    throw new DbError(
      'UPGRADE_FAILED',
      `could not keep the settings of ALTER ROLE ALL, the replication origins and the built-in tablespaces: ${reason}`,
      { hint: 'Nothing was changed. Remove the cause, and run the command again.', cause },
    );
  }
}

/** ALTER ROLE has the new version check each value. It would quote a list as one name, so the old text is stored afterwards. */
function settingStatements({ settings }: LeftOut): string[] {
  if (settings.length === 0) return [];
  return [
    ...settings.map((setting) => {
      const at = setting.indexOf('=');
      return `alter role all set ${pg.escapeIdentifier(setting.slice(0, at))} to ${literal(setting.slice(at + 1))}`;
    }),
    `update pg_db_role_setting set setconfig = array[${settings.map(literal).join(', ')}] where ${FOR_ALL}`,
  ];
}

/** Commit timestamps name an origin by its ID, so it keeps that, unless a subscription has got it. */
function originStatements({ origins }: LeftOut): string[] {
  return [
    ...origins.map(
      ({ id, name }) =>
        `insert into pg_replication_origin select ${id}, ${literal(name)}` +
        ` where not exists (select from pg_replication_origin where roident = ${id})`,
    ),
    ...origins.flatMap(({ name, lsn }) => [
      `select pg_replication_origin_create(${literal(name)}) where pg_replication_origin_oid(${literal(name)}) is null`,
      ...(lsn === null ? [] : [`select pg_replication_origin_advance(${literal(name)}, '${lsn}')`]),
    ]),
  ];
}

/** The rows are copied, because GRANT would record another grantor. */
function tablespaceStatements({
  oid,
  owner,
  privileges,
  options,
  comment,
  dependencies,
}: Tablespace): string[] {
  return [
    `update pg_tablespace set spcowner = ${owner}, spcacl = ${literal(privileges)}, spcoptions = ${literal(options)} where oid = ${oid}`,
    `insert into pg_shdepend select * from unnest(${literal(dependencies)}::pg_shdepend[])`,
    ...(comment === null
      ? []
      : [`insert into pg_shdescription values (${oid}, 'pg_tablespace'::regclass, ${literal(comment)})`]),
  ];
}

/** In single-user mode, the end of a line is that of the statement. */
function literal(text: string | null): string {
  if (text === null) return 'null';
  return `E'${text.replace(/['\\]/g, '$&$&').replaceAll('\n', '\\n')}'`;
}
