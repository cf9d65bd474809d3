/** Checks the parameters of the default policies, which users pass. */
import { DbError } from '../../base/errors.js';

/** Throws USAGE_POLICY if there are any in `others`. */
export function refuseOthers(policy: string, others: object, known: string): void {
  const [unknown] = Object.keys(others);
  if (unknown !== undefined)
    throw new DbError('USAGE_POLICY', `${policy} has no parameter "${unknown}"`, {
      hint: `It has: ${known}.`,
    });
}

/** Throws USAGE_POLICY. */
export function checkCount(policy: string, name: string, value: number, min: number, max: number): void {
  if (!Number.isInteger(value) || value < min || value > max)
    throw new DbError('USAGE_POLICY', `"${name}" of ${policy} must be a whole number from ${min} to ${max}`);
}
