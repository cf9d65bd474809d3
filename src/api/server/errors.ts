/** Errors as HTTP responses. The body has the code, message and hint that a command would print. */
import type { FastifyError, FastifySchemaValidationError } from 'fastify';
import { errorKind, type ErrorKind } from '../../base/error-codes.js';
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { notSupported } from '../project/refusals.js';

const STATUS_OF_KIND: Readonly<Record<ErrorKind, number>> = {
  'not-found': 404,
  conflict: 409,
  invalid: 400,
  unavailable: 503,
  cancelled: 503,
  internal: 500,
};

const STATUS_OF_CODE: Readonly<Record<string, number>> = {
  API_UNAUTHORIZED: 401,
  API_FORBIDDEN: 403,
  ROLE_PRIVILEGED: 403,
  API_TOO_LARGE: 413,
  API_RATE_LIMIT: 429,
  API_QUEUE_FULL: 429,
  API_NOT_SUPPORTED: 501,
  ROLE_NO_PASSWORD: 412,
  // PostgreSQL has refused what the request asked for.
  SQL_FAILED: 422,
};

export function statusOf(err: DbError): number {
  return STATUS_OF_CODE[err.code] ?? STATUS_OF_KIND[errorKind(err)];
}

/** Translates the framework's errors, and keeps the details of unexpected ones from the client. */
export function asDbError(err: unknown): DbError {
  if (isDbError(err)) return err;
  const { statusCode = 500 } = err as Partial<FastifyError>;
  if (statusCode === 413)
    return new DbError('API_TOO_LARGE', 'the body of the request is too large', {
      hint: 'See docs/use/API.md#limits.',
    });
  if (statusCode < 500) return new DbError('USAGE_API_REQUEST', `invalid request: ${errorMessage(err)}`);
  return new DbError('API_INTERNAL', 'internal error in the API server', {
    hint: "The server's log has the cause, under the request's ID.",
  });
}

/** `part`: body, params or querystring. */
export function validationError([first]: FastifySchemaValidationError[], part: string): DbError {
  const place = part + first!.instancePath.replaceAll('/', '.');
  return first!.keyword === 'additionalProperties'
    ? notSupported(`${place}.${String(first!.params['additionalProperty'])}`)
    : new DbError('USAGE_API_REQUEST', `invalid request: ${place} ${first!.message}`);
}
