/**
 * The initialization scripts of a new cluster, as in PostgreSQL's container image. They run before the data directory is
 * imported, so a cluster either has all their work or does not exist.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createReadStream, promises as fs } from 'node:fs';
import path from 'node:path';
import type { NewDataDirectory } from '../../cluster/create/create.js';
import { shellWord } from '../../cluster/shell-word.js';
import { giveTo } from '../../compute/postgres/install.js';
import { unlessAbsent } from '../../engine/absent-files.js';
import { DbError, errnoWords } from '../../engine/errors.js';
import { asUtf8, ENCODING_BYTES, wideEncodingOf } from '../../engine/user-file.js';
import type { Say } from '../output.js';
import type { CreationSettings } from '../settings.js';
import { ScratchServer, type Run } from './scratch-server.js';

const SCRIPT = /\.(sh|sql|sql\.(gz|xz|zst))$/;
const DECOMPRESSORS: Readonly<Record<string, string>> = { '.gz': 'gzip', '.xz': 'xz', '.zst': 'zstd' };
const PSQL_OPTIONS = ['-v', 'ON_ERROR_STOP=1', '--no-password', '--no-psqlrc'];
const EXECUTABLE = 0o111;
/** Sources the script $1, and keeps its variables in the file $2. Scripts for PostgreSQL's image may call that function. */
const SOURCING = `docker_process_sql() { PGDATABASE=$POSTGRES_DB psql ${PSQL_OPTIONS.join(' ')} "$@"; }
aurora_script=$1 aurora_variables=$2; set --; . "$aurora_script"; env -0 >"$aurora_variables"`;

/** Returns the scripts in the order in which they run, and names the other files. Throws USAGE_INIT_SQL. */
export async function scriptsIn(directory: string, say: Say): Promise<string[]> {
  const names = await fs.readdir(directory).catch((cause: unknown) => {
    throw new DbError('USAGE_INIT_SQL', `could not read directory "${directory}": ${errnoWords(cause)}`, {
      cause,
    });
  });
  // The order of en_US, the locale of PostgreSQL's image. Kubernetes keeps hidden entries in a mounted directory.
  const files = names
    .filter((name) => !name.startsWith('.'))
    .sort(new Intl.Collator('en-US').compare)
    .map((name) => path.join(directory, name));
  for (const file of files.filter((one) => !SCRIPT.test(one)))
    say(`warning: ${file} is not run: its name does not end in .sql, .sql.gz, .sql.xz, .sql.zst or .sh`);
  return files.filter((file) => SCRIPT.test(file));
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
    POSTGRES_USER: directory.superuser,
    POSTGRES_DB: database,
    ...(password !== null && { POSTGRES_PASSWORD: password, PGPASSWORD: password }),
  };
  await server.during(settings, async () => {
    for (const file of files) {
      say(`running ${file}`);
      const run = { env, stop, say: (line: string) => say(`${path.basename(file)}: ${line}`) };
      const problem = await (file.endsWith('.sh') ? runShell : runSql)(server, file, run).catch(
        (err: unknown) => {
          stop.throwIfAborted();
          return errnoWords(err);
        },
      );
      if (problem !== null)
        throw new DbError('USAGE_INIT_SQL', `initialization script "${file}" failed: ${problem}`, {
          hint: 'No cluster was made. Correct the script and start again, which runs all scripts from the beginning.',
        });
    }
  });
}

type ScriptRun = Run & { readonly env: NodeJS.ProcessEnv };

async function runSql(server: ScratchServer, file: string, run: ScriptRun): Promise<string | null> {
  const decompressor = DECOMPRESSORS[path.extname(file)];
  // psql skips a byte order mark. It reads the file itself where it can, because \ir needs the file's name.
  const isDirect = decompressor === undefined && wideEncodingOf(await startOf(file)) === null;
  const input = isDirect
    ? undefined
    : inUtf8(decompressor ? decompressed(decompressor, file) : createReadStream(file));
  // As an argument, a name with "=" would be taken for a connection string.
  const env = { ...run.env, PGDATABASE: run.env['POSTGRES_DB'] };
  return server.run('psql', [...PSQL_OPTIONS, '-f', isDirect ? file : '-'], { ...run, env, input });
}

/** An executable script is run. Any other is sourced by bash, and the variables that it exports go into `run.env`. */
async function runShell(server: ScratchServer, file: string, run: ScriptRun): Promise<string | null> {
  const { install, scratch } = server.directory;
  const [bytes, { mode }] = [await fs.readFile(file), await fs.stat(file)];
  const text = asUtf8(bytes).toString('latin1');
  const usable = Buffer.from(/^[^\n]*\r\n/.test(text) ? text.replaceAll('\r\n', '\n') : text, 'latin1');
  const script = usable.equals(bytes) ? file : path.join(scratch, 'script.sh');
  if (script !== file) {
    await fs.writeFile(script, usable, { mode: 0o700 });
    await giveTo(install, script);
  }
  const options = { ...run, isAsServer: true };
  // A converted script still needs the original's name as $0, to find the files beside it.
  const shell = /^#!.*\b((?:ba)?sh)\s*$/m.exec(text.split('\n', 1)[0]!)?.[1];
  if (mode & EXECUTABLE && text.startsWith('#!'))
    return script !== file && shell
      ? server.run(shell, ['-c', `. ${shellWord(script)}`, file], options)
      : server.run(script, [], options);
  const variables = path.join(scratch, 'variables');
  await fs.rm(variables, { force: true });
  const problem = await server.run(
    'bash',
    ['-eo', 'pipefail', '-c', SOURCING, file, script, variables],
    options,
  );
  for (const [, name, value] of (await unlessAbsent(fs.readFile(variables, 'utf8'), '')).matchAll(
    /([^=\0]+)=([^\0]*)\0/g,
  ))
    run.env[name!] = value;
  return problem;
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
