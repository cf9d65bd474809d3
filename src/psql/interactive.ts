/** psql at a terminal: the source of its lines, its greeting, and the answers to its questions. */
import type { TLSSocket } from 'node:tls';
import { complete } from './completion/index.js';
import { highlight } from './terminal/highlight.js';
import { History } from './terminal/history.js';
import { INTERRUPT, type Answer } from './editor/interrupt.js';
import type { LineEditor, ReadOptions } from './editor/line-editor.js';
import { MainLoop, type Lines } from './main-loop.js';
import { renderPrompt } from './terminal/prompt.js';
import type { Session } from './session.js';
import { printNotifications } from './queries/send.js';
import { editorOf } from './terminal/terminal.js';
import { decodeText } from '../pgwire/text/text.js';
import { PSQL_VERSION } from './version.js';

export async function runInteractive(session: Session, useReadline: boolean): Promise<number> {
  greet(session);
  const terminal = new TerminalLines(session, useReadline);
  session.isInteractive = true;
  session.hasPrompt = true;
  session.ask = (prompt, echo) => terminal.ask(prompt, echo);
  session.readRow = (prompt) => terminal.readRow(prompt);
  try {
    return await new MainLoop(session, terminal, session.stdin).run(true);
  } finally {
    terminal.history?.save();
  }
}

function greet(session: Session): void {
  if (session.settings.quiet) return;
  const server = session.wire?.parameters.get('server_version') ?? '';
  const number = server.split(' ')[0];
  const versions = number === PSQL_VERSION ? PSQL_VERSION : `${PSQL_VERSION}, server ${server}`;
  session.say(`aurora psql (${versions})\n`);
  const stream = session.client?.connection.stream as Partial<TLSSocket> | undefined;
  if (stream?.encrypted)
    session.say(
      `SSL connection (protocol: ${stream.getProtocol?.()}, cipher: ${stream.getCipher?.().name})\n`,
    );
  session.say('Type "help" for help.\n\n');
}

class TerminalLines implements Lines {
  readonly history: History | null;
  private readonly editor: LineEditor;
  /**
   * Remaining lines of a multi-line answer such as a paste, which may include rows for COPY; the next one is
   * last.
   */
  private pending: string[] = [];

  constructor(
    private readonly session: Session,
    private readonly useReadline: boolean,
  ) {
    this.history = useReadline ? new History(session) : null;
    this.editor = editorOf(session);
  }

  async next(loop: MainLoop): Promise<Answer> {
    const waiting = this.pending.pop();
    if (waiting !== undefined) return waiting;
    printNotifications(this.session);
    const prompt = renderPrompt(this.session, loop.prompt, loop.conditions);
    if (!this.useReadline) return this.plainLine(prompt);
    const { env } = this.session.io;
    const isColoured = !env['NO_COLOR'] && env['TERM'] !== 'dumb';
    return this.read(prompt, {
      history: this.session.history,
      marksPastes: true,
      complete: (before, after) =>
        complete(this.session, loop.query.text, before, after).catch(() => [[], '']), // a failed completion offers nothing
      stopCompletion: () => this.session.wire?.cancel(),
      ...(isColoured ? { paint: (line: string) => highlight(line, loop.prompt) } : {}),
    });
  }

  remember(lines: string[]): void {
    this.history?.add(lines.join('\n'));
  }

  /** Drops the pasted lines after a statement that ^C stopped. */
  forget(): void {
    this.pending = [];
  }

  /** A password, an answer to \prompt: never out of a paste, which was meant for psql. */
  ask(prompt: string, echo: boolean): Promise<string | null> {
    return this.answer(prompt, { isHidden: !echo });
  }

  async readRow(prompt: string): Promise<string | null> {
    const waiting = this.pending.pop();
    if (waiting !== undefined) return waiting;
    // Between two rows the terminal stays as it is: its own line editing would cut long ones.
    return this.answer(prompt, { expectsMore: (answer) => typeof answer === 'string' && answer !== '\\.' });
  }

  private async answer(prompt: string, options: ReadOptions): Promise<string | null> {
    const answer = this.useReadline ? await this.read(prompt, options) : await this.plainLine(prompt);
    if (answer !== INTERRUPT) return answer;
    this.session.cancelPressed = true;
    return null;
  }

  private async read(prompt: string, options: ReadOptions): Promise<Answer> {
    const answer = await this.editor.read(prompt, options);
    if (typeof answer !== 'string') return answer;
    const [first = '', ...others] = answer.split('\n');
    // The line end that a paste ended with is the one that was typed after it.
    if (others.at(-1) === '') others.pop();
    this.pending = [...this.pending, ...others.reverse()];
    return first;
  }

  /** -n: the terminal's own line editing. */
  private async plainLine(prompt: string): Promise<Answer> {
    const { stdin, io } = this.session;
    let isInterrupted = false;
    const onInterrupt = (): void => {
      isInterrupted = true;
      stdin.release();
    };
    if (io.isProcess) process.once('SIGINT', onInterrupt);
    this.session.say(prompt);
    while (!isInterrupted && !stdin.available.includes(10) && (await stdin.fill()));
    process.off('SIGINT', onInterrupt);
    if (isInterrupted) return INTERRUPT;
    const line = await stdin.next();
    return line === null ? null : decodeText(line).replace(/\r?\n$/, '');
  }
}
