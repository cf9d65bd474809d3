/**
 * The errors of the SQL port: PostgreSQL's own, and the gateway's refusals in the same form. None quotes a
 * connection string or a request's body, which may contain passwords.
 */
import pg from 'pg';
import { cstring, message, ZERO } from '../../pgwire/frames.js';
import type { Refusal } from '../../pgwire/startup.js';
import { stringPieces } from './rows.js';

/** The fields that the driver copies into its error, besides the message. */
const FIELDS = [
  ...['severity', 'code', 'detail', 'hint', 'position', 'internalPosition', 'internalQuery', 'where'],
  ...['schema', 'table', 'column', 'dataType', 'constraint', 'file', 'line', 'routine'],
] as readonly (keyof pg.DatabaseError)[];

export function refused({ sqlstate, message: text, hint }: Refusal): pg.DatabaseError {
  return Object.assign(new pg.DatabaseError(text, 0, 'error'), { severity: 'FATAL', code: sqlstate, hint });
}

export function malformed(text: string, hint?: string): pg.DatabaseError {
  return refused({ sqlstate: '08P01', message: text, hint });
}

export function unsupported(text: string, hint?: string): pg.DatabaseError {
  return refused({ sqlstate: '0A000', message: text, hint });
}

/** Quotes the name of a header, field or parameter. Other text in its place may be a piece of a password. */
export function quotedName(name: string): string {
  return /^[a-z_-]{1,40}$/i.test(name) ? `"${name}"` : '(not shown)';
}

export const CLIENT_GONE: Refusal = { sqlstate: '57014', message: 'the client has disconnected' };

/** An unexpected error is for the operator, and the client learns only that there was one. */
export function forClient(err: unknown, report: (err: unknown) => void): pg.DatabaseError {
  if (err instanceof pg.DatabaseError) return err;
  report(err);
  return refused({ sqlstate: 'XX000', message: 'the gateway has failed', hint: "See the gateway's output." });
}

/** The error as JSON. Its texts may quote large values. */
export function* errorPieces(err: pg.DatabaseError): Generator<string> {
  yield '{"message":';
  yield* stringPieces(err.message);
  for (const field of FIELDS) {
    const text = err[field];
    if (typeof text !== 'string') continue;
    yield `,"${field}":`;
    yield* stringPieces(text);
  }
  yield '}';
}

export function errorAsJson(err: pg.DatabaseError): Buffer {
  return Buffer.concat(Array.from(errorPieces(err), (piece) => Buffer.from(piece)));
}

export function errorAsMessage({ severity, code, message: text, detail, hint }: pg.DatabaseError): Buffer {
  const fields = Object.entries({ S: severity, V: 'FATAL', C: code, M: text, D: detail, H: hint });
  return message('E', ...fields.flatMap(([letter, value]) => (value ? cstring(letter + value) : [])), ZERO);
}
