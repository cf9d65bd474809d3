/** A plain PostgreSQL on the data directory from initdb, and the programs that work on it before it is imported. */
import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process';
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { pipeline } from 'node:stream/promises';
import type { NewDataDirectory } from '../../cluster/create/create.js';
import { processOf, signalGroup, signalOrphans } from '../../base/daemon/signals.js';
import { shellWord } from '../../base/shell-word.js';
import { credentials } from '../../postgres/install.js';
import { unlessAbsent } from '../../base/absent-files.js';
import { DbError, errnoWords, hasErrno } from '../../base/errors.js';
import { orAfter } from '../../base/time/waiting.js';
import type { Say } from '../output.js';

/** Only part of the name of a socket in a private directory. */
const PORT = '5432';
const PG_CTL_SECONDS = '3600';
const LAST_LINES = 5;
/** A server that a script has restarted keeps the script's output open. */
const OUTPUT_MS = 1000;
/**
 * Ends the server and removes its files if the standard input closes without a line, as it does however we die. pg_ctl
 * would signal any process that has got the pid of a killed server, so the guard checks its working directory.
 */
const GUARD = `read -r _ || {
  read -r pid <"$2/postmaster.pid" && [ "/proc/$pid/cwd" -ef "$2" ] && "$1" stop -D "$2" -m immediate; rm -rf "$3"; }`;

/** These would lead a script to another server, whatever PGHOST says. */
const ELSEWHERE = { PGHOSTADDR: undefined, PGSERVICE: undefined };

export interface Run {
  readonly env?: NodeJS.ProcessEnv;
  readonly cwd?: string;
  /** The number of pipes after the standard three. */
  readonly morePipes?: number;
  readonly input?: AsyncIterable<Buffer | string> | [] | undefined;
  /** Under root: run it as PostgreSQL's account. */
  readonly isAsServer?: boolean;
  /** Receives the lines of its output. */
  readonly say?: Say;
  readonly stop?: AbortSignal;
}

export class ScratchServer {
  /** The variables that lead PostgreSQL's programs to this server. */
  readonly address: NodeJS.ProcessEnv;
  /** Those, and all others of this process. */
  readonly env: NodeJS.ProcessEnv;

  constructor(readonly directory: NewDataDirectory) {
    const { install, pgdata, scratch, superuser } = directory;
    const PATH = [install.bindir, process.env['PATH']].filter(Boolean).join(path.delimiter);
    this.address = { ...ELSEWHERE, PGHOST: scratch, PGPORT: PORT };
    this.env = { PGUSER: superuser, ...process.env, ...this.address, PGDATA: pgdata, PATH, HOME: scratch };
  }

  /**
   * Runs the server during `work`, and stops it cleanly. It is pg_ctl's, so that a script can restart it. A failure
   * removes the scratch directory. Throws CLUSTER_INITDB, and what `work` throws.
   */
  async during(settings: Readonly<Record<string, string>>, work: () => Promise<void>): Promise<void> {
    const { install, pgdata, scratch } = this.directory;
    const pgCtl = path.join(install.bindir, 'pg_ctl');
    const guard = spawn('/bin/sh', ['-c', GUARD, 'sh', pgCtl, pgdata, scratch], {
      ...credentials(install),
      cwd: '/',
      stdio: ['pipe', 'ignore', 'ignore'],
      detached: true,
    });
    const guarded = once(guard, 'exit');
    guard.stdin.on('error', () => undefined); // it has nothing to do if it has ended
    const log = path.join(scratch, 'server.log');
    const control = async (verb: string, ...args: string[]): Promise<void> => {
      const problem = await this.run(pgCtl, [verb, '-w', '-t', PG_CTL_SECONDS, ...args], {
        isAsServer: true,
      });
      if (problem === null) return;
      const lines = (await unlessAbsent(fs.readFile(log, 'utf8'), '')).trim().split('\n').slice(-LAST_LINES);
      const what = `could not ${verb} the server for the initialization scripts`;
      throw new DbError('CLUSTER_INITDB', [`${what}: ${problem}`, ...lines].join('\n'));
    };
    const own = { listen_addresses: '', unix_socket_directories: scratch, port: PORT, fsync: 'off' };
    const options = Object.entries({ ...settings, ...own }).map((pair) => `-c ${shellWord(pair.join('='))}`);
    try {
      await control('start', '-l', log, '-o', options.join(' '));
      await work();
      await control('stop', '-m', 'fast');
      guard.stdin.write('\n');
    } finally {
      guard.stdin.end();
      await guarded;
    }
  }

  /** Returns why the program has failed; null if it has not. What it leaves running is ended. Throws the reason of `stop`. */
  async run(program: string, args: readonly string[], options: Run): Promise<string | null> {
    return this.start(program, args, options).ended;
  }

  /** As run(), for a caller that talks to the program. */
  start(
    program: string,
    args: readonly string[],
    options: Run,
  ): { child: ChildProcessWithoutNullStreams; ended: Promise<string | null> } {
    const { env = this.env, cwd = '/', morePipes = 0, isAsServer, stop } = options;
    stop?.throwIfAborted();
    const child = spawn(program, args, {
      ...(isAsServer && credentials(this.directory.install)),
      cwd,
      env: { ...env, PWD: cwd },
      stdio: Array<'pipe'>(3 + morePipes).fill('pipe'),
      detached: true,
    });
    return { child, ended: outcomeOf(child, options) };
  }
}

async function outcomeOf(
  child: ChildProcessWithoutNullStreams,
  { input = [], say, stop }: Run,
): Promise<string | null> {
  const last: string[] = [];
  for (const stream of [child.stdout, child.stderr])
    createInterface({ input: stream }).on('line', (line) => {
      say?.(line);
      if (stream === child.stderr && last.push(line) > LAST_LINES) last.shift();
    });
  const closed = new Promise((resolve) => child.once('close', resolve));
  const leader = processOf(child.pid);
  const end = (): void => signalGroup(leader, 'SIGKILL');
  stop?.addEventListener('abort', end);
  // A program may end without reading all of its input. Its status then tells whether that was a failure.
  const fed = pipeline(input, child.stdin).then(
    () => null,
    (err: unknown) => (hasErrno(err, 'EPIPE', 'ERR_STREAM_PREMATURE_CLOSE') ? null : errnoWords(err)),
  );
  const failure = await once(child, 'exit').then(
    ([status, signal]) =>
      status === 0 ? null : signal ? `it ended with ${signal}` : `exit status ${status}`,
    (err: unknown) => `could not run ${child.spawnfile}: ${errnoWords(err)}`,
  );
  stop?.removeEventListener('abort', end);
  if (child.pid !== undefined) signalOrphans(child.pid, 'SIGKILL');
  await orAfter(closed, OUTPUT_MS, null);
  stop?.throwIfAborted();
  return (await fed) ?? (failure && [failure, ...last].join('\n'));
}
