/**
 * Builds the directory of a node's copy of a branch: pages shared with the parent, and the WAL that a compute
 * continues. The result is like a copy of the parent that has lost all later writes.
 */
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { lastSegmentAt } from '../../../engine/control/state.js';
import { LogStore, type Recovered } from '../../../engine/log/index.js';
import { formatLsn, lsn, type Lsn } from '../../../engine/lsn.js';
import { DbError } from '../../../base/errors.js';
import { retainPoint, shareFrom } from '../../../engine/pages/upkeep/share.js';
import { PageStore } from '../../../engine/pages/store.js';
import type { HeldGroups } from '../../../engine/placement/held-groups.js';
import { LOG_DIRECTORY, logDirectory, PAGES_DIRECTORY } from '../../directories.js';
import { Identity, IDENTITY_FILE } from '../../identity.js';
import { buildDirectory } from '../../import/build-directory.js';
import { takeSteps } from '../../volume/take-steps.js';
import { assertWalPresent } from '../../wal-directory.js';
import { SMALL_STORE } from './open-branch.js';
import type { Volume } from '../../volume/volume.js';
import { syncPath } from '../../../base/sync-path.js';
import type { Point } from '../../../engine/pages/rows/points.js';

const READ_BYTES = 4 * 1024 * 1024;

export interface BranchBirth {
  readonly dir: string;
  /** The directory of the node. */
  readonly nodeDir: string;
  readonly nodeId: string;
  readonly volumeId: string;
}

export interface BuiltBranch {
  /** The state of the new WAL, for its first opening. */
  readonly log: Recovered;
  /** Null: it holds every page. */
  readonly holdings: HeldGroups | null;
}

/**
 * Leaves a complete directory or none. From the first step on the parent retains its pages as of `at`.
 * Throws PAGE_GONE_BY_GC, LOG_GONE, USAGE_NOT_RECORD_END, MOMENT_TOO_OLD.
 */
export async function buildBranch(birth: BranchBirth, parent: Volume, at: Lsn): Promise<BuiltBranch> {
  const { dir, nodeDir, nodeId, volumeId } = birth;
  assertWalPresent({ dir: nodeDir, nodeId });
  const apart = walApart(dir, nodeDir);
  const control = await parent.logReader.controlState(at);
  if (at < (control.consistentFrom ?? 0))
    throw new DbError(
      'MOMENT_TOO_OLD',
      `there is no history of ${formatLsn(at)}: it begins at ${formatLsn(control.consistentFrom!)}`,
    );
  // Each flush adds a file, and every few files start a compaction. So one flush takes the point and all before it.
  retainPoint(parent.pages, volumeId, at, control, false);
  await parent.pages.flush();
  const begin = lastSegmentAt(at, control);
  const build = async (partial: string): Promise<BuiltBranch> => {
    // WAL on another device is written in its final place. It counts only once the branch's directory exists.
    if (apart !== null) await fs.rm(apart, { recursive: true, force: true });
    const [pages, log] = await Promise.allSettled([
      sharePages(path.join(partial, PAGES_DIRECTORY), parent.pages, { name: volumeId, lsn: at }),
      copyLog(parent.log, path.join(apart ?? partial, LOG_DIRECTORY), { volumeId, nodeId }, begin, at),
    ]);
    if (pages.status === 'rejected') throw pages.reason;
    if (log.status === 'rejected') throw log.reason;
    if (apart !== null) for (const up of ['.', '..', '../..']) await syncPath(path.join(apart, up));
    Identity.create(partial, { nodeId, volumeId, importLsn: at }, false, false);
    const identity = await fs.open(path.join(partial, IDENTITY_FILE), 'r+');
    await identity.sync().finally(() => identity.close());
    return { log: log.value, holdings: pages.value };
  };
  try {
    return await buildDirectory(dir, build);
  } catch (err) {
    if (apart !== null && !existsSync(dir)) await fs.rm(apart, { recursive: true, force: true });
    throw err;
  }
}

/** The counterpart of a branch's directory in the node's WAL directory; null if the node has none. */
export function walApart(dir: string, nodeDir: string): string | null {
  const apart = path.resolve(logDirectory(dir, nodeDir), '..');
  return apart === path.resolve(dir) ? null : apart;
}

async function sharePages(dir: string, parent: PageStore, point: Point): Promise<HeldGroups | null> {
  const store = await PageStore.open(dir, SMALL_STORE, parent);
  try {
    await takeSteps(shareFrom(store, parent, point.name, point.lsn));
    return store.holdings.summary;
  } finally {
    await store.close();
  }
}

async function copyLog(
  from: LogStore,
  dir: string,
  owner: { volumeId: string; nodeId: string },
  begin: Lsn,
  end: Lsn,
): Promise<Recovered> {
  if (from.startLsn > begin)
    throw new DbError(
      'LOG_GONE',
      `a branch at ${formatLsn(end)} needs WAL from ${formatLsn(begin)} on, but the WAL begins at ${formatLsn(from.startLsn)} on storage node ${owner.nodeId}`,
      {
        reaction: 'retry',
        hint: 'If "aurora status" reports lost WAL, do what it advises. Otherwise choose a later moment.',
      },
    );
  const log = await LogStore.create(dir, owner, begin, [{ epoch: 0, startLsn: begin }]);
  try {
    for (let at = begin; at < end;) {
      // The pieces are normally the parent's cached buffers: copying them would cost more than all the rest.
      for (const bytes of await from.readPieces(at, lsn(Math.min(end, at + READ_BYTES)))) {
        log.append(at, bytes);
        at = lsn(at + bytes.length);
      }
    }
    return await log.handOver();
  } finally {
    await log.close();
  }
}
