/** Candidates of Tab completion: their common prefix, or a list of them. */
import { visibleText } from './display.js';
import { displayWidth } from '../../pgwire/text/width.js';

/** Longer lists are shown only after a confirmation. */
export const LIST_AT_ONCE = 100;

/** The longest beginning that all have. */
export function sharedPart(words: readonly string[]): string {
  let shared = words[0] ?? '';
  for (const word of words) while (!word.startsWith(shared)) shared = shared.slice(0, -1);
  return shared;
}

/** Whether something must follow before the word is complete. */
export function isOpen(word: string): boolean {
  return /[/.=]$/.test(word);
}

/** In columns, read from top to bottom. Files are shown without their directory. */
export function listing(words: readonly string[], columns: number): string {
  const names = words.map((word) => visibleText(/[^/]*\/?$/.exec(word)![0]).replace(/[\t\n]/g, ' '));
  const width = Math.max(...names.map(displayWidth)) + 2;
  const across = Math.max(1, Math.floor(columns / width));
  const rows = Math.ceil(names.length / across);
  let text = '';
  for (let row = 0; row < rows; row++) {
    const line = names.filter((_, i) => i % rows === row);
    text += `${line
      .map((name) => name + ' '.repeat(width - displayWidth(name)))
      .join('')
      .trimEnd()}\n`;
  }
  return text;
}
