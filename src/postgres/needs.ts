/**
 * The locales and libraries that a server needs of its host to start, to admit logins and to compare text. The same
 * rules serve an import, the first copy of a source, and a promotion.
 */
import { existsSync } from 'node:fs';
import path from 'node:path';
import { DbError, type ErrorCode } from '../base/errors.js';
import type { PgInstall } from './install.js';
import { inventoryOf, LIBC_LOCALE, libraryDirectory } from './inventory.js';

export const LIBRARY_SETTINGS: readonly string[] = [
  'shared_preload_libraries',
  'session_preload_libraries',
  'local_preload_libraries',
];
const LOCALE_SETTING = /^lc_(messages|monetary|numeric|time)$/;
/** They are part of the C library. */
const ALWAYS_THERE = /^libc:(|C|POSIX|C\.UTF-8|C\.utf8)$/;
const USERS_SHOWN = 3;

export interface Need {
  readonly kind: 'locale' | 'library';
  /** A locale as in Inventory, or a library as PostgreSQL would search for it. */
  readonly name: string;
  /** For messages: 'database "shop"'. */
  readonly user: string;
  /** Logins and queries work without it. */
  readonly isOptional?: boolean;
  /** The version of the locale by which indexes are sorted. */
  readonly version?: string | null;
}

/** A locale as the catalogs of a running server have it. */
export interface UsedLocale extends Need {
  /** The version that this server's host has. `version` is the one that the catalog has recorded. */
  readonly actual: string | null;
  /** The database whose default it is. */
  readonly oid?: number;
  /** No index, range type or partition key uses its collation. */
  readonly isUnsorted?: boolean;
}

export interface Host {
  /** As in Inventory. */
  readonly collations: Readonly<Record<string, string>>;
  hasLibrary(name: string): boolean;
}

export interface Findings {
  /** With these, logins or queries fail. */
  readonly obstacles: string[];
  /** With these, indexes may miss rows until they are rebuilt. */
  readonly orders: string[];
  readonly warnings: string[];
}

export type Query = <Row>(sql: string) => Promise<Row[]>;

/** A login sets both locales of the C library, whatever the provider. The builtin provider needs nothing else. */
const DATABASES = `select 'locale' as kind, oid, name, format('database "%s"', datname) as user,
    case when sorts and datname <> 'template0' then datcollversion end as version,
    case when sorts then pg_database_collation_actual_version(oid) end as actual
  from pg_database, lateral (values ('${LIBC_LOCALE}' || datcollate, datlocprovider = 'c'), ('${LIBC_LOCALE}' || datctype, false),
    (case when datlocprovider = 'i' then datlocale end, true)) as used (name, sorts)
  where name is not null and datconnlimit <> -2 order by datname`;

const IN_EXPRESSIONS = `union select refobjid, false from pg_depend where refclassid = 'pg_collation'::regclass`;
const collationsQuery = (more: string): string => `select 'locale' as kind, name, collname as user,
    case when sorts and is_stored then collversion end as version,
    case when sorts then pg_collation_actual_version(oid) end as actual, not is_stored as "isUnsorted"
  from (select oid, bool_or(is_stored) from (
      select unnest(indcollation::oid[]), true from pg_index union select rngcollation, true from pg_range
      union select unnest(partcollation::oid[]), true from pg_partitioned_table
      union select attcollation, false from pg_attribute union select typcollation, false from pg_type ${more}
    ) as uses (oid, is_stored) group by oid) as used (oid, is_stored)
    join pg_collation using (oid),
    lateral (values (case collprovider when 'c' then '${LIBC_LOCALE}' || collcollate when 'i' then colllocale end, true),
      (case collprovider when 'c' then '${LIBC_LOCALE}' || collctype end, false)) as named (name, sorts)
  where name is not null order by collname`;

const ROLE_SETTINGS = `select rolname::text as role, datname::text as database, unnest(setconfig) as setting
  from pg_db_role_setting left join pg_roles r on r.oid = setrole left join pg_database d on d.oid = setdatabase`;

/** The locales of all databases, also of those that the session's role cannot connect to. */
export function databaseLocales(query: Query): Promise<UsedLocale[]> {
  return query<UsedLocale>(DATABASES);
}

/**
 * The locales of the collations that the session's database uses. `inExpressions`: also in views, checks and the like.
 * The server is not asked for the name of the `database`, which it may be unable to convert.
 */
export async function collationLocales(
  query: Query,
  database: string,
  inExpressions = false,
): Promise<UsedLocale[]> {
  const rows = await query<UsedLocale>(collationsQuery(inExpressions ? IN_EXPRESSIONS : ''));
  return rows.map((row) => ({ ...row, user: `collation "${row.user}" in database "${database}"` }));
}

/** A value from ALTER ROLE or ALTER DATABASE ... SET, as NAME=VALUE. */
export interface RoleSetting {
  readonly role: string | null;
  readonly database: string | null;
  readonly setting: string;
}

export async function roleNeeds(query: Query): Promise<Need[]> {
  return (await query<RoleSetting>(ROLE_SETTINGS)).flatMap(needsOfRoleSetting);
}

export function needsOfRoleSetting({ role, database, setting }: RoleSetting): Need[] {
  const at = setting.indexOf('=');
  const owners = [role !== null && `role "${role}"`, database !== null && `database "${database}"`];
  const of = ` of ${owners.filter(Boolean).join(' in ') || 'all roles'}`;
  return needsOfSetting(setting.slice(0, at).toLowerCase(), setting.slice(at + 1), of);
}

/** `of` follows the setting's name in messages. */
export function needsOfSetting(setting: string, value: string, of = ''): Need[] {
  const user = setting + of;
  if (LOCALE_SETTING.test(setting))
    return [{ kind: 'locale', name: LIBC_LOCALE + value, user, isOptional: true }];
  if (!LIBRARY_SETTINGS.includes(setting)) return [];
  return listedLibraries(value).map((name) => ({ kind: 'library', name: searchedAs(setting, name), user }));
}

export function listedLibraries(value: string): string[] {
  return [...value.matchAll(/\s*(?:"((?:[^"]|"")*)"|([^,]*))\s*(?:,|$)/g)]
    .map(([, quoted, plain]) => quoted?.replaceAll('""', '"') ?? plain!.trim())
    .filter((name) => name !== '');
}

export function searchedAs(setting: string, name: string): string {
  return setting === 'local_preload_libraries' && !name.includes('/') ? `$libdir/plugins/${name}` : name;
}

/** Returns a function that searches for a library as PostgreSQL does. `searchPath`: dynamic_library_path. */
export async function librarySearch(install: PgInstall, searchPath = '$libdir'): Promise<Host['hasLibrary']> {
  const libdir = await libraryDirectory(install);
  return (name) =>
    (name.includes('/') ? [name] : searchPath.split(':').map((directory) => `${directory}/${name}`))
      .map((file) => file.replace(/^\$libdir(?=\/)/, () => libdir))
      .some((file) => path.isAbsolute(file) && (existsSync(`${file}.so`) || existsSync(file)));
}

export function localesAmong(needs: readonly Need[]): string[] {
  const names = needs.filter(({ kind, name }) => kind === 'locale' && !ALWAYS_THERE.test(name));
  return [...new Set(names.map(({ name }) => name))];
}

/** Checks the needs against this host. Throws as inventoryOf(). */
export async function checkNeeds(
  install: PgInstall,
  needs: readonly Need[],
  searchPath?: string,
): Promise<Findings> {
  const locales = localesAmong(needs);
  const hasLibraries = needs.some(({ kind }) => kind === 'library');
  return unmetNeeds(needs, {
    collations: locales.length === 0 ? {} : (await inventoryOf(install, locales)).collations,
    hasLibrary: hasLibraries ? await librarySearch(install, searchPath) : () => false,
  });
}

export function unmetNeeds(needs: readonly Need[], host: Host): Findings {
  const isMissing = ({ kind, name }: Need): boolean =>
    kind === 'library'
      ? !host.hasLibrary(name)
      : !ALWAYS_THERE.test(name) && !Object.hasOwn(host.collations, name);
  const shown = ({ kind, name }: Need): string => {
    if (kind === 'library') return `library "${name}"`;
    return name.startsWith(LIBC_LOCALE)
      ? `locale "${name.slice(LIBC_LOCALE.length)}"`
      : `ICU locale "${name}"`;
  };
  const lacks = (need: Need): string => `this host lacks ${shown(need)}`;
  const missing = needs.filter(isMissing);
  const obstacles = missing.filter(({ isOptional }) => !isOptional);
  const here = ({ name }: Need): string | undefined => host.collations[name];
  return {
    obstacles: withUsers(obstacles, lacks).map((text) => `${text}: install it`),
    orders: withUsers(
      needs.filter((need) => need.version && here(need) !== undefined && here(need) !== need.version),
      (need) => `${shown(need)} has version ${need.version} there, but ${here(need) || 'none'} here`,
    ),
    warnings: withUsers(
      missing.filter(({ name }) => !obstacles.some((one) => one.name === name)),
      lacks,
    ).map((text) => `${text}: that setting will not apply`),
  };
}

/** Throws an error that lists the obstacles after `what`, unless there are none. */
export function refuseFor(
  obstacles: readonly string[],
  code: ErrorCode,
  what: string,
  hint = 'Nothing was changed.',
): void {
  if (obstacles.length === 0) return;
  const lines = obstacles.map((line) => `\n  - ${line}`).join('');
  throw new DbError(code, `${what}:${lines}`, { reaction: 'usage', hint, details: { obstacles } });
}

/** One line for each distinct text. */
function withUsers(needs: readonly Need[], textOf: (need: Need) => string): string[] {
  const users = new Map<string, Set<string>>();
  for (const need of needs)
    users.set(textOf(need), (users.get(textOf(need)) ?? new Set<string>()).add(need.user));
  return [...users].map(([text, all]) => {
    const more = all.size > USERS_SHOWN ? ` and ${all.size - USERS_SHOWN} more` : '';
    return `${text}, for ${[...all].slice(0, USERS_SHOWN).join(', ')}${more}`;
  });
}
