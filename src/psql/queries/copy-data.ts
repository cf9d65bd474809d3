/** The data that psql sends for COPY FROM STDIN and \copy. */
import { endsLine, type LineSource } from '../line-source.js';
import { NO_VARIABLES, ScanInput } from '../scan/input.js';
import { SqlScanner } from '../scan/sql-scanner.js';
import { renderPrompt } from '../terminal/prompt.js';
import type { Session } from '../session.js';
import { bytesOf } from '../../pgwire/text/text.js';
import type { Wire } from '../../pgwire/client/wire.js';

const NEWLINE = Buffer.from('\n');
/** Bytes sent to the server at once. */
const CHUNK = 65536;

/**
 * Feeds COPY FROM STDIN: from `source`, or from where commands
 * come from, up to a line "\." there. False when reading failed.
 */
export async function copyIn(
  session: Session,
  wire: Wire,
  source: LineSource | null,
  binary: boolean,
): Promise<boolean> {
  const from = source ?? session.source ?? session.stdin;
  const isScript = from === (session.source ?? session.stdin);
  const atTerminal = from === session.stdin && session.io.stdinIsTty;
  if (atTerminal && !session.settings.quiet)
    session.say(
      'Enter data to be copied followed by a newline.\nEnd with a backslash and a period on a line by itself, or an EOF signal.\n',
    );
  try {
    // Lines matter only where one of them can end the data.
    if (binary || !(isScript || atTerminal)) {
      for await (const chunk of from.rest()) {
        if (session.cancelPressed) break;
        await wire.copyData(chunk);
      }
    } else await copyLines(session, wire, from, isScript, atTerminal);
    wire.endCopy(session.cancelPressed ? 'canceled by user' : null);
    return !session.cancelPressed;
  } catch {
    wire.endCopy('aborted because of read failure'); // the server's answer to this is what gets reported
    return false;
  }
}

async function copyLines(
  session: Session,
  wire: Wire,
  from: LineSource,
  isScript: boolean,
  atTerminal: boolean,
): Promise<void> {
  let batch: Buffer[] = [];
  let size = 0;
  const isEndMark = lineCounter(session);
  while (!session.cancelPressed) {
    let line: Buffer | null;
    if (atTerminal) {
      const typed = await session.readRow(renderPrompt(session, 'copy'));
      line = typed === null ? null : Buffer.concat([bytesOf(typed), NEWLINE]);
    } else line = await from.nextPart();
    if (line === null) break;
    if (isScript && isEndMark(line)) break;
    batch.push(line);
    size += line.length;
    if (size >= CHUNK) {
      await wire.copyData(Buffer.concat(batch));
      batch = [];
      size = 0;
    }
  }
  if (size > 0) await wire.copyData(Buffer.concat(batch));
}

/** Returns a function that takes the data of a script part by part, counts its lines, and recognises the line "\.". */
function lineCounter(session: Session): (part: Buffer) => boolean {
  let isAtStart = true;
  return (part) => {
    const isMark = isAtStart && part.length <= 4 && /^\\\.\r?\n$/.test(part.toString('latin1'));
    isAtStart = endsLine(part);
    if (isAtStart) {
      session.lineNo++;
      session.statementLine++;
    }
    return isMark;
  };
}

/**
 * Skips the data of each COPY FROM STDIN that did not get as far as reading it: it is not SQL, whatever it looks like.
 * At a terminal it has not been typed yet, and data from another `source` than that of the commands does no harm.
 */
export async function skipCopyData(
  session: Session,
  source: LineSource | null,
  copies: number,
): Promise<void> {
  const from = session.source ?? session.stdin;
  if ((source ?? from) !== from || (from === session.stdin && session.io.stdinIsTty)) return;
  const isEndMark = lineCounter(session);
  for (let left = copies; left > 0 && !session.cancelPressed;) {
    const line = await from.nextPart();
    if (line === null) return;
    if (isEndMark(line)) left--;
  }
}

/** How many times a query asks for data from where commands come from; 0 if it is plainly no valid SQL. */
export function copiesIn(query: string, standardStrings: boolean): number {
  if (!/\bcopy\b/i.test(query) || !/\bstd(?:in|out)\b/i.test(query)) return 0;
  const scanner = new SqlScanner(NO_VARIABLES);
  const input = new ScanInput(query);
  const buffer = { text: '' };
  for (;;) {
    const { result } = scanner.scan(input, buffer, standardStrings);
    if (result !== 'semicolon') return result === 'eol' ? scanner.copiesIn : 0;
  }
}
