/**
 * Makes user-supplied text safe to print on a terminal. A table, a message prefix or a file may be named with
 * an escape sequence, which would colour or clear the screen: such characters are shown as psql shows them.
 */

/** All control characters, of ASCII and of Latin-1. */
// eslint-disable-next-line no-control-regex
const CONTROL = /[\x00-\x1f\x7f-\x9f]/g;
const NAMED: Readonly<Record<string, string>> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };

/**
 * Replaces ESC by `\x1B`, and its one-character form by `\u009B`. `kept` lists characters to leave unchanged,
 * such as newlines.
 */
export function printable(text: string, kept = ''): string {
  return text.replace(CONTROL, (character) => {
    if (kept.includes(character)) return character;
    const code = character.charCodeAt(0);
    const hex = code.toString(16).toUpperCase();
    return NAMED[character] ?? (code < 0x80 ? `\\x${hex.padStart(2, '0')}` : `\\u${hex.padStart(4, '0')}`);
  });
}

/** JSON escapes the ASCII control characters, but not DEL or those of Latin-1, which terminals also obey. */
export function jsonText(value: unknown, indent?: number): string {
  return JSON.stringify(value, undefined, indent).replace(
    /[\x7f-\x9f]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

const [WORD_MAX, LINE_MAX, TEXT_MAX] = [1000, 4000, 32_000];

/** Leaves out the middle of overlong words and lines, and of an overlong text. Messages repeat input of any size. */
export function abridged(text: string): string {
  if (text.length <= WORD_MAX) return text;
  return cut(text, TEXT_MAX, TEXT_MAX / 2)
    .replace(/\S+/g, (word) => cut(word, WORD_MAX, 60))
    .replace(/.+/g, (line) => cut(line, LINE_MAX, LINE_MAX / 8));
}

/** `kept`: the number of characters at each end. */
function cut(text: string, lengthMax: number, kept: number): string {
  return text.length <= lengthMax ? text : `${text.slice(0, kept)}...${text.slice(-kept)}`.toWellFormed();
}
