/** Warnings about input that is read before a command runs, or far from it. */
import { printable } from '../../engine/printable.js';

const printed = new Set<string>();

/** Prints each text once, because some files are read again and again. */
export function printWarning(text: string): void {
  if (!printed.has(text)) process.stderr.write(`aurora: warning: ${printable(text)}\n`);
  printed.add(text);
}
