/** Decodes a terminal's bytes into keys, typed text and pasted text. */
import type { StreamLines } from '../line-source.js';
import { decodeText } from '../../pgwire/text/text.js';

export type Key =
  | { kind: 'text'; text: string }
  /** Between the marks of a terminal that distinguishes pasted text from typed text. */
  | { kind: 'paste'; text: string }
  /** "enter", "tab", "left"; with "ctrl-" or "meta-" before it. */
  | { kind: 'key'; name: string }
  | { kind: 'interrupt' };

const ESC = 0x1b;
const TAB = 0x09;
const CTRL_C = 0x03;

const PASTE_START = '\x1b[200~';
const PASTE_END = Buffer.from('\x1b[201~');

/** How long an escape may stand alone before it is the key itself: readline's keyseq-timeout. */
const ESCAPE_MS = 500;
/**
 * This many bytes at once count as a paste, also without the terminal's marks. Its rest arrives within PASTE_GAP_MS.
 */
const PASTED_AT_ONCE = 64;
const PASTE_GAP_MS = 15;

/** An aborted paste has ended after this long without a byte. */
const PASTE_LOST_MS = 300;

/** An incomplete escape sequence. */
const UNFINISHED = /^\x1b{1,2}(?:O|\[[0-9;?]*)?$/; // eslint-disable-line no-control-regex
const SEQUENCE = /^\x1b(\x1b?)(?:O([A-Za-z])|\[([0-9;?]*)([ -/]*[@-~]))/; // eslint-disable-line no-control-regex

const BY_LETTER: Readonly<Record<string, string>> = {
  A: 'up',
  B: 'down',
  C: 'right',
  D: 'left',
  F: 'end',
  H: 'home',
};
const BY_NUMBER: Readonly<Record<string, string>> = {
  1: 'home',
  3: 'delete',
  4: 'end',
  7: 'home',
  8: 'end',
};

const isControl = (byte: number): boolean => byte < 0x20 || byte === 0x7f;

export class KeyReader {
  /** Length of the text before, when nothing has come between. */
  private lengthBefore = 0;

  constructor(private readonly source: StreamLines) {}

  /** Null at the end of input. */
  async next(): Promise<Key | null> {
    const { source } = this;
    for (;;) {
      if (source.available.length === 0 && !(await source.fill())) return null;
      const first = source.available[0]!;
      if (first === ESC) return this.escape();
      if (first === TAB && (await this.isTabKey())) return this.key('tab', 1);
      if (first !== TAB && isControl(first)) return this.control(first);
      const text = await this.text();
      this.lengthBefore = text.length;
      if (text !== '') return { kind: 'text', text };
    }
  }

  /** The next character, whatever it would do as a key. */
  async literal(): Promise<string> {
    const { source } = this;
    while (source.available.length === unfinishedCharacter(source.available))
      if (!(await source.fill())) break;
    const [first = ''] = source.available.toString('utf8', 0, 4);
    return source.take(Buffer.byteLength(first)).toString();
  }

  private key(name: string, length: number): Key {
    this.lengthBefore = 0;
    this.source.take(length);
    return { kind: 'key', name };
  }

  private control(byte: number): Key {
    if (byte === CTRL_C) {
      this.source.take(1);
      return { kind: 'interrupt' };
    }
    if (byte === 0x0d || byte === 0x0a) return this.key('enter', 1);
    if (byte === 0x7f || byte === 0x08) return this.key('backspace', 1);
    return this.key(`ctrl-${String.fromCharCode(byte + 0x40).toLowerCase()}`, 1);
  }

  /**
   * A tab requests completion only if it is the last byte received; among other characters that arrived with
   * it, it is ordinary text.
   */
  private async isTabKey(): Promise<boolean> {
    const { source } = this;
    const isLast = (): boolean => source.available.every((byte) => byte === TAB);
    if (!isLast()) return false;
    return this.lengthBefore < PASTED_AT_ONCE || !(await source.fillWithin(PASTE_GAP_MS)) || isLast();
  }

  /** Reads the text before the next key; a tab at its end may still turn out to be one. */
  private async text(): Promise<string> {
    const { source } = this;
    for (;;) {
      const bytes = source.available;
      let end = 1; // the first is text, or we would not be here
      while (end < bytes.length && (bytes[end] === TAB || !isControl(bytes[end]!))) end++;
      if (end === bytes.length) while (end > 1 && bytes[end - 1] === TAB) end--;
      const whole = end === bytes.length ? end - unfinishedCharacter(bytes) : end;
      if (whole > 0) return decodeText(source.take(whole));
      if (!(await source.fill())) return decodeText(source.take(end));
    }
  }

  private async escape(): Promise<Key> {
    const { source } = this;
    const head = (): string => source.available.toString('latin1', 0, 32);
    while (UNFINISHED.test(head())) if (!(await source.fillWithin(ESCAPE_MS))) break;
    const text = head();
    if (text.startsWith(PASTE_START)) {
      source.take(PASTE_START.length);
      return this.paste();
    }
    const sequence = SEQUENCE.exec(text);
    if (!sequence) {
      const next = text.charCodeAt(1);
      if (next === 0x7f || next === 0x08) return this.key('meta-backspace', 2);
      if (text.length === 1 || isControl(next) || next > 0x7f) return this.key('escape', 1);
      return this.key(`meta-${text[1]!.toLowerCase()}`, 2);
    }
    const [whole, meta, letter, parameters = '', final = ''] = sequence;
    const [number = '', modifier = ''] = parameters.split(';');
    const name = (final === '~' ? BY_NUMBER[number] : BY_LETTER[letter ?? final]) ?? 'unknown';
    const prefix = meta !== '' || modifier === '3' ? 'meta-' : modifier === '5' ? 'ctrl-' : '';
    return this.key(prefix + name, whole.length);
  }

  /** Reads up to the paste's end mark, however long that takes; ^C discards the whole paste. */
  private async paste(): Promise<Key> {
    const { source } = this;
    const parts: Buffer[] = [];
    let kept = Buffer.alloc(0); // the last bytes so far: the mark may come in two pieces
    for (;;) {
      const chunk = Buffer.concat([kept, source.take(source.available.length)]);
      const end = chunk.indexOf(PASTE_END);
      const text = end < 0 ? chunk : chunk.subarray(0, end);
      if (text.includes(CTRL_C)) {
        source.unread(chunk.subarray(chunk.indexOf(CTRL_C) + 1));
        await this.skipPaste();
        return { kind: 'interrupt' };
      }
      if (end >= 0) {
        source.unread(chunk.subarray(end + PASTE_END.length));
        return { kind: 'paste', text: pastedText(Buffer.concat([...parts, text])) };
      }
      const sure = Math.max(0, chunk.length - PASTE_END.length + 1);
      parts.push(chunk.subarray(0, sure));
      kept = Buffer.from(chunk.subarray(sure));
      if (!(await source.fill())) return { kind: 'interrupt' };
    }
  }

  /** Discards the rest of a paste. When no more bytes come, its end mark is not waited for. */
  private async skipPaste(): Promise<void> {
    const { source } = this;
    do {
      const end = source.available.indexOf(PASTE_END);
      if (end >= 0) return void source.take(end + PASTE_END.length);
      source.take(Math.max(0, source.available.length - PASTE_END.length + 1));
    } while (await source.fillWithin(PASTE_LOST_MS));
    source.take(source.available.length);
  }
}

/** Terminals send the ends of lines as returns. */
function pastedText(bytes: Buffer): string {
  return decodeText(bytes).replace(/\r\n?/g, '\n');
}

/** How many bytes at the end begin a character that is not all there. */
function unfinishedCharacter(bytes: Buffer): number {
  for (let back = 1; back <= Math.min(3, bytes.length); back++) {
    const byte = bytes[bytes.length - back]!;
    if (byte < 0x80) return 0;
    if (byte < 0xc0) continue;
    const length = byte < 0xe0 ? 2 : byte < 0xf0 ? 3 : 4;
    return length > back ? back : 0;
  }
  return 0;
}
