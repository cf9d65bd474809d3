/**
 * The part of a peer's status that a storage node acts on, and how gossip carries it. It has two halves:
 *
 *   positions  move with every write, and travel in the gossip vector itself.
 *   facts      change rarely and may be large. The vector has their hash, and a node asks for the status when the
 *              hash is not that of the facts it holds.
 *
 * Positions are taken from a vector only if its hash matches. So a PeerStatus always describes one moment of the peer,
 * as an answer to GetStatus does: an LSN is never paired with the epoch history of another time.
 */
import { createHash } from 'node:crypto';
import {
  HASH_LENGTH,
  type LocalState,
  type StateVector,
  type VectorDetails,
} from '../../../engine/gossip/index.js';
import { INVALID_LSN, type Lsn } from '../../../engine/lsn.js';
import { nodeCondition, nodeProblems } from '../../../net/node-problems.js';
import type {
  BackupStatus,
  HistoryWindow,
  MembershipStatus,
  MoveStatus,
  NodeStatus,
  RebuildStatus,
  RestoringPeer,
} from '../../../net/node-status.js';

interface Facts extends Pick<
  NodeStatus,
  | 'pid'
  | 'generation'
  | 'state'
  | 'voter'
  | 'promisedEpoch'
  | 'promisedWriter'
  | 'history'
  | 'damaged'
  | 'ingestError'
  | 'branches'
  | 'holdings'
  | 'placementVersion'
> {
  readonly membership: Pick<MembershipStatus, 'configuration' | 'settled'>;
  readonly rebuild: Pick<RebuildStatus, 'cause' | 'state'> | null;
  readonly moves?: Pick<MoveStatus, 'state' | 'heldInAll' | 'heldInAny'> | undefined;
  readonly restoring?: Omit<RestoringPeer, 'id'> | undefined;
  /** Whether its last WAL segment is incomplete. */
  readonly lacksLog?: true | undefined;
  readonly window: HistoryWindow | undefined;
  readonly backup: Pick<BackupStatus, 'version' | 'problem' | 'base' | 'lost'> | null;
}

interface Positions extends Pick<NodeStatus, 'scl' | 'commitLsn' | 'appliedLsn' | 'logStart' | 'gcLsn'> {
  /** See BackupStatus; INVALID_LSN if it is not known. */
  readonly archivedLsn: Lsn;
}

export type PeerStatus = Facts & Positions;

export function peerStatusOf(status: NodeStatus): PeerStatus {
  const { scl, commitLsn, appliedLsn, logStart, gcLsn, backup } = status;
  const archivedLsn = backup?.archivedLsn ?? INVALID_LSN;
  return { ...factsOf(status), scl, commitLsn, appliedLsn, logStart, gcLsn, archivedLsn };
}

/**
 * Both sides compute it. If a later release lists other facts, the hashes differ and the nodes ask each
 * round.
 */
export function factsHash(status: NodeStatus): string {
  return createHash('sha256')
    .update(JSON.stringify(factsOf(status)))
    .digest('hex')
    .slice(0, HASH_LENGTH);
}

/** Returns this node's own vector. */
export function gossipStateOf(status: NodeStatus, load: number): LocalState {
  const { scl, commitLsn, appliedLsn, logStart, gcLsn, archivedLsn } = peerStatusOf(status);
  return {
    epoch: status.history.at(-1)?.epoch ?? 0,
    scl,
    commitLsn,
    appliedLsn,
    gcLsn,
    load,
    condition: nodeCondition(nodeProblems(status)),
    details: { logStart, archivedLsn, freeBytes: status.disk.freeBytes ?? 0, factsHash: factsHash(status) },
  };
}

export function positionsOf(
  { scl, commitLsn, appliedLsn, gcLsn }: StateVector,
  { logStart, archivedLsn }: VectorDetails,
): Positions {
  return { scl, commitLsn, appliedLsn, logStart, gcLsn, archivedLsn };
}

/** A status lists the incomplete WALs of all volumes. This tells whether its own volume is among them. */
export function lacksOwnLog({ lacksLogIn, volumeId }: NodeStatus): true | undefined {
  return lacksLogIn?.includes(volumeId) || undefined;
}

function factsOf(status: NodeStatus): Facts {
  const { membership, rebuild, backup, moves, restoring } = status;
  return {
    // These two tie the hash to one run of the peer: versions of vectors count from 1 in each.
    pid: status.pid,
    generation: status.generation,
    state: status.state,
    voter: status.voter,
    promisedEpoch: status.promisedEpoch,
    promisedWriter: status.promisedWriter,
    history: status.history,
    damaged: status.damaged,
    lacksLog: lacksOwnLog(status),
    ingestError: status.ingestError,
    branches: status.branches,
    holdings: status.holdings,
    placementVersion: status.placementVersion,
    moves: moves && { state: moves.state, heldInAll: moves.heldInAll, heldInAny: moves.heldInAny },
    membership: { configuration: membership.configuration, settled: membership.settled },
    rebuild: rebuild && { cause: rebuild.cause, state: rebuild.state },
    restoring: restoring && { url: restoring.url, base: restoring.base, pagesTotal: restoring.pagesTotal },
    window: status.vacuum.window,
    backup: backup && {
      version: backup.version,
      problem: backup.problem,
      base: backup.base,
      lost: backup.lost,
    },
  };
}
