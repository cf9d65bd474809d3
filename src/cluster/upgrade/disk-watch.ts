/** Ends an upgrade when the storage nodes' disks are full. Its writes would wait for their time-out, while main is stopped. */
import { DbError } from '../../base/errors.js';
import { Cluster } from '../records/cluster.js';
import { ASK_TIMEOUT_MS, withNodes, type NodeClients } from '../connections/node-clients.js';
import { pause } from '../../base/timers.js';

const INTERVAL_MS = 1000;

/** The signal of `work` fires with `stop`, and once too few nodes accept WAL. Throws NODE_DISK_FULL, and as `work`. */
export function whileDisksHaveRoom<T>(
  home: string,
  stop: AbortSignal,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  return withNodes(home, 'upgrade', async (nodes) => {
    const [failed, done] = [new AbortController(), new AbortController()];
    const watch = async (): Promise<void> => {
      while (await pause(INTERVAL_MS, done.signal)) await assertRoom(home, nodes);
    };
    // A node that does not answer must not delay the return.
    watch().catch((err: unknown) => failed.abort(err));
    try {
      return await work(AbortSignal.any([stop, failed.signal]));
    } catch (err) {
      failed.signal.throwIfAborted();
      throw err;
    } finally {
      done.abort();
    }
  });
}

async function assertRoom(home: string, nodes: NodeClients): Promise<void> {
  const statuses = await nodes.askAllSettled((node) => node.status(ASK_TIMEOUT_MS));
  const full = statuses.flatMap(({ id, value }) => (value?.state === 'disk-full' ? id : []));
  if (full.length === 0) return;
  const { members, writeQuorum } = Cluster.use(home, ({ manifest }) => manifest.configuration);
  if (members.filter(({ id, voter }) => voter && !full.includes(id)).length >= writeQuorum) return;
  throw new DbError('NODE_DISK_FULL', `the disk of storage node ${full.join(' and ')} is full`, {
    reaction: 'usage',
    hint: 'Main keeps its version and all its data. Free some disk space, and run the command again.',
  });
}
