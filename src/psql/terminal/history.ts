/** The input history, in psql's file (~/.psql_history). */
import fs from 'node:fs';
import os from 'node:os';
import { errnoWords, errorMessage } from '../../base/errors.js';
import { expandTilde } from '../io.js';
import type { Session } from '../session.js';
import { bytesOf, decodeText } from '../../pgwire/text/text.js';

/** GNU readline's history files, as psql writes them, have this for a newline within an entry. */
const NEWLINE_MARK = '\x01';
/** First line of a file that libedit wrote. */
const LIBEDIT_HEAD = '_HiStOrY_V2_';
/** Of a larger file, only so much of the end is read. */
const TAIL_BYTES = 16 * 1024 * 1024;

/** Returns the last whole lines of a file. Throws the system's errors, and for a device or a pipe. */
function readTail(file: string): Buffer {
  const stat = fs.statSync(file);
  if (!stat.isFile()) throw new Error('not a regular file');
  const tail = Buffer.alloc(Math.min(stat.size, TAIL_BYTES));
  const fd = fs.openSync(file, 'r');
  try {
    const length = fs.readSync(fd, tail, 0, tail.length, stat.size - tail.length);
    return tail.subarray(tail.length < stat.size ? tail.indexOf(10) + 1 || length : 0, length);
  } finally {
    fs.closeSync(fd);
  }
}

function historyFile({ variables, io }: Session): string | null {
  const name =
    variables.get('HISTFILE') ?? io.env['PSQL_HISTORY'] ?? `${io.env['HOME'] ?? os.homedir()}/.psql_history`;
  return name === '/dev/null' || name === '' ? null : expandTilde(name, io.env);
}

export class History {
  private readonly added: string[] = [];

  constructor(private readonly session: Session) {
    const file = historyFile(session);
    if (file === null || !fs.existsSync(file)) return;
    try {
      const { histSize } = session.settings;
      session.history = decodeText(readTail(file))
        .split('\n')
        .filter((line) => line !== '' && line !== LIBEDIT_HEAD)
        .slice(histSize < 0 ? 0 : -histSize)
        .map((line) => line.replaceAll(NEWLINE_MARK, '\n'));
    } catch (err) {
      session.warning(`could not read history from file "${file}": ${errnoWords(err)}`);
    }
  }

  add(entry: string): void {
    const { session } = this;
    const control = session.settings.histControl;
    if (entry.trim() === '') return;
    if ((control === 'ignorespace' || control === 'ignoreboth') && entry.startsWith(' ')) return;
    if ((control === 'ignoredups' || control === 'ignoreboth') && session.history.at(-1) === entry) return;
    session.history.push(entry);
    this.added.push(entry);
  }

  /** Adds what was entered here; entries of other sessions that ended meanwhile stay. */
  save(): void {
    const { session } = this;
    const file = historyFile(session);
    if (file === null || this.added.length === 0) return;
    try {
      const text = this.added.map((entry) => `${entry.replaceAll('\n', NEWLINE_MARK)}\n`).join('');
      // To open a pipe would wait for its reader.
      if (fs.statSync(file, { throwIfNoEntry: false })?.isFile() === false)
        throw new Error('not a regular file');
      fs.appendFileSync(file, bytesOf(text), { mode: 0o600 });
      if (session.settings.histSize < 0) return;
      const lines = readTail(file).toString('latin1').split('\n'); // whatever the bytes mean
      if (lines.length > session.settings.histSize * 2)
        fs.writeFileSync(file, lines.slice(-session.settings.histSize - 1).join('\n'), {
          encoding: 'latin1',
          mode: 0o600,
        });
    } catch (err) {
      session.error(`could not save history to file "${file}": ${errorMessage(err)}`);
    }
  }
}
