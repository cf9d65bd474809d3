/** The arguments and flags that the commands of traces share. */
import { Args, Flags } from '@oclif/core';
import { DbError } from '../../base/errors.js';

export const traceFileArg = {
  file: Args.string({
    required: true,
    ignoreStdin: true,
    description: 'a file that "aurora trace" has written',
  }),
};

export const slowestFlag = {
  slowest: Flags.integer({
    description: 'how many of the slowest requests to list',
    helpValue: 'N',
    min: 0,
    default: 5,
  }),
};

/** Throws USAGE_TRACE unless `text` is a decimal number above 0 and at most `max`. */
export function positiveNumber(flag: string, text: string, max: number): number {
  const value = /^\d*\.?\d+(e-?\d+)?$/.test(text) ? Number(text) : NaN;
  if (value > 0 && value <= max) return value;
  throw new DbError('USAGE_TRACE', `--${flag} must be a number above 0 and at most ${max}, not "${text}"`);
}
