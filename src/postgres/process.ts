/** The PostgreSQL server as a child process of the compute daemon, and its log file. */
import { spawn, type ChildProcess } from 'node:child_process';
import { closeSync, openSync, writeSync } from 'node:fs';
import path from 'node:path';
import { readIfThere } from '../base/absent-files.js';
import { DbError, errorMessage } from '../base/errors.js';
import { heldPath } from '../base/held-paths.js';
import { mustReopen } from '../base/daemon/daemon-log.js';
import { notWaitedFor } from '../base/time/waiting.js';
import { crashCause } from './crash-cause.js';
import { serverCommand, settingArguments, type PgInstall } from './install.js';
import { endLateSenders } from './late-senders.js';

export type StopMode = 'smart' | 'fast' | 'immediate';

export interface PostgresOptions {
  install: PgInstall;
  dataDir: string;
  /** Settings given on the command line, which nothing inside the database can override. */
  settings: Record<string, string>;
  /** Extra environment: the page-in library's. */
  env: Record<string, string>;
  /** PostgreSQL's own log. */
  logFile: string;
}

const STOP_SIGNAL = { smart: 'SIGTERM', fast: 'SIGINT', immediate: 'SIGQUIT' } as const;
/** Status words of postmaster.pid, line 8 (pidfile.h), padded with blanks there. */
const READY_STATUS = new Set(['ready', 'standby']);
const READY_POLL_MS = 4;
const TAIL_BYTES = 16 * 1024;
/** The postmaster itself kills children that do not heed SIGQUIT after 5 s. */
const KILL_AFTER_MS = 7000;
/** Its last messages may still be on their way when it has exited. */
const LAST_WORDS_MS = 500;

/**
 * One postmaster: started, watched, stopped. It is never restarted in place: a crash means a new data
 * directory.
 */
export class PostgresProcess {
  /** Resolves when the postmaster has exited, with its exit code (or null and the signal). */
  readonly exited: Promise<{ code: number | null; signal: NodeJS.Signals | null }>;
  private tail = '';
  private gone = false;

  private constructor(
    private readonly child: ChildProcess,
    log: ServerLog,
  ) {
    const spoken = new Promise<void>((resolve) => child.stderr!.once('close', resolve));
    child.stderr!.on('data', (chunk: Buffer) => {
      log.write(chunk);
      this.tail = (this.tail + chunk.toString('utf8')).slice(-TAIL_BYTES);
    });
    this.exited = new Promise((resolve) => {
      child.once('exit', (code, signal) => {
        this.gone = true;
        // A child of it that lives on keeps the pipe open: not waited for longer than this.
        const enough = setTimeout(() => child.stderr!.destroy(), LAST_WORDS_MS);
        void spoken.then(() => {
          clearTimeout(enough);
          log.close();
          resolve({ code, signal });
        });
      });
    });
  }

  get pid(): number {
    return this.child.pid ?? -1;
  }

  get running(): boolean {
    return !this.gone;
  }

  /** Why it has ended after it was ready; '' if its log does not say. */
  get crashCause(): string {
    // A line that was cut may be the rest of a statement.
    return crashCause(this.tail.length < TAIL_BYTES ? this.tail : this.tail.replace(/^.*/, ''));
  }

  /** The last errors of a start, when no client's statement can be among them. */
  private get lastWords(): string {
    const lines = this.tail
      .split('\n')
      .filter((line) => /FATAL|PANIC|ERROR|HINT|DETAIL|could not/.test(line));
    return lines.slice(-5).join('\n');
  }

  /**
   * Starts postgres and waits until it accepts connections. Throws COMPUTE_PG_START with PostgreSQL's last
   * errors, COMPUTE_STOPPED when `signal` ends the start; nothing runs then.
   */
  static async start(options: PostgresOptions, signal?: AbortSignal): Promise<PostgresProcess> {
    // In a settings file, data_directory would override -D.
    const settings = { ...options.settings, data_directory: options.dataDir };
    const args = ['-D', options.dataDir, ...settingArguments(settings)];
    const command = serverCommand(options.install, args, options.env);
    const child = spawn(command.file, command.args, {
      ...command.options,
      cwd: options.dataDir,
      stdio: ['ignore', 'ignore', 'pipe'],
      // Its own session: a terminal's ^C must reach the daemon alone, which then stops PostgreSQL in order.
      detached: true,
    });
    const server = new PostgresProcess(child, new ServerLog(options.logFile));
    const failed = (what: string, cause?: unknown): DbError =>
      new DbError('COMPUTE_PG_START', what, { reaction: 'retry', ...(cause === undefined ? {} : { cause }) });
    let poll: NodeJS.Timeout | undefined;
    try {
      await new Promise<void>((resolve, reject) => {
        child.once('error', (cause) => reject(failed(`could not run postgres: ${cause.message}`, cause)));
        // As pg_ctl does: the pid file shows it, whatever the language and destination of PostgreSQL's log.
        poll = setInterval(() => {
          try {
            // One that is ready may have clients, so the caller decides how it ends.
            if (isReady(options.dataDir, server.pid)) resolve();
            else if (signal?.aborted) reject(notWaitedFor(signal));
          } catch (cause) {
            reject(failed(`cannot tell whether postgres is ready: ${errorMessage(cause)}`, cause));
          }
        }, READY_POLL_MS);
        void server.exited.then(({ code, signal: by }) =>
          reject(
            failed(
              `postgres ended (${by ?? `exit code ${code}`}) before it was ready: ${server.lastWords || server.tail.slice(-800)}`,
            ),
          ),
        );
      });
    } catch (err) {
      await server.kill();
      throw err;
    } finally {
      clearInterval(poll);
    }
    return server;
  }

  signal(name: NodeJS.Signals): void {
    if (!this.gone) this.child.kill(name);
  }

  /**
   * Asks for a stop the way pg_ctl does and waits for the end. Repeating it with a stronger mode is how to
   * hurry it. `ownSender`: see endLateSenders().
   */
  async stop(mode: StopMode, ownSender: () => number | null = () => null): Promise<void> {
    this.signal(STOP_SIGNAL[mode]);
    await endLateSenders(this, ownSender);
  }

  /** Ends it at once, children included: a fenced writer must not answer another query. */
  async kill(): Promise<void> {
    const { pid } = this.child;
    if (this.gone || pid === undefined) return;
    // SIGQUIT makes the postmaster end its backends without
    // a checkpoint; SIGKILL is for one that cannot listen.
    this.signal('SIGQUIT');
    const forced = setTimeout(() => this.signal('SIGKILL'), KILL_AFTER_MS);
    await this.exited;
    clearTimeout(forced);
  }
}

function isReady(dataDir: string, pid: number): boolean {
  const lines = readIfThere(path.join(dataDir, 'postmaster.pid'))?.split('\n');
  if (!lines) return false;
  return Number(lines[0]) === pid && READY_STATUS.has((lines[7] ?? '').trim());
}

/**
 * PostgreSQL's log file. PostgreSQL writes through us, so that we know its last errors and the file cannot
 * grow without limit. If the file cannot be written, only those lines are lost.
 */
class ServerLog {
  private fd: number | null = null;

  private readonly file: string;

  constructor(file: string) {
    this.file = heldPath(file);
  }

  write(chunk: Buffer): void {
    try {
      if (this.fd !== null && mustReopen(this.fd, this.file)) this.close();
      this.fd ??= openSync(this.file, 'a', 0o600);
      writeSync(this.fd, chunk);
    } catch {
      // only these lines are lost
    }
  }

  close(): void {
    if (this.fd !== null) closeSync(this.fd);
    this.fd = null;
  }
}
