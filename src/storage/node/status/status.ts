/**
 * The status that a storage node reports for one of its volumes. A new field is declared in
 * net/node-status.ts and filled in here. If peers are to act on it, volume/members/peer-status.ts must list
 * it too.
 */
import { copiedAfter } from '../../../engine/placement/history-start.js';
import type { Condition } from '../../../engine/repair/condition.js';
import type { MainBranchStatus, NodeStatus } from '../../../net/node-status.js';
import { daysUntil } from '../../../net/security/tls.js';
import type { Volume } from '../../volume/volume.js';
import type { Balancer } from '../placement/balancer.js';
import type { Mover } from '../placement/mover.js';
import { ownRestarts } from '../restart-count.js';
import { statusMetrics, type MeasuredNode } from './metrics.js';
import { ownRelease } from '../../../base/package-root.js';

const RELEASE = ownRelease();

export interface ReportingNode extends MeasuredNode {
  readonly isStopping: boolean;
  readonly home: Volume;
  readonly balancer: Pick<Balancer, 'status'>;
  readonly mainBranch: MainBranchStatus;
  readonly mover: Pick<Mover, 'status'>;
}

export function nodeStatus(node: ReportingNode, volume: Volume): NodeStatus {
  const { disk, tls } = node;
  const { acceptor, log, pages, identity } = volume.stores;
  const { state } = acceptor;
  const space = node.placement.current && disk.ofPages;
  const conditions = node.branches.conditions(node.home);
  const volumesIn = (has: (condition: Condition) => boolean): string[] | undefined => {
    const ids = [...conditions].flatMap(([id, condition]) => (has(condition) ? id : []));
    return ids.length > 0 ? ids : undefined;
  };
  const lacksPages = (id: string): boolean => conditions.get(id)?.pages === 'lacking';
  const toCopy = node.branches.ready.filter(
    ({ row: { volumeId, parentId, shares }, files }) =>
      files !== 'complete' ||
      conditions.get(volumeId)!.log === 'damaged' ||
      lacksPages(volumeId) ||
      (shares && lacksPages(parentId)),
  );
  return {
    // The node
    id: volume.config.nodeId,
    postgresMajor: pages.postgresMajor,
    release: RELEASE,
    clockMs: Date.now(),
    pid: process.pid,
    restarts: ownRestarts(),
    state: node.isStopping || volume.isStopping ? 'draining' : disk.full ? 'disk-full' : 'running',
    certificateDays: tls && daysUntil(tls.notAfter),
    disk: {
      freeBytes: disk.freeBytes,
      reserveBytes: volume.config.disk.reserveBytes,
      problem: disk.problem,
      ...(disk.roomBytes > 0 && { isRemovingHistory: true }),
      ...(space && { totalBytes: space.totalBytes, pagesFreeBytes: space.freeBytes }),
    },
    balancer: volume === node.home ? node.balancer.status : undefined,
    mainBranch: node.mainBranch,
    branches: node.branches.digest,
    branchesToCopy: toCopy.length || undefined,
    lacksVoteIn: volumesIn(({ vote }) => vote === 'lost'),
    lacksLogIn: volumesIn((condition) => condition.log === 'incomplete'),
    // A copy that is being rebuilt is reported as such.
    behindIn: volumesIn((one) => one.log === 'behind' && one.pages === 'whole' && one.vote === 'kept'),
    beyondRepairIn: volumesIn(({ isBeyondRepair }) => isBeyondRepair),
    placementVersion: node.placement.current?.version,
    moves: node.mover.status,
    poolProblem: node.pool.problem ?? undefined,
    restoring: node.home.instantRestore?.status,
    restoringPeers: node.home.restoringPeers?.status,
    // The volume
    volumeId: volume.id,
    generation: identity.generation,
    voter: state.learner === null,
    learnerReason: state.learner,
    promisedEpoch: state.promisedEpoch,
    promisedWriter: state.promisedTo,
    history: log.durableHistory,
    scl: log.durableEnd,
    commitLsn: state.commitLsn,
    appliedLsn: pages.appliedLsn,
    logStart: log.startLsn,
    gcLsn: pages.horizon,
    holdings: pages.holdings.summary ?? undefined,
    copiedGroups: copiedAfter(pages.horizon, pages.holdings.groups('held'), (group) =>
      pages.holdings.since(group),
    ),
    damaged: log.damages.map(({ begin, end, file }) => ({ begin, end, file })),
    ingestError: volume.ingest.error,
    writeError: volume.logService.writeError,
    storeError: volume.trouble.refusal,
    policyErrors: volume.stores.policyErrors,
    catchUp: { ...volume.catchUp.status },
    membership: volume.membership.status,
    rebuild: volume.rebuild.status,
    vacuum: volume.history.gc.status(),
    scrub: volume.scrub.status,
    backup: volume.backup.status,
    gossipVersion: volume.gossip.version,
    metrics: statusMetrics({ node, volume }),
  };
}
