/** The report of `aurora inspect placement`: which storage nodes hold which pages, and the moves in progress. */
import { Cluster } from '../../cluster/records/cluster.js';
import { branchNamer } from '../../cluster/spread/obstacles.js';
import { takeOverMembers } from '../../cluster/status/sync-members.js';
import { ASK_TIMEOUT_MS, type NodeAnswer, type NodeClients } from '../../cluster/connections/node-clients.js';
import { askSpread, type PlacementSummary, type Spread } from '../../cluster/status/spread.js';
import { DbError } from '../../base/errors.js';
import { BLCKSZ } from '../../engine/page/constants.js';
import type { GroupCoverage } from '../../engine/placement/coverage.js';
import { stripesOf } from '../../engine/placement/striping.js';
import { ForkNumber } from '../../engine/wal/types.js';
import { problemText } from '../../net/node-problems.js';
import { currentStatus } from '../../net/current-status.js';
import type { MoveStatus, NodeStatus } from '../../net/node-status.js';
import type { InspectedRelation } from '../page/relation.js';
import { balancerReport, type BalancerReport } from './balancer.js';
import { whyUnsettled } from './unsettled.js';

export interface PlacementReport {
  directory: string;
  /** Null if the cluster is not spread: every node holds every page. */
  placement: PlacementFacts | null;
  /** Null likewise. */
  balancer: BalancerReport | null;
  /** What --wait waits for; null if no move is left and no group lacks copies. */
  unsettled: string | null;
  /** Empty if the cluster is not spread. */
  nodes: PlacedNode[];
  /** With --groups. */
  groups?: GroupReport[];
  /** With a relation: the stripes of its main fork. */
  relation?: {
    name: string | null;
    spcOid: number;
    dbOid: number;
    relNumber: number;
    stripes: StripeReport[];
  };
}

export interface PlacementFacts extends PlacementSummary {
  stripeBlocks: number;
  /** The size of one copy of all groups. Like the other sizes: of this branch, without history, not compressed. */
  bytes: number | null;
}

export interface PlacedNode {
  id: string;
  zone: string;
  /** False for a page node. */
  voter: boolean;
  /** running, disk-full, stopping, or down if it did not answer. */
  state: string;
  /** Whether it is being emptied, to be removed. */
  draining: boolean;
  /** The groups that it serves, and their size; null when it is down. */
  heldGroups: number | null;
  heldBytes: number | null;
  /** Its share: the groups that it should hold, and their size. */
  namedGroups: number;
  namedBytes: number | null;
  /** The size of its page store, and the free space on its disk. */
  pagesBytes: number | null;
  freeBytes: number | null;
  /** Null unless it has groups to copy or to delete. */
  move: MoveReport | null;
  problem: string | null;
}

/** One node's work, in all branches. */
export interface MoveReport {
  state: Exclude<MoveStatus['state'], 'idle'>;
  bytesLeft: number;
  bytesPerSecond: number;
  /** At that rate; null while it is not copying. */
  secondsLeft: number | null;
  waitingFor: string | null;
  lastError: string | null;
}

export interface GroupReport extends GroupCoverage {
  bytes: number | null;
}

export interface StripeReport {
  firstBlock: number;
  blocks: number;
  group: number;
  /** The nodes that answer and serve it. */
  holders: string[];
}

export interface PlacementOptions {
  readonly groups?: boolean | undefined;
  readonly relation?: InspectedRelation | undefined;
}

/** The nodes' statuses at one moment. */
export interface PlacementSample {
  readonly members: readonly { readonly id: string; readonly zone: string; readonly voter: boolean }[];
  readonly answers: readonly NodeAnswer<NodeStatus>[];
  /** Null if the cluster is not spread. */
  readonly spread: (Spread & { readonly balancer: BalancerReport }) | null;
}

/** `ofFirstVolume`: connections for the cluster's first volume. Throws INSPECT_NO_NODE. */
export function samplePlacement(nodes: NodeClients, ofFirstVolume: NodeClients): Promise<PlacementSample> {
  return Cluster.use(nodes.layout.root, async ({ layout, manifest }) => {
    const ask = (): Promise<NodeAnswer<NodeStatus>[]> => nodes.ask((client) => client.status(ASK_TIMEOUT_MS));
    let answers = await ask();
    if (takeOverMembers(layout, manifest.served, answers)) answers = await ask();
    const { members } = manifest.membership;
    const spread = await askSpread(nodes, members, answers);
    if (spread) {
      const first =
        manifest.served.volumeId === manifest.cluster.firstVolume.volumeId
          ? answers
          : await ofFirstVolume.askAllSettled((client) => client.status(ASK_TIMEOUT_MS));
      const balancer = balancerReport(
        first.flatMap(({ value }) => value ?? []),
        spread.placement.version,
      );
      return { members, answers, spread: { ...spread, balancer } };
    }
    if (!manifest.cluster.isSpread) return { members, answers, spread };
    throw new DbError('INSPECT_NO_NODE', 'no storage node that answers knows the placement', {
      hint: 'See which nodes are down with: aurora status',
    });
  });
}

/** Throws USAGE_RELATION. */
export async function placementReport(
  nodes: NodeClients,
  { members, answers, spread }: PlacementSample,
  options: PlacementOptions = {},
): Promise<PlacementReport> {
  const directory = nodes.layout.root;
  if (!spread) return { directory, placement: null, balancer: null, unsettled: null, nodes: [] };
  const { placement, coverage, summary } = spread;
  const blocks = await groupSizes(nodes, answers);
  const bytesOf = (groups: readonly GroupCoverage[]): number | null =>
    blocks && groups.reduce((sum, { group }) => sum + blocks[group]! * BLCKSZ, 0);
  const withNames = branchNamer(nodes.home);
  const placed = members.map(({ id, zone, voter }): PlacedNode => {
    const { value: status = null, problem = null } = answers.find((answer) => answer.id === id) ?? {};
    const { held, named, draining } = spread.groupsOf(id);
    return {
      id,
      zone,
      voter,
      // In a node's status, "draining" is the last moment before it exits.
      state: status?.state === 'draining' ? 'stopping' : (status?.state ?? 'down'),
      draining,
      heldGroups: held,
      heldBytes: status && bytesOf(coverage.groups.filter(({ holders }) => holders.includes(id))),
      namedGroups: named,
      namedBytes: bytesOf(coverage.groups.filter((group) => group.named.includes(id))),
      pagesBytes: status?.vacuum.disk.pagesBytes ?? null,
      freeBytes: status?.disk.pagesFreeBytes ?? status?.vacuum.disk.freeBytes ?? null,
      move: moveReport(status?.moves, withNames),
      problem: status ? problemText(status) : problem,
    };
  });
  return {
    directory,
    placement: {
      ...summary,
      stripeBlocks: placement.striping.stripeBlocks,
      bytes: bytesOf(coverage.groups),
    },
    balancer: spread.balancer,
    unsettled: whyUnsettled(spread, spread.balancer),
    nodes: placed,
    ...(options.groups && {
      groups: coverage.groups.map((group) => ({ ...group, bytes: bytesOf([group]) })),
    }),
    ...(options.relation && { relation: await relationStripes(nodes, spread, options.relation) }),
  };
}

function moveReport(moves: MoveStatus | undefined, withNames: (text: string) => string): MoveReport | null {
  if (!moves || moves.state === 'idle') return null;
  const { state, bytesLeft, bytesPerSecond, waitingFor, lastError } = moves;
  const secondsLeft = bytesPerSecond > 0 ? Math.ceil(bytesLeft / bytesPerSecond) : null;
  return {
    state,
    bytesLeft,
    bytesPerSecond,
    secondsLeft,
    waitingFor: waitingFor && withNames(waitingFor),
    lastError,
  };
}

/** Any node knows the sizes of all groups; those that have applied the most WAL are asked first. Null if none answers. */
async function groupSizes(nodes: NodeClients, answers: PlacementSample['answers']): Promise<number[] | null> {
  const live = answers.flatMap(({ value }) => (value?.placementVersion === undefined ? [] : value));
  for (const { id } of live.sort((a, b) => b.appliedLsn - a.appliedLsn)) {
    const [answer] = await nodes.askAllSettled(
      (client) => client.groupSizes(),
      (node) => node.id === id,
    );
    if (answer?.value?.length) return answer.value;
  }
  return null;
}

async function relationStripes(
  nodes: NodeClients,
  { placement, coverage }: Spread,
  { name, rel }: InspectedRelation,
): Promise<NonNullable<PlacementReport['relation']>> {
  const answers = await nodes.ask((client) => currentStatus(client, ASK_TIMEOUT_MS));
  const lsn = answers.flatMap(({ value }) => value?.appliedLsn ?? []).sort((a, b) => b - a)[0]!;
  const blocks = await nodes.askOne(
    (client) => client.relationSize({ ...rel, fork: ForkNumber.main, lsn }),
    () => true,
  );
  if (blocks === null)
    throw new DbError(
      'USAGE_RELATION',
      `relation ${name ?? `${rel.spcOid}/${rel.dbOid}/${rel.relNumber}`} has no main fork in storage`,
    );
  const stripes = Array.from(stripesOf(placement.striping, rel.relNumber, 0, blocks), (stripe) => ({
    firstBlock: stripe.first,
    blocks: stripe.count,
    group: stripe.group,
    holders: coverage.groups[stripe.group]!.holders,
  }));
  return { name, ...rel, stripes };
}
