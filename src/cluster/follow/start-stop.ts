/** Gives an existing cluster a source to follow, or takes it away. */
import type { FollowStatus } from '../../compute/control/status.js';
import { otherSystem } from '../../compute/follow/stream.js';
import {
  connectToPrimary,
  hasSlot,
  readSource,
  sourceName,
  timelineOfServer,
  writeSource,
  type Source,
} from '../../compute/replication/source.js';
import { FORMER_SOURCE_SLOT } from '../../engine/control/slots.js';
import type { Timeline } from '../../engine/copies/timeline.js';
import { DbError, ignoring, isDbError, type ErrorCode } from '../../base/errors.js';
import { loadFileSecret } from '../../net/security/secret.js';
import { startCluster } from '../daemons/start.js';
import { withCluster } from '../operation/context.js';
import { operationOf, type Operation } from '../operation/operation.js';
import type { Cluster } from '../records/cluster.js';
import { clusterLayout } from '../directory/layout.js';
import { whileChanging } from '../directory/lock.js';
import { withStorage } from '../replace/change-main.js';
import { withComputesIn } from '../status/all-computes.js';
import { volumeMode } from '../status/mode.js';
import { withWriter } from '../status/writer.js';
import { awaitWriter, dropAdvice, notFollowing, releaseSlot, restartFollower } from './follower.js';
import { rewindMain, type Rewound } from './rewind.js';
import { checkSecret, ownSlot, resolveSource, type SourceOptions } from './source-url.js';
import { assertNoObstacles, synchronousObstacles } from './survey.js';

export interface ResumeOptions extends Operation, Omit<SourceOptions, 'warn'> {
  readonly url: string;
  /** Return main to the last point that it has in common with the source. */
  readonly rewinds?: boolean;
}

/**
 * Stores the source on this host, and starts the cluster if it is stopped. Throws FOLLOW_*, VOLUME_NOT_FOLLOWING,
 * CLUSTER_*.
 */
export async function resumeFollowing(options: ResumeOptions): Promise<Rewound | null> {
  const { root, rewinds = false } = options;
  const connection = await resolveSource(options.url, options);
  // The warnings of a rewind are among its progress lines.
  const rewound = await withCluster({ ...options, warn: options.progress }, (context) =>
    whileChanging(context.layout, async () => {
      const { source, timeline } = await meetSource(context, connection, rewinds);
      const store = async (): Promise<void> => {
        await writeSource(context.layout.follow, source);
      };
      return withStorage(context, async () => {
        const result = rewinds ? await rewindMain(context, timeline, store) : null;
        if (result) return result;
        if ((await volumeMode(root)).mode === 'primary')
          throw new DbError('VOLUME_NOT_FOLLOWING', 'main has a primary of its own', {
            reaction: 'usage',
            hint: 'If the source was promoted in its place, add --rewind. For a new copy, give an empty directory.',
          });
        await store();
        return null;
      });
    }),
  );
  await startCluster(operationOf(options)).catch(ignoring('CLUSTER_RUNNING'));
  await restartFollower(options);
  return rewound;
}

/** Checks that the source is a copy of the same database, and chooses the slot: the one in use, if there is one. */
async function meetSource(
  { layout, manifest }: Cluster,
  connection: string,
  rewinds: boolean,
): Promise<{ source: Source; timeline: Timeline }> {
  const client = await connectToPrimary({ connection });
  try {
    const { systemId, timeline } = await client.identifySystem();
    if (systemId.toString() !== manifest.volume.systemId)
      throw otherSystem(systemId, manifest.volume.systemId);
    const isCluster = await checkSecret(client, loadFileSecret(layout.secret));
    const [[standbyNames] = []] = await client.query('SHOW synchronous_standby_names');
    assertNoObstacles(synchronousObstacles(standbyNames ?? ''));
    const slot =
      (await withWriter(layout.root, (writer) => writer?.status?.follow?.slot)) ??
      (await readSource(layout.follow))?.slot ??
      (rewinds && (await hasSlot(client, FORMER_SOURCE_SLOT)) ? FORMER_SOURCE_SLOT : ownSlot(layout));
    return { source: { connection, slot, isCluster }, timeline: await timelineOfServer(client, timeline) };
  } finally {
    client.destroy();
  }
}

/** Waits until the follower receives WAL, and its PostgreSQL runs. Throws the reason why it cannot continue. */
export function awaitStreaming(operation: Operation): Promise<FollowStatus> {
  return awaitWriter(operation, "main does not show the source's commits yet", ({ follow, state }) => {
    if (follow?.state === 'streaming' && state !== 'starting') return follow;
    if (!follow || !(['failed', 'stopped'].includes(follow.state) || follow.code === 'INGEST_STOPPED'))
      return null;
    throw new DbError(follow.code as ErrorCode, follow.problem!, { hint: follow.hint ?? undefined });
  });
}

/**
 * Ends the stream, forgets the source on all hosts that run a compute, and drops the slot. Main stays read-only.
 * Throws FOLLOW_NO_SOURCE if the slot may be left, VOLUME_NOT_FOLLOWING.
 */
export function stopFollowing({ root, timeoutMs }: Operation): Promise<{ source: string; slot: string }> {
  const layout = clusterLayout(root);
  return whileChanging(layout, async () => {
    const source = await readSource(layout.follow);
    if (!source) {
      if ((await volumeMode(root)).mode === 'primary') throw notFollowing();
      throw new DbError('FOLLOW_NO_SOURCE', 'this host has no source', {
        reaction: 'usage',
        hint: `Following was stopped before, or was started on another host. If the source still has the slot: ${dropAdvice(ownSlot(layout))}`,
      });
    }
    await writeSource(layout.follow, null);
    await withComputesIn(root, async (computes, all) => {
      for (const compute of all.filter(({ isRunning }) => isRunning))
        await computes.ask(compute, 'POST', '/source/forget', timeoutMs).catch(async (err: unknown) => {
          // A follower that continues would create the slot again. With the source, the command can be repeated.
          if (compute.role !== 'primary' && isDbError(err)) return;
          await writeSource(layout.follow, source);
          throw err;
        });
    });
    const left = await releaseSlot(source);
    if (left) throw left;
    return { source: sourceName(source), slot: source.slot };
  });
}
