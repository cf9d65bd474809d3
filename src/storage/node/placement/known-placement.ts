/**
 * The newest placement (engine/placement/placement.ts) that a storage node knows. Whoever has changed it in the
 * members' document announces it, and nodes pass it on. A node never acts on a value that it has merely accepted for
 * that document, because such a value may not have been chosen.
 */
import { EventEmitter } from 'node:events';
import type { Logger } from 'pino';
import { DbError, errorMessage } from '../../../base/errors.js';
import type { Placement } from '../../../engine/placement/placement.js';
import { sameStriping } from '../../../engine/placement/striping.js';
import type { Memory } from '../../identity.js';
import type { ConnectedPeer } from '../../volume/members/peers.js';

const ASK_MS = 5000;

export class KnownPlacement extends EventEmitter<{ change: [] }> {
  private newest: Placement | null;
  private isLearning = false;

  constructor(
    private readonly memory: Memory<Placement>,
    private readonly logger: Logger,
  ) {
    super();
    this.newest = memory.load();
  }

  /** Null: every node holds every page, as far as this one knows. */
  get current(): Placement | null {
    return this.newest;
  }

  /** Keeps the newer of the two placements, durably, and returns it. Throws USAGE_PLACEMENT. */
  adopt(placement: Placement): Placement {
    const { newest } = this;
    if (newest && placement.version <= newest.version) return newest;
    if (newest && !sameStriping(newest.striping, placement.striping))
      throw new DbError('USAGE_PLACEMENT', `placement ${placement.version} divides pages into other groups`);
    this.memory.save(placement);
    this.newest = placement;
    this.logger.info({ version: placement.version }, 'the placement has changed');
    this.emit('change');
    return placement;
  }

  /** Fetches a newer placement from one of the home volume's peers. A failure is retried at the next call. */
  learn(peers: readonly ConnectedPeer[]): void {
    const newer = peers.filter(({ status }) => (status.placementVersion ?? 0) > (this.newest?.version ?? 0));
    const peer = newer[Math.floor(Math.random() * newer.length)];
    if (!peer || this.isLearning) return;
    this.isLearning = true;
    peer.client
      .placement(ASK_MS)
      .then((placement) => placement && this.adopt(placement))
      .catch((err: unknown) =>
        this.logger.warn({ peer: peer.id, err }, `no placement from node ${peer.id}: ${errorMessage(err)}`),
      )
      .finally(() => (this.isLearning = false));
  }
}
