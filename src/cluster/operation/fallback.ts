/** Turns an expected error into a value. */
import { isDbError, type ErrorCode } from '../../base/errors.js';

/** A handler for catch() that gives `instead` for a DbError: for any, or only for those with one of the `codes`. */
export function fallBackTo<T>(instead: T, ...codes: ErrorCode[]): (err: unknown) => T {
  return (err) => {
    if (isDbError(err) && (codes.length === 0 || codes.includes(err.code as ErrorCode))) return instead;
    throw err;
  };
}
