/** What an installation of PostgreSQL has, as far as a database that is to run on it may depend on that. */
import { execFile } from 'node:child_process';
import { existsSync, promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { promisify } from 'node:util';
import { DbError } from '../base/errors.js';
import { runInitdb } from './initdb.js';
import { giveTo, serverCommand, type PgInstall } from './install.js';

export interface Inventory {
  readonly version: string;
  readonly extensions: readonly string[];
  /** The loadable modules, without directory and suffix. */
  readonly libraries: readonly string[];
  /** The version of each locale that was asked for; '' if it has none. One that cannot be used is absent. */
  readonly collations: Readonly<Record<string, string>>;
}

/** Marks a locale of the C library. All others are ICU's. */
export const LIBC_LOCALE = 'libc:';

const QUERY_MS = 30_000;

/** Runs in single-user mode, whose output is not made for programs. So files in the data directory carry both ways. */
const SCRIPT = `do $$
declare locale text; n int := 0; result oid; versions jsonb := '{}';
begin
  for locale in select json_array_elements_text(pg_read_file('locales.json')::json) loop
    n := n + 1;
    begin
      if starts_with(locale, '${LIBC_LOCALE}') then
        -- CREATE COLLATION would refuse a locale of another encoding than this database's.
        perform set_config('lc_time', substr(locale, ${LIBC_LOCALE.length + 1}), true);
        execute format('create collation c%s (provider = libc, locale = %L)', n, 'C');
        update pg_collation set collcollate = current_setting('lc_time') where collname = 'c' || n;
      else
        execute format('create collation c%s (provider = icu, locale = %L)', n, locale);
      end if;
      versions := versions ||
        jsonb_build_object(locale, coalesce(pg_collation_actual_version(('c' || n)::regcollation), ''));
    exception when invalid_parameter_value or feature_not_supported then null;
    end;
  end loop;
  result := lo_from_bytea(0, convert_to(json_build_object(
    'extensions', array(select name from pg_available_extensions),
    'directory', (select setting from pg_config where name = 'PKGLIBDIR'),
    'collations', versions)::text, 'UTF8'));
  perform lo_export(result, 'inventory.json');
end $$`;

/** Asks a temporary cluster. Throws CLUSTER_INITDB, and if its server fails. */
export async function inventoryOf(install: PgInstall, locales: readonly string[]): Promise<Inventory> {
  const { directory, extensions, collations } = await askCluster(install, locales);
  const libraries = (await fs.readdir(directory)).map(libraryName);
  return { version: install.version, extensions, libraries, collations };
}

/** The directory that $libdir stands for. Throws as inventoryOf(). */
export async function libraryDirectory(install: PgInstall): Promise<string> {
  const program = path.join(install.bindir, 'pg_config');
  if (!existsSync(program)) return (await askCluster(install, [])).directory;
  return (await promisify(execFile)(program, ['--pkglibdir'])).stdout.trim();
}

type Answer = Pick<Inventory, 'extensions' | 'collations'> & { readonly directory: string };

async function askCluster(install: PgInstall, locales: readonly string[]): Promise<Answer> {
  await using dataDir = await fs.mkdtempDisposable(path.join(os.tmpdir(), 'aurora-inventory-'));
  await giveTo(install, dataDir.path);
  await runInitdb(install, dataDir.path, ['--no-sync', '--no-locale', '--encoding=UTF8', '--auth=reject']);
  await fs.writeFile(path.join(dataDir.path, 'locales.json'), JSON.stringify(locales), { mode: 0o600 });
  await giveTo(install, path.join(dataDir.path, 'locales.json'));
  // Not with exit_on_error, which would also end it at the errors that the script catches.
  const args = ['--single', '-j', '-F', '-D', dataDir.path, 'postgres'];
  const server = serverCommand(install, args, {});
  const running = promisify(execFile)(server.file, server.args, {
    ...server.options,
    cwd: '/',
    timeout: QUERY_MS,
  });
  running.child.stdin!.on('error', () => undefined).end(SCRIPT); // its exit status says why it stopped reading
  const { stderr } = await running;
  const answer = path.join(dataDir.path, 'inventory.json');
  if (existsSync(answer)) return JSON.parse(await fs.readFile(answer, 'utf8')) as Answer;
  const why = /ERROR: +(.*)/.exec(stderr)?.[1] ?? stderr.trim();
  throw new DbError('CLUSTER_INITDB', `could not examine PostgreSQL in ${install.bindir}: ${why}`);
}

/** The name of a module in Inventory, from the way in which a function or a setting names it. */
export function libraryName(file: string): string {
  return file.replace(/^\$libdir\/|\.so$/g, '');
}
