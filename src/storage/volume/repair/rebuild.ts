/**
 * Rebuilds a node from its peers, after it has lost all or part of its disk, or needs WAL that they no longer
 * keep. The rule of repair (engine/repair/next-repair.ts) decides when.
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
 * peer to copy from, and is then kept aside until the new one is complete. The same goes for pages that the WAL does
 * not continue.
 *
 * In a spread cluster, step 2 copies only the common part; the node then fills its groups like any other
 * (storage/node/placement), except those that only damaged peers hold (rescued-groups.ts). It discards its pages only
 * if it can get each of its groups back (engine/placement/last-copies.ts).
 *
 * Any part that is still good is kept: pages without WAL, WAL without pages, or both without the identity.
 * Each step is durable before the next one relies on it, so a node that is killed resumes where it was, with
 * the same R as long as any peer still serves it. After a failed write it likewise resumes from what is stored.
 */
import { setImmediate as turn } from 'node:timers/promises';
import type { Logger } from 'pino';
import { backoffMs } from '../../../base/backoff.js';
import { DbError, errorMessage, isDbError } from '../../../base/errors.js';
import { heldBySlots, SLOTS_FILE } from '../../../engine/control/slots.js';
import { lastSegmentAt, type ControlState } from '../../../engine/control/state.js';
import { formatLsn, INVALID_LSN, lsn, type Lsn } from '../../../engine/lsn.js';
import type { LogStore } from '../../../engine/log/index.js';
import { PageRebuild } from '../../../engine/pages/upkeep/rebuild.js';
import { retainedPoints, type SharedParent } from '../../../engine/pages/upkeep/share.js';
import type { PageStore } from '../../../engine/pages/store.js';
import { allGroups } from '../../../engine/placement/group-mask.js';
import {
  irreplaceableGroups,
  remediesFor,
  type FailedFill,
  type OtherCopy,
} from '../../../engine/placement/last-copies.js';
import type { Acceptor } from '../../../engine/quorum/index.js';
import type { Action } from '../../../engine/repair/next-repair.js';
import type { RebuildStatus } from '../../../net/node-status.js';
import type { IngestLoop } from '../pages/ingest-loop.js';
import type { LogService } from '../log/log-service.js';
import type { Holders } from '../members/holders.js';
import type { ConnectedPeer, Peers } from '../members/peers.js';
import { Registration } from './catch-up.js';
import { DamagedStore } from './damaged-store.js';
import { copyPages, type PageCopyOptions } from './page-copy.js';
import { takeSteps } from '../take-steps.js';
import { noPeer, RebuildSource } from './rebuild-source.js';
import { RescuedGroups } from './rescued-groups.js';
import { pause } from '../../../base/timers.js';

export interface RebuildOptions extends PageCopyOptions {
  nodeId: string;
  volumeId: string;
  /** QuorumConfig.rejoinQuorum, as of now. */
  rejoinQuorum: () => number;
}

export interface RebuildParts {
  acceptor: Acceptor;
  log: LogStore;
  pages: PageStore;
  logService: LogService;
  ingest: () => IngestLoop;
  peers: () => Peers;
  holders: Holders;
  nextRepair(): Action;
  /** The WAL may be fetched from peers now. */
  onLogReady(): void;
  /**
   * Records that the pages were discarded as damaged, so that their absence is no sign of amnesia. Durable on
   * return.
   */
  recordPagesDiscarded(areDiscarded: boolean): void;
  /** The parent's pages to share; null: all pages are copied. Throws while the parent has none itself. */
  sharedParent(): SharedParent | null;
  /** The directory that keeps damaged pages during the rebuild. */
  asideDirectory: string;
  isFull(): boolean;
  /** Whether the disk is nearly full. */
  isShort(): boolean;
}

const BACKOFF_MS_MIN = 200;
const BACKOFF_MS_MAX = 5000;
const PROGRESS_MS = 10_000;
const OVERTAKEN = 'the pages are now spread over the nodes';

export class Rebuild {
  private readonly stopping = new AbortController();
  private readonly source: RebuildSource;
  private readonly registration: Registration;
  private readonly aside: DamagedStore;
  private readonly rescued: RescuedGroups;
  private running: Promise<void> | null = null;
  private current: PageRebuild | null = null;
  private step: 'copying' | 'waiting' = 'waiting';
  private copiedBytes = 0;
  private attempts = 0;
  private lastError: string | null = null;
  /** The store must not be used although it may have pages: it is being exchanged, or its rebuild concluded. */
  private phase: 'exchanging' | 'finishing' | null = null;
  /** The reason why the pages must be rebuilt. */
  private damage: string | null = null;
  /** Damage that was found while there were no pages, so in the store that is being filled. */
  private copyDamage: string | null = null;
  /** The reason why intact pages are about to be discarded. */
  private exchange: string | null = null;
  private failedFill: FailedFill | null = null;

  constructor(
    private readonly parts: RebuildParts,
    private readonly options: RebuildOptions,
    private readonly logger: Logger,
  ) {
    this.source = new RebuildSource(
      parts.peers,
      {
        nodeId: options.nodeId,
        nothingToLose: () => this.pagesMissing,
        groups: () => (this.pagesMissing ? this.rescued.groups : []),
      },
      logger,
    );
    this.registration = new Registration(parts, options, logger);
    this.aside = new DamagedStore(parts, logger);
    this.rescued = new RescuedGroups(parts.pages, parts.holders);
  }

  /** Whether committed WAL may become pages. */
  get pagesReady(): boolean {
    return !this.pagesMissing;
  }

  /** Whether there are pages, and no damage is known in them. */
  get pagesSound(): boolean {
    return !this.pagesMissing && this.damage === null;
  }

  /** Whether all WAL must be kept, because a damaged store with groups of pages may have to continue from it. */
  get needsOldLog(): boolean {
    return this.aside.canBeTakenBack && this.parts.holders.striping !== null && !this.parts.isShort();
  }

  /** Starts a rebuild of damaged pages from a peer's. */
  pagesDamaged(why: string): void {
    if (this.pagesMissing) this.copyDamage = why;
    else if (this.damage === null) {
      // The rebuild may wait long for a peer, and until then its own messages do not name the cause.
      this.logger.error(`the pages of this node are damaged: ${why}`);
      this.damage = why;
    }
    this.wake();
  }

  /** A rebuild, or the damaged pages that are kept aside, may provide what a fill could not get. */
  fillFailed(fill: FailedFill): void {
    this.failedFill = fill;
    this.wake();
  }

  /** Null when nothing is to be rebuilt. */
  get status(): RebuildStatus | null {
    const cause = this.damage ?? this.exchange;
    if (!this.hasLostMemory && cause === null && !this.pagesMissing) return null;
    const { current } = this;
    return {
      cause,
      state: this.isWhole && cause === null ? 'following' : this.step,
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

  /** Starts the work that is due. Called whenever there is an update from the peers. */
  wake(): void {
    if (this.stopping.signal.aborted) return;
    if (this.hasLostMemory) {
      this.registration.wake();
      this.tryRejoin();
    }
    if (this.running || !(this.hasWork || this.failedFill || this.isAsideDue)) return;
    this.running = (this.hasWork ? this.run() : this.reviewCopies()).finally(() => {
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
    await this.running;
  }

  /** Pages were lost, or discarded, and have not been rebuilt yet: ingest must wait. */
  private get pagesMissing(): boolean {
    return this.phase !== null || this.parts.pages.appliedLsn === 0;
  }

  private get hasLostMemory(): boolean {
    return this.parts.acceptor.learner === 'amnesia';
  }

  private get hasWork(): boolean {
    const isDamaged = this.damage !== null || this.copyDamage !== null;
    return isDamaged || this.pagesMissing || (this.hasLostMemory && this.parts.nextRepair() === 'rebuild');
  }

  /** Whether a damaged store that has outlasted the rebuild may be due for removal, or needed again. */
  private get isAsideDue(): boolean {
    if (!this.aside.isSetAside) return false;
    return this.aside.isWorthAsking(this.parts.peers().connected.map(({ status }) => status));
  }

  /** Whether there are pages, and a WAL that connects to them and can be continued. */
  private get isWhole(): boolean {
    return !this.pagesMissing && this.logServes(this.parts.pages.appliedLsn);
  }

  /** Whether the WAL, as it is or with what peers keep, continues from `at`. */
  private logServes(at: Lsn): boolean {
    const { log } = this.parts;
    return log.history.length > 0 && log.startLsn <= at && this.parts.nextRepair() !== 'rebuild';
  }

  private async run(): Promise<void> {
    const { signal } = this.stopping;
    for (let failures = 0; !signal.aborted && this.hasWork;) {
      try {
        if (this.parts.isFull())
          throw new DbError('NODE_DISK_FULL', 'there is not enough free disk space to rebuild this node');
        // Each step discards pages or WAL because of what the peers have, so it relies on direct answers.
        await this.parts.peers().refresh();
        if (signal.aborted || !this.hasWork) break;
        if (this.copyDamage !== null) await this.discardCopy(this.copyDamage);
        this.assertDue();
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
        await this.fallBack(err, failures).catch((again: unknown) =>
          this.logger.error({ err: again }, `rebuild: ${errorMessage(again)}`),
        );
        const ceiling = backoffMs(failures, BACKOFF_MS_MIN, BACKOFF_MS_MAX);
        await pause(ceiling, signal);
      }
    }
    this.attempts = 0;
    await this.source.release();
  }

  /** Throws unless the rule of repair wants pages copied, or this node rebuilt. */
  private assertDue(): void {
    const { pages, ingest, nextRepair } = this.parts;
    const action = nextRepair();
    const isCopied = this.pagesMissing && pages.appliedLsn > 0;
    if (isCopied || action === 'copy pages' || (action === 'rebuild' && this.hasLostMemory)) return;
    if (!this.pagesMissing) ingest().reset(); // as far as it gets: the damage may be elsewhere
    if (action === 'wait' || action === 'report') throw noPeer(INVALID_LSN);
    throw new DbError('REBUILD_NO_PEER', 'the WAL of this node is repaired first');
  }

  /** Discards what the peers cannot provide, after a failed attempt. */
  private async fallBack(err: unknown, failures: number): Promise<void> {
    // A fault of the new store says nothing about the peers.
    if (this.copyDamage !== null || !this.parts.pages.isWritable) return;
    const isNeeded = this.source.needsWhatIsAside(isDbError(err, 'PAGE_STORE_DAMAGED'));
    if (isNeeded && this.parts.pages.appliedLsn === 0) await this.takeBack(errorMessage(err));
    if (this.rescued.discardsAfter(err, failures) && this.current)
      this.startOver('the groups that only damaged nodes hold cannot be copied');
    if (!this.current || !this.pagesMissing || !isDbError(err, 'PAGE_STORE_DAMAGED')) return;
    const behind = this.source.stuckBefore(this.current.lsn);
    if (behind !== null) this.startOver(`node ${behind} may have the unreadable page, as of an earlier LSN`);
  }

  /** Begins again in an empty store, unless the damaged one has turned out to have pages. */
  private async discardCopy(why: string): Promise<void> {
    if (this.pagesMissing) {
      this.logger.warn(this.progress(), `${why}: rebuild starts over`);
      await this.exchanging(() => this.aside.discardCopy());
    } else this.damage ??= why;
    this.copyDamage = null;
  }

  /** Runs work that replaces the store. Whether there are pages afterwards is up to the store, also if it fails. */
  private async exchanging<T>(work: () => Promise<T>): Promise<T> {
    const { pages, ingest } = this.parts;
    const before = pages.appliedLsn === 0 ? null : this.phase;
    this.phase = 'exchanging';
    ingest().suspend();
    try {
      return await work();
    } finally {
      this.phase = pages.appliedLsn === 0 ? null : before;
      ingest().reset();
    }
  }

  /** Sets the damaged pages aside once there is a peer to copy from; see RebuildSource. */
  private async setPagesAside(): Promise<void> {
    const { ingest, recordPagesDiscarded, asideDirectory } = this.parts;
    const peer = this.source.candidates()[0];
    const refusal = peer ? await this.refusalToDiscard() : noPeer(INVALID_LSN);
    if (!peer || refusal) {
      ingest().reset(); // as far as it gets: the damage may be elsewhere
      throw refusal;
    }
    this.logger.error(
      { peer: peer.id, aside: asideDirectory },
      `the pages of this node are damaged, and are rebuilt from node ${peer.id}: ${this.damage}`,
    );
    this.rescued.remember();
    recordPagesDiscarded(true);
    await this.exchanging(() => this.aside.setAside());
  }

  /** Null if the node could get all of its groups back from its peers. */
  private async refusalToDiscard(): Promise<DbError | null> {
    const { holders, peers } = this.parts;
    if (holders.striping === null) return null;
    const others = await this.askHolders();
    // An earlier damaged store would make way for this one.
    const groups = [...new Set([...holders.held, ...((this.aside.isSetAside && holders.named) || [])])];
    const own = { id: this.options.nodeId, groups, isDamaged: this.damage !== null };
    const { length } = irreplaceableGroups(own, others, peers().all.length);
    if (length === 0) return null;
    return new DbError(
      'REBUILD_NO_PEER',
      `this node keeps its pages for now: ${length} of its groups have no sound holder among the connected peers`,
      { hint: '"aurora inspect placement" shows which nodes hold each group.' },
    );
  }

  /** Branches that share this store's pages lose them with it. */
  private askHolders(): Promise<OtherCopy[]> {
    return this.parts.holders.ask(retainedPoints(this.parts.pages).length > 0);
  }

  /** Removes the damaged store when its groups are held again, and acts if a group cannot be filled. */
  private async reviewCopies(): Promise<void> {
    const { aside, rescued, failedFill } = this;
    this.failedFill = null;
    try {
      const others = await this.askHolders();
      if (this.stopping.signal.aborted) return;
      if (aside.isSetAside && aside.isDispensable(others)) {
        await aside.remove();
        this.logger.info('the damaged pages are removed: their groups are held again');
        return;
      }
      if (others.length < this.parts.peers().all.length) return;
      const lost = aside.lostGroups(others).length;
      const remedies = failedFill ? remediesFor(failedFill, others) : [];
      const unfilled = `only damaged nodes hold group ${failedFill?.group}, and it cannot be copied from them`;
      if (lost > 0 && aside.canBeTakenBack) {
        const why = `${lost} groups have no copy except in the damaged pages of this node`;
        if (await this.discardsIntactPages(why, true)) await this.takeBack(why);
      } else if (remedies.includes('rebuild') && rescued.isWorthTrying(others)) {
        if (!(await this.discardsIntactPages(unfilled))) return;
        this.logger.warn(`${unfilled}: this node is rebuilt as of an LSN that they have`);
        rescued.remember();
        await this.exchanging(() => this.parts.pages.discard());
        rescued.tried(others);
      } else if (remedies.includes('take back') && aside.canBeTakenBack) {
        if (await this.discardsIntactPages(unfilled)) await this.takeBack(unfilled);
      }
    } catch (err) {
      this.logger.error({ err }, `rebuild: ${errorMessage(err)}`);
    } finally {
      this.exchange = null;
    }
  }

  /** Returns false if this node could not get all of its groups back. Damaged holders count only for a `lastResort`. */
  private async discardsIntactPages(why: string, lastResort = false): Promise<boolean> {
    const { peers, holders, recordPagesDiscarded } = this.parts;
    // The status reports it before the peers are asked, as for any pages that are discarded.
    this.exchange = why;
    const own = { id: this.options.nodeId, groups: holders.held, isDamaged: false };
    const others = (await this.askHolders()).filter(({ condition }) => lastResort || condition === 'sound');
    if (irreplaceableGroups(own, others, peers().all.length).length > 0) return false;
    if (this.stopping.signal.aborted || this.hasWork) return false;
    recordPagesDiscarded(true);
    return true;
  }

  /** Puts the damaged pages back into service until a peer is intact, if they can still be opened. */
  private async takeBack(why: string): Promise<void> {
    const { pages, recordPagesDiscarded } = this.parts;
    if (!this.aside.canBeTakenBack) return;
    await this.exchanging(async () => {
      if (await this.aside.takeBack()) this.damage ??= why;
    });
    if (this.pagesMissing) return;
    recordPagesDiscarded(false);
    if (this.aside.isSetAside) return;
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
    const peer = control && this.peerWithLog(at, control.state);
    if (peer) {
      // The pages cannot be built again from a WAL that begins after them.
      await pages.flush();
      await this.rebaseLog(peer, at, control.state);
      return;
    }
    if (!this.source.hasReached(at)) throw noPeer(at);
    const refusal = await this.refusalToDiscard();
    if (refusal) throw refusal;
    if (this.isWhole) return; // a peer with that WAL has connected meanwhile
    this.logger.error(
      { applied: formatLsn(at) },
      'no peer has the WAL after the applied LSN of this node: its pages are discarded',
    );
    pages.reset((err) => this.logger.error({ err }, 'the space of the former pages has not been freed yet'));
    ingest().reset();
  }

  /** Chooses the peer whose WAL decides where this node's begins; null if none continues from `at`. */
  private peerWithLog(at: Lsn, control: ControlState): ConnectedPeer | null {
    const segment = lastSegmentAt(at, control);
    return this.source.withLog(at, lsn(Math.min(segment, this.parts.holders.walNeed() ?? segment)));
  }

  private async rebaseLog(peer: ConnectedPeer, at: Lsn, control: ControlState): Promise<void> {
    const { segmentSize } = control;
    const segment = lastSegmentAt(at, control);
    const { logStart } = peer.status;
    // Replication slots would lose their WAL with the last node that is replaced.
    const held =
      heldBySlots(this.parts.pages.newestFile(SLOTS_FILE), this.options.volumeId, logStart) ?? segment;
    // So would the holders of a group that are all away.
    const forHolders = this.parts.holders.walNeed() ?? segment;
    const wanted = Math.min(segment, held, Math.floor(forHolders / segmentSize) * segmentSize);
    const begin = lsn(Math.max(wanted, logStart));
    if (begin > at)
      throw new DbError('REBUILD_LOG_GONE', `node ${peer.id} no longer has the WAL at ${formatLsn(at)}`);
    await this.parts.logService.rebase(begin, peer.status.history);
    this.logger.info({ peer: peer.id, begin: formatLsn(begin) }, `WAL restarts at ${formatLsn(begin)}`);
    this.parts.onLogReady();
  }

  private async copy(): Promise<void> {
    const { pages, ingest } = this.parts;
    this.step = 'copying';
    pages.assertWritable();
    // An earlier attempt may have failed after its last write to the store, or in it.
    if (pages.appliedLsn === 0 && !(await this.fillStore())) return;
    this.current = null;
    this.rescued.end();
    this.parts.recordPagesDiscarded(false);
    if (pages.holdings.striping === null) await this.aside.remove();
    this.phase = null;
    this.damage = null;
    ingest().reset();
    this.logger.info(
      { lsn: formatLsn(pages.appliedLsn), copiedBytes: this.copiedBytes },
      `pages are rebuilt as of ${formatLsn(pages.appliedLsn)}`,
    );
  }

  /** Returns false if it has to start over. */
  private async fillStore(): Promise<boolean> {
    const { pages } = this.parts;
    this.phase = null;
    if (this.current?.isStale) this.current = null;
    this.current ??= await takeSteps(PageRebuild.resumeInSteps(pages));
    if (this.current?.isOrphan) this.startOver('the pages that were going to be shared were discarded');
    if (this.current && this.isOvertaken) this.startOver(OVERTAKEN);
    if (this.current) {
      this.rescued.resume();
      this.logger.info(this.progress(), `rebuild continues as of ${formatLsn(this.current.lsn)}`);
    } else this.current = await this.begin();
    const { current } = this;
    const serves = this.logServes(current.lsn);
    const peer = serves || !this.hasLostMemory ? null : this.peerWithLog(current.lsn, current.control);
    if (peer) await this.rebaseLog(peer, current.lsn, current.control);
    else if (!this.source.hasReached(current.lsn)) throw noPeer(current.lsn);
    const obstacle = this.logServes(current.lsn) ? await this.copyPages(current) : gone(current.lsn);
    if (obstacle !== null) {
      this.startOver(obstacle);
      return false;
    }
    this.phase = 'finishing';
    await this.parts.pages.flush();
    for (const steps = current.finishInSteps(); !steps.next().done; await turn())
      if (this.stopping.signal.aborted) throw new DbError('NODE_STOPPING', 'this node is stopping');
    return true;
  }

  /** Whether the rebuild in progress copies all pages, although the cluster has become spread. */
  private get isOvertaken(): boolean {
    const { striping } = this.parts.holders;
    const { holdings } = this.parts.pages;
    const isFromBefore = (group: number): boolean =>
      holdings.state(group) !== 'absent' && holdings.since(group) === INVALID_LSN;
    return striping !== null && allGroups(striping).some(isFromBefore);
  }

  private startOver(why: string): void {
    this.logger.warn(this.progress(), `${why}: rebuild starts over`);
    this.current = null;
    if (this.parts.pages.appliedLsn !== 0) return; // the damaged pages are back
    this.parts.pages.reset((err) =>
      this.logger.error({ err }, 'the space of an interrupted rebuild has not been freed yet'),
    );
  }

  private async begin(): Promise<PageRebuild> {
    const striping = await this.parts.holders.findStriping();
    const groups = this.rescued.choose(striping ? await this.parts.holders.ask(false) : []);
    const share = striping && { striping, groups };
    // A store that shares pages gets its groups by fills alone.
    const parent = groups.length > 0 ? null : this.parts.sharedParent();
    const { peer, at, rows, control } = await this.source.begin();
    const begun = await takeSteps(
      PageRebuild.beginInSteps(this.parts.pages, at, rows, control, parent, share),
    );
    this.rescued.begun();
    await this.parts.pages.flush();
    this.logger.warn(
      { peer, lsn: formatLsn(at), pages: begun.pagesTotal, ...(groups.length > 0 && { groups }) },
      `rebuild begins: ${begun.pagesTotal} pages of node ${peer} as of ${formatLsn(at)}`,
    );
    return begun;
  }

  /** Returns the reason why all must begin again; null when the pages are copied. */
  private async copyPages(current: PageRebuild): Promise<string | null> {
    const copiesAll = this.parts.pages.holdings.striping === null;
    let told = performance.now();
    for await (const bytes of copyPages(current, this.source, this.options, this.stopping.signal)) {
      if (bytes === null) return gone(current.lsn);
      if (copiesAll && this.parts.holders.striping !== null) return OVERTAKEN;
      this.copiedBytes += bytes;
      this.lastError = null;
      if (performance.now() - told <= PROGRESS_MS) continue;
      told = performance.now();
      // A slow copy would otherwise lose all its progress in a crash.
      await this.parts.pages.flush();
      this.logger.info(this.progress(), 'rebuild continues');
    }
    return null;
  }

  private progress(): Record<string, unknown> {
    const { pagesDone = 0, pagesTotal = 0 } = this.current ?? {};
    return { peer: this.source.peerId, pagesDone, pagesTotal };
  }
}

function gone(at: Lsn): string {
  return `no peer keeps the state as of ${formatLsn(at)}`;
}
