/** The messages between a program and the process that runs its operations (operator.ts). */
import { DbError, errorMessage, isDbError, type ErrorCode } from '../base/errors.js';

export interface Call {
  readonly type: 'call';
  readonly id: number;
  readonly name: string;
  readonly args: readonly unknown[];
  /** The last argument had a signal. */
  readonly signal: 'none' | 'waiting' | 'aborted';
  /** The program's, at the time of the call. */
  readonly env: NodeJS.ProcessEnv;
}

export type ToOperator = Call | { readonly type: 'abort'; readonly id: number };

export type FromOperator =
  | { readonly type: 'result'; readonly id: number; readonly value: unknown }
  | { readonly type: 'error'; readonly id: number; readonly error: PackedError }
  /** It has had no call for a while. */
  | { readonly type: 'idle' };

/** An error as plain data. A message between processes would lose its class and its fields. */
export interface PackedError {
  readonly isDbError: boolean;
  readonly message: string;
  readonly fields: Record<string, unknown>;
  readonly cause: PackedError | undefined;
}

export function packError(err: unknown): PackedError {
  const { name, stack, cause } = err instanceof Error ? err : ({} as Partial<Error>);
  const own = Object.entries(err instanceof Error ? err : {}).filter(
    ([, value]) => !(value instanceof Object),
  );
  return {
    isDbError: isDbError(err),
    message: err instanceof Error ? err.message : errorMessage(err),
    fields: {
      ...Object.fromEntries(own),
      ...(name && { name, stack }),
      ...(isDbError(err) && { details: err.details }),
    },
    cause: cause === undefined ? undefined : packError(cause),
  };
}

export function unpackError({ isDbError: isOurs, message, fields, cause }: PackedError): Error {
  const options = cause ? { cause: unpackError(cause) } : {};
  const err = isOurs
    ? new DbError(fields['code'] as ErrorCode, message, options)
    : new Error(message, options);
  return Object.assign(err, fields);
}
