/** The errors that several routes share. */
import { DbError } from '../../base/errors.js';

const SUPPORTED = "docs/use/API.md lists the part of Neon's API that OpenAurora has.";

export function notSupported(what: string): DbError {
  return new DbError('API_NOT_SUPPORTED', `${what} is not supported`, {
    reaction: 'usage',
    hint: SUPPORTED,
  });
}

/** Neon's optional services. Its tools ask for each, and continue without it only after status 404. */
const OPTIONAL_SERVICE =
  /^\/api\/v2\/projects\/[^/]+\/branches\/[^/]+\/(buckets|functions|credentials|auth|data-api\/[^/]+)$/;

/** The answer to a request that no route takes. */
export function noRoute(method: string, path: string): DbError {
  const [, service] = (method === 'GET' && OPTIONAL_SERVICE.exec(path)) || [];
  if (service === undefined) return notSupported(`${method} ${path}`);
  return new DbError('API_NOT_FOUND', `the service "${service.split('/')[0]}" is not available`, {
    reaction: 'usage',
    hint: SUPPORTED,
  });
}

export function notFound(what: string, name: string): DbError {
  return new DbError('API_NOT_FOUND', `there is no ${what} "${name}"`, { reaction: 'usage' });
}

export function forbidden(what: string, hint = 'Use a key that was created without --restricted.'): DbError {
  return new DbError('API_FORBIDDEN', `a restricted key cannot ${what}`, { reaction: 'usage', hint });
}
