/**
 * JavaScript strings that convert back to exactly the bytes that they were made of. Bytes that are not UTF-8,
 * damaged or of another client encoding, become lone surrogates, one a byte, that also encode the width on a
 * screen: U+DC00 to U+DCFF one column, U+DD00 to U+DDFF two, U+DE00 to U+DEFF none, as the byte belongs to
 * the character before it. So do bytes within a character that look like ASCII (a backslash in SJIS), so that
 * no scanner mistakes them. Node.js's own decoding would store U+FFFD silently, and byte strings throughout
 * would be slow.
 */
import { isUtf8 } from 'node:buffer';
import { shapeOf } from './encoding.js';

const NARROW = 0xdc00;
const WIDE = 0xdd00;
const CONTINUES = 0xde00;

const LONE = /[\udc00-\udeff]/u;
/** Nothing but ASCII and single bytes: the low half of each unit is the byte. */
const ONLY_BYTES = /^[\0-\x7f\udc00-\udeff]*$/;

/** `encoding`: the client encoding that the bytes are in, by the server's name for it. */
export function decodeText(bytes: Buffer, encoding = 'UTF8'): string {
  if (encoding !== 'UTF8') return decodeBytes(bytes, encoding);
  if (isUtf8(bytes)) return bytes.toString('utf8');
  let text = '';
  for (let at = 0; at < bytes.length;) {
    const length = sequenceLength(bytes, at);
    if (length > 0) text += bytes.toString('utf8', at, at + length);
    else text += String.fromCharCode(NARROW + bytes[at]!);
    at += Math.max(length, 1);
  }
  return text;
}

/** Bytes of the well-formed character that begins there; 0 when none does. */
function sequenceLength(bytes: Buffer, at: number): number {
  const first = bytes[at]!;
  const length =
    first < 0x80 ? 1 : first < 0xc2 ? 0 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : first < 0xf5 ? 4 : 0;
  return length > 0 && at + length <= bytes.length && isUtf8(bytes.subarray(at, at + length)) ? length : 0;
}

function decodeBytes(bytes: Buffer, encoding: string): string {
  if (!bytes.some((byte) => byte > 0x7f)) return bytes.toString('latin1');
  const units = new Uint16Array(bytes.length);
  for (let at = 0; at < bytes.length;) {
    const first = bytes[at]!;
    if (first < 0x80) {
      units[at++] = first;
      continue;
    }
    const shape = shapeOf(encoding, first, bytes[at + 1] ?? 0);
    // A character that the end cuts off counts as single bytes.
    const isWhole = at + shape.bytes <= bytes.length;
    units[at++] = (isWhole && shape.columns === 2 ? WIDE : NARROW) + first;
    if (isWhole) for (let more = shape.bytes - 1; more > 0; more--) units[at] = CONTINUES + bytes[at++]!;
  }
  return Buffer.from(units.buffer).toString('utf16le');
}

/** The text's bytes, or the text itself where it is plain. */
export function encodeText(text: string): string | Buffer {
  if (!LONE.test(text)) return text;
  if (ONLY_BYTES.test(text)) return Buffer.from(text, 'latin1');
  const parts = text.split(/([\udc00-\udeff]+)/u);
  return Buffer.concat(parts.map((part, i) => Buffer.from(part, i % 2 === 1 ? 'latin1' : 'utf8')));
}

/** The same, always as bytes. */
export function bytesOf(text: string): Buffer {
  const encoded = encodeText(text);
  return typeof encoded === 'string' ? Buffer.from(encoded) : encoded;
}

/** One byte as text. */
export function byteText(byte: number): string {
  return String.fromCharCode(byte < 0x80 ? byte : NARROW + byte);
}

/** An ASCII character's byte where it is a later byte of a longer character. */
export function asLaterByte(char: string): string {
  return String.fromCharCode(CONTINUES + char.charCodeAt(0));
}

/** Columns of a single byte as it is written above; null for any other character. */
export function byteColumns(code: number): 0 | 1 | 2 | null {
  if (code < NARROW || code > 0xdeff) return null;
  return code < WIDE ? 1 : code < CONTINUES ? 2 : 0;
}

/** The characters of a text, each with all its bytes. */
export function charactersOf(text: string): string[] {
  return LONE.test(text) ? (text.match(/[^][\ude00-\udeff]*/gu) ?? []) : [...text];
}
