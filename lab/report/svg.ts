/** Elements and text of SVG. Nothing can measure text here, so its width is estimated, for a wide font. */
import { printable } from '../../src/base/printable.js';
import { Html, html } from './html.js';

export type Attributes = Readonly<Record<string, string | number>>;
export type Position = readonly [x: number, y: number];

/** The height of a line of text, in font sizes. */
export const LINE = 1.25;

const coordinate = (value: number): string => String(Number(value.toFixed(2)));
/** XML has no way to write most control characters, nor the last two of the basic plane. */
const legible = (text: string): string =>
  printable(text.replace(/\s+/g, ' ')).replace(/[\ufffe\uffff]/g, '\ufffd');

export function element(name: string, attributes: Attributes, content: string | readonly Html[] = []): Html {
  const list = Object.entries(attributes).map(
    ([key, value]) =>
      ` ${key}="${typeof value === 'number' ? coordinate(value) : html`${legible(value)}`.text}"`,
  );
  const inner = html`${content}`.text;
  return new Html(`<${name}${list.join('')}${inner === '' ? '/>' : `>${inner}</${name}>`}`);
}

export const positionText = (position: Position): string => position.map(coordinate).join(' ');
export const pathThrough = (positions: readonly Position[]): string =>
  `M${positions.map(positionText).join('L')}`;

function widthOfCharacter(character: string): number {
  if (/[ijlI.,:;'| ]/.test(character)) return 0.33;
  if (/[frt()[\]/-]/.test(character)) return 0.42;
  if (/[a-ln-vx-z\d]/.test(character)) return 0.64;
  return /[A-LN-VX-Z]/.test(character) ? 0.78 : 1.02;
}

export const widthOf = (text: string, font: number): number =>
  Array.from(legible(text)).reduce((all, character) => all + widthOfCharacter(character) * font, 0);

/** Breaks a text into lines of this width: at spaces, and within a word that is longer than a line. */
export function wrap(text: string, width: number, font: number): string[] {
  const lines: string[] = [];
  for (const word of legible(text)
    .split(' ')
    .filter((one) => one !== '')) {
    const joined = `${lines.at(-1)} ${word}`;
    if (lines.length > 0 && widthOf(joined, font) <= width) {
      lines[lines.length - 1] = joined;
      continue;
    }
    lines.push('');
    for (const character of word)
      if (widthOf(lines.at(-1) + character, font) > width) lines.push(character);
      else lines[lines.length - 1] += character;
  }
  return lines;
}

/** Lines of text, the first of which has its top at `y`. */
export function textAt(
  lines: readonly string[],
  [x, y]: Position,
  font: number,
  anchor: 'start' | 'middle' | 'end',
): Html[] {
  return lines.map((line, i) =>
    element('text', { x, y: y + (i * LINE + 0.97) * font, 'text-anchor': anchor }, line),
  );
}
