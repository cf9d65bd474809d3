/**
 * Switches that turn off principles of the design or simulate hardware, to measure what each is worth. They
 * are the group `switches` of their settings; the defaults are those of production. The replay policy is an
 * ordinary setting (`pages.coalesce`), as are quorums, caches and retention.
 *
 * A switch that endangers data, or only makes everything slow, works only in laboratory volumes
 * (isLabVolume).
 */
import {
  checkedStrictly,
  defaultsOf,
  setting,
  type Schema,
  type Values,
} from '../../base/daemon/settings.js';
import { DbError } from '../../base/errors.js';
import { BOOLEAN, isObject, number, oneOf, orNull, rule, text, whole } from '../../base/rules.js';

/** Longer than the delay of any usable disk or network. */
const DELAY_US_MAX = 1_000_000;
const DELAY = number(
  `a number of microseconds from 0 to ${DELAY_US_MAX}`,
  (us) => us >= 0 && us <= DELAY_US_MAX,
);
const DELAYS = rule<number | Readonly<Record<string, number>>>(
  `${DELAY.wanted}, or an object of such numbers by node`,
  (given) => (isObject(given) ? Object.values(given) : [given]).every((us) => DELAY.accepts(us)),
);

const OF_STORAGE = {
  /**
   * Simulated duration of a sync of the WAL, in microseconds: nothing is synced, and a power cut loses
   * acknowledged commits. null: a real sync. In the laboratory only.
   */
  syncUs: setting(orNull(DELAY), null),
  /**
   * WAL files are filled with zeros when they are created, so that each write overwrites existing bytes and a
   * sync has no new file length to record.
   */
  logInPlace: setting(BOOLEAN, false),
  /** A module that exports a `ReplayPolicy` as `policy`, to replace `pages.coalesce`. In the laboratory only. */
  replayPolicy: setting(orNull(text('the path of a module', () => true)), null),
};

const OF_COMPUTE = {
  /** Whether a page read that takes longer than most is also sent to a second storage node. */
  hedgedReads: setting(BOOLEAN, true),
  /**
   * Whether reads in a spread cluster prefer one holder of each group, so that the nodes' caches add up. Otherwise
   * all holders share them.
   */
  preferredHolders: setting(BOOLEAN, true),
  /** Whether PostgreSQL reads pages from the pool itself. Otherwise each comes from a storage node. Off if a network is simulated. */
  pagePool: setting(BOOLEAN, true),
  /** Whether branches, replicas and point-in-time computes read unchanged blocks from the files of other computes on this host. Off if a network is simulated. */
  borrowing: setting(BOOLEAN, true),
  /** Whether the compute's disk keeps the blocks that are fetched. Otherwise it has only catalogs, and blocks that PostgreSQL has written. */
  keepFetched: setting(BOOLEAN, true),
  /** Whether the default policy fetches blocks ahead of scans. */
  readAhead: setting(BOOLEAN, true),
  /**
   * Whether pools that nodes serve as remote memory are read: `auto`, `off`, or `always`, even if the pool is on this
   * host.
   */
  remoteMemory: setting(oneOf(['auto', 'off', 'always']), 'auto'),
  /** Extra round-trip time to a storage node, in microseconds: for all nodes, or by a node's id. In the laboratory only. */
  roundTripUs: setting(DELAYS, 0),
  /** Simulated bandwidth to all storage nodes together, for both directions. null: no limit. In the laboratory only. */
  bytesPerSecond: setting(orNull(whole(1e5, 1e12)), null),
};

export type StorageSwitches = Values<typeof OF_STORAGE>;
export type ComputeSwitches = Values<typeof OF_COMPUTE>;
export const STORAGE_SWITCHES: StorageSwitches = defaultsOf(OF_STORAGE);
export const COMPUTE_SWITCHES: ComputeSwitches = defaultsOf(OF_COMPUTE);

/** Fills in the defaults, and checks the rest. Throws USAGE_CONFIG, LAB_ONLY. */
export function storageSwitches(given: unknown, volumeId: string): StorageSwitches {
  return allowed(OF_STORAGE, given, volumeId, ['syncUs', 'replayPolicy']);
}

/** The switches that simulate a compute's network. */
export const NETWORK_SWITCHES = ['roundTripUs', 'bytesPerSecond'] as const;

/**
 * Like storageSwitches(). The pool and borrowed files would bypass a simulated network, so they are then used only if
 * `given` names them. That holds for a round trip of 0 too, or the first point of a curve would differ from the rest.
 */
export function computeSwitches(given: unknown, volumeId: string): ComputeSwitches {
  const switches = allowed(OF_COMPUTE, given, volumeId, NETWORK_SWITCHES);
  if (!isLabVolume(volumeId) || !isObject(given) || !NETWORK_SWITCHES.some((name) => name in given))
    return switches;
  return { ...switches, borrowing: false, pagePool: switches.remoteMemory === 'always', ...given };
}

function allowed<S extends Schema>(
  schema: S,
  given: unknown,
  volumeId: string,
  labOnly: readonly (keyof S & string)[],
): Values<S> {
  const [switches, production] = [checkedStrictly(schema, 'switches', given), defaultsOf(schema)];
  const refused = labOnly.find((name) => switches[name] !== production[name]);
  if (refused !== undefined && !isLabVolume(volumeId))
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
