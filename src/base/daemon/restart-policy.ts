/** The policy for restarting storage nodes and gateways after a crash. */
import { DbError } from '../errors.js';

/** Restarts of a daemon since it was last started on purpose. */
export interface Restarts {
  readonly count: number;
  /** ISO 8601; null while `count` is 0. */
  readonly lastAt: string | null;
}

export const NO_RESTARTS: Restarts = { count: 0, lastAt: null };
/** A daemon that has run for this long has recovered: its next crash counts as the first in a row. */
export const RECOVERED_MS = 60_000;
/**
 * Number of consecutive crashes after which a daemon stays down. Their pauses add up to an hour and a half.
 */
export const DEATHS_MAX = 100;
const PAUSE_SECONDS_MAX = 60;

/** Returns the pause in seconds after `deaths` consecutive crashes: 1, 2, 4 ... 60. */
export function pauseSeconds(deaths: number): number {
  return Math.min(2 ** (deaths - 1), PAUSE_SECONDS_MAX);
}

/** Reads AURORA_RESTART. Throws USAGE_CONFIG. */
export function isRestartOn(): boolean {
  const said = process.env['AURORA_RESTART'] || 'on';
  if (said === 'on' || said === 'off') return said === 'on';
  throw new DbError('USAGE_CONFIG', `environment variable AURORA_RESTART must be on or off, not "${said}"`);
}

export function restartAfter(count: number): Restarts {
  return { count: count + 1, lastAt: new Date().toISOString() };
}

export function restartsText({ count, lastAt }: Restarts): string {
  return `died and was restarted ${count === 1 ? 'once,' : `${count} times, last`} at ${lastAt}`;
}
