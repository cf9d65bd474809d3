/** Checks the options of a trace. */
import { DbError } from '../../base/errors.js';
import { LIMIT_DEFAULT, LIMIT_MAX, type TraceOptions } from './types.js';

/** Fills in the defaults. Throws USAGE_TRACE. */
export function traceOptions({
  sample = 1,
  limit = LIMIT_DEFAULT,
  ...others
}: TraceOptions): Required<TraceOptions> {
  const [unknown] = Object.keys(others);
  if (unknown !== undefined)
    throw new DbError('USAGE_TRACE', `a trace has no option "${unknown}"; it has sample and limit`);
  if (typeof sample !== 'number' || !(sample > 0 && sample <= 1))
    throw new DbError('USAGE_TRACE', `the sample must be above 0 and at most 1, not ${sample}`, {
      hint: '0.01 records one request in a hundred.',
    });
  if (!Number.isInteger(limit) || limit < 1 || limit > LIMIT_MAX)
    throw new DbError(
      'USAGE_TRACE',
      `the limit must be a number of events from 1 to ${LIMIT_MAX}, not ${limit}`,
    );
  return { sample, limit };
}
