/**
 * Rebuilds a node from its peers, after it has lost all or part of its disk, or needs WAL that they no longer
 * keep:
 *
 * 1. It registers a new disk generation with enough voters (engine/quorum/disk-generations.ts), and remains a
 *    learner until it may vote.
 * 2. It copies all pages as of one LSN R, a peer's applied LSN (engine/pages/upkeep/rebuild.ts). Readers see
 *    none of them until the copy is complete. A branch copies only what differs from its parent's pages on
 *    this node.
 * 3. Its WAL restarts at the beginning of R's WAL segment, with the peer's epoch history. Ordinary catch-up
 *    (catch-up.ts) fills it concurrently with step 2, so that a copy that takes hours does not fall behind
 *    the WAL that the peers keep.
 * 4. Ingest continues from R. The node votes again once its WAL covers all that it may ever have
 *    acknowledged.
 *
 * Damaged pages (a RocksDB checksum failure, a missing file) are rebuilt by step 2 alone. The node stays a
 * voter, because its WAL and its promises are intact. The damaged store serves what it can until there is a
 * peer to copy from, and is then kept aside until the new one is complete.
 *
 * Any part that is still good is kept: pages without WAL, WAL without pages, or both without the identity.
 * Each step is durable before the next one relies on it, so a node that is killed resumes where it was, with
 * the same R as long as any peer still serves it.
 */
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { setImmediate as turn, setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { DbError, errorMessage, isDbError } from '../../../engine/errors.js';
import type { ControlState } from '../../../engine/control/index.js';
import { heldBySlots, SLOTS_FILE } from '../../../engine/control/slots.js';
import { formatLsn, INVALID_LSN, lsn, type Lsn } from '../../../engine/lsn.js';
import type { LogStore } from '../../../engine/log/index.js';
import type { BaseImage } from '../../../engine/pages/upkeep/base.js';
import { PageRebuild, type RebuildStep } from '../../../engine/pages/upkeep/rebuild.js';
import type { SharedParent } from '../../../engine/pages/upkeep/share.js';
import type { PageStore } from '../../../engine/pages/store.js';
import type { Acceptor } from '../../../engine/quorum/index.js';
import type { RebuildStatus } from '../../../net/node-status.js';
import type { IngestLoop } from '../pages/ingest-loop.js';
import type { LogService } from '../log/log-service.js';
import type { ConnectedPeer, Peers } from '../members/peers.js';
import { Registration } from './catch-up.js';
import { takeSteps } from '../take-steps.js';
import { noPeer, RebuildSource } from './rebuild-source.js';

export interface RebuildOptions {
  nodeId: string;
  volumeId: string;
  /** QuorumConfig.rejoinQuorum, as of now. */
  rejoinQuorum: () => number;
  /** Maximum rate of copying page images from peers; 0 = no limit. */
  bytesPerSecond: number;
  batchPages: number;
}

export interface RebuildParts {
  acceptor: Acceptor;
  log: LogStore;
  pages: PageStore;
  logService: LogService;
  ingest: () => IngestLoop;
  peers: () => Peers;
  /** The WAL may be fetched from peers now. */
  onLogReady(): void;
  /**
   * Records that the pages were discarded as damaged, so that their absence is no sign of amnesia. Durable on
   * return.
   */
  recordPagesGivenUp(givenUp: boolean): void;
  /** The parent's pages to share; null: all pages are copied. Throws while the parent has none itself. */
  sharedParent(): SharedParent | null;
  /** The directory that keeps damaged pages during the rebuild. */
  asideDirectory: string;
  isFull(): boolean;
}

const BACKOFF_MS_MIN = 200;
const BACKOFF_MS_MAX = 5000;
const PROGRESS_MS = 10_000;
/** Fetches in progress at a time; the images of as many batches are in memory. */
const FETCHES_AHEAD = 8;
/** A node gives up after it was left behind for this many rounds of gossip in a row. */
const BEHIND_ROUNDS = 5;

export class Rebuild {
  private readonly stopping = new AbortController();
  private readonly source: RebuildSource;
  private readonly registration: Registration;
  private running: Promise<void> | null = null;
  private confirming: Promise<void> | null = null;
  private current: PageRebuild | null = null;
  private step: 'copying' | 'waiting' = 'waiting';
  private copiedBytes = 0;
  private attempts = 0;
  private lastError: string | null = null;
  private behindRounds = 0;
  private behindAt = INVALID_LSN;
  /** Pages were lost, or discarded, and have not been rebuilt yet: ingest must wait. */
  private pagesMissing: boolean;
  /** The reason why the pages must be rebuilt. */
  private damage: string | null = null;
  private asideIsLost = false;

  constructor(
    private readonly parts: RebuildParts,
    private readonly options: RebuildOptions,
    private readonly logger: Logger,
  ) {
    this.source = new RebuildSource(
      parts.peers,
      { nodeId: options.nodeId, nothingToLose: () => this.pagesMissing },
      logger,
    );
    this.registration = new Registration(parts, options, logger);
    this.pagesMissing = parts.pages.appliedLsn === 0;
  }

  /** Whether committed WAL may become pages. */
  get pagesReady(): boolean {
    return !this.pagesMissing;
  }

  /** Starts a rebuild of damaged pages from a peer's. */
  pagesDamaged(why: string): void {
    if (this.damage !== null || this.pagesMissing) return;
    this.damage = why;
    this.wake();
  }

  /** Null when nothing is to be rebuilt. */
  get status(): RebuildStatus | null {
    if (!this.hasLostMemory && this.damage === null && !this.pagesMissing) return null;
    const { current } = this;
    return {
      cause: this.damage,
      state: this.isWhole && this.damage === null ? 'following' : this.step,
      peer: this.source.peerId,
      lsn: current?.lsn ?? this.parts.pages.appliedLsn,
      pagesDone: current?.pagesDone ?? 0,
      pagesTotal: current?.pagesTotal ?? 0,
      copiedBytes: this.copiedBytes,
      attempts: this.attempts,
      lastError: this.lastError,
    };
  }

  /** Page images taken from peers since the start. */
  get bytes(): number {
    return this.copiedBytes;
  }

  /**
   * Called once in each round of gossip. Discards this node's state if it stays behind the WAL that its peers
   * keep.
   */
  checkLag(): void {
    const isStuck = (): boolean =>
      !this.stopping.signal.aborted && this.parts.acceptor.learner === null && this.staysBehind();
    if (this.confirming || !isStuck()) return;
    // Discarding the state costs the volume a voter, so gossip alone does not decide it.
    this.confirming = this.parts
      .peers()
      .refresh()
      .then(() => {
        if (!isStuck()) return;
        this.giveUp();
        this.wake();
      })
      .catch((err: unknown) => this.logger.error({ err }, `rebuild: ${errorMessage(err)}`))
      .finally(() => (this.confirming = null));
  }

  /** Starts the work that is due. Called whenever there is an update from the peers. */
  wake(): void {
    if (this.stopping.signal.aborted) return;
    if (this.hasLostMemory) {
      this.registration.wake();
      this.tryRejoin();
    }
    if (this.running || !this.hasWork) return;
    this.running = this.run().finally(() => {
      this.running = null;
    });
  }

  /** Rejoins the voters if nothing is missing any more. Called when WAL has become durable. */
  tryRejoin(): void {
    const { acceptor, logService, log, pages } = this.parts;
    if (acceptor.learner !== 'amnesia' || !this.isWhole || log.durableEnd < pages.appliedLsn) return;
    if (log.damages.some(({ begin, end }) => begin < end)) return; // catch-up heals them first
    if (!logService.rejoin()) return;
    this.logger.info(
      { scl: formatLsn(log.durableEnd), applied: formatLsn(pages.appliedLsn) },
      'this node is rebuilt: it votes and counts again',
    );
  }

  async stop(): Promise<void> {
    this.stopping.abort();
    await this.confirming;
    await this.running;
  }

  private get hasLostMemory(): boolean {
    return this.parts.acceptor.learner === 'amnesia';
  }

  private get hasWork(): boolean {
    return this.damage !== null || this.pagesMissing || (this.hasLostMemory && !this.isWhole);
  }

  /** Whether there are pages, and a WAL that connects to them and can be continued. */
  private get isWhole(): boolean {
    return !this.pagesMissing && this.logServes(this.parts.pages.appliedLsn);
  }

  /** Whether the WAL, as it is or with what peers keep, continues from `at`. */
  private logServes(at: Lsn): boolean {
    const { log } = this.parts;
    return log.history.length > 0 && log.startLsn <= at && !this.isLeftBehind();
  }

  /** Whether some peer has more WAL, and none of those still keeps the bytes that come next here. */
  private isLeftBehind(): boolean {
    const { log } = this.parts;
    const { connected } = this.parts.peers();
    const ahead = connected.filter(({ status }) => status.scl > log.endLsn);
    if (connected.length < this.options.rejoinQuorum() || ahead.length === 0) return false;
    return ahead.every(({ status }) => status.logStart > log.endLsn);
  }

  /**
   * Counts a round. True after several in which this node was left behind and no writer sent the missing WAL
   * either.
   */
  private staysBehind(): boolean {
    const { endLsn } = this.parts.log;
    const still = this.isLeftBehind() && endLsn === this.behindAt;
    this.behindAt = endLsn;
    this.behindRounds = still ? this.behindRounds + 1 : 0;
    return this.behindRounds >= BEHIND_ROUNDS;
  }

  private giveUp(): void {
    const { log, logService } = this.parts;
    this.logger.error(
      { logEnd: formatLsn(log.endLsn) },
      'this node needs WAL that its peers no longer keep: it discards its own state and is rebuilt',
    );
    logService.giveUp();
  }

  private async run(): Promise<void> {
    const { signal } = this.stopping;
    for (let failures = 0; !signal.aborted && this.hasWork;) {
      try {
        if (this.parts.isFull())
          throw new DbError('NODE_DISK_FULL', 'there is not enough free disk space to rebuild this node', {
            reaction: 'retry',
          });
        // Each step discards pages or WAL because of what the peers have, so it relies on direct answers.
        await this.parts.peers().refresh();
        if (signal.aborted || !this.hasWork) break;
        if (this.damage !== null && !this.pagesMissing) await this.setPagesAside();
        if (this.pagesMissing) await this.copy();
        else await this.renewLog();
        failures = 0;
        this.lastError = null;
      } catch (err) {
        if (signal.aborted) return;
        failures += 1;
        this.attempts = failures;
        this.step = 'waiting';
        this.lastError = errorMessage(err);
        this.logger.warn({ err, failures }, `rebuild: ${this.lastError}`);
        if (this.source.needsWhatIsAside(isDbError(err, 'PAGE_STORE_DAMAGED')))
          await this.takeBack(this.lastError);
        const ceiling = Math.min(BACKOFF_MS_MAX, BACKOFF_MS_MIN * 2 ** Math.min(failures, 10));
        await sleep(ceiling, undefined, { signal }).catch(() => undefined);
      }
    }
    this.attempts = 0;
    await this.source.release();
  }

  /** Sets the damaged pages aside once there is a peer to copy from; see RebuildSource. */
  private async setPagesAside(): Promise<void> {
    const { pages, ingest, recordPagesGivenUp, asideDirectory } = this.parts;
    const peer = this.source.candidates()[0];
    if (!peer) {
      ingest().reset(); // as far as it gets: the damage may be elsewhere
      throw noPeer(INVALID_LSN);
    }
    this.logger.error(
      { peer: peer.id, aside: asideDirectory },
      `the pages of this node are damaged, and are rebuilt from node ${peer.id}: ${this.damage}`,
    );
    recordPagesGivenUp(true);
    this.pagesMissing = true;
    this.asideIsLost = false;
    ingest().suspend();
    await pages.openAgain(asideDirectory);
    ingest().reset();
  }

  /** Puts the damaged pages back into service until a peer is intact, if they can still be opened. */
  private async takeBack(why: string): Promise<void> {
    const { pages, ingest, recordPagesGivenUp, asideDirectory } = this.parts;
    if (!this.pagesMissing || this.asideIsLost || !existsSync(asideDirectory)) return;
    this.current = null;
    try {
      await pages.takeBack(asideDirectory);
    } catch (err) {
      this.asideIsLost = true;
      this.logger.error({ err }, `the damaged pages cannot be put back into service: ${errorMessage(err)}`);
      return;
    }
    this.damage ??= why;
    this.pagesMissing = false;
    recordPagesGivenUp(false);
    ingest().reset();
    this.logger.warn(
      { applied: formatLsn(pages.appliedLsn) },
      'no peer is intact: the damaged pages of this node are back in service',
    );
  }

  /** Restarts a lost WAL at the applied LSN. If no peer keeps that WAL, the pages are discarded too. */
  private async renewLog(): Promise<void> {
    const { pages, ingest } = this.parts;
    const at = pages.appliedLsn;
    const control = pages.controlSnapshot(at);
    const peer = this.source.withLog(at);
    if (peer && control) {
      await this.rebaseLog(peer, at, control.state);
      return;
    }
    if (!this.source.hasReached(at)) throw noPeer(at);
    this.logger.error(
      { applied: formatLsn(at) },
      'no peer has the WAL after the applied LSN of this node: its pages are discarded',
    );
    this.pagesMissing = true;
    pages.reset((err) => this.logger.error({ err }, 'the space of the former pages has not been freed yet'));
    ingest().reset();
  }

  /**
   * The WAL begins where the WAL segment of the last record before `at` does: a compute that starts at `at`
   * continues in the middle of it.
   */
  private async rebaseLog(
    peer: ConnectedPeer,
    at: Lsn,
    { segmentSize, lastRecordLsn }: ControlState,
  ): Promise<void> {
    const segment = Math.floor((lastRecordLsn || at) / segmentSize) * segmentSize;
    const { logStart } = peer.status;
    // Replication slots would lose their WAL with the last node that is replaced.
    const held =
      heldBySlots(this.parts.pages.newestFile(SLOTS_FILE), this.options.volumeId, logStart) ?? segment;
    const begin = lsn(Math.max(Math.min(segment, held), logStart));
    if (begin > at)
      throw new DbError('REBUILD_LOG_GONE', `node ${peer.id} no longer has the WAL at ${formatLsn(at)}`, {
        reaction: 'retry',
      });
    await this.parts.logService.rebase(begin, peer.status.history);
    this.logger.info({ peer: peer.id, begin: formatLsn(begin) }, `WAL restarts at ${formatLsn(begin)}`);
    this.parts.onLogReady();
  }

  private async copy(): Promise<void> {
    const { pages, ingest } = this.parts;
    this.step = 'copying';
    this.current ??= await takeSteps(PageRebuild.resumeInSteps(pages));
    if (this.current?.isOrphan) this.startOver('the pages that were going to be shared were discarded');
    if (this.current)
      this.logger.info(this.progress(), `rebuild continues as of ${formatLsn(this.current.lsn)}`);
    else this.current = await this.begin();
    const { current } = this;
    const serves = this.logServes(current.lsn);
    const peer = serves || !this.hasLostMemory ? null : this.source.withLog(current.lsn);
    if (peer) await this.rebaseLog(peer, current.lsn, current.control);
    else if (!this.source.hasReached(current.lsn)) throw noPeer(current.lsn);
    if (!this.logServes(current.lsn) || !(await this.copyPages(current))) {
      this.startOver(`no peer keeps the state as of ${formatLsn(current.lsn)}`);
      return;
    }
    for (const steps = current.finishInSteps(); !steps.next().done; await turn())
      if (this.stopping.signal.aborted) throw new DbError('NODE_STOPPING', 'this node is stopping');
    this.current = null;
    this.parts.recordPagesGivenUp(false);
    await rm(this.parts.asideDirectory, { recursive: true, force: true });
    this.pagesMissing = false;
    this.damage = null;
    ingest().reset();
    this.logger.info(
      { lsn: formatLsn(pages.appliedLsn), copiedBytes: this.copiedBytes },
      `pages are rebuilt as of ${formatLsn(pages.appliedLsn)}`,
    );
  }

  private startOver(why: string): void {
    this.logger.warn(this.progress(), `${why}: rebuild starts over`);
    this.current = null;
    this.parts.pages.reset((err) =>
      this.logger.error({ err }, 'the space of an interrupted rebuild has not been freed yet'),
    );
  }

  private async begin(): Promise<PageRebuild> {
    const parent = this.parts.sharedParent();
    const { peer, at, rows, control } = await this.source.begin();
    const begun = await takeSteps(PageRebuild.beginInSteps(this.parts.pages, at, rows, control, parent));
    this.logger.warn(
      { peer, lsn: formatLsn(at), pages: begun.pagesTotal },
      `rebuild begins: ${begun.pagesTotal} pages of node ${peer} as of ${formatLsn(at)}`,
    );
    return begun;
  }

  /** False when no peer serves that LSN any more, so that all must begin again. */
  private async copyPages(current: PageRebuild): Promise<boolean> {
    const { signal } = this.stopping;
    const begun = performance.now();
    let bytes = 0;
    let told = begun;
    // A small database has a thousand forks of a page or two: one at a time, each would cost a round trip.
    const steps = current.steps(this.options.batchPages);
    const fetched: { step: RebuildStep; images: Promise<BaseImage[] | null> }[] = [];
    const fetchMore = async (): Promise<void> => {
      while (fetched.length < FETCHES_AHEAD) {
        const next = steps.next();
        if (next.done) return;
        const known = current.known(next.value);
        if (known.length > 0) await turn(); // finding them takes a millisecond or two
        const images = this.source.fetch(next.value, current.lsn, known);
        images.catch(() => undefined); // awaited below, unless one before it fails
        fetched.push({ step: next.value, images });
      }
    };
    for (await fetchMore(); fetched.length > 0; await fetchMore()) {
      const { step, images: pending } = fetched.shift()!;
      const images = await pending;
      if (signal.aborted) throw new DbError('NODE_STOPPING', 'this node is stopping');
      if (images === null) return false;
      current.put(step, images);
      const copied = images.reduce((sum, { image }) => sum + image.length, 0);
      bytes += copied;
      this.copiedBytes += copied;
      this.lastError = null;
      const now = performance.now();
      if (now - told > PROGRESS_MS) {
        told = now;
        this.logger.info(this.progress(), 'rebuild continues');
      }
      const { bytesPerSecond } = this.options;
      const dueMs = bytesPerSecond > 0 ? begun + (bytes / bytesPerSecond) * 1000 - now : 0;
      if (dueMs > 1) await sleep(dueMs, undefined, { signal });
    }
    return true;
  }

  private progress(): Record<string, unknown> {
    const { pagesDone = 0, pagesTotal = 0 } = this.current ?? {};
    return { peer: this.source.peerId, pagesDone, pagesTotal };
  }
}
