/** ^R and ^S: search in history while typing what to look for. */
import type { Key, KeyReader } from './keys.js';
import type { EditedLine } from './line.js';

/** The last search text: ^R twice searches for it again. */
let lastWanted = '';

/**
 * Puts the entry found into `line`. Returns the key that ended the search and is still to be handled: "enter"
 * runs the entry, others edit it. `show` draws a prompt with the line behind it.
 */
export async function searchHistory(
  keys: KeyReader,
  line: EditedLine,
  history: readonly string[],
  first: 'ctrl-r' | 'ctrl-s',
  show: (prompt: string) => void,
): Promise<Key | null> {
  const before = { text: line.text, cursor: line.cursor };
  let wanted = '';
  let at = history.length;
  let step = first === 'ctrl-r' ? -1 : 1;
  let failed = false;
  const find = (from: number): void => {
    let found = from;
    while (found >= 0 && found < history.length && !history[found]!.includes(wanted)) found += step;
    failed = wanted !== '' && history[found] === undefined;
    if (failed || wanted === '') return;
    at = found;
    line.text = history[found]!;
    line.cursor = line.text.indexOf(wanted);
  };
  for (;;) {
    show(`(${failed ? 'failed ' : ''}${step < 0 ? 'reverse-' : ''}i-search)\`${wanted}': `);
    const key = await keys.next();
    if (key?.kind === 'text' || key?.kind === 'paste') {
      wanted += key.text;
      find(Math.min(at, history.length - 1));
      continue;
    }
    if (key?.kind === 'key' && key.name === 'backspace') {
      wanted = wanted.slice(0, -1);
      at = step < 0 ? history.length - 1 : 0;
      find(at);
      continue;
    }
    if (key?.kind === 'key' && (key.name === 'ctrl-r' || key.name === 'ctrl-s')) {
      step = key.name === 'ctrl-r' ? -1 : 1;
      if (wanted === '') wanted = lastWanted;
      find(at + step);
      continue;
    }
    if (wanted !== '') lastWanted = wanted;
    const found = { text: line.text, cursor: line.cursor };
    Object.assign(line, before);
    if (key?.kind === 'key' && key.name === 'ctrl-g') return { kind: 'key', name: 'escape' };
    if (found.text !== before.text) line.change(found.text, found.cursor);
    return key;
  }
}
