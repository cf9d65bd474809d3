/** Markdown for the pages that are generated from the sources. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { ROOT } from './sources.js';

/** Text that Markdown shows as it is, also in a table. */
export function plain(text) {
  return text.replace(/\s+/g, ' ').replace(/[\\`*[\]<>|~]|&(?=[\w#])|(?<!\w)_|_(?!\w)/g, '\\$&');
}

export function code(text) {
  return `\`${text.replaceAll('|', '\\|')}\``;
}

/** Text of a doc comment: what is between backticks is code. */
export function prose(text) {
  const parts = text.split(/`([^`]+)`/);
  return parts.map((part, i) => (i % 2 === 1 ? code(part) : plain(part))).join('');
}

export function table(head, rows) {
  const lines = [head, head.map(() => '---'), ...rows].map((cells) => `| ${cells.join(' | ')} |`);
  return lines.join('\n');
}

/** Writes a page; with --check only compares, and fails with the name of the script that makes it. */
export function writePage(page, script, text) {
  const file = path.join(ROOT, page);
  if (!process.argv.includes('--check')) writeFileSync(file, text);
  else if (!existsSync(file) || readFileSync(file, 'utf8') !== text) {
    console.error(`${page} is out of date: run node ${script}`);
    process.exitCode = 1;
  }
}
