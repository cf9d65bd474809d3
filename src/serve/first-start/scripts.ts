/**
 * The initialization scripts of a new cluster, as in PostgreSQL's container image. They run before the data directory is
 * imported, so a cluster either has all their work or does not exist.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createReadStream, promises as fs } from 'node:fs';
import path from 'node:path';
import type { NewDataDirectory } from '../../cluster/create/create.js';
import { shellWord } from '../../base/shell-word.js';
import { giveTo } from '../../postgres/install.js';
import { DbError, errnoWords } from '../../base/errors.js';
import { asUtf8, ENCODING_BYTES, readLimited, wideEncodingOf } from '../../base/user-file.js';
import type { Say } from '../output.js';
import type { CreationSettings } from '../settings.js';
import { ScratchServer, type Run } from './scratch-server.js';
import { byBytes, scriptOrder } from './script-order.js';
import { PSQL_OPTIONS, ScriptShell } from './script-shell.js';

const SCRIPT = /\.(sh|sql|sql\.(gz|xz|zst))$/;
const DECOMPRESSORS: Readonly<Record<string, string>> = { '.gz': 'gzip', '.xz': 'xz', '.zst': 'zstd' };
/** As in that image, scripts get the contents of these files in their place. */
const WITHOUT_FILES = {
  POSTGRES_USER_FILE: undefined,
  POSTGRES_DB_FILE: undefined,
  POSTGRES_PASSWORD_FILE: undefined,
};

/** Returns the scripts in the order in which they run, and names the other files. Throws USAGE_INIT_SQL. */
export async function scriptsIn(directory: string, say: Say): Promise<string[]> {
  const names = await fs.readdir(directory).catch((cause: unknown) => {
    throw new DbError('USAGE_INIT_SQL', `could not read directory "${directory}": ${errnoWords(cause)}`, {
      cause,
    });
  });
  // Kubernetes keeps hidden entries in a mounted directory.
  const files = names
    .filter((name) => !name.startsWith('.'))
    .sort(scriptOrder(process.env))
    .map((name) => path.join(directory, name));
  for (const file of files.filter((one) => !SCRIPT.test(one)))
    say(`warning: ${file} is not run: its name does not end in .sql, .sql.gz, .sql.xz, .sql.zst or .sh`);
  const scripts = files.filter((file) => SCRIPT.test(file));
  if (scripts.toSorted(byBytes).some((file, i) => file !== scripts[i]))
    say(
      "note: the scripts run in the order of PostgreSQL's Debian image; for that of Alpine, set LC_COLLATE=C",
    );
  return scripts;
}

export interface ScriptOptions extends Pick<CreationSettings, 'database' | 'password'> {
  /** For PostgreSQL's command line. */
  readonly settings: Readonly<Record<string, string>>;
  readonly say: Say;
  readonly stop: AbortSignal;
}

/** Throws USAGE_INIT_SQL, CLUSTER_INITDB, and the reason of `stop`. */
export async function runScripts(
  files: readonly string[],
  directory: NewDataDirectory,
  { database, password, settings, say, stop }: ScriptOptions,
): Promise<void> {
  const server = new ScratchServer(directory);
  const env: NodeJS.ProcessEnv = {
    ...server.env,
    ...WITHOUT_FILES,
    PG_MAJOR: String(Number.parseInt(directory.install.version, 10)),
    POSTGRES_USER: directory.superuser,
    POSTGRES_DB: database,
    POSTGRES_PASSWORD: password ?? '',
    POSTGRES_INITDB_ARGS: server.env['POSTGRES_INITDB_ARGS'] ?? '',
    PGPASSWORD: server.env['PGPASSWORD'] || (password ?? ''),
  };
  const shell = new ScriptShell(server, env, stop);
  const runOne = async (file: string): Promise<string | null> => {
    const sayLine = (line: string): void => say(`${path.basename(file)}: ${line}`);
    if (file.endsWith('.sh')) return shell.run(await commandFor(file, directory), sayLine);
    return runSql(server, file, { env: shell.env, cwd: shell.cwd, stop, say: sayLine });
  };
  const runAll = async (): Promise<void> => {
    for (const file of files) {
      say(`running ${file}`);
      const problem = await runOne(file).catch((err: unknown) => {
        stop.throwIfAborted();
        return errnoWords(err);
      });
      if (problem !== null)
        throw new DbError('USAGE_INIT_SQL', `initialization script "${file}" failed: ${problem}`, {
          hint: 'No cluster was made. Correct the script and start again, which runs all scripts from the beginning.',
        });
    }
  };
  await server.during(settings, () => runAll().finally(() => shell.close()));
}

async function runSql(
  server: ScratchServer,
  file: string,
  run: Run & { readonly env: NodeJS.ProcessEnv },
): Promise<string | null> {
  const decompressor = DECOMPRESSORS[path.extname(file)];
  // psql skips a byte order mark. It reads the file itself where it can, because \ir needs the file's name.
  const isDirect = decompressor === undefined && wideEncodingOf(await startOf(file)) === null;
  const input = isDirect
    ? undefined
    : inUtf8(decompressor ? decompressed(decompressor, file) : createReadStream(file));
  // As an argument, a name with "=" would be taken for a connection string.
  const env = {
    ...run.env,
    ...server.address,
    PGUSER: run.env['POSTGRES_USER'],
    PGDATABASE: run.env['POSTGRES_DB'],
  };
  return server.run('psql', [...PSQL_OPTIONS, '-f', isDirect ? file : '-'], { ...run, env, input });
}

/** A script is run if PostgreSQL's account may execute it, and sourced otherwise. */
async function commandFor(file: string, { install, scratch }: NewDataDirectory): Promise<string> {
  const bytes = readLimited(file);
  const text = asUtf8(bytes).toString('latin1');
  const usable = Buffer.from(/^[^\n]*\r\n/.test(text) ? text.replaceAll('\r\n', '\n') : text, 'latin1');
  const script = usable.equals(bytes) ? file : path.join(scratch, path.basename(file));
  if (script !== file) {
    await fs.writeFile(script, usable, { mode: 0o700 });
    await giveTo(install, script);
  }
  // A converted script still needs the original's name as $0, to find the files beside it.
  const shell = /^#!.*\b((?:ba)?sh)\s*$/m.exec(text.split('\n', 1)[0]!)?.[1];
  const sourcing = `. ${shellWord(script)}`;
  const running = script !== file && shell ? `${shell} -c ${shellWord(sourcing)} "$f"` : shellWord(script);
  return `f=${shellWord(file)}; if [ -x "$f" ]; then ${running}; else BASH_ARGV0=$f; ${sourcing}; fi`;
}

async function startOf(file: string): Promise<Buffer> {
  const handle = await fs.open(file);
  const { buffer, bytesRead } = await handle.read({ length: ENCODING_BYTES }).finally(() => handle.close());
  return buffer.subarray(0, bytesRead);
}

/** Throws after the last piece if the file is damaged or cut short, which psql alone would not notice. */
async function* decompressed(program: string, file: string): AsyncGenerator<Buffer> {
  const child = spawn(program, ['-dcf', file], { stdio: ['ignore', 'pipe', 'pipe'] });
  let said = '';
  child.stderr.setEncoding('utf8').on('data', (text: string) => (said += text));
  const problem = once(child, 'close').then(
    ([status]) => (status === 0 ? null : said.trim() || `${program} has failed`),
    (err: unknown) => `could not run ${program}: ${errnoWords(err)}`,
  );
  try {
    yield* child.stdout;
    const why = await problem;
    if (why !== null) throw new DbError('USAGE_INIT_SQL', why);
  } finally {
    child.kill();
  }
}

/** As asUtf8(), for input of any length. */
async function* inUtf8(pieces: AsyncIterable<Buffer>): AsyncGenerator<Buffer | string> {
  let convert: ((piece: Buffer) => Buffer | string) | undefined;
  let start = Buffer.alloc(0);
  for await (const piece of pieces) {
    if (convert) yield convert(piece);
    else if ((start = Buffer.concat([start, piece])).length >= ENCODING_BYTES) {
      const wide = wideEncodingOf(start);
      const decoder = wide && new TextDecoder(wide);
      convert = (bytes) => decoder?.decode(bytes, { stream: true }) ?? bytes;
      yield convert(start);
    }
  }
  if (!convert) yield asUtf8(start);
}
