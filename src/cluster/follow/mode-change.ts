/** Promotes a following cluster, or demotes a primary one. The compute's daemon does the work, and continues if this process ends. */
import { finalCheckpoint } from '../../compute/follow/mode-change.js';
import { eachServer, readSource, sourceName, writeSource } from '../../compute/replication/source.js';
import { FORMER_SOURCE_SLOT } from '../../engine/control/slots.js';
import { DbError, isDbError } from '../../base/errors.js';
import { formatLsn, parseLsn, type Lsn } from '../../engine/lsn.js';
import { copyNotice } from '../branches/copy-notice.js';
import { newestCommit } from '../branches/create/create.js';
import { wakeComputes } from '../computes/sleep.js';
import { Cluster } from '../records/cluster.js';
import { clusterLayout } from '../directory/layout.js';
import { whileChanging } from '../directory/lock.js';
import { assertHere, withComputes } from '../status/all-computes.js';
import { volumeMode } from '../status/mode.js';
import { withNodes } from '../connections/node-clients.js';
import { awaitWriter, dropAdvice, notFollowing, releaseSlot } from './follower.js';
import { resolveSource, type SourceOptions } from './source-url.js';

export interface PromoteOptions {
  readonly root: string;
  readonly force: boolean;
  readonly after: Lsn | null;
  readonly createsSlot: boolean;
  readonly timeoutMs: number;
}

export interface Promoted {
  /** The end of the source's WAL that main has. */
  readonly lsn: string;
  /** The time of the last commit in it, in ISO 8601; null if none is known, or main was promoted before. */
  readonly lastCommitAt: string | null;
  /** Lines about what the user should do now. */
  readonly notice: readonly string[];
}

export interface PromotionCheck {
  /** Lines about what a promotion would change, or not keep. */
  readonly notice: readonly string[];
}

/** Changes nothing. Throws FOLLOW_OBSTACLE, VOLUME_NOT_FOLLOWING, CLUSTER_*. */
export async function rehearsePromotion(root: string, timeoutMs: number): Promise<PromotionCheck> {
  if ((await volumeMode(root)).mode !== 'following') throw notFollowing();
  return { notice: (await orderWriter(root, '/source/check', timeoutMs)).notice };
}

/** May be repeated. Throws FOLLOW_INCOMPLETE, FOLLOW_OBSTACLE, VOLUME_NOT_FOLLOWING, CLUSTER_*. */
export function promoteMain({
  root,
  force,
  after,
  createsSlot,
  timeoutMs,
}: PromoteOptions): Promise<Promoted> {
  const layout = clusterLayout(root);
  return whileChanging(layout, async () => {
    const { mode, hasFollowed } = await volumeMode(root);
    if (!hasFollowed) throw notFollowing();
    const source = await readSource(layout.follow);
    const terms = new URLSearchParams({
      ...(force && { force: '' }),
      ...(after !== null && { after: formatLsn(after) }),
      ...(createsSlot && { slot: '' }),
    });
    const isDue = mode === 'following';
    const { epoch, notice } = isDue
      ? await orderWriter(root, `/source/promote?${terms.toString()}`, timeoutMs)
      : { epoch: 0, notice: [] as string[] };
    await awaitWriter(root, timeoutMs, 'main is not writable yet', (status) => {
      if (status.follow && status.epoch! > epoch) throw unchanged('promotion', 'still follows');
      return !status.follow && ['running', 'throttled', 'asleep'].includes(status.state) ? true : null;
    });
    // The daemon has removed it, unless it is on another host or was killed.
    if (source) await writeSource(layout.follow, null);
    const { since, commitLsn } = await volumeMode(root);
    const lastCommitAt = isDue
      ? await withNodes(root, 'promote', (nodes) => newestCommit(nodes, { kind: 'lsn', lsn: since }))
      : null;
    notice.push(...(await copyNotice(root, parseLsn(commitLsn))));
    // A cluster drops the slot when it follows this one, and until then needs the history that it holds.
    if (source && !source.isCluster) {
      // A short run of the source, or one without TCP, looks the same from here as a server that has stayed down.
      if (after === null && !force)
        notice.push(
          'warning: without --after, it is not known whether the source has run again since its shutdown. If the "Latest checkpoint location" of pg_controldata there is not before ' +
            `${formatLsn(since)}, main lacks what it wrote then`,
        );
      if (!force || (await releaseSlot(source)))
        notice.push(`note: the old server still has slot "${source.slot}". ${dropAdvice(source.slot)}`);
      notice.push('note: free space maps are not in the WAL; rebuild them with: aurora vacuumdb --all');
    }
    if (source && (source.isCluster || createsSlot))
      notice.push(
        `note: slot "${FORMER_SOURCE_SLOT}" keeps WAL here for ${sourceName(source)}; drop it if that will not follow this cluster`,
      );
    return { lsn: formatLsn(since), lastCommitAt, notice };
  });
}

export interface DemoteOptions extends SourceOptions {
  readonly root: string;
  /** The cluster that follows this one, and is to take over. */
  readonly url: string;
  readonly timeoutMs: number;
}

/** Returns the position of the shutdown checkpoint. May be repeated. Throws FOLLOW_*, CLUSTER_*. */
export async function demoteMain(options: DemoteOptions): Promise<{ lsn: string }> {
  const { root, timeoutMs } = options;
  const connection = await resolveSource(options.url, options);
  return Cluster.use(root, (cluster) =>
    whileChanging(cluster.layout, async () => {
      if ((await volumeMode(root)).mode === 'primary') await stopWriting(cluster, connection, timeoutMs);
      const checkpoint = finalCheckpoint(await (await volumeMode(root)).state());
      if (checkpoint !== null) return { lsn: formatLsn(checkpoint) };
      throw new DbError('VOLUME_FOLLOWING', 'main follows another server already', { reaction: 'usage' });
    }),
  );
}

async function stopWriting(cluster: Cluster, connection: string, timeoutMs: number): Promise<void> {
  const { root, follow } = cluster.layout;
  await assertFollows(connection);
  await withComputes(cluster, async (computes, all) => {
    const primary = all.find(({ role }) => role === 'primary');
    if (!primary) return;
    assertHere(primary, 'Demote');
    await wakeComputes(cluster, computes, [primary]);
  });
  await writeSource(follow, { connection, slot: FORMER_SOURCE_SLOT, isCluster: true });
  const { epoch } = await orderWriter(root, '/source/demote', timeoutMs).catch(async (err: unknown) => {
    // After any other error the order may have arrived.
    if ((err as DbError).code === 'FOLLOW_INCOMPLETE') await writeSource(follow, null);
    throw err;
  });
  await awaitWriter(root, timeoutMs, 'main has not been demoted yet', (status) => {
    if (status.follow) return true;
    if (status.state === 'running' && status.epoch! > epoch) throw unchanged('demotion', 'is writable again');
    return null;
  });
}

/** A wrong URL must show before the primary is stopped. */
async function assertFollows(connection: string): Promise<void> {
  const others: string[] = [];
  for await (const { state, client, why } of eachServer({ connection })) {
    client?.destroy();
    if (state === 'standby') return;
    others.push(why);
  }
  throw new DbError('FOLLOW_NO_SOURCE', `the URL names no cluster that follows: ${others.join('; ')}`, {
    reaction: 'usage',
    hint: 'Nothing was changed. Give the URL of the cluster that is to take over.',
  });
}

/** Sends an order as soon as the writer is ready for it. Returns its epoch and its lines. Throws the writer's refusal. */
function orderWriter(
  root: string,
  path: string,
  timeoutMs: number,
): Promise<{ epoch: number; notice: string[] }> {
  return awaitWriter(root, timeoutMs, 'the compute is not ready', async ({ epoch }, writer) => {
    if (epoch === null) return null;
    try {
      const { notice = [] } = (await writer.order(path, timeoutMs)) as { notice?: string[] };
      return { epoch, notice };
    } catch (err) {
      if (isDbError(err, 'COMPUTE_NOT_READY')) return null;
      throw err;
    }
  });
}

function unchanged(what: string, now: string): DbError {
  return new DbError('FOLLOW_INCOMPLETE', `the ${what} has not taken place, and main ${now}`, {
    hint: '"aurora logs" has the reason. Then run the command again.',
  });
}
