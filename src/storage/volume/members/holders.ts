/** What a storage node knows about the holders of a volume's groups of pages, in a spread cluster. */
import type { LogStore } from '../../../engine/log/index.js';
import type { Lsn } from '../../../engine/lsn.js';
import type { PageStore } from '../../../engine/pages/store.js';
import { allGroups } from '../../../engine/placement/group-mask.js';
import { holdsGroup } from '../../../engine/placement/held-groups.js';
import type { OtherCopy } from '../../../engine/placement/last-copies.js';
import { COPIES_MIN, namedGroups, type Placement } from '../../../engine/placement/placement.js';
import type { Striping } from '../../../engine/placement/striping.js';
import { walNeededByHolders, type HolderProgress } from '../../../engine/placement/wal-need.js';
import type { Acceptor } from '../../../engine/quorum/index.js';
import { checkNodeStatus, type NodeStatus } from '../../../net/node-status.js';
import type { PeerStatus } from './peer-status.js';
import type { Peers } from './peers.js';

export interface HoldersParts {
  readonly nodeId: string;
  readonly acceptor: Pick<Acceptor, 'readableLsn'>;
  readonly log: Pick<LogStore, 'startLsn' | 'durableEnd' | 'damages'>;
  readonly pages: Pick<PageStore, 'appliedLsn' | 'holdings'>;
  readonly placement: { readonly current: Placement | null };
  peers(): Pick<Peers, 'all' | 'connected'>;
}

type WalRange = Pick<NodeStatus, 'logStart' | 'scl'>;

const ASK_MS = 5000;

export class Holders {
  constructor(private readonly parts: HoldersParts) {}

  /** Null: every node holds every page, as far as this one knows. */
  get striping(): Striping | null {
    const { placement, pages, peers } = this.parts;
    const reported = (): Striping | undefined =>
      peers().all.find(({ status }) => status?.holdings)?.status?.holdings?.striping;
    return placement.current?.striping ?? pages.holdings.striping ?? reported() ?? null;
  }

  /** How many nodes each group should be on, in a spread cluster. */
  get copies(): number {
    return this.parts.placement.current?.copies ?? COPIES_MIN;
  }

  /** The groups that this node holds. */
  get held(): number[] {
    const { striping } = this;
    const { appliedLsn, holdings } = this.parts.pages;
    const own = { appliedLsn, holdings: holdings.summary ?? undefined };
    return striping ? allGroups(striping).filter((group) => holdsGroup(own, group)) : [];
  }

  /** The groups that this node should hold; null if it knows no placement. */
  get named(): number[] | null {
    const { placement, nodeId } = this.parts;
    return placement.current && namedGroups(placement.current, nodeId);
  }

  /** Like `striping`, but asks a peer that knows a placement which this node has yet to learn. Throws its error. */
  async findStriping(): Promise<Striping | null> {
    const peer = this.parts.peers().connected.find(({ status }) => status.placementVersion !== undefined);
    if (this.striping !== null || !peer) return this.striping;
    return (await peer.client.placement(ASK_MS))?.striping ?? null;
  }

  /** The LSN from which WAL must be kept for the holders of groups; null unless the cluster is spread. */
  walNeed(): Lsn | null {
    const { striping } = this;
    if (striping === null) return null;
    const { acceptor, log, pages, peers } = this.parts;
    const own: HolderProgress = {
      holdings: pages.holdings.summary ?? undefined,
      appliedLsn: pages.appliedLsn,
      durableLsn: Math.min(acceptor.readableLsn, ...log.damages.map(({ begin }) => begin)),
    };
    return walNeededByHolders(striping, [
      own,
      ...peers().all.map(({ status }) => status && progressOf(status)),
    ]);
  }

  /**
   * Asks the connected peers about their copies now, and returns the answers. `withBranches`: a peer must hold a group
   * in all of its volumes.
   */
  async ask(withBranches: boolean): Promise<OtherCopy[]> {
    const { log, peers } = this.parts;
    const asked = peers().connected.map(async ({ client }) => checkNodeStatus(await client.status(ASK_MS)));
    const answers = (await Promise.allSettled(asked)).flatMap((answer) =>
      answer.status === 'fulfilled' ? [answer.value] : [],
    );
    const walStart = continuousFrom([{ logStart: log.startLsn, scl: log.durableEnd }, ...answers]);
    return answers.map((status) => ({
      id: status.id,
      holdings: status.holdings,
      appliedLsn: status.appliedLsn,
      condition: conditionOf(status, walStart),
      heldInAll: withBranches ? status.moves?.heldInAll : undefined,
    }));
  }
}

/** WAL beyond the commit LSN does not count: it may belong to an epoch that has been replaced. */
function progressOf({ holdings, appliedLsn, scl, commitLsn, damaged }: PeerStatus): HolderProgress {
  return { holdings, appliedLsn, durableLsn: Math.min(scl, commitLsn, ...damaged.map(({ begin }) => begin)) };
}

/** The oldest LSN from which one of the nodes has all WAL up to where the others' begins. */
function continuousFrom(nodes: readonly WalRange[]): number {
  const newestStart = Math.max(...nodes.map(({ logStart }) => logStart));
  return Math.min(...nodes.filter(({ scl }) => scl >= newestStart).map(({ logStart }) => logStart));
}

function conditionOf({ rebuild, ingestError, scl }: NodeStatus, walStart: number): OtherCopy['condition'] {
  if (scl < walStart) return 'stuck';
  if (rebuild !== null && rebuild.cause !== null) return 'damaged';
  return ingestError === null && (rebuild === null || rebuild.state === 'following') ? 'sound' : 'stuck';
}
