/** Periodic work on a volume's WAL: saves positions for the next start, and checks the files on disk. */
import type { Logger } from 'pino';
import type { LogStore } from '../../../engine/log/index.js';
import { INVALID_LSN, lsn, type Lsn } from '../../../engine/lsn.js';
import {
  commonPoint,
  type Acceptor,
  type Configuration,
  type EpochHistory,
} from '../../../engine/quorum/index.js';
import { pause } from '../../../base/timers.js';
import type { NodeStatus } from '../../../net/node-status.js';
import type { Identity } from '../../identity.js';

/** Interval at which the commit LSN is saved for the next start. Each save costs a sync. */
const SAVE_MS = 10_000;
/** Share of the time, in percent, that a check takes while it runs. */
const SCRUB_DUTY = 5;

export interface LogUpkeepParts {
  readonly nodeId: string;
  readonly acceptor: Acceptor;
  readonly identity: Identity;
  readonly log: LogStore;
  readonly scrub: { readonly enabled: boolean; readonly intervalMs: number };
  configuration(): Configuration | null;
  peers(): readonly KnownPeer[];
  isFull(): boolean;
}

export class LogUpkeep {
  private scrubbing: Promise<void> | null = null;

  constructor(
    private readonly parts: LogUpkeepParts,
    private readonly logger: Logger,
  ) {}

  /** Resolves after `stop`. Rejects when the positions cannot be saved. */
  async run(stop: AbortSignal): Promise<void> {
    await Promise.all([this.saveLoop(stop), this.scrubLoop(stop)]);
    await this.scrubbing;
  }

  /** Saves the commit LSN, and how much of that WAL the other voters have too. */
  save(): void {
    const { nodeId, acceptor, identity } = this.parts;
    const own = { history: acceptor.state.history, end: acceptor.readableLsn };
    const shared = heldByOthers(nodeId, own, this.parts.configuration(), this.parts.peers());
    identity.save(acceptor.identity, own.end, shared);
  }

  /** Like save(), if the commit LSN has moved. Call it when a writer leaves: nobody would repeat that LSN after a crash. */
  saveIfMoved(): void {
    const { acceptor, identity } = this.parts;
    if (acceptor.readableLsn > identity.commitLsn && !this.parts.isFull()) this.save();
  }

  /** Checks the files on disk, or waits for the check in progress. */
  scrub(stop: AbortSignal): Promise<void> {
    return (this.scrubbing ??= this.parts.log
      .scrub(stop, SCRUB_DUTY)
      .then(({ bytesChecked, found }) =>
        this.logger.info({ bytesChecked, found: found.length }, 'WAL scrubbed'),
      )
      .finally(() => (this.scrubbing = null)));
  }

  private async saveLoop(stop: AbortSignal): Promise<void> {
    while (await pause(SAVE_MS, stop)) this.saveIfMoved();
  }

  private async scrubLoop(stop: AbortSignal): Promise<void> {
    const { log, scrub } = this.parts;
    if (!scrub.enabled) return;
    // The files that the start did not read are checked at once.
    for (let due = log.report.indexed; due || (await pause(scrub.intervalMs, stop)); due = false)
      await this.scrub(stop);
  }
}

/** A peer with its last known status; null: none yet. */
export interface KnownPeer {
  readonly id: string;
  readonly status: Pick<NodeStatus, 'history' | 'scl' | 'voter' | 'damaged'> | null;
}

/**
 * Returns the LSN up to which all other voters have had this WAL, undamaged. WAL below it is in every quorum
 * even if it is corrupted here, so a node may vote before it has checked that part. Returns INVALID_LSN if a
 * voter's status is unknown or shows a loss, if there is no other voter, and with fixed voters. `own`:
 * committed WAL, which is never truncated.
 */
export function heldByOthers(
  nodeId: string,
  own: { readonly history: EpochHistory; readonly end: Lsn },
  configuration: Configuration | null,
  peers: readonly KnownPeer[],
): Lsn {
  const others = (configuration?.members ?? []).filter(({ id, voter }) => voter && id !== nodeId);
  let held: Lsn = others.length === 0 ? INVALID_LSN : own.end;
  for (const { id } of others) {
    const status = peers.find((peer) => peer.id === id)?.status;
    if (!status?.voter || status.damaged.length > 0) return INVALID_LSN;
    const common = commonPoint(own.history, own.end, status.history) ?? INVALID_LSN;
    held = lsn(Math.min(held, status.scl, common));
  }
  return held;
}
