/** `aurora storage list`, `status`, `start` and `stop` of the storage nodes of a local cluster. */
import { DbError, failureMessage, isDbError, reworded } from '../../base/errors.js';
import { recordUnwanted } from '../../base/daemon/wanted-file.js';
import { walDirectoryOf } from '../../storage/wal-directory.js';
import { endDaemon, cancelPendingRestart } from '../daemons/daemon-process.js';
import type { StartHooks } from '../directory/lock.js';
import { withCluster } from '../operation/context.js';
import type { OperationRequest } from '../operation/operation.js';
import type { Manifest, StorageNodeInfo } from '../records/manifest.js';
import { moveWal } from '../files/move-wal.js';
import { whileStartingHere } from '../daemons/start-turn.js';
import { assertNodeDirectory, startStorageNode } from '../daemons/start.js';
import { storageDaemonName, storagePid, isStorageActive } from '../directory/running.js';
import { warnOfUnarchived } from '../daemons/backup-warning.js';
import { Cluster } from '../records/cluster.js';

/** A node as the manifest describes it, without asking any daemon. */
export interface ListedNode {
  id: string;
  zone: string;
  member: 'voter' | 'page node' | 'joining' | 'leaving';
  host: string;
  port: number;
  pid: number | null;
  /** '' = on another host. */
  dir: string;
}

export interface StorageList {
  generation: number;
  copies: number;
  writeQuorum: number;
  readQuorum: number;
  nodes: ListedNode[];
}

/** Throws CLUSTER_MISSING. */
export function listStorageNodes(root: string): StorageList {
  return Cluster.use(root, ({ layout, manifest }) => {
    const { info, membership, storageNodes } = manifest.stored;
    const withoutVote = manifest.cluster.isSpread ? 'page node' : 'joining';
    const nodes = storageNodes.map(({ id, host, port, dir }): ListedNode => {
      const member = membership.members.find((m) => m.id === id);
      return {
        id,
        zone: member?.zone ?? '',
        member: !member ? 'leaving' : member.voter ? 'voter' : withoutVote,
        host,
        port,
        pid: storagePid(layout, id),
        dir,
      };
    });
    const { copies, writeQuorum, readQuorum } = info;
    return { generation: membership.generation, copies, writeQuorum, readQuorum, nodes };
  });
}

export interface NodesRequest extends OperationRequest {
  /** Default: all nodes on this host. */
  readonly id?: string | undefined;
}

/**
 * Starts one node, or all that are not running, and returns those that it started. With `walDir`, their
 * WAL is moved there first. Throws USAGE_NO_NODE, USAGE_WAL_DIR, CLUSTER_BUSY, and a node's error.
 */
export async function startStorageNodes(
  request: NodesRequest & { hooks?: StartHooks; walDir?: string },
): Promise<string[]> {
  const { id, hooks, walDir } = request;
  return withCluster(request, async (context) => {
    const { layout, manifest, progress } = context;
    chosen(manifest, id);
    return await whileStartingHere(layout, { ...context, hooks }, async () => {
      for (const node of chosen(manifest, id))
        await cancelPendingRestart(layout.run, storageDaemonName(node.id));
      if (walDir !== undefined)
        for (const node of chosen(manifest, id)) {
          assertNodeDirectory(node);
          const { id: nodeId, dir } = node;
          const { volumeId } = manifest.cluster.firstVolume;
          await moveWal({ dir, nodeId, volumeId }, walDir, isStorageActive(layout, nodeId));
          progress(`storage node ${nodeId} keeps its WAL in ${walDirectoryOf(dir)}`);
        }
      const due = chosen(manifest, id).filter((node) => storagePid(layout, node.id) === null);
      // A node that cannot start must not keep the others down.
      const results = await Promise.allSettled(
        due.map((node) => {
          progress(`starting storage node ${node.id}`);
          return startStorageNode(context, node);
        }),
      );
      assertAllStarted(due, results);
      return due.map((node) => node.id);
    });
  });
}

/** Throws an error with the code and hint of the first failure, which names each node that has failed. */
function assertAllStarted(
  nodes: readonly { id: string }[],
  results: readonly PromiseSettledResult<number>[],
): void {
  const errors = results.flatMap((result, i) => {
    if (result.status === 'fulfilled') return [];
    const message = failureMessage(result.reason);
    const name = `storage node ${nodes[i]!.id}`;
    return { err: result.reason, line: message.startsWith(name) ? message : `${name}: ${message}` };
  });
  if (errors.length === 0) return;
  const message = errors.map(({ line }) => line).join('; ');
  const first = errors.map(({ err }) => err).find((err) => isDbError(err));
  if (!first) throw new Error(message, { cause: errors[0]!.err });
  const { hint, details, reaction } = first;
  throw reworded(first, message, { hint, details, reaction });
}

/**
 * Stops one node, or all that are running, and returns those that it stopped. Throws USAGE_NO_NODE,
 * CLUSTER_TIMEOUT.
 */
export async function stopStorageNodes({ id, ...request }: NodesRequest): Promise<string[]> {
  return withCluster(request, async ({ layout, manifest, timeoutMs, progress, warn }) => {
    for (const node of chosen(manifest, id)) recordUnwanted(layout.run, storageDaemonName(node.id));
    const due = chosen(manifest, id).filter((node) => isStorageActive(layout, node.id));
    for (const node of due) {
      progress(`stopping storage node ${node.id}`);
      if (!(await endDaemon(layout.run, storageDaemonName(node.id), 'SIGTERM', timeoutMs)))
        throw new DbError('CLUSTER_TIMEOUT', `storage node ${node.id} does not shut down`);
    }
    warnOfUnarchived({ layout, manifest }, due, { warn });
    return due.map((node) => node.id);
  });
}

function chosen(manifest: Manifest, id: string | undefined): StorageNodeInfo[] {
  const all = manifest.storageNodes;
  if (id === undefined) return all.filter((node) => node.dir !== '');
  const node = all.find((candidate) => candidate.id === id);
  if (!node)
    throw new DbError('USAGE_NO_NODE', `there is no storage node ${id}`, {
      hint: `There are ${all.map((candidate) => candidate.id).join(', ')}.`,
    });
  if (node.dir === '')
    throw new DbError('USAGE_NODE_ELSEWHERE', `storage node ${id} is on another host, ${node.host}`, {
      hint: 'Start and stop it there, with: aurora storage start -D NODEDIR',
    });
  return [node];
}
