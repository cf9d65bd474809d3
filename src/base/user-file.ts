/**
 * Reads the text files that users write: passwords, secrets, certificates, SQL, configuration. Windows saves them with a
 * byte order mark, and PowerShell 5 as UTF-16.
 */
import { readFileSync } from 'node:fs';

export const BYTE_ORDER_MARK = '\uFEFF';
/** So many bytes at the start of a file show its encoding. */
export const ENCODING_BYTES = 4;

/** Null for UTF-8, and for anything else that is not UTF-16. Without a mark, two ASCII characters must come first. */
export function wideEncodingOf(start: Buffer): 'utf-16le' | 'utf-16be' | null {
  const head = start.toString('hex', 0, ENCODING_BYTES);
  if (/^(fffe(?!0000)|((?!00)[0-7].00){2})/.test(head)) return 'utf-16le';
  return /^(feff|(00(?!00)[0-7].){2})/.test(head) ? 'utf-16be' : null;
}

/** Converts UTF-16, and drops a byte order mark. Other bytes stay as they are, whether or not they are UTF-8. */
export function asUtf8(bytes: Buffer): Buffer {
  const wide = wideEncodingOf(bytes);
  if (wide) return Buffer.from(new TextDecoder(wide).decode(bytes));
  return bytes.toString('utf8', 0, 3) === BYTE_ORDER_MARK ? bytes.subarray(3) : bytes;
}

/** Throws the system's errors. */
export function readUserFile(file: string | number): Buffer {
  return asUtf8(readFileSync(file));
}

export function readUserText(file: string | number): string {
  return readUserFile(file).toString();
}
