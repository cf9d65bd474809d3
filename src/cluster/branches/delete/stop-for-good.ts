/** The stop of a branch whose data is deleted next. */
import { existsSync } from 'node:fs';
import path from 'node:path';
import { computeDirs } from '../../../compute/dirs.js';
import { childrenOf, titleOf } from '../../../postgres/children.js';
import { pidIn } from '../../../base/daemon/pid-file.js';
import { Cluster } from '../../records/cluster.js';
import { clusterLayout } from '../../directory/layout.js';
import { stopComputes } from '../registry/branch-directory.js';

/** The titles of the processes that serve no client. */
const BACKGROUND =
  /^postgres: (?:.*: )?(?:io worker \d+|checkpointer|background writer|walwriter|(?:autovacuum|logical replication) launcher)[ \0]*$/s;

/**
 * Nobody needs its shutdown checkpoint, statistics or list of cached blocks, so the stop is an immediate one. Only a
 * fast stop tells sessions why they end, though, and keeps a replica from taking over.
 */
export async function stopForGood(root: string): Promise<void> {
  await stopComputes(root, (await isUnattended(root)) ? 'immediate' : 'fast');
}

async function isUnattended(root: string): Promise<boolean> {
  if (!existsSync(clusterLayout(root).manifest)) return false;
  const { volume, computes } = Cluster.read(root);
  if (computes.length !== 1) return false;
  const { current } = computeDirs(computes[0]!.dir, volume.socketDir, computes[0]!.name);
  const postmaster = pidIn(path.join(current, 'postmaster.pid'));
  if (postmaster === null) return false;
  const titles = await Promise.all((await childrenOf(postmaster)).map(titleOf));
  // One is the WAL sender of its daemon. A process that has just ended has no title.
  return titles.filter((title) => title !== '' && !BACKGROUND.test(title)).length <= 1;
}
