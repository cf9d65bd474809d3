/**
 * Runs the installed command, `node bin/run.js`, as a user's shell
 * would: a process of its own, its exit status and its output.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { succeeded } from '../helpers/fixture.js';

export const PROGRAM = path.resolve(path.dirname(fileURLToPath(import.meta.url)), '../../bin/run.js');

export interface CliResult {
  /** Exit status; null when a signal ended it. */
  status: number | null;
  stdout: string;
  stderr: string;
}

export interface CliOptions {
  env?: Record<string, string>;
  input?: string;
  cwd?: string;
  /** Another copy of bin/run.js. */
  program?: string;
  /** Run as this account (and group); only root can. */
  uid?: number;
  /** Called with the process once it runs. */
  started?: (child: ChildProcess) => void;
  onOutput?: (stdoutSoFar: string) => void;
}

/** The caller's settings must not leak in; PostgreSQL's and ours are all in the environment. */
function cleanEnvironment(extra: Record<string, string>): NodeJS.ProcessEnv {
  const env: NodeJS.ProcessEnv = {};
  for (const [name, value] of Object.entries(process.env))
    if (
      !/^(PG|AURORA_(?!PG_BINDIR|REDO_VERIFY|PORT_CLAIMS|ROCKSDB|WARM_START)|DEBUG|NODE_OPTIONS|FORCE_COLOR)/.test(
        name,
      )
    )
      env[name] = value;
  // It has bin/coverage-hook.js then.
  if (env['NODE_V8_COVERAGE']) env['NODE_OPTIONS'] = process.env['NODE_OPTIONS'];
  return { ...env, NO_COLOR: '1', ...extra };
}

export async function aurora(args: readonly string[], options: CliOptions = {}): Promise<CliResult> {
  const major = process.env['PG_MAJOR'];
  const version =
    major && args[0] === 'initdb' && !args.includes('--pg-version') ? ['--pg-version', major] : [];
  const child = spawn(process.execPath, [options.program ?? PROGRAM, ...args, ...version], {
    env: cleanEnvironment(options.env ?? {}),
    cwd: options.cwd ?? os.tmpdir(),
    ...(options.uid === undefined ? {} : { uid: options.uid, gid: options.uid }),
    stdio: ['pipe', 'pipe', 'pipe'],
  });
  options.started?.(child);
  const result: CliResult = { status: null, stdout: '', stderr: '' };
  child.stdout.on('data', (chunk: Buffer) => {
    result.stdout += chunk.toString();
    options.onOutput?.(result.stdout);
  });
  child.stderr.on('data', (chunk: Buffer) => (result.stderr += chunk.toString()));
  child.stdin.on('error', () => undefined); // the command may end without reading its input
  child.stdin.end(options.input ?? '');
  result.status = await new Promise((resolve, reject) => {
    child.once('error', reject);
    child.once('close', resolve);
  });
  return result;
}

/** Runs a command that must succeed, and returns its standard output. */
export async function mustRun(args: readonly string[], options: CliOptions = {}): Promise<string> {
  return succeeded(await aurora(args, options), `aurora ${args.join(' ')}`).stdout;
}

/** Command lines of the processes that mention `text`, to check that a test leaves none behind. */
export async function processesWith(text: string): Promise<string[]> {
  const found: string[] = [];
  for (const pid of (await fs.readdir('/proc')).filter((name) => /^\d+$/.test(name))) {
    if (Number(pid) === process.pid) continue;
    const line = await fs.readFile(`/proc/${pid}/cmdline`, 'latin1').catch(() => ''); // it may just have ended
    if (line.includes(text)) found.push(`${pid} ${line.replaceAll('\0', ' ')}`);
  }
  return found;
}
