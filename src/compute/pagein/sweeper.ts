/**
 * The process that evicts blocks and returns their space to the file system (preload/cache/sweep.c),
 * and its commands.
 */
import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { DbError } from '../../base/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import { RELSEG_SIZE } from '../../engine/page/constants.js';
import type { Blocks, Victim } from '../../engine/policies/types.js';
import { credentials, type PgInstall } from '../../postgres/install.js';
import { pageinEnvironment, type PageinEnvironment } from './build.js';

/** Words that an answer's last line begins with. */
const LAST = new Set(['used', 'listed', 'freed', 'settled', 'present', 'error']);

/** PostgreSQL's progress at one moment. */
export interface Progress {
  /** An LSN after all WAL whose changes may be in PostgreSQL's files by now. */
  lsn: Lsn;
  /** No older transaction is running; 0 if no writing transaction is. */
  oldestXid: number;
}

/** A range that eviction went through, and the number of its blocks that are still on the disk. */
export type Evicted = Blocks & { readonly stayed: number };

interface Waiting {
  readonly command: string;
  readonly lines: string[];
  resolve(lines: string[]): void;
  reject(err: DbError): void;
}

/**
 * Runs the sweeper's commands one at a time; see pagein/PROTOCOL.md. They all throw COMPUTE_SWEEPER if the
 * process is gone or the file system cannot punch holes. The process exits when its standard input closes,
 * and so with us.
 */
export class Sweeper {
  /** Unanswered commands. The first has been sent. */
  private readonly waiting: Waiting[] = [];
  private said = '';
  private gone: DbError | null = null;

  private constructor(private readonly child: ChildProcessWithoutNullStreams) {
    createInterface(child.stdout).on('line', (line) => this.take(line));
    child.stderr.on('data', (chunk: Buffer) => (this.said = (this.said + chunk.toString()).slice(-1000)));
    child.stdin.on('error', () => undefined); // its exit says more
    child.on('error', (err) => this.end(err.message));
    child.on('close', (code, signal) =>
      this.end(this.said.trim() || `ended with ${signal ?? `exit code ${code}`}`),
    );
  }

  /** It is the library itself, loaded into a postgres that does nothing else, as PostgreSQL's account. */
  static start(install: PgInstall, pagein: PageinEnvironment): Sweeper {
    const child = spawn(path.join(install.bindir, 'postgres'), [], {
      argv0: `aurora: disk cache sweeper of ${pagein.dataDir}`,
      ...credentials(install),
      cwd: '/',
      env: {
        ...process.env,
        ...pageinEnvironment(pagein),
        AURORA_PDEATHSIG: '0',
        AURORA_PAGEIN_SWEEPER: '1',
      },
    });
    return new Sweeper(child);
  }

  get pid(): number | null {
    return this.child.pid ?? null;
  }

  get running(): boolean {
    return this.gone === null;
  }

  /** Returns the bytes on disk of all files of databases. */
  async measure(): Promise<number> {
    return numberIn(await this.ask('measure'));
  }

  /** Lists the files that may have blocks to evict, as of the last measure(). */
  async files(): Promise<Blocks[]> {
    return (await this.ask('files')).slice(0, -1).map((line) => {
      const [, file, count] = line.split(' ');
      return { file: file!, first: 0, count: Number(count) };
    });
  }

  /**
   * Evicts the blocks that storage has from one range after the other, until `blocks` are freed. Returns how many
   * were, and the ranges that it went through.
   */
  async evict(victims: readonly Victim[], blocks: number): Promise<{ freed: number; done: Evicted[] }> {
    const within = (block: number): number => Math.min(block, RELSEG_SIZE);
    const ranges = victims.map(
      ({ file, first, count, onlyCold }) =>
        `\n${within(first)} ${within(first + count)} ${onlyCold ? 1 : 0} ${file}`,
    );
    const lines = await this.ask(`evict ${blocks} ${victims.length}${ranges.join('')}`);
    const done = lines.slice(0, -1).map((line, i) => {
      const [, end, stayed] = line.split(' ');
      const { file, first } = victims[i]!;
      return { file, first, count: Math.max(0, Number(end) - first), stayed: Number(stayed) };
    });
    return { freed: numberIn(lines), done };
  }

  /**
   * Marks changed blocks as SETTLING, so that a later write shows. Returns the files that have any, and how
   * many.
   */
  async settle(): Promise<{ file: string; blocks: number }[]> {
    const lines = await this.ask('settle');
    return lines.slice(0, -1).map((line) => {
      const [, file, blocks] = line.split(' ');
      return { file: file!, blocks: Number(blocks) };
    });
  }

  /**
   * Reports that storage has the file's first blocks as of that moment. Those not written since settle() may
   * be evicted.
   */
  async stored(file: string, blocks: number, { lsn, oldestXid }: Progress): Promise<number> {
    return numberIn(await this.ask(`stored ${blocks} ${lsn} ${oldestXid} ${file}`));
  }

  /** Safe to repeat. */
  async close(): Promise<void> {
    if (!this.running) return;
    const closed = new Promise((resolve) => this.child.once('close', resolve));
    this.child.stdin.end();
    await closed;
  }

  private ask(command: string): Promise<string[]> {
    return new Promise((resolve, reject) => {
      if (this.gone) return reject(this.gone);
      this.waiting.push({ command, lines: [], resolve, reject });
      if (this.waiting.length === 1) this.next();
    });
  }

  private next(): void {
    if (this.waiting[0]) this.child.stdin.write(`${this.waiting[0].command}\n`);
  }

  private take(line: string): void {
    const waiting = this.waiting[0];
    if (!waiting) return;
    waiting.lines.push(line);
    const [word] = line.split(' ', 1);
    if (!LAST.has(word!)) return;
    this.waiting.shift();
    this.next();
    if (word === 'error') waiting.reject(failure(line.slice(word.length + 1)));
    else waiting.resolve(waiting.lines);
  }

  private end(why: string): void {
    this.gone ??= failure(why);
    for (const waiting of this.waiting.splice(0)) waiting.reject(this.gone);
  }
}

function failure(why: string): DbError {
  return new DbError('COMPUTE_SWEEPER', `could not free space in the compute's files: ${why}`);
}

function numberIn(lines: readonly string[]): number {
  return Number(lines.at(-1)!.split(' ')[1]);
}
