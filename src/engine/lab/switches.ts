/**
 * Switches that turn off principles of the design or simulate hardware, to measure what each is worth. They
 * are the group `switches` of their settings; the defaults are those of production. The replay policy is an
 * ordinary setting (`pages.coalesce`), as are quorums, caches and retention.
 *
 * A switch that endangers data, or only makes everything slow, works only in laboratory volumes
 * (isLabVolume).
 */
import { DbError } from '../../base/errors.js';

export interface StorageSwitches {
  /**
   * Simulated duration of a sync of the WAL, in microseconds: nothing is synced, and a power cut loses
   * acknowledged commits. null: a real sync. In the laboratory only.
   */
  syncUs: number | null;
  /**
   * WAL files are filled with zeros when they are created, so that each write overwrites existing bytes and a
   * sync has no new file length to record.
   */
  logInPlace: boolean;
  /**
   * A module that exports a `ReplayPolicy` as `policy`, to replace `pages.coalesce`. In the laboratory only.
   */
  replayPolicy: string | null;
}

export interface ComputeSwitches {
  /** Whether a page read that takes longer than most is also sent to a second storage node. */
  hedgedReads: boolean;
  /**
   * Whether reads in a spread cluster prefer one holder of each group, so that the nodes' caches add up. Otherwise
   * all holders share them.
   */
  preferredHolders: boolean;
  /** Whether PostgreSQL reads pages from the pool itself. Otherwise each comes from a storage node. */
  pagePool: boolean;
  /** Whether branches, replicas and point-in-time computes read unchanged blocks from the files of other computes on this host. */
  borrowing: boolean;
  /**
   * Whether pools that nodes serve as remote memory are read: `auto`, `off`, or `always`, even if the pool is on this
   * host.
   */
  remoteMemory: 'auto' | 'off' | 'always';
  /**
   * Extra round-trip time to a storage node, in microseconds: for all nodes, or by a node's id. In the
   * laboratory only.
   */
  roundTripUs: number | Readonly<Record<string, number>>;
}

/** The production defaults. */
export const STORAGE_SWITCHES = {
  syncUs: null,
  logInPlace: false,
  replayPolicy: null,
} as const satisfies StorageSwitches;

/** The production defaults. */
export const COMPUTE_SWITCHES = {
  hedgedReads: true,
  preferredHolders: true,
  pagePool: true,
  borrowing: true,
  remoteMemory: 'auto',
  roundTripUs: 0,
} as const satisfies ComputeSwitches;

/** Longer than the delay of any usable disk or network. */
const DELAY_US_MAX = 1_000_000;

/** Fills in the defaults, and checks the rest. Throws USAGE_CONFIG, LAB_ONLY. */
export function storageSwitches(given: unknown, volumeId: string): StorageSwitches {
  const switches = filled<StorageSwitches>(given, STORAGE_SWITCHES, volumeId, ['syncUs', 'replayPolicy']);
  const { syncUs, logInPlace, replayPolicy } = switches;
  check(syncUs === null || isDelay(syncUs), 'syncUs', `null or ${DELAY}`);
  check(typeof logInPlace === 'boolean', 'logInPlace', 'true or false');
  check(
    replayPolicy === null || typeof replayPolicy === 'string',
    'replayPolicy',
    'null or the path of a module',
  );
  return switches;
}

/** Like storageSwitches(). */
export function computeSwitches(given: unknown, volumeId: string): ComputeSwitches {
  const switches = filled<ComputeSwitches>(given, COMPUTE_SWITCHES, volumeId, ['roundTripUs']);
  const { hedgedReads, preferredHolders, pagePool, roundTripUs } = switches;
  check(typeof hedgedReads === 'boolean', 'hedgedReads', 'true or false');
  check(typeof preferredHolders === 'boolean', 'preferredHolders', 'true or false');
  check(typeof pagePool === 'boolean', 'pagePool', 'true or false');
  check(typeof switches.borrowing === 'boolean', 'borrowing', 'true or false');
  check(
    ['auto', 'off', 'always'].includes(switches.remoteMemory),
    'remoteMemory',
    '"auto", "off" or "always"',
  );
  const byNode = isObject(roundTripUs) ? Object.values(roundTripUs) : [roundTripUs];
  check(byNode.every(isDelay), 'roundTripUs', `${DELAY}, or an object of such numbers by node`);
  return switches;
}

const DELAY = `a number of microseconds from 0 to ${DELAY_US_MAX}`;

function isDelay(value: unknown): boolean {
  return typeof value === 'number' && value >= 0 && value <= DELAY_US_MAX;
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function filled<T extends object>(
  given: unknown,
  production: T,
  volumeId: string,
  labOnly: readonly (keyof T & string)[],
): T {
  if (given === undefined) return production;
  if (!isObject(given)) throw new DbError('USAGE_CONFIG', '"switches" must be an object');
  const unknown = Object.keys(given).find((name) => !Object.hasOwn(production, name));
  if (unknown !== undefined)
    throw new DbError('USAGE_CONFIG', `there is no "switches.${unknown}"`, {
      hint: `There are: ${Object.keys(production).join(', ')}.`,
    });
  const switches: T = { ...production, ...given };
  const refused = isLabVolume(volumeId)
    ? undefined
    : labOnly.find((name) => switches[name] !== production[name]);
  if (refused !== undefined)
    throw new DbError(
      'LAB_ONLY',
      `"switches.${refused}" is not allowed for volume ${volumeId}, which may hold data that matters`,
      {
        reaction: 'usage',
        hint: 'It works only in laboratory clusters, which are created for a single run: aurora lab run',
      },
    );
  return switches;
}

function check(condition: boolean, name: string, expected: string): void {
  if (!condition) throw new DbError('USAGE_CONFIG', `"switches.${name}" must be ${expected}`);
}

/**
 * Offset of the version in a UUID. RFC 9562 leaves version 8 to applications; all other volumes have version
 * 4.
 */
const VERSION_AT = 14;
const OURS = '8';

/**
 * Marks an id as that of a laboratory volume, whose daemons accept switches that endanger data. A volume
 * keeps its id forever, so it cannot gain or lose the mark later.
 */
export function labVolumeId(uuid: string): string {
  return `${uuid.slice(0, VERSION_AT)}${OURS}${uuid.slice(VERSION_AT + 1)}`;
}

export function isLabVolume(volumeId: string): boolean {
  return /^[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}$/.test(volumeId);
}
