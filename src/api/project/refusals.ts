/** The errors that several routes share. */
import { DbError } from '../../engine/errors.js';

export function notSupported(what: string): DbError {
  return new DbError('API_NOT_SUPPORTED', `${what} is not supported`, {
    reaction: 'usage',
    hint: "docs/API.md lists the part of Neon's API that OpenAurora has.",
  });
}

export function notFound(what: string, name: string): DbError {
  return new DbError('API_NOT_FOUND', `there is no ${what} "${name}"`, { reaction: 'usage' });
}

export function forbidden(what: string, hint = 'Use a key that was created without --restricted.'): DbError {
  return new DbError('API_FORBIDDEN', `a restricted key cannot ${what}`, { reaction: 'usage', hint });
}
