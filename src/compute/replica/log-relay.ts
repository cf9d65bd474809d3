/** The WAL that a replica replays, read from the storage nodes as one stream. */
import type { Logger } from 'pino';
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { pause } from '../../base/timers.js';
import { formatLsn, INVALID_LSN, lsn, type Lsn } from '../../engine/lsn.js';
import { commonPoint, formatHistory } from '../../engine/quorum/history.js';
import type { EpochHistory } from '../../engine/quorum/types.js';
import type { StorageClient } from '../../net/storage-client.js';
import type { CommittedSource } from '../replication/server.js';
import type { StorageLinks } from '../nodes/links.js';
import { isVoter } from '../nodes/voters.js';

const PIECE_BYTES = 1024 * 1024;
/** If a node sends nothing for this long, the relay switches to another node that has more. */
const WAIT_MS = 1000;
/** Pause when no node can be asked. */
const RETRY_MS = 100;

export interface RelayOptions {
  /** Random in [0, 1): replicas spread over the nodes. */
  random?: () => number;
}

/**
 * The volume's committed WAL as one stream, whichever storage nodes are up. The relay stays with one node for
 * as long as it delivers, and then continues with another from the very next byte. It takes only WAL that a
 * node knows to be committed, which no epoch can overwrite. Each node's epoch history must also agree with
 * that of all bytes relayed so far, which detects a node whose WAL has diverged.
 */
export class LogRelay implements CommittedSource {
  /** Bytes relayed. */
  bytes = 0;
  /** How often it has switched to another node. */
  switches = 0;
  /** Called when more is committed. */
  onCommit: (commitLsn: Lsn) => void = () => undefined;
  /** Called before the first WAL of a later epoch is relayed. */
  onEpoch: () => void = () => undefined;
  private known: Lsn = INVALID_LSN;
  private past: EpochHistory = [];
  private nodeId: string | null = null;
  private readonly random: () => number;

  constructor(
    private readonly links: StorageLinks,
    private readonly log: Logger,
    options: RelayOptions = {},
  ) {
    this.random = options.random ?? Math.random;
  }

  get commitLsn(): Lsn {
    return this.known;
  }

  /** The epoch of the newest WAL relayed. */
  get epoch(): number {
    return this.past.at(-1)?.epoch ?? 0;
  }

  /** The epochs of the WAL that was relayed last, and of all before it. */
  get history(): EpochHistory {
    return this.past;
  }

  /** The node that it is reading from. */
  get node(): string | null {
    return this.nodeId;
  }

  /** Records the commit LSN that any node reports, so that a relay which is slow or cut off knows its lag. */
  heard(commitLsn: Lsn): void {
    if (commitLsn <= this.known) return;
    this.known = commitLsn;
    this.onCommit(commitLsn);
  }

  /** Throws LOG_GONE when no node has the WAL at `begin` any more. */
  async *read(
    begin: Lsn,
    signal: AbortSignal,
  ): AsyncGenerator<{ begin: Lsn; bytes: Buffer; commitLsn: Lsn }> {
    let at = begin;
    const failed = new Map<string, unknown>();
    while (!signal.aborted) {
      const node = this.choose(failed);
      if (!node) {
        await this.noneLeft(failed, at, signal);
        continue;
      }
      let piece: Awaited<ReturnType<StorageClient['readCommitted']>>;
      try {
        piece = await node.readCommitted({ begin: at, maxBytes: PIECE_BYTES, waitMs: WAIT_MS });
        this.checkPointInTime(node.nodeId, piece.history, at);
      } catch (err) {
        if (signal.aborted) return;
        this.log.warn(
          { node: node.nodeId, lsn: formatLsn(at), err: errorMessage(err) },
          'reading WAL from another node',
        );
        failed.set(node.nodeId, err);
        this.leave();
        continue;
      }
      failed.clear();
      this.heard(piece.commitLsn);
      if (piece.bytes.length === 0) {
        if (this.known > at)
          failed.set(node.nodeId, new DbError('NODE_BEHIND', `node ${node.nodeId} is behind`));
        if (this.known > at) this.leave();
        continue;
      }
      const from = at;
      at = lsn(at + piece.bytes.length);
      const { epoch } = this;
      this.past = piece.history.filter((entry) => entry.startLsn < at);
      this.bytes += piece.bytes.length;
      if (this.epoch > epoch) this.onEpoch();
      yield { begin: from, bytes: piece.bytes, commitLsn: piece.commitLsn };
    }
  }

  /** Throws REPLICA_OTHER_PAST unless all that was relayed before `at` is in the node's history too. */
  private checkPointInTime(nodeId: string, history: EpochHistory, at: Lsn): void {
    if (this.past.length === 0) return;
    const common = commonPoint(this.past, at, history);
    if (common === null || common < at)
      throw new DbError(
        'REPLICA_OTHER_PAST',
        `node ${nodeId} has the history ${formatHistory(history)}, but the WAL up to ${formatLsn(at)} was read from ${formatHistory(this.past)}`,
        { reaction: 'corrupt' },
      );
  }

  /** Page nodes get the WAL later, so they are read only while no voter can be. */
  private choose(failed: ReadonlyMap<string, unknown>): StorageClient | null {
    const votes = ({ nodeId }: StorageClient): boolean => isVoter(this.links, nodeId);
    const now = this.nodeId === null ? undefined : this.links.client(this.nodeId);
    if (now?.isOpen && votes(now)) return now;
    const able = this.links.connected().filter((client) => client.isOpen && !failed.has(client.nodeId));
    if (now?.isOpen && !able.some(votes)) return now;
    const others = able.some(votes) ? able.filter(votes) : able;
    const next = others[Math.floor(this.random() * others.length)] ?? null;
    this.nodeId = next?.nodeId ?? null;
    if (next) this.switches++;
    return next;
  }

  private leave(): void {
    this.nodeId = null;
  }

  /**
   * Called when all connected nodes have failed. They are asked again, unless none will ever have that WAL.
   */
  private async noneLeft(failed: Map<string, unknown>, at: Lsn, signal: AbortSignal): Promise<void> {
    const gone = [...failed.values()].filter((err) => isDbError(err, 'LOG_GONE'));
    if (failed.size > 0 && gone.length === failed.size)
      throw new DbError('LOG_GONE', `no storage node has the WAL at ${formatLsn(at)} any more`, {
        reaction: 'retry',
        cause: gone[0],
      });
    failed.clear();
    await pause(RETRY_MS, signal);
  }
}
