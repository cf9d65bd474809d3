/** Checks the options and settings of an experiment's servers: one that is ignored would give a wrong figure. */
import { unknownComputeSettings } from '../../src/compute/config.js';
import { FIXED_VALUES } from '../../src/compute/postgres/settings.js';
import { withoutEffect } from '../../src/compute/settings/without-effect.js';
import { DbError, errorMessage } from '../../src/base/errors.js';
import { isObject } from '../../src/base/rules.js';
import { COMPUTE_SWITCHES, STORAGE_SWITCHES } from '../../src/engine/lab/switches.js';
import { COPIES_MAX, COPIES_MIN } from '../../src/engine/placement/placement.js';
import type {
  ClusterOptions,
  DaemonSettings,
  PostgresOptions,
  RestartOptions,
  Settings,
  Stalls,
} from '../../src/experiment/index.js';
import { unknownSettings } from '../../src/base/daemon/settings.js';
import { unknownStorageSettings } from '../../src/storage/config.js';

const SERVERS_MAX = 64;
const DAEMONS = {
  compute: { unknownIn: unknownComputeSettings, switches: COMPUTE_SWITCHES, title: 'a compute' },
  storage: { unknownIn: unknownStorageSettings, switches: STORAGE_SWITCHES, title: 'a storage node' },
};

export function badSetting(message: string, hint?: string): DbError {
  return new DbError('LAB_SETTINGS', message, { reaction: 'usage', ...(hint !== undefined && { hint }) });
}

/** Throws LAB_SETTINGS unless `options` is an object with no other names than `known`. */
export function checkNames(of: string, options: unknown, known: readonly string[]): void {
  if (!isObject(options)) throw badSetting(`the options of ${of} must be an object`);
  const unknown = Object.keys(options).find((name) => !known.includes(name));
  if (unknown !== undefined)
    throw badSetting(
      `${of} has no option "${unknown}"`,
      known.length > 0 ? `There are: ${known.join(', ')}.` : undefined,
    );
}

export function checkCount(name: string, value: number | undefined, min: number, max = SERVERS_MAX): void {
  if (value !== undefined && !(Number.isInteger(value) && value >= min && value <= max))
    throw badSetting(`"${name}" must be a whole number from ${min} to ${max}, not ${value}`);
}

export function nodeIds({ storageNodes = 3 }: Pick<ClusterOptions, 'storageNodes'>): string[] {
  return Array.from({ length: storageNodes }, (_, i) => String(i + 1));
}

/** Checks all but the settings of the daemons. Throws LAB_SETTINGS. */
export function checkClusterOptions(options: ClusterOptions): void {
  const counts = ['storageNodes', 'copies', 'writeQuorum', 'processorShare'];
  checkNames('bench.cluster()', options, [...counts, 'zones', 'settings', 'storage', 'compute', 'policies']);
  checkCount('storageNodes', options.storageNodes, 1);
  checkCount('copies', options.copies, COPIES_MIN, COPIES_MAX);
  checkCount('writeQuorum', options.writeQuorum, 1);
  const { zones = [], settings = {}, policies, processorShare: share = 1 } = options;
  if (!(typeof share === 'number' && share >= 0.1 && share <= SERVERS_MAX))
    throw badSetting(`"processorShare" must be a number from 0.1 to ${SERVERS_MAX}, not ${share}`);
  if (!Array.isArray(zones) || !zones.every((zone) => typeof zone === 'string'))
    throw badSetting('"zones" must be a list of names');
  checkComputePostgres(settings);
  if (policies !== undefined) checkNames('"policies"', policies, ['module', 'options', 'memoryBytes']);
}

/** Throws LAB_SETTINGS. */
export function checkPostgresOptions(options: PostgresOptions): void {
  checkNames('bench.postgres()', options, ['standbys', 'settings', 'remoteDisk', 'environment', 'route']);
  const { remoteDisk = {} } = options;
  checkNames('"remoteDisk"', remoteDisk, ['roundTripUs', 'bytesPerSecond', 'kernelCache']);
  if (![undefined, true, false].includes(remoteDisk.kernelCache))
    throw badSetting('"kernelCache" must be true or false');
  checkCount('roundTripUs', remoteDisk.roundTripUs, 0, 1e6);
  checkCount('bytesPerSecond', remoteDisk.bytesPerSecond, 1e5, 1e12);
  checkCount('standbys', options.standbys, 0);
  checkRestart(options.settings ?? {}, {});
}

/** Throws LAB_SETTINGS. */
export function checkRestart(settings: Settings, options: RestartOptions, call = 'restart()'): void {
  if (!isObject(settings)) throw badSetting('the settings of PostgreSQL must be an object');
  checkNames(call, options, ['cache']);
  if (![undefined, 'cold', 'warm'].includes(options.cache))
    throw badSetting(`"cache" must be "cold" or "warm", not "${options.cache}"`);
}

/** Throws LAB_SETTINGS for settings of PostgreSQL that a compute would override. */
export function checkComputePostgres(settings: Settings): void {
  checkRestart(settings, {});
  const asked = Object.entries(settings).map(([name, value]) => {
    if (typeof value !== 'string') throw badSetting(`the value of the setting "${name}" must be a string`);
    return [name.toLowerCase(), { value, where: 'settings' }] as const;
  });
  const why = withoutEffect(asked, FIXED_VALUES);
  if (why !== null) throw badSetting(why);
}

/** Checks the names of a daemon's settings; the daemon checks their values. Throws LAB_SETTINGS. */
export function checkDaemonSettings(
  kind: keyof typeof DAEMONS,
  settings: DaemonSettings,
  ids: readonly string[],
): void {
  const { unknownIn, switches, title } = DAEMONS[kind];
  if (!isObject(settings)) throw badSetting(`the settings of ${title} must be an object`);
  const given = isObject(settings['switches']) ? settings['switches'] : {};
  const unknown = [
    ...unknownIn(settings),
    ...unknownSettings({ switches: given }, { switches }, ['switches']),
  ];
  if (unknown.length > 0)
    throw badSetting(
      `${title} has no setting ${unknown.map((name) => `"${name}"`).join(', ')}`,
      'docs/reference/REFERENCE.md lists the settings.',
    );
  if (isObject(given['roundTripUs'])) for (const id of Object.keys(given['roundTripUs'])) checkNode(id, ids);
  checkJson(kind, settings);
}

/** Daemons get their settings as JSON, which would drop a function, and turn Infinity into null. */
function checkJson(name: string, value: unknown): void {
  if (value === undefined || value === null || ['string', 'boolean'].includes(typeof value)) return;
  if (Number.isFinite(value)) return;
  const isPlain = isObject(value) && [Object.prototype, null].includes(Object.getPrototypeOf(value));
  if (!isPlain && !Array.isArray(value))
    throw badSetting(`"${name}" cannot be passed to a daemon, because it is not a value of JSON`);
  for (const [key, inner] of Object.entries(value)) checkJson(`${name}.${key}`, inner);
}

/** Throws LAB_SETTINGS. */
export function checkNode(id: string, ids: readonly string[]): void {
  if (!ids.includes(id))
    throw badSetting(
      `there is no storage node ${JSON.stringify(id)}`,
      `There are: ${ids.map((one) => `"${one}"`).join(', ')}.`,
    );
}

/** Throws LAB_SETTINGS. */
export function checkStalls(stalls: Stalls): void {
  checkNames('whileStalling()', stalls, ['forMs', 'everyMs']);
  if (!(stalls.forMs > 0 && stalls.everyMs >= stalls.forMs && stalls.everyMs < 2 ** 31))
    throw badSetting('"forMs" of whileStalling() must be above 0, and at most "everyMs"');
}

/** Rethrows the error of a start, as LAB_SETTINGS if PostgreSQL did not know a setting. */
export function rethrowStart(err: unknown): never {
  const name = /unrecognized configuration parameter "([^"]+)"/.exec(errorMessage(err))?.[1];
  throw name === undefined ? err : badSetting(`PostgreSQL has no setting "${name}"`);
}
