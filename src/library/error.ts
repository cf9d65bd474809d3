/** The class DbError as programs see it: they may also create errors with codes of their own. */
import { DbError as OwnError, type DbErrorOptions } from '../base/errors.js';

export type DbError = OwnError;
export const DbError = OwnError as new (code: string, message: string, options?: DbErrorOptions) => DbError;
