/** Rules for values that users give: each has the check, the words for a refusal, and the type of what passes. */
import path from 'node:path';

export interface Rule<T = unknown> {
  /** Completes "... must be". */
  readonly wanted: string;
  accepts(value: unknown): boolean;
  /** Turns an accepted value into the one that is used. */
  read?(value: T): T;
}

export function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** `accepts` gets whatever was given, although its parameter has the type of a valid value. */
export function rule<T>(wanted: string, accepts: (value: T) => boolean): Rule<T> {
  return { wanted, accepts };
}

/** For a value that is not checked, or only by `read` or by the code that uses it. */
export function unchecked<T>(read?: (value: T) => T): Rule<T> {
  return { wanted: 'anything', accepts: () => true, read };
}

export function text(wanted: string, accepts: (value: string) => boolean): Rule<string> {
  return rule(wanted, (value) => typeof value === 'string' && accepts(value));
}

export function number(wanted: string, accepts: (value: number) => boolean): Rule<number> {
  return rule(wanted, (value) => typeof value === 'number' && accepts(value));
}

export function whole(least: number, most = Infinity): Rule<number> {
  const range = most === Infinity ? `of ${least} or more` : `from ${least} to ${most}`;
  return number(`a whole number ${range}`, (n) => Number.isInteger(n) && n >= least && n <= most);
}

export function oneOf<const T>(values: readonly T[]): Rule<T> {
  return rule(`one of ${values.join(', ')}`, (value) => values.includes(value));
}

export function orNull<T>(inner: Rule<T>): Rule<T | null> {
  return rule(`null or ${inner.wanted}`, (value) => value === null || inner.accepts(value));
}

export const BOOLEAN: Rule<boolean> = rule('true or false', (value) => typeof value === 'boolean');
export const POSITIVE: Rule<number> = number('a positive number', (n) => n > 0);
export const TEXT: Rule<string> = text('text', () => true);
export const NOT_EMPTY: Rule<string> = text('a non-empty string', (value) => value !== '');
export const ABSOLUTE_PATH: Rule<string> = text('an absolute path', (file) => path.isAbsolute(file));
