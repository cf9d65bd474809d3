/** Promotes a following cluster, or demotes a primary one. The compute's daemon does the work, and continues if this process ends. */
import { finalCheckpoint } from '../../compute/follow/mode-change.js';
import { eachServer, readSource, sourceName, writeSource } from '../../compute/replication/source.js';
import { FORMER_SOURCE_SLOT } from '../../engine/control/slots.js';
import { DbError, isDbError } from '../../base/errors.js';
import { formatLsn, parseLsn } from '../../engine/lsn.js';
import { copyNotice } from '../branches/copy-notice.js';
import { newestCommit } from '../branches/create/create.js';
import { wakeComputes } from '../computes/sleep.js';
import { clusterLayout } from '../directory/layout.js';
import { whileChanging } from '../directory/lock.js';
import { withCluster, type Context } from '../operation/context.js';
import type { Operation } from '../operation/operation.js';
import { assertHere, withComputes } from '../status/all-computes.js';
import { volumeMode } from '../status/mode.js';
import { withNodes } from '../connections/node-clients.js';
import { awaitWriter, dropAdvice, notFollowing, releaseSlot } from './follower.js';
import { resolveSource, type SourceOptions } from './source-url.js';

export interface PromoteOptions extends Operation {
  /** Promote without knowing that the source has stopped, or that all its WAL has arrived. */
  readonly force?: boolean;
  /** The LSN of the source's shutdown checkpoint. */
  readonly after?: string | undefined;
  /** Create the slot "former_source". Default: only if the source is a cluster. */
  readonly createsSlot?: boolean;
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
export async function rehearsePromotion(operation: Operation): Promise<PromotionCheck> {
  if ((await volumeMode(operation.root)).mode !== 'following') throw notFollowing();
  return { notice: (await orderWriter(operation, '/source/check')).notice };
}

/** May be repeated. Throws FOLLOW_INCOMPLETE, FOLLOW_OBSTACLE, VOLUME_NOT_FOLLOWING, CLUSTER_*. */
export function promoteMain(options: PromoteOptions): Promise<Promoted> {
  const { root, force, createsSlot } = options;
  const after = options.after === undefined ? null : parseLsn(options.after);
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
      ? await orderWriter(options, `/source/promote?${terms.toString()}`)
      : { epoch: 0, notice: [] as string[] };
    await awaitWriter(options, 'main is not writable yet', (status) => {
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

/**
 * `url`: the cluster that follows this one, and is to take over. Returns the position of the shutdown checkpoint. May be
 * repeated. Throws FOLLOW_*, CLUSTER_*.
 */
export async function demoteMain(options: Operation & SourceOptions, url: string): Promise<{ lsn: string }> {
  const { root } = options;
  const connection = await resolveSource(url, options);
  return withCluster(options, (context) =>
    whileChanging(context.layout, async () => {
      if ((await volumeMode(root)).mode === 'primary') await stopWriting(context, connection);
      const checkpoint = finalCheckpoint(await (await volumeMode(root)).state());
      if (checkpoint !== null) return { lsn: formatLsn(checkpoint) };
      throw new DbError('VOLUME_FOLLOWING', 'main follows another server already', { reaction: 'usage' });
    }),
  );
}

async function stopWriting(context: Context, connection: string): Promise<void> {
  const { follow } = context.layout;
  await assertFollows(connection);
  await withComputes(context, async (computes, all) => {
    const primary = all.find(({ role }) => role === 'primary');
    if (!primary) return;
    assertHere(primary, 'Demote');
    await wakeComputes(context, computes, [primary]);
  });
  await writeSource(follow, { connection, slot: FORMER_SOURCE_SLOT, isCluster: true });
  const { epoch } = await orderWriter(context, '/source/demote').catch(async (err: unknown) => {
    // After any other error the order may have arrived.
    if ((err as DbError).code === 'FOLLOW_INCOMPLETE') await writeSource(follow, null);
    throw err;
  });
  await awaitWriter(context, 'main has not been demoted yet', (status) => {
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
function orderWriter(operation: Operation, path: string): Promise<{ epoch: number; notice: string[] }> {
  return awaitWriter(operation, 'the compute is not ready', async ({ epoch }, writer) => {
    if (epoch === null) return null;
    try {
      const { notice = [] } = (await writer.order(path, operation.timeoutMs)) as { notice?: string[] };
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
