/**
 * Catch-up: fetches missing or damaged WAL from the peers. Also the registration of a node that lost its
 * memory.
 */
import { randomUUID } from 'node:crypto';
import type { Logger } from 'pino';
import { backoffMs } from '../../../base/backoff.js';
import { DbError, errorMessage } from '../../../base/errors.js';
import type { LogStore } from '../../../engine/log/index.js';
import { formatLsn, lsn, type Lsn } from '../../../engine/lsn.js';
import { commonPoint, type Acceptor } from '../../../engine/quorum/index.js';
import type { EpochHistory } from '../../../engine/quorum/types.js';
import type { Repair } from '../../../engine/repair/next-repair.js';
import type { CatchUpStatus } from '../../../net/node-status.js';
import type { LogService } from '../log/log-service.js';
import { checkWalPages } from '../log/log-reader.js';
import type { Peer, Peers } from '../members/peers.js';
import { pause } from '../../../base/timers.js';

const FETCH_BYTES = 4 * 1024 * 1024;
const BACKOFF_MS_MIN = 100;
const BACKOFF_MS_MAX = 5000;
/** Below this lag, a WAL that is still growing is left to the writer, whose appends will fill it. */
const STREAM_LAG_BYTES = 16 * 1024 * 1024;

type Offer = Repair['offers'][number];

export interface CatchUpOptions {
  nextRepair(): Repair;
  segmentSize(): number | null;
  /** Whether the disk is full. */
  isFull(): boolean;
  /** Called when all damaged ranges are repaired. */
  onHealed(): void;
}

/**
 * Brings a lagging node up to date from its peers, without a writer. Epochs and the commit LSN come from
 * their status; missing and damaged ranges come from their WAL. Bytes are accepted only where both epoch
 * histories agree, because there the WAL is identical on all nodes. It runs concurrently with the writer's
 * stream, and the Acceptor drops duplicates.
 */
export class CatchUp {
  readonly status: CatchUpStatus = {
    state: 'idle',
    peer: '',
    target: lsn(0),
    fetchedBytes: 0,
    healedBytes: 0,
    attempts: 0,
    lastError: null,
  };
  private readonly stopping = new AbortController();
  private running: Promise<void> | null = null;
  private gapSeen = false;
  private lastEnd: Lsn = lsn(0);

  constructor(
    private readonly acceptor: Acceptor,
    private readonly log: LogStore,
    private readonly logService: LogService,
    private readonly peers: () => Peers,
    private readonly options: CatchUpOptions,
    private readonly logger: Logger,
  ) {}

  /** Called when a writer's append left a gap in this WAL. */
  gap(): void {
    this.gapSeen = true;
    this.wake();
  }

  /** Checks for missing or damaged WAL. Called whenever there is an update from the peers. */
  wake(): void {
    if (this.running || this.stopping.signal.aborted) return;
    this.running = this.run()
      .catch((err: unknown) => {
        this.status.state = 'failed';
        this.status.lastError = errorMessage(err);
        this.logger.error({ err }, `catch-up failed: ${errorMessage(err)}`);
      })
      .finally(() => {
        this.running = null;
      });
  }

  async stop(): Promise<void> {
    this.stopping.abort();
    await this.running;
  }

  /** Fetches one piece of WAL. Returns false if there is none to fetch. */
  async step(): Promise<boolean> {
    await this.learn();
    this.endHealing();
    const { action, offers } = this.options.nextRepair();
    if (action === 'fetch WAL') return this.healSome(offers, (offer) => this.heal(offer));
    if (await this.fetchSome(action === 'catch up')) return true;
    return action === 'extend WAL' && this.healSome(offers, (offer) => this.extend(offer));
  }

  private async run(): Promise<void> {
    const { signal } = this.stopping;
    for (let failures = 0; !signal.aborted;) {
      try {
        if (!(await this.step())) break;
        failures = 0;
        this.status.lastError = null;
      } catch (err) {
        // Failures here come from a peer or the network, or are transient. The next attempt uses newer
        // statuses.
        failures += 1;
        this.status.attempts = failures;
        this.status.lastError = errorMessage(err);
        this.status.state = 'waiting';
        this.logger.warn({ err, failures }, `catch-up: ${errorMessage(err)}`);
        const ceiling = backoffMs(failures, BACKOFF_MS_MIN, BACKOFF_MS_MAX);
        await pause(ceiling / 2 + (Math.random() * ceiling) / 2, signal);
        if (failures >= 8) break; // until the next round of gossip wakes us
      }
    }
    this.status.state = 'idle';
    this.status.peer = '';
    this.status.attempts = 0;
  }

  /** Adopts epochs and the commit LSN that peers know and we do not. */
  private async learn(): Promise<void> {
    for (const { id, status } of this.peers().connected) {
      const ours = this.acceptor.state;
      const newest = status.history.at(-1);
      if (!newest || ours.history.length === 0) continue; // nothing to build on: that is a rebuild
      if (newest.epoch > (ours.history.at(-1)?.epoch ?? -1) && newest.epoch >= ours.promisedEpoch) {
        // Exactly what the elected writer of that epoch sent to the peer, and would send to us: one history
        // per epoch.
        const writerId = status.promisedEpoch === newest.epoch ? status.promisedWriter : `relayed by ${id}`;
        await this.logService.startEpoch({
          epoch: newest.epoch,
          writerId,
          handshake: 0,
          history: status.history,
        });
      }
      const epoch = epochAt(status.history, status.commitLsn);
      if (epoch !== null) this.logService.commitNotice({ epoch, commitLsn: status.commitLsn });
    }
  }

  /** Fetches the next piece of missing WAL. False when no peer has more. `isOverdue`: it is not left to a writer. */
  private async fetchSome(isOverdue: boolean): Promise<boolean> {
    const { history, logEnd, promisedEpoch } = this.acceptor.state;
    if (this.options.isFull() || history.length === 0) return false;
    if (!isOverdue && history.at(-1)!.epoch !== promisedEpoch) return false; // a writer is about to begin here
    const best = this.bestSource(history, logEnd);
    const streaming = logEnd > this.lastEnd && !this.gapSeen && this.status.state !== 'fetching';
    this.lastEnd = logEnd;
    if (!best || (streaming && best.end - logEnd < STREAM_LAG_BYTES)) {
      this.gapSeen = false;
      return false;
    }
    if (this.status.state !== 'fetching')
      this.logger.info(
        { peer: best.peer.id, from: formatLsn(logEnd), to: formatLsn(best.end) },
        'fetching missing WAL from a peer',
      );
    Object.assign(this.status, { state: 'fetching', peer: best.peer.id, target: best.end });
    const end = lsn(Math.min(best.end, logEnd + FETCH_BYTES));
    const reply = await best.peer.client!.readLog({ begin: logEnd, end, maxBytes: FETCH_BYTES });
    if (reply.bytes.length === 0)
      throw new DbError('CATCHUP_EMPTY', `node ${best.peer.id} returned no WAL at ${formatLsn(logEnd)}`);
    checkWalPages(reply.bytes, reply.begin, this.options.segmentSize());
    const added = await this.logService.acceptPeerLog(reply.begin, reply.bytes, reply.history);
    this.status.fetchedBytes += added;
    this.lastEnd = this.acceptor.state.logEnd;
    return true;
  }

  /**
   * The peer with the most WAL that is ours too. A suspected one comes last: a request to it may hang until
   * it times out.
   */
  private bestSource(history: EpochHistory, logEnd: Lsn): { peer: Peer; end: Lsn } | null {
    const sources = this.peers().connected.flatMap((peer) => {
      const common = commonPoint(history, lsn(Number.MAX_SAFE_INTEGER), peer.status.history);
      if (common === null || peer.status.logStart > logEnd) return [];
      const end = lsn(Math.min(common, peer.status.scl));
      return end > logEnd ? [{ peer, end }] : [];
    });
    sources.sort((a, b) => Number(a.peer.isSuspected) - Number(b.peer.isSuspected) || b.end - a.end);
    return sources[0] ?? null;
  }

  private endHealing(): void {
    const { log, acceptor, options } = this;
    if (log.damages.length === 0 && (acceptor.learner === 'damaged-log' || this.status.state === 'healing')) {
      acceptor.setDamaged(false);
      options.onHealed();
    }
  }

  /** Takes a piece of damaged or missing WAL from the first peer that delivers it. */
  private async healSome(offers: readonly Offer[], take: (offer: Offer) => Promise<void>): Promise<true> {
    this.status.state = 'healing';
    let lastError: unknown;
    for (const offer of offers.filter((one, i) => offers.findIndex(({ id }) => id === one.id) === i))
      try {
        await take(offer);
        return true;
      } catch (err) {
        lastError = err;
      }
    throw lastError;
  }

  /** Reads the newest piece of an offer. */
  private async read({ id, end, ...offer }: Offer): Promise<{ begin: Lsn; bytes: Buffer }> {
    const begin = lsn(Math.max(offer.begin, end - FETCH_BYTES));
    const peer = this.peers().connected.find((one) => one.id === id);
    const reply = await peer?.client.readLog({ begin, end });
    const agreed = reply && commonPoint(this.acceptor.state.history, end, reply.history);
    if (reply?.begin !== begin || reply.bytes.length !== end - begin || agreed !== end)
      throw new DbError('CATCHUP_EMPTY', `node ${id} does not have the whole range`);
    checkWalPages(reply.bytes, begin, this.options.segmentSize());
    return reply;
  }

  private async extend(offer: Offer): Promise<void> {
    const { begin, bytes } = await this.read(offer);
    await this.logService.prependPeerLog(begin, bytes);
    this.status.fetchedBytes += bytes.length;
    if (begin === offer.begin)
      this.logger.info(
        { peer: offer.id },
        `older WAL fetched: this node's WAL now begins at ${formatLsn(begin)}`,
      );
  }

  private async heal(offer: Offer): Promise<void> {
    if (offer.begin < this.log.startLsn) return this.log.beginAt(offer.begin);
    const { id, end } = offer;
    const { begin, bytes } = await this.read(offer);
    const file = this.log.damages.find((damage) => damage.end >= end)?.file;
    await this.log.heal(begin, bytes);
    this.status.healedBytes += bytes.length;
    this.logger.warn(
      { peer: id, file, begin: formatLsn(begin), end: formatLsn(end) },
      `damaged WAL [${formatLsn(begin)}, ${formatLsn(end)}) of ${file} healed from node ${id}`,
    );
  }
}

/** Returns the epoch of the byte before `at`. Every node that has this epoch shares the WAL up to there. */
function epochAt(history: EpochHistory, at: Lsn): number | null {
  const below = history.filter((entry) => entry.startLsn < at);
  return below.at(-1)?.epoch ?? null;
}

export interface RegistrationParts {
  acceptor: Acceptor;
  logService: LogService;
  peers: () => Peers;
}

/**
 * Registers the new disk generation of a node that lost its memory with the voters, until enough of them know
 * it (engine/quorum/disk-generations.ts). It is a step on the way to voting again.
 */
export class Registration {
  private running = false;

  constructor(
    private readonly parts: RegistrationParts,
    private readonly options: { nodeId: string; rejoinQuorum: () => number },
    private readonly logger: Logger,
  ) {}

  /** Called whenever there is an update from the peers. */
  wake(): void {
    if (this.running) return;
    this.running = true;
    this.register()
      .catch((err: unknown) => this.logger.error({ err }, `registration: ${errorMessage(err)}`))
      .finally(() => {
        this.running = false;
      });
  }

  private async register(): Promise<void> {
    const { logService, peers, acceptor } = this.parts;
    const request = logService.registration(this.options.nodeId, randomUUID());
    if (!request) return;
    const asked = peers().connected.map(async ({ id, client }) => {
      logService.registered(id, await client.register(request), this.options.rejoinQuorum());
    });
    for (const result of await Promise.allSettled(asked))
      if (result.status === 'rejected')
        this.logger.warn({ err: result.reason as unknown }, `registration: ${errorMessage(result.reason)}`);
    const { promisedEpoch } = acceptor.state;
    if (!logService.registration(this.options.nodeId, ''))
      this.logger.info(
        { life: request.life, promisedEpoch },
        `registered: this is disk generation ${request.life}`,
      );
  }
}
