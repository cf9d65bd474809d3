/**
 * Reads the text files that users write: passwords, secrets, certificates, SQL, configuration. Windows saves them with a
 * byte order mark, and PowerShell 5 as UTF-16.
 */
import { closeSync, openSync, readSync } from 'node:fs';

export const BYTE_ORDER_MARK = '\uFEFF';
/** So many bytes at the start of a file show its encoding. */
export const ENCODING_BYTES = 4;
export const MEBIBYTE = 1024 * 1024;
/** The limit for a file that has none of its own. The largest of these in real use are revocation lists. */
export const USER_FILE_BYTES_MAX = 16 * MEBIBYTE;
const PIECE_BYTES = 64 * 1024;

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

/**
 * Reads a file of any kind, including a pipe or a device, whose size is not known beforehand. Throws the system's
 * errors, and EFBIG as soon as it has read more than `maxBytes`.
 */
export function readLimited(file: string | number, maxBytes = USER_FILE_BYTES_MAX): Buffer {
  const fd = typeof file === 'number' ? file : openSync(file, 'r');
  try {
    const piece = Buffer.allocUnsafe(PIECE_BYTES);
    const pieces: Buffer[] = [];
    for (let total = 0; total <= maxBytes; total += pieces.at(-1)!.length) {
      const length = readSync(fd, piece);
      if (length === 0) return Buffer.concat(pieces, total);
      pieces.push(Buffer.from(piece.subarray(0, length)));
    }
    const name = typeof file === 'number' ? 'the input' : `"${file}"`;
    const message = `${name} is larger than the limit of ${maxBytes / MEBIBYTE} MiB`;
    throw Object.assign(new Error(message), { code: 'EFBIG' });
  } finally {
    if (fd !== file) closeSync(fd);
  }
}

/** Throws as readLimited() does. */
export function readUserFile(file: string | number, maxBytes?: number): Buffer {
  return asUtf8(readLimited(file, maxBytes));
}

export function readUserText(file: string | number, maxBytes?: number): string {
  return readUserFile(file, maxBytes).toString();
}
