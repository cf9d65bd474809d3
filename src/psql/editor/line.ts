/** The line being edited: text, cursor, what was cut, what can be undone, and the position in history. */

const UNDO_LIMIT = 200;
const WORD = /[\p{L}\p{N}_]/u;
const NO_WORD = /[^\p{L}\p{N}_]/u;
const segments = new Intl.Segmenter(undefined, { granularity: 'grapheme' });

export class EditedLine {
  text = '';
  cursor = 0;
  private cut = '';
  private undoable: { text: string; cursor: number }[] = [];
  /** Steps back in history; 0 is the line itself. */
  private back = 0;
  /** The line that history was left for, and the beginning that entries must have. */
  private own = '';
  private wanted: string | null = null;

  /** `history`: newest last. */
  constructor(private readonly history: readonly string[]) {}

  /** Applies a key; returns false if the key does not edit the line. */
  apply(key: string): boolean {
    if (key !== 'up' && key !== 'down') this.wanted = null;
    const action = ACTIONS[key];
    if (!action) return false;
    action(this);
    return true;
  }

  insert(text: string): void {
    this.wanted = null;
    this.change(
      this.text.slice(0, this.cursor) + text + this.text.slice(this.cursor),
      this.cursor + text.length,
    );
  }

  /** Replaces the text, in a way that can be undone. */
  change(text: string, cursor: number = text.length): void {
    this.undoable.push({ text: this.text, cursor: this.cursor });
    if (this.undoable.length > UNDO_LIMIT) this.undoable.shift();
    this.text = text;
    this.cursor = cursor;
  }

  undo(): void {
    const before = this.undoable.pop();
    if (before) ({ text: this.text, cursor: this.cursor } = before);
  }

  /** Removes what lies between the cursor and `to`; `keep` puts it where ^Y finds it. */
  remove(to: number, keep: boolean): void {
    const start = Math.min(to, this.cursor);
    const end = Math.max(to, this.cursor);
    if (start === end) return;
    if (keep) this.cut = this.text.slice(start, end);
    this.change(this.text.slice(0, start) + this.text.slice(end), start);
  }

  yank(): void {
    this.insert(this.cut);
  }

  /** Where the character before the cursor begins. */
  get previous(): number {
    const from = Math.max(0, this.cursor - 64);
    let at = this.cursor;
    for (const { index } of segments.segment(this.text.slice(from, this.cursor))) at = from + index;
    return at;
  }

  /** Where the character at the cursor ends. */
  get next(): number {
    const [first] = segments.segment(this.text.slice(this.cursor, this.cursor + 64));
    return this.cursor + (first?.segment.length ?? 0);
  }

  get wordStart(): number {
    return this.backOver(WORD, this.backOver(NO_WORD, this.cursor));
  }

  get wordEnd(): number {
    let at = this.cursor;
    while (at < this.text.length && NO_WORD.test(this.text[at]!)) at++;
    while (at < this.text.length && WORD.test(this.text[at]!)) at++;
    return at;
  }

  /** The start of the word that ^W removes: after a space. */
  get spaceBefore(): number {
    return this.backOver(/\S/, this.backOver(/\s/, this.cursor));
  }

  private backOver(kind: RegExp, from: number): number {
    let at = from;
    while (at > 0 && kind.test(this.text[at - 1]!)) at--;
    return at;
  }

  swap(): void {
    const at = this.cursor === this.text.length ? this.previous : this.cursor;
    this.cursor = at;
    const [before, after] = [this.previous, this.next];
    if (before === at) return;
    const swapped = this.text.slice(at, after) + this.text.slice(before, at);
    this.change(this.text.slice(0, before) + swapped + this.text.slice(after), after);
  }

  recase(change: (word: string) => string): void {
    const end = this.wordEnd;
    const word = change(this.text.slice(this.cursor, end));
    this.change(this.text.slice(0, this.cursor) + word + this.text.slice(end), this.cursor + word.length);
  }

  /** A step through history, to the next entry that begins as the line did up to the cursor. */
  recall(step: 1 | -1, anyEntry: boolean): void {
    const { history } = this;
    if (this.back === 0) this.own = this.text;
    if (!anyEntry) this.wanted ??= this.text.slice(0, this.cursor);
    let back = this.back + step;
    const at = (steps: number): string => history[history.length - steps]!;
    const fits = (entry: string): boolean =>
      anyEntry || (entry.startsWith(this.wanted!) && entry !== this.text);
    while (back > 0 && back <= history.length && !fits(at(back))) back += step;
    if (back < 0 || back > history.length) return;
    this.back = back;
    this.change(back === 0 ? this.own : at(back));
  }
}

const capital = (word: string): string =>
  word.toLowerCase().replace(/[\p{L}\p{N}]/u, (first) => first.toUpperCase());

/** Keys as GNU readline has them in its Emacs mode. */
const ACTIONS: Readonly<Record<string, (line: EditedLine) => void>> = {
  left: (line) => (line.cursor = line.previous),
  'ctrl-b': (line) => (line.cursor = line.previous),
  right: (line) => (line.cursor = line.next),
  'ctrl-f': (line) => (line.cursor = line.next),
  home: (line) => (line.cursor = 0),
  'ctrl-a': (line) => (line.cursor = 0),
  end: (line) => (line.cursor = line.text.length),
  'ctrl-e': (line) => (line.cursor = line.text.length),
  'ctrl-left': (line) => (line.cursor = line.wordStart),
  'meta-left': (line) => (line.cursor = line.wordStart),
  'meta-b': (line) => (line.cursor = line.wordStart),
  'ctrl-right': (line) => (line.cursor = line.wordEnd),
  'meta-right': (line) => (line.cursor = line.wordEnd),
  'meta-f': (line) => (line.cursor = line.wordEnd),
  backspace: (line) => line.remove(line.previous, false),
  delete: (line) => line.remove(line.next, false),
  'ctrl-d': (line) => line.remove(line.next, false),
  'ctrl-k': (line) => line.remove(line.text.length, true),
  'ctrl-u': (line) => line.remove(0, true),
  'ctrl-w': (line) => line.remove(line.spaceBefore, true),
  'meta-backspace': (line) => line.remove(line.wordStart, true),
  'meta-d': (line) => line.remove(line.wordEnd, true),
  'ctrl-delete': (line) => line.remove(line.wordEnd, true),
  'ctrl-y': (line) => line.yank(),
  'ctrl-_': (line) => line.undo(),
  'ctrl-t': (line) => line.swap(),
  'meta-u': (line) => line.recase((word) => word.toUpperCase()),
  'meta-l': (line) => line.recase((word) => word.toLowerCase()),
  'meta-c': (line) => line.recase(capital),
  up: (line) => line.recall(1, false),
  down: (line) => line.recall(-1, false),
  'ctrl-p': (line) => line.recall(1, true),
  'ctrl-n': (line) => line.recall(-1, true),
};
