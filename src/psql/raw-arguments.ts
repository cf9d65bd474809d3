/**
 * The command line and the environment as raw bytes. Node.js replaces invalid UTF-8 with U+FFFD; Linux still has the
 * bytes.
 */
import fs from 'node:fs';
import { DbError } from '../base/errors.js';
import { decodeText } from '../pgwire/text/text.js';

/** Texts that each end in a zero byte. Throws USAGE_ENCODING where there is no such file. */
function zeroEnded(file: string): Buffer[] {
  let bytes: Buffer;
  try {
    bytes = fs.readFileSync(file);
  } catch (err) {
    const hint = 'Put the text into a file, and name that with -f.';
    throw new DbError(
      'USAGE_ENCODING',
      'an argument or variable has bytes that are not UTF-8, and this system does not say which',
      { hint, cause: err },
    );
  }
  const texts: Buffer[] = [];
  for (let at = 0; at < bytes.length;) {
    const end = bytes.indexOf(0, at);
    texts.push(bytes.subarray(at, end));
    at = end + 1;
  }
  return texts;
}

/** `argv`: the last arguments of this process. */
export function rawArguments(argv: string[]): string[] {
  if (!argv.some((text) => text.includes('\ufffd'))) return argv;
  const all = zeroEnded('/proc/self/cmdline').map((bytes) => decodeText(bytes));
  return all.slice(-argv.length);
}

/** A variable's value, unless it was set since we started. */
export function rawVariable(name: string, value: string): string {
  if (!value.includes('\ufffd')) return value;
  const pair = zeroEnded('/proc/self/environ').find((bytes) => bytes.toString() === `${name}=${value}`);
  return pair ? decodeText(pair).slice(name.length + 1) : value;
}
