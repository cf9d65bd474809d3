/**
 * The peers that were part of an instant restore when they last answered. The cluster depends on the backups until the
 * last node has its pages, and only the others can say so while that one is down.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Logger } from 'pino';
import { errorMessage } from '../../../base/errors.js';
import type { RestoringPeer } from '../../../net/node-status.js';
import type { Memory } from '../../identity.js';
import type { Peers } from './peers.js';

export class RestoringPeers {
  private known: readonly RestoringPeer[];

  constructor(
    private readonly memory: Memory<readonly RestoringPeer[], never>,
    private readonly peers: Pick<Peers, 'configs' | 'connected'>,
    private readonly logger: Logger,
  ) {
    this.known = memory.load();
  }

  /** Those that are still members; undefined if there is none. */
  get status(): RestoringPeer[] | undefined {
    const members = this.known.filter(({ id }) => this.peers.configs.some((peer) => peer.id === id));
    return members.length > 0 ? members : undefined;
  }

  /** After a failed write, the next call tries again. */
  learn(): void {
    const byId = new Map(this.known.map((peer) => [peer.id, peer]));
    for (const { id, status } of this.peers.connected)
      if (status.restoring) byId.set(id, { id, ...status.restoring });
      else byId.delete(id);
    const next = [...byId.values()];
    if (isDeepStrictEqual(next, this.known)) return;
    try {
      this.memory.save(next);
      this.known = next;
    } catch (err) {
      this.logger.warn({ err }, `could not record which nodes depend on backups: ${errorMessage(err)}`);
    }
  }
}
