/** The settings of a host's page pool. They are kept in pool.json, and each start of a storage node reads them. */
import path from 'node:path';
import { unlessAbsentNow } from '../../base/absent-files.js';
import { DbError, errorMessage } from '../../base/errors.js';
import { replaceFileNow } from '../../base/replace-file.js';
import { checkPoolSettings, STORAGE_DEFAULTS, type PoolSettings } from '../../storage/config.js';
import { makePoolDirectory } from '../../storage/pool-files.js';
import { readUserText } from '../../base/user-file.js';

/** What is undefined stays as it is. */
export type WantedPool = {
  readonly [G in keyof PoolSettings]?: {
    readonly [K in keyof PoolSettings[G]]?: PoolSettings[G][K] | undefined;
  };
};

const fileOf = (dir: string): string => path.join(dir, 'pool.json');

/** Only what was set, so that the rest follows the release's defaults. `dir`: of a cluster or a standalone node. */
export function keptPoolSettings(dir: string): WantedPool {
  try {
    const text = unlessAbsentNow(() => readUserText(fileOf(dir)), '{}');
    const { pool, fabric } = JSON.parse(text) as WantedPool;
    return { ...(pool && { pool }), ...(fabric && { fabric }) };
  } catch (cause) {
    throw new DbError('USAGE_CONFIG', `could not read "${fileOf(dir)}": ${errorMessage(cause)}`, {
      cause,
      hint: 'Delete it, and set the pool up again with: aurora storage pool',
    });
  }
}

/** Returns the settings for the next start. Throws USAGE_CONFIG. */
export function changePoolSettings(dir: string, wanted: WantedPool): PoolSettings {
  const before = keptPoolSettings(dir);
  const after = merged(before, wanted);
  const settings = merged(STORAGE_DEFAULTS, after) as PoolSettings;
  checkPoolSettings(settings);
  try {
    if (wanted.pool?.directory) makePoolDirectory(wanted.pool.directory);
  } catch (cause) {
    throw new DbError('USAGE_CONFIG', `could not use the pool's directory: ${errorMessage(cause)}`, {
      cause,
    });
  }
  if (JSON.stringify(after) !== JSON.stringify(merged(before, {})))
    replaceFileNow(fileOf(dir), `${JSON.stringify(after, null, 2)}\n`);
  return settings;
}

function merged(base: WantedPool, over: WantedPool): WantedPool {
  const defined = (group: object = {}): object =>
    Object.fromEntries(Object.entries(group).filter(([, value]) => value !== undefined));
  return {
    pool: { ...base.pool, ...defined(over.pool) },
    fabric: { ...base.fabric, ...defined(over.fabric) },
  };
}
