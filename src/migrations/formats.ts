/** The rule for all stores: each has one rising number, and a release reads every format up to its own. */
import { DbError, type ErrorCode } from '../base/errors.js';

/** Throws `code` for a later format, or an invalid one. `what` names the store. */
export function assertReadable(code: ErrorCode, what: string, found: unknown, present: number): void {
  if (typeof found === 'number' && found >= 1 && found <= present) return;
  throw new DbError(
    code,
    `${what} has format ${JSON.stringify(found) ?? 'unknown'}, this release reads up to ${present}`,
    {
      reaction: 'usage',
      hint: 'Use the release that wrote it, or a later one. To go back, restore the copy that you made before the update.',
    },
  );
}
