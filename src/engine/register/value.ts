/** Ballots and values of the register: their order, and the validation of received ones. */
import { DbError } from '../../base/errors.js';
import type { Accepted, Ballot, Value } from './types.js';

/** The limit of a value's text, in UTF-8. */
export const TEXT_BYTES_MAX = 128 * 1024;
/**
 * How many other changes may come between two attempts of a change before it can no longer tell whether it
 * took effect.
 */
export const CHANGES_KEPT = 16;
const NAME_LENGTH_MAX = 100;

export function compareBallots(a: Ballot | null, b: Ballot | null): number {
  if (a === null || b === null) return Number(a !== null) - Number(b !== null);
  return a.number - b.number || Number(a.by > b.by) - Number(a.by < b.by);
}

export function laterBallot(a: Ballot | null, b: Ballot | null): Ballot | null {
  return compareBallots(a, b) >= 0 ? a : b;
}

/** Returns the one with the higher ballot, which a reader must use. */
export function laterAccepted(a: Accepted | null, b: Accepted | null): Accepted | null {
  return compareBallots(a?.ballot ?? null, b?.ballot ?? null) >= 0 ? a : b;
}

/** Throws DOCUMENT_TOO_LONG. */
export function successor(before: Value | null, text: string, change: string): Value {
  const bytes = Buffer.byteLength(text);
  if (bytes > TEXT_BYTES_MAX)
    throw new DbError(
      'DOCUMENT_TOO_LONG',
      `the document has ${bytes} bytes; the limit is ${TEXT_BYTES_MAX}`,
      {
        reaction: 'usage',
      },
    );
  const changes = [...(before?.changes ?? []), change].slice(-CHANGES_KEPT);
  return { version: (before?.version ?? 0) + 1, text, changes };
}

/** Throws WIRE_BAD_VALUE, as do the functions below. */
export function parseBallot(value: unknown): Ballot {
  const { number, by } = fieldsOf(value, 'ballot');
  if (!isCount(number) || !isName(by)) throw bad('a ballot without number or name');
  return { number, by };
}

export function parseValue(value: unknown): Value {
  const { version, text, changes } = fieldsOf(value, 'document');
  if (!isCount(version) || typeof text !== 'string') throw bad('a document without version or text');
  if (Buffer.byteLength(text) > TEXT_BYTES_MAX) throw bad('a document that is too long');
  if (!Array.isArray(changes) || changes.length > CHANGES_KEPT || !changes.every(isName))
    throw bad('a document whose changes have no names');
  return { version, text, changes };
}

export function parseAccepted(value: unknown): Accepted {
  const { ballot, value: accepted } = fieldsOf(value, 'vote');
  return { ballot: parseBallot(ballot), value: parseValue(accepted) };
}

export function parseDiskGenerations(value: unknown): Record<string, number> {
  const lives = fieldsOf(value, 'list of disk generations');
  if (!Object.values(lives).every((life) => life === 0 || isCount(life)))
    throw bad('a disk generation without a number');
  return lives as Record<string, number>;
}

function fieldsOf(value: unknown, what: string): Record<string, unknown> {
  if (typeof value !== 'object' || value === null) throw bad(`invalid ${what}: not an object`);
  return value as Record<string, unknown>;
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) > 0;
}

function isName(value: unknown): value is string {
  return typeof value === 'string' && value !== '' && value.length <= NAME_LENGTH_MAX;
}

function bad(what: string): DbError {
  return new DbError('WIRE_BAD_VALUE', what);
}
