/**
 * Reads a line at a terminal: typed, pasted, recalled from history, completed. Node.js's readline is not
 * suitable: it treats a pasted tab as the key, does not support multi-line text, and loses the input after a
 * line end.
 */
import type { StreamLines } from '../line-source.js';
import { isOpen, LIST_AT_ONCE, listing, sharedPart } from './candidates.js';
import { Display, type Screen } from './display.js';
import { INTERRUPT, type Answer } from './interrupt.js';
import { KeyReader, type Key } from './keys.js';
import { EditedLine } from './line.js';
import { searchHistory } from './search.js';

/** Completions of the word that ends `before`, with that word; `after` is the rest of the line. */
export type Completer = (before: string, after: string) => Promise<[words: string[], word: string]>;

export interface ReadOptions {
  /** Newest last. */
  history?: readonly string[];
  complete?: Completer;
  /** Stops the running completion. */
  stopCompletion?: () => void;
  paint?: (line: string) => string;
  /** A secret: nothing of it is shown. */
  isHidden?: boolean;
  /**
   * Distinguishes pasted text from typed text, so that it can be reviewed before it runs. Otherwise each
   * pasted line is an answer at once.
   */
  marksPastes?: boolean;
  /** Whether another line follows at once, for which the terminal stays as it is. */
  expectsMore?: (answer: Answer) => boolean;
}

/** When no line followed after all, the terminal is left as it was found, and ^C stops what is running. */
const FOLLOWED_WITHIN_MS = 200;

/**
 * A larger paste is shown by its size: it is not going to be edited, and drawing it with each key would take too long.
 */
const SHOWN_PASTE = 32 * 1024;

const MARK_PASTES = '\x1b[?2004h';
const UNMARK_PASTES = '\x1b[?2004l';

export class LineEditor {
  private readonly keys: KeyReader;
  private leaving: NodeJS.Timeout | undefined;

  constructor(
    private readonly source: StreamLines,
    private readonly screen: Screen,
    private readonly isDumb: boolean,
    /** Whether keys come as they are typed; null where there is no terminal to be told. */
    private readonly setRawMode: ((isRaw: boolean) => void) | null,
  ) {
    this.keys = new KeyReader(source);
  }

  /** The text may be several lines. Null: end of input. */
  async read(prompt: string, options: ReadOptions = {}): Promise<Answer> {
    const marks = options.marksPastes === true && !this.isDumb;
    clearTimeout(this.leaving);
    this.enter(marks);
    const reading = new Reading(prompt, options, this.keys, this.source, this.screen, this.isDumb);
    const onResize = (): void => reading.draw();
    this.screen.on('resize', onResize);
    let answer: Answer = null;
    try {
      return (answer = await reading.run(() => this.suspend(marks)));
    } finally {
      this.screen.off('resize', onResize);
      this.source.release();
      if (options.expectsMore?.(answer))
        this.leaving = setTimeout(() => this.leave(marks), FOLLOWED_WITHIN_MS);
      else this.leave(marks);
    }
  }

  private enter(marks: boolean): void {
    this.setRawMode?.(true);
    if (marks) this.screen.write(MARK_PASTES);
  }

  private leave(marks: boolean): void {
    if (marks) this.screen.write(UNMARK_PASTES);
    this.setRawMode?.(false);
  }

  /**
   * As the terminal does it where keys are signals: all that was started together stops, and continues from
   * here after "fg".
   */
  private suspend(marks: boolean): void {
    if (!this.setRawMode) return;
    this.leave(marks);
    process.kill(0, 'SIGTSTP');
    this.enter(marks);
  }
}

/** One line being read. */
class Reading {
  private line: EditedLine;
  private readonly display: Display;
  private readonly history: readonly string[];
  /** Text before the line that is not shown. */
  private held = '';
  private heldMark = '';

  constructor(
    private readonly prompt: string,
    private readonly options: ReadOptions,
    private readonly keys: KeyReader,
    private readonly source: StreamLines,
    private readonly screen: Screen,
    isDumb: boolean,
  ) {
    this.history = options.history ?? [];
    this.line = new EditedLine(this.history);
    this.display = new Display(screen, isDumb);
  }

  draw(prompt = this.prompt + this.heldMark): void {
    const { text, cursor } = this.line;
    if (this.options.isHidden) this.display.draw(prompt, '', '', String);
    else this.display.draw(prompt, text.slice(0, cursor), text.slice(cursor), this.options.paint ?? String);
  }

  /** Puts what stands before the cursor, and this, aside. */
  private hold(pasted: string): void {
    const { text, cursor } = this.line;
    this.held += text.slice(0, cursor) + pasted;
    const lines = this.held.split('\n').length - 1;
    this.heldMark = `[pasted: ${lines} lines, ${Math.ceil(this.held.length / 1024)} kB] `;
    this.line = new EditedLine(this.history); // with nothing to undo
    this.line.text = text.slice(cursor);
  }

  /** `suspend` hands the terminal back to the shell, until that continues with us. */
  async run(suspend: () => void): Promise<Answer> {
    this.draw();
    let wasTab = false;
    for (;;) {
      let key = await this.keys.next();
      if (key?.kind === 'key' && (key.name === 'ctrl-r' || key.name === 'ctrl-s'))
        key = await searchHistory(this.keys, this.line, this.history, key.name, (prompt) =>
          this.draw(prompt),
        );
      const answer = this.answer(key);
      if (answer !== undefined) return answer;
      const name = key?.kind === 'key' ? key.name : '';
      if (name === 'tab') await this.tab(wasTab);
      else if (name === 'ctrl-z') {
        this.writeBelow('');
        suspend();
      } else if (name === 'ctrl-l') this.screen.write('\x1b[H\x1b[2J');
      else if (name === 'ctrl-v') this.line.insert(await this.keys.literal());
      else if (name !== '') this.line.apply(name);
      if (name === 'ctrl-l') this.display.forget();
      wasTab = name === 'tab';
      this.draw();
    }
  }

  /** Handles a key: one that ends the line returns the answer; text goes into the line. */
  private answer(key: Key | null): Answer | undefined {
    const { line, held } = this;
    const isEmpty = line.text === '' && held === '';
    if (key === null || (key.kind === 'key' && key.name === 'ctrl-d' && isEmpty))
      return isEmpty ? null : this.accept();
    if (key.kind === 'interrupt') {
      line.cursor = line.text.length;
      this.draw();
      this.display.write('^C');
      return INTERRUPT;
    }
    if (key.kind === 'key') return key.name === 'enter' ? this.accept() : undefined;
    if (key.kind === 'paste' && key.text.length > SHOWN_PASTE) this.hold(key.text);
    else line.insert(key.text);
    return undefined;
  }

  private accept(): string {
    const { line, held } = this;
    line.cursor = line.text.length;
    this.draw();
    this.display.write('\r\n');
    return held + line.text;
  }

  private async tab(isSecond: boolean): Promise<void> {
    const { line, options } = this;
    if (!options.complete) return line.insert('\t');
    const found = await this.completions(options.complete);
    if (found === null) return;
    const [words, word] = found;
    const shared = sharedPart(words);
    const isOnly = words.length === 1;
    if (
      isOnly ||
      shared.length > word.length ||
      (words.length > 0 && shared.length === word.length && shared !== word)
    ) {
      const space = isOnly && !isOpen(shared) && line.text[line.cursor] !== ' ' ? ' ' : '';
      const before = line.text.slice(0, line.cursor - word.length) + shared + space;
      line.change(before + line.text.slice(line.cursor), before.length);
    } else if (words.length === 0 || !isSecond) this.screen.write('\x07');
    else if (await this.wantsList(words.length)) {
      this.writeBelow(listing(words, this.screen.columns || 80));
    }
  }

  /** Leaves the line as it is, and begins a new one for `text`, or for what is drawn next. */
  private writeBelow(text: string): void {
    const { line } = this;
    const { cursor } = line;
    line.cursor = line.text.length;
    this.draw();
    line.cursor = cursor;
    this.display.write(`\r\n${text}`);
    this.display.forget();
  }

  private async wantsList(count: number): Promise<boolean> {
    if (count <= LIST_AT_ONCE) return true;
    this.writeBelow(`Display all ${count} possibilities? (y or n)`);
    for (;;) {
      const key = await this.keys.next();
      if (key?.kind === 'text' && /^[yY ]/.test(key.text)) return true;
      if (key?.kind === 'text' && !/^[nN]/.test(key.text)) continue;
      this.display.write('\r\n');
      return false;
    }
  }

  /** Keys wait until it is over; but ^C stops it, and then it completes nothing. */
  private async completions(complete: Completer): Promise<[string[], string] | null> {
    const { source } = this;
    let isOver = false;
    const { text, cursor } = this.line;
    const work = complete(text.slice(0, cursor), text.slice(cursor)).finally(() => (isOver = true));
    while (!isOver && !source.isOver) {
      await Promise.race([work, source.fillWithin(100)]);
      const interrupt = source.available.indexOf(3);
      if (isOver || interrupt < 0) continue;
      source.take(interrupt + 1);
      this.options.stopCompletion?.();
      await work;
      return null;
    }
    return work;
  }
}
