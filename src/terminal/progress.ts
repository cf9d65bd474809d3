/**
 * Dialogue with the user during a command: progress (a changing line on a terminal, an occasional plain line elsewhere)
 * and password prompts.
 */
import { createInterface } from 'node:readline';
import { Writable } from 'node:stream';
import { DbError } from '../base/errors.js';

/** Work that ends within this time shows no progress. */
const QUIET_MS = 700;
const TERMINAL_MS = 100;
const PLAIN_MS = 10_000;
const BAR_WIDTH = 24;
const CLEAR_LINE = '\r\x1b[K';

export interface Progressing {
  /** "importing into storage node 1". */
  readonly what: string;
  readonly done: number;
  /** Null when the total is unknown. */
  readonly total: number | null;
  readonly unit: string;
}

export interface ProgressOutput {
  /** The terminal to draw on, usually standard error; null without one. */
  terminal: { write(text: string): unknown; columns?: number } | null;
  /** Prints a plain line. */
  say(line: string): void;
  now?(): number;
}

export class Progress {
  private readonly now: () => number;
  private what = '';
  private begunMs = 0;
  private shownMs = 0;
  private drawn = false;

  constructor(private readonly output: ProgressOutput) {
    this.now = output.now ?? ((): number => performance.now());
  }

  report(at: Progressing): void {
    const now = this.now();
    if (at.what !== this.what) {
      this.end();
      this.what = at.what;
      this.begunMs = this.shownMs = now;
    }
    const { terminal, say } = this.output;
    if (now - this.begunMs < QUIET_MS) return;
    if (now - this.shownMs < (terminal ? TERMINAL_MS : PLAIN_MS)) return;
    this.shownMs = now;
    if (!terminal) return say(`${at.what}: ${amount(at)}`);
    const columns = (terminal.columns || 80) - 1;
    terminal.write(CLEAR_LINE + `${at.what} ${bar(at)}${amount(at)}`.slice(0, columns));
    this.drawn = true;
  }

  /** Clears the line. The next report starts afresh. */
  end(): void {
    if (this.drawn) this.output.terminal?.write(CLEAR_LINE);
    this.drawn = false;
    this.what = '';
  }
}

/** Drawn on standard error if that is a terminal; plain lines go to `say`. */
export function terminalProgress(say: (line: string) => void): Progress {
  return new Progress({ terminal: process.stderr.isTTY ? process.stderr : null, say });
}

function bar({ done, total }: Progressing): string {
  if (total === null || total <= 0) return '';
  const filled = Math.floor(share(done, total) * BAR_WIDTH);
  return `[${'#'.repeat(filled)}${'.'.repeat(BAR_WIDTH - filled)}] `;
}

/** `1200 of 51000 pages (2 %)`. */
function amount({ done, total, unit }: Progressing): string {
  if (total === null || total <= 0) return `${done} ${unit}`;
  return `${done} of ${total} ${unit} (${Math.floor(share(done, total) * 100)} %)`;
}

function share(done: number, total: number): number {
  return Math.min(1, Math.max(0, done / total));
}

/**
 * Asks for a password without echo on a terminal; reads a line
 * where there is none. Throws USAGE_PASSWORD at end of input.
 */
export async function promptPassword(question: string): Promise<string> {
  return (await promptPasswords([question]))[0]!;
}

/**
 * Asks several questions through one reader: a second reader would find nothing left of piped input. Throws as
 * promptPassword.
 */
export async function promptPasswords(questions: readonly string[]): Promise<string[]> {
  const silent = new Writable({ write: (_chunk, _encoding, done) => done() });
  const reader = createInterface({ input: process.stdin, output: silent, terminal: process.stdin.isTTY });
  const lines = reader[Symbol.asyncIterator]();
  const cancelled = new Promise<never>((_, reject) =>
    reader.once('SIGINT', () => reject(new DbError('USAGE_PASSWORD', 'cancelled'))),
  );
  cancelled.catch(() => undefined); // raced below; ignored when no question is open
  const answers: string[] = [];
  try {
    for (const question of questions) {
      process.stderr.write(question);
      const line = await Promise.race([lines.next(), cancelled]);
      if (process.stdin.isTTY) process.stderr.write('\n');
      if (line.done) throw new DbError('USAGE_PASSWORD', 'no password was given');
      answers.push(line.value);
    }
    return answers;
  } finally {
    reader.close();
  }
}
