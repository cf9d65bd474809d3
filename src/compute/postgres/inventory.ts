/** What an installation of PostgreSQL has, as far as a database that is to run on it may depend on that. */
import { execFile } from 'node:child_process';
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { promisify } from 'node:util';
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
      execute format('create collation c%s (provider = %s, locale = %L)', n,
        case when starts_with(locale, '${LIBC_LOCALE}') then 'libc' else 'icu' end,
        regexp_replace(locale, '^${LIBC_LOCALE}', ''));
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
  const dataDir = await fs.mkdtemp(path.join(os.tmpdir(), 'aurora-inventory-'));
  try {
    await giveTo(install, dataDir);
    await runInitdb(install, dataDir, ['--no-sync', '--no-locale', '--encoding=UTF8', '--auth=reject']);
    await fs.writeFile(path.join(dataDir, 'locales.json'), JSON.stringify(locales), { mode: 0o600 });
    await giveTo(install, path.join(dataDir, 'locales.json'));
    const args = ['--single', '-j', '-F', '-D', dataDir, '-c', 'exit_on_error=on', 'postgres'];
    const server = serverCommand(install, args, {});
    const running = promisify(execFile)(server.file, server.args, {
      ...server.options,
      cwd: '/',
      timeout: QUERY_MS,
    });
    running.child.stdin!.on('error', () => undefined).end(SCRIPT); // its exit status says why it stopped reading
    await running;
    const text = await fs.readFile(path.join(dataDir, 'inventory.json'), 'utf8');
    const { directory, extensions, collations } = JSON.parse(text) as Inventory & { directory: string };
    const libraries = (await fs.readdir(directory)).map(libraryName);
    return { version: install.version, extensions, libraries, collations };
  } finally {
    await fs.rm(dataDir, { recursive: true, force: true });
  }
}

/** The name of a module in Inventory, from the way in which a function or a setting names it. */
export function libraryName(file: string): string {
  return file.replace(/^\$libdir\/|\.so$/g, '');
}
