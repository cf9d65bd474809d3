/** The mode of a volume as the storage nodes report it, for commands that must know it before they change anything. */
import { readLogicalSource } from '../../compute/replication/logical-source.js';
import { notWhileFollowing } from '../../compute/replication/source.js';
import type { ControlState } from '../../engine/control/index.js';
import { formatLsn, lsn, type Lsn } from '../../engine/lsn.js';
import { hasModes, modeSince, newestMode, type VolumeMode } from '../../engine/quorum/index.js';
import { Cluster } from '../records/cluster.js';
import { clusterLayout } from '../directory/layout.js';
import { ASK_TIMEOUT_MS, withNodes } from '../connections/node-clients.js';
import { withWriter } from './writer.js';
import { fallBackTo } from '../../base/errors.js';

const APPLIED_MS = 60_000;

export interface ModeReport {
  readonly mode: VolumeMode;
  /** It follows a server, or has done so. */
  readonly hasFollowed: boolean;
  /** The LSN at which the mode began. */
  readonly since: Lsn;
  readonly commitLsn: string;
  /** Reads the control state at `commitLsn`. */
  state(): Promise<ControlState>;
}

/** Throws INSPECT_NO_NODE. */
export async function volumeMode(root: string): Promise<ModeReport> {
  const answers = await withNodes(root, 'mode', (nodes) => nodes.ask((node) => node.status(ASK_TIMEOUT_MS)));
  const statuses = answers.flatMap(({ value }) => value ?? []);
  const at = lsn(Math.max(...statuses.map(({ commitLsn }) => commitLsn)));
  return {
    mode: newestMode(statuses),
    hasFollowed: statuses.some(({ history }) => hasModes(history)),
    since: lsn(Math.max(...statuses.map(({ history }) => modeSince(history)))),
    commitLsn: formatLsn(at),
    state: () =>
      withNodes(root, 'mode', (nodes) =>
        nodes.askOne(async (node) => {
          await node.waitApplied({ lsn: at, timeoutMs: APPLIED_MS });
          return node.controlState({ lsn: at });
        }),
      ),
  };
}

/** Whether main follows a database by logical replication. Its volume then has the mode "primary". */
export async function followsLogically(root: string): Promise<boolean> {
  if (await readLogicalSource(clusterLayout(root).follow)) return true;
  if (!Cluster.use(root, ({ manifest }) => manifest.volume.network)) return false;
  return withWriter(root, (writer) => writer?.status?.follow?.logical !== undefined).catch(
    fallBackTo(false, 'INSPECT_NO_NODE'),
  );
}

/** `what` completes "cannot". Throws VOLUME_FOLLOWING, INSPECT_NO_NODE. */
export async function assertNotFollowing(root: string, what: string): Promise<void> {
  if ((await volumeMode(root)).mode === 'following' || (await followsLogically(root)))
    throw notWhileFollowing(what);
}
