/** Formats a line of a daemon's log: its source, time, level, message, then the other fields as key=value. */
import chalk from 'chalk';
import { jsonText, printable } from '../../base/printable.js';
import type { LogLine } from '../../cluster/status/log-files.js';
import { jsonOrNull } from '../../base/absent-files.js';

/** Fields that every line has. They are left out of the key=value part. */
const USUAL = new Set(['level', 'time', 'component', 'pid', 'node', 'msg']);

/**
 * Formats a JSON line. Other lines, such as PostgreSQL's, are left as they are. `width` is the length of the
 * longest log name.
 */
export function logText({ name, text }: LogLine, width: number): string {
  const entry = parse(text);
  const who = chalk.cyan(name.padEnd(width));
  if (entry === null) return `${who}  ${printable(text, '\t')}`;
  const level = String(entry['level'] ?? 'log').toUpperCase();
  const time = String(entry['time']).replace('T', ' ');
  const facts = Object.entries(entry)
    .filter(([key]) => !USUAL.has(key))
    .map(([key, value]) => `${chalk.dim(`${key}=`)}${printable(valueText(value))}`);
  return `${who}  ${chalk.dim(time)} ${paint(level)} ${printable(String(entry['msg'] ?? ''), '\t')}${facts.length > 0 ? `  ${facts.join(' ')}` : ''}`;
}

/**
 * Formats any line as a JSON object, with the name of its log added. A line that is not JSON becomes the
 * field `msg`.
 */
export function logJson({ name, text }: LogLine): string {
  const entry = parse(text);
  return jsonText(entry === null ? { log: name, msg: text } : { log: name, ...entry });
}

function parse(text: string): Record<string, unknown> | null {
  if (!text.startsWith('{')) return null;
  // It may be truncated by a crash, or written by another program.
  const entry = jsonOrNull<Record<string, unknown>>(text);
  return typeof entry?.['time'] === 'string' ? entry : null;
}

function paint(level: string): string {
  const padded = level.padEnd(5);
  if (level === 'ERROR' || level === 'FATAL') return chalk.red(padded);
  return level === 'WARN' ? chalk.yellow(padded) : padded;
}

function valueText(value: unknown): string {
  if (typeof value !== 'string') {
    const stack = (value as { message?: unknown } | null)?.message;
    return JSON.stringify(typeof stack === 'string' ? stack : value);
  }
  return /^[\w./:@-]+$/.test(value) ? value : JSON.stringify(value);
}
