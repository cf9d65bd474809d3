/** Limits that a hot standby must set at least as high as its primary, such as max_connections. */
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { parseControlFile, type ControlFile, type ControlParameters } from '../../engine/control/index.js';
import { isDbError, isAbsent } from '../../base/errors.js';

const CONTROL_FILE = 'global/pg_control';

/**
 * Settings that must be at least as high on a hot standby as on its primary (CheckRequiredParameterValues,
 * xlogrecovery.c).
 */
const SETTINGS = {
  maxConnections: 'max_connections',
  maxWorkerProcesses: 'max_worker_processes',
  maxWalSenders: 'max_wal_senders',
  maxPreparedXacts: 'max_prepared_transactions',
  maxLocksPerXact: 'max_locks_per_transaction',
} as const satisfies Partial<Record<keyof ControlParameters, string>>;

type Name = keyof typeof SETTINGS;
const NAMES = Object.keys(SETTINGS) as Name[];

export type Limits = Readonly<Record<Name, number>>;

/** The highest value of each setting. */
export function highestLimits(first: Limits, ...others: Limits[]): Limits {
  return Object.fromEntries(
    NAMES.map((name) => [name, Math.max(first[name], ...others.map((limits) => limits[name]))]),
  ) as Record<Name, number>;
}

/** Returns the settings in which `limits` is lower than `needed`. */
export function lacking(limits: Limits, needed: Limits): string[] {
  return NAMES.filter((name) => limits[name] < needed[name]).map((name) => SETTINGS[name]);
}

/** Returns the limits of a replica whose own settings may ask for more. */
export function limitsWith(limits: Limits, own: Readonly<Record<string, string>>): Limits {
  const given = (name: Name): number => Number(own[SETTINGS[name]]) || 0;
  return highestLimits(limits, Object.fromEntries(NAMES.map((name) => [name, given(name)])) as Limits);
}

/** Returns the limits as PostgreSQL settings. */
export function limitSettings(limits: Limits): Record<string, string> {
  return Object.fromEntries(NAMES.map((name) => [SETTINGS[name], String(limits[name])]));
}

/**
 * Reads pg_control. Null while it cannot be read: it is being written, or its directory is made or removed.
 */
export function readControlFile(dataDir: string): ControlFile | null {
  try {
    return parseControlFile(readFileSync(path.join(dataDir, CONTROL_FILE)));
  } catch (err) {
    if (isDbError(err, 'CONTROL_BAD_CRC') || isAbsent(err)) return null;
    throw err;
  }
}

/**
 * The limits that this compute's standbys have turned out to need. A primary may have raised a setting and
 * lowered it again since the checkpoint that a replica starts from. Only replay discovers that, and would do
 * so every time, so the next run must know it from the start.
 */
export class StandbyLimits {
  private known: Limits | null = null;

  need(limits: Limits): void {
    this.known = highestLimits(limits, ...(this.known ? [this.known] : []));
  }

  with(limits: Limits): Limits {
    return highestLimits(limits, ...(this.known ? [this.known] : []));
  }
}
