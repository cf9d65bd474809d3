/**
 * Messages to the server whose text may be in any encoding:
 * the pg package's writer makes UTF-8 of everything.
 */
import {
  cstring as terminated,
  int16,
  int32,
  message,
  startupMessage as startupOf,
  ZERO,
} from '../frames.js';
import { bytesOf } from '../text/text.js';

const cstring = (text: string): Buffer => terminated(bytesOf(text));

export const SYNC = message('S');
export const FLUSH = message('H');
export const COPY_DONE = message('c');

export function startupMessage(parameters: Record<string, string>): Buffer {
  return startupOf(
    Object.fromEntries(Object.entries(parameters).map(([name, value]) => [name, bytesOf(value)])),
  );
}

export function queryMessage(text: string): Buffer {
  return message('Q', cstring(text));
}

export function parseMessage(statement: string, text: string): Buffer {
  return message('P', cstring(statement), cstring(text), int16(0));
}

/** Binds text values to the unnamed portal, whose results come as text. */
export function bindMessage(statement: string, values: string[]): Buffer {
  const parameters = values.flatMap((value) => {
    const bytes = bytesOf(value);
    return [int32(bytes.length), bytes];
  });
  return message('B', ZERO, cstring(statement), int16(0), int16(values.length), ...parameters, int16(0));
}

/** Describes a statement (S) or a portal (P). */
export function describeMessage(what: 'S' | 'P', name: string): Buffer {
  return message('D', Buffer.from(what), cstring(name));
}

/** Runs the unnamed portal to its end. */
export function executeMessage(): Buffer {
  return message('E', ZERO, int32(0));
}

export function closeMessage(statement: string): Buffer {
  return message('C', Buffer.from('S'), cstring(statement));
}

export function copyDataMessage(chunk: Buffer): Buffer {
  return message('d', chunk);
}

export function copyFailMessage(reason: string): Buffer {
  return message('f', cstring(reason));
}
