/**
 * A storage node's copy of one volume: its WAL and pages, and the services that keep them. Main and branches
 * are the same kind of volume. They differ in their options only: directory, budget, members and parent.
 */
import path from 'node:path';
import type { Logger } from 'pino';
import { ownerOf } from '../../archive/ownership.js';
import { isThere } from '../../base/absent-files.js';
import { ComputeRegistry } from '../../engine/computes/registry.js';
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { describeDamage, type Damage, type LogStore } from '../../engine/log/index.js';
import { INVALID_LSN, lsn, type Lsn } from '../../engine/lsn.js';
import type { Ingester } from '../../engine/pages/ingest.js';
import type { PageStore } from '../../engine/pages/store.js';
import type { AskBranch } from '../../engine/pages/upkeep/late-pages.js';
import type { SharedParent } from '../../engine/pages/upkeep/share.js';
import type { Placement } from '../../engine/placement/placement.js';
import { lacksData, type Condition } from '../../engine/repair/condition.js';
import type { LiveVerifier } from '../../engine/verify/index.js';
import { keepsNoHistory, type NodeStatus, type RebuildStatus } from '../../net/node-status.js';
import type { Pace } from '../../base/time/pace.js';
import { loadFileSecret } from '../../net/security/secret.js';
import type { TlsCredentials } from '../../net/security/tls.js';
import { endpointOf, type StorageConfig } from '../config.js';
import { DAMAGED_PAGES_DIRECTORY } from '../directories.js';
import { BackupService } from './archive/backup-service.js';
import { isDiskFull, type Disk } from './disk.js';
import { History } from './history/history.js';
import { CommittedLog, CommittedLogReader } from './log/log-reader.js';
import { LogService } from './log/log-service.js';
import { LogUpkeep } from './log/log-upkeep.js';
import type { LogThread } from './log/thread/log-thread.js';
import { DocumentService } from './members/document-service.js';
import { GossipService } from './members/gossip-service.js';
import { Holders } from './members/holders.js';
import { MembershipService } from './members/membership-service.js';
import { gossipStateOf } from './members/peer-status.js';
import { Peers } from './members/peers.js';
import { RestoringPeers } from './members/restoring-peers.js';
import { IngestLoop, makeIngester } from './pages/ingest-loop.js';
import { InstantRestore } from './pages/instant-restore.js';
import { BaseService, PageService } from './pages/page-service.js';
import type { DiskReadAhead } from './pages/prefetch/disk-read-ahead.js';
import { Prefetcher } from './pages/prefetch/prefetcher.js';
import type { ReadThreads } from './pages/prefetch/read-threads.js';
import { StoreTrouble } from './pages/store-trouble.js';
import { Questions } from './questions.js';
import { CatchUp } from './repair/catch-up.js';
import { Rebuild } from './repair/rebuild.js';
import { Repairer } from './repair/repairer.js';
import { ScrubService } from './repair/scrub-service.js';
import { volumeRoutes } from './requests.js';
import { Sessions, type Route } from './sessions.js';
import { closeStores, type VolumeStores } from './stores.js';

/**
 * Number of gossip intervals between rounds in idle mode. The home volume's rounds watch the peers for all
 * volumes.
 */
export const IDLE_INTERVALS = { home: 10, branch: 60 };

/** Where a full node still applies its WAL, no more than this may be left. The pages wait in memory. */
const FULL_INGEST_BYTES = 32 * 1024 * 1024;

/** Rounds of gossip between two checks that all files are there. That of the pages costs a system call for each file. */
const CHECK_ROUNDS = { log: 5, pages: 60 };

/** The services that a storage node provides to each of its volumes. */
export interface NodeServices {
  readonly secret: Buffer;
  readonly tls: TlsCredentials | null;
  readonly disk: Disk;
  /** Shared by all volumes: the node is in idle mode while nothing happens in any of them. */
  readonly pace: Pace;
  readonly logThread: LogThread;
  readonly readThreads: ReadThreads;
  readonly diskReadAhead: DiskReadAhead;
  /** The newest placement that the node knows; null: every node holds every page. */
  readonly placement: { readonly current: Placement | null };
  /** host:port at which peers reach the node. */
  readonly address: string;
  /** Nothing has told it the history window that its cluster was created with. */
  readonly lacksWindow: boolean;
  readonly askBranch: AskBranch;
  statusOf(volume: Volume): NodeStatus;
  /** The requests that the node itself answers on the volume's connections. */
  routesOf(volume: Volume): Route[];
}

export interface VolumeOptions {
  /** Id, directory, members, and the limits of memory and time. */
  readonly config: StorageConfig;
  /** See StorageNode.home. */
  readonly isHome?: boolean;
  /** See GcParts. */
  readonly leasesLostMs?: number | undefined;
  /** Ingest awaits it between two slices. Default: the next turn of the event loop. */
  readonly turn?: (() => Promise<void>) | undefined;
  /** See RepairerParts. */
  readonly announcedLsn?: (() => Lsn) | undefined;
  /** The parent's pages, which a rebuild shares instead of copying them. Throws PAGE_NOT_APPLIED. */
  readonly sharedParent?: (() => SharedParent) | undefined;
}

export class Volume {
  readonly config: StorageConfig;
  /** Never resolves; rejects on a broken invariant. The volume must be opened again from disk then. */
  readonly failure: Promise<never>;
  readonly sessions: Sessions;
  readonly computes = new ComputeRegistry();

  readonly logService: LogService;
  readonly logReader: CommittedLogReader;
  private readonly committed: CommittedLog;
  private readonly logUpkeep: LogUpkeep;

  readonly ingest: IngestLoop;
  readonly verifier: LiveVerifier | null;
  readonly trouble: StoreTrouble;
  readonly pageService: PageService;
  readonly prefetcher: Prefetcher;
  private readonly base: BaseService;
  /** Only the home volume can have one. Branches get its pages through it. */
  readonly instantRestore: InstantRestore | null;

  readonly membership: MembershipService;
  readonly peers: Peers;
  /** Only the home volume has them. */
  readonly restoringPeers: RestoringPeers | null;
  readonly gossip: GossipService;
  readonly document: DocumentService;

  readonly catchUp: CatchUp;
  readonly rebuild: Rebuild;
  private readonly repairer: Repairer;
  readonly scrub: ScrubService;

  readonly history: History;
  readonly backup: BackupService;

  private readonly stopping = new AbortController();
  private upkeep: Promise<void> = Promise.resolve();
  private drained: Promise<void> | null = null;
  private closed: Promise<void> | null = null;
  /** PageStore.parentOpenings when ingest last started. */
  private parentOpenings: number;
  private rounds = 0;
  private fail!: (err: unknown) => void;
  private readonly isFull = (): boolean => this.node.disk.full;
  private readonly onPagesDamaged = (why: string): void => {
    this.node.pace.markActive();
    this.rebuild.pagesDamaged(why);
  };

  /** Takes over `stores`: close() closes them. */
  constructor(
    readonly stores: VolumeStores,
    options: VolumeOptions,
    private readonly node: NodeServices,
    private readonly logger: Logger,
  ) {
    const { config } = options;
    const { nodeId, volumeId } = config;
    const { acceptor, log, pages, identity } = stores;
    const { secret, tls, disk, pace } = node;
    const peers = (): Peers => this.peers;
    this.config = config;
    this.parentOpenings = pages.parentOpenings;
    this.failure = new Promise<never>((_, reject) => {
      this.fail = reject;
    });
    this.failure.catch(() => undefined); // the owner awaits it, perhaps later

    // WAL
    this.logService = this.makeLogService();
    this.logReader = new CommittedLogReader(log, pages);
    this.committed = new CommittedLog(log, () => acceptor.readableLsn);
    this.logUpkeep = this.makeLogUpkeep();

    // Pages
    const { ingester, verifier } = makeIngester(config, pages, logger);
    this.verifier = verifier;
    pages.isDiskFull = this.isFull;
    this.ingest = this.makeIngestLoop(ingester, options);
    const { logService, ingest } = this;
    const stop = this.stopping.signal;
    this.trouble = new StoreTrouble({ pages, ingest, disk, stop, logger, onDamage: this.onPagesDamaged });
    this.prefetcher = new Prefetcher(pages, node.readThreads, node.diskReadAhead);
    this.pageService = new PageService(pages, ingest, config.readWaitMs, this.prefetcher);
    this.base = new BaseService(pages, ingest, config.readWaitMs, this.prefetcher);
    const restoring = { dir: config.dir, pages, waitMs: config.readWaitMs, isFull: this.isFull };
    this.instantRestore = InstantRestore.of({ ...restoring, askBranch: node.askBranch }, logger);

    // Members
    const join = config.join.map((address) => endpointOf(address)!);
    const access = { ...config, secret, tls, join };
    this.membership = new MembershipService(acceptor, logService, peers, access, logger);
    this.document = new DocumentService(acceptor, identity.document, peers, nodeId, this.fail, logger);
    const pollMs = config.peerPollMs;
    this.peers = new Peers(this.membership.others, { secret, tls, volumeId, nodeId, pollMs, pace }, logger);
    this.restoringPeers = options.isHome
      ? new RestoringPeers(identity.restoringPeers, this.peers, logger)
      : null;
    this.peers.on('update', () => this.learnFromPeers());
    this.peers.on('round', () => this.endRound());
    this.gossip = this.makeGossip(options);

    // Repair
    const holders = new Holders({ nodeId, acceptor, log, pages, placement: node.placement, peers });
    this.catchUp = this.makeCatchUp(peers);
    this.rebuild = this.makeRebuild(peers, holders, options);
    this.scrub = this.makeScrub(peers, holders);
    this.repairer = new Repairer(
      {
        ...{ nodeId, acceptor, log, logService, pages, ingest, rebuild: this.rebuild, peers: this.peers },
        voters: () => this.membership.voters,
        rejoinQuorum: () => this.rejoinQuorum,
        isShort: () => disk.short,
        announcedLsn: options.announcedLsn ?? (() => INVALID_LSN),
        neededFrom: (available) => this.history.neededFrom(available),
        onStep: () => this.resumeWrites(),
      },
      logger,
    );

    this.history = this.makeHistory(peers, holders, options);
    this.backup = this.makeBackup(peers);
    this.sessions = this.makeSessions();
  }

  private makeLogService(): LogService {
    const { node, logger } = this;
    const { acceptor, log, pages, identity } = this.stores;
    const { disk, pace } = node;
    return new LogService(
      acceptor,
      log,
      identity,
      {
        onReadable: () => this.logAdvanced(),
        onCut: (at) => this.ingest.cut(at),
        onGap: () => this.catchUp.gap(),
        isFull: this.isFull,
        isFreeingSpace: () => node.placement.current?.adding !== undefined || this.isEmptied,
        onWrite: (bytes) => disk.countWrite(bytes),
        onWriteFailed: (err) => {
          if (isDiskFull(err)) disk.refused(err as Error);
        },
        onConfiguration: () => {
          pace.markActive();
          this.document.configured();
          this.membership.changed();
        },
        isAwaited: () => this.committed.isAwaited || this.ingest.waiters.size > 0,
        appliedLsn: () => pages.appliedLsn,
        onFatal: this.fail,
      },
      logger,
    );
  }

  private makeLogUpkeep(): LogUpkeep {
    const { config, logger } = this;
    const { acceptor, log, identity } = this.stores;
    return new LogUpkeep(
      {
        nodeId: config.nodeId,
        acceptor,
        identity,
        log,
        scrub: config.scrub,
        configuration: () => this.membership.configuration,
        peers: () => this.peers.all,
        isFull: this.isFull,
      },
      logger,
    );
  }

  private makeIngestLoop(ingester: Ingester, { turn }: VolumeOptions): IngestLoop {
    const { log, pages, config, isFull, logger } = this;
    const hooks = { turn, isFull, readable: () => this.ingestTarget(), onDamage: () => this.catchUp.wake() };
    return new IngestLoop(log, pages, ingester, { ...config.ingest, ...hooks }, logger);
  }

  private makeGossip({ isHome }: VolumeOptions): GossipService {
    const { config, logger } = this;
    return new GossipService(
      {
        nodeId: config.nodeId,
        generation: this.stores.identity.generation,
        intervalMs: config.gossip.intervalMs,
        idleMs: config.gossip.intervalMs * IDLE_INTERVALS[isHome ? 'home' : 'branch'],
        pace: this.node.pace,
        state: (load) => gossipStateOf(this.status(), load),
        random: Math.random,
        isBusy: () => this.needsPeers || this.isFetching,
      },
      this.peers,
      logger,
    );
  }

  private makeCatchUp(peers: () => Peers): CatchUp {
    const { acceptor, log, pages } = this.stores;
    const hooks = {
      nextRepair: () => this.repairer.next,
      segmentSize: () => pages.controlSnapshot(pages.appliedLsn)?.state.segmentSize ?? null,
      isFull: this.isFull,
      onHealed: () => this.ingest.kick(),
    };
    return new CatchUp(acceptor, log, this.logService, peers, hooks, this.logger);
  }

  private makeRebuild(peers: () => Peers, holders: Holders, { sharedParent }: VolumeOptions): Rebuild {
    const { config, logService, ingest, logger } = this;
    const { nodeId, volumeId } = config;
    const { acceptor, log, pages, identity } = this.stores;
    return new Rebuild(
      {
        acceptor,
        log,
        pages,
        logService,
        ingest: () => ingest,
        peers,
        holders,
        nextRepair: () => this.repairer.next.action,
        onLogReady: () => this.catchUp.wake(),
        recordPagesDiscarded: (areDiscarded) => identity.recordPagesDiscarded(areDiscarded),
        sharedParent: () => sharedParent?.() ?? null,
        asideDirectory: path.join(config.dir, DAMAGED_PAGES_DIRECTORY),
        isFull: this.isFull,
        isShort: () => this.node.disk.short,
      },
      { ...config.rebuild, nodeId, volumeId, rejoinQuorum: () => this.rejoinQuorum },
      logger,
    );
  }

  private makeScrub(peers: () => Peers, holders: Holders): ScrubService {
    const { config, pages, membership, ingest, logger } = this;
    return new ScrubService(
      {
        nodeId: config.nodeId,
        pages,
        peers,
        holders,
        prefetcher: this.prefetcher,
        memory: this.stores.identity.scrub,
        voters: () => membership.voters,
        ready: () => this.rebuild.status === null && pages.appliedLsn > 0 && !pages.needsBackups,
        hold: (name, at, release) => this.hold(name, release ? null : at),
        onReplaced: () => ingest.reset(),
        onDamage: this.onPagesDamaged,
      },
      config.scrub,
      logger,
    );
  }

  private makeHistory(peers: () => Peers, holders: Holders, { leasesLostMs }: VolumeOptions): History {
    const { config, stores, logReader, ingest, membership } = this;
    const { disk, pace, lacksWindow: followsPeers } = this.node;
    const archiveNeeds = (): Lsn | null => this.backup.neededLsn();
    const groupsNeed = (): Lsn | null => (this.rebuild.needsOldLog ? INVALID_LSN : holders.walNeed());
    return new History(
      {
        config,
        stores,
        logReader,
        ingest,
        membership,
        disk,
        pace,
        peers,
        archiveNeeds,
        groupsNeed,
        followsPeers,
        leasesLostMs,
      },
      this.logger,
    );
  }

  private makeBackup(peers: () => Peers): BackupService {
    const { config, node, history, base, logger } = this;
    const { nodeId, volumeId } = config;
    const { acceptor, log, pages } = this.stores;
    const { disk, pace } = node;
    return new BackupService(
      {
        dir: config.dir,
        nodeId,
        volumeId,
        log,
        pages,
        base,
        pace,
        peers,
        status: () => this.status(),
        copies: () => node.placement.current?.copies,
        disk,
        committedLsn: () => acceptor.readableLsn,
        newestLsn: () => history.newestLsn(),
        catchUp: (at, timeoutMs) =>
          this.ingest.waitApplied(at, timeoutMs).catch((err: unknown) => {
            if (!isDbError(err)) throw err;
          }),
        committedAt: async (at) => (await history.moments.find({ kind: 'lsn', lsn: at }, '')).committedAt,
        lease: (at) => this.hold('backup', at),
        leaseMs: config.retention.leaseMs,
        fileSecret: () => loadFileSecret(config.secretFile),
        owner: () => ownerOf(config.secretFile, node.secret),
      },
      logger,
    );
  }

  private makeSessions(): Sessions {
    const { log, pages, logService, membership, gossip, node } = this;
    const { logReader, committed, ingest, pageService, base, history, scrub, document, backup } = this;
    const saveCommitLsn = (): void => this.saveCommitLsn();
    const served = {
      log,
      pages,
      logService,
      membership,
      gossip,
      computes: this.computes,
      questions: new Questions(),
      pace: node.pace,
    };
    const routes = volumeRoutes({
      ...served,
      saveCommitLsn,
      logReader,
      committed,
      ingest,
      pageService,
      base,
      history,
      scrub,
      document,
      backup,
    });
    return new Sessions(
      { ...served, logThread: node.logThread, onComputeLeft: saveCommitLsn, onFatal: this.fail },
      [...routes, ...node.routesOf(this)],
      this.logger,
    );
  }

  get id(): string {
    return this.config.volumeId;
  }

  get log(): LogStore {
    return this.stores.log;
  }

  get pages(): PageStore {
    return this.stores.pages;
  }

  /** False while this copy has lost its memory, or its WAL is damaged. */
  get votes(): boolean {
    return this.stores.acceptor.learner === null;
  }

  get condition(): Condition {
    return this.repairer.condition;
  }

  /** See QuorumConfig. */
  get rejoinQuorum(): number {
    return this.membership.rejoinQuorum(this.config.quorum);
  }

  get isStopping(): boolean {
    return this.stopping.signal.aborted;
  }

  /** True while a repair from peers is running or due. A copy can do without the start of its last segment. */
  get needsRepair(): boolean {
    const { condition } = this;
    return (
      (lacksData(condition) && !condition.isBeyondRepair) || isInRepair(this.rebuild.status, this.log.damages)
    );
  }

  /** Also true while it is only behind. That may last until a writer comes, so no other work waits for it. */
  get needsPeers(): boolean {
    return this.needsRepair || this.condition.log === 'behind';
  }

  /** True while a compute or a command is connected, or work is running that will end by itself. */
  get isNeeded(): boolean {
    // WAL that cannot be archived now is kept, and archived when the volume is open again.
    const { active = false, behindMs = 0, making = null, problem = null } = this.backup.status ?? {};
    const isArchiving = active && (behindMs > 0 || making !== null) && problem === null;
    // A peer in repair may be copying from here.
    const isSource = this.peers.connected.some(({ status }) => isInRepair(status.rebuild, status.damaged));
    return this.sessions.haveClients || this.needsPeers || isSource || this.isFetching || isArchiving;
  }

  private get isEmptied(): boolean {
    return keepsNoHistory(this.history.window.current);
  }

  private get isFetching(): boolean {
    return this.catchUp.status.state === 'fetching' || this.catchUp.status.state === 'healing';
  }

  /** Starts the background work. The node must be listening. */
  start(): void {
    const { signal } = this.stopping;
    this.gossip.start(this.node.address);
    this.membership.start();
    this.stores.faults.listen({
      onLogDamage: (damage) => this.logDamaged(damage),
      onStoreFault: (fault, err) => this.trouble.fault(fault, err),
    });
    this.node.disk.onSpace(() => this.resumeWrites(), signal);
    this.ingest.kick();
    this.history.gc.start();
    this.scrub.start();
    this.backup.start();
    this.instantRestore?.start(this.fail);
    this.upkeep = this.logUpkeep.run(signal).catch((err: unknown) => this.fail(err));
  }

  status(): NodeStatus {
    return this.node.statusOf(this);
  }

  /** Keeps WAL and pages from `at` on, under a lease of that name; null releases it. */
  hold(name: string, at: Lsn | null): void {
    this.history.gc.lease({ name, lsn: at ?? INVALID_LSN }, at === null);
  }

  /** Does the periodic work that a branch misses while it is closed. `begin`: its branch point. */
  async maintain(begin: Lsn): Promise<void> {
    const { signal } = this.stopping;
    await this.history.gc.passed();
    if (!signal.aborted) await this.logUpkeep.scrub(signal);
    if (!signal.aborted) await this.scrub.once(begin);
  }

  /** Restarts ingest if the parent's page store was reopened: ingest waits while that store is closed. */
  resumeAfterParent(): void {
    const { parentOpenings } = this.pages;
    if (this.parentOpenings === parentOpenings) return;
    this.parentOpenings = parentOpenings;
    this.ingest.reset();
  }

  /** Ends all work and connections, after all accepted WAL is durable. The stores stay open. Idempotent. */
  drain(): Promise<void> {
    return (this.drained ??= this.stopServices());
  }

  /** Drains, then closes the stores. Idempotent. */
  close(): Promise<void> {
    return (this.closed ??= this.drain().then(() => closeStores(this.stores, this.logUpkeep, this.logger)));
  }

  private async stopServices(): Promise<void> {
    this.stopping.abort();
    const usersOfPeers = [
      this.catchUp,
      this.rebuild,
      this.repairer,
      this.membership,
      this.scrub,
      this.backup,
    ];
    const stopped = [...usersOfPeers, this.instantRestore].map(async (service) => service?.stop());
    await Promise.all([this.history.stop(), this.backup.prepareStop()]);
    this.gossip.stop();
    await this.peers.close(); // fails the requests that those services wait for
    await Promise.all(stopped);
    await this.trouble.reopened;
    await this.logService.drain();
    this.sessions.closeAll();
    await this.ingest.stop();
    await this.backup.finish();
    await this.upkeep;
  }

  private saveCommitLsn(): void {
    try {
      this.logService.collect();
      this.logUpkeep.saveIfMoved();
    } catch (err) {
      this.fail(err);
    }
  }

  private endRound(): void {
    void this.repairer.round();
    const warn = (err: unknown): void => this.logger.warn({ err }, `files not checked: ${errorMessage(err)}`);
    if (++this.rounds % CHECK_ROUNDS.log === 0) this.checkLog().catch(warn);
    if (this.rounds % CHECK_ROUNDS.pages === 0 && this.rebuild.pagesSound)
      this.pages.parts.db.hasAllFiles().catch(warn);
  }

  /** Without its directory the WAL can take no repair. The next opening finds that it is lost, and rebuilds the copy. */
  private async checkLog(): Promise<void> {
    await this.log.checkFiles();
    const [damage] = this.log.damages;
    const dir = damage && path.dirname(damage.file);
    if (dir && !(await isThere(dir)) && !this.isStopping)
      this.fail(new DbError('LOG_WRITE_FAILED', `the WAL directory ${dir} was removed`));
  }

  private learnFromPeers(): void {
    this.membership.learn();
    this.history.window.learn(this.peers.connected);
    this.catchUp.wake();
    this.rebuild.wake();
    this.document.wake();
    this.backup.learn();
    this.restoringPeers?.learn();
  }

  /** Called when the durable end of the WAL or the commit LSN has moved. */
  private logAdvanced(): void {
    this.node.pace.markActive();
    this.ingest.kick();
    this.committed.moved();
    this.rebuild.tryRejoin();
  }

  private logDamaged(damage: Damage): void {
    this.logger.error({ ...damage }, `damaged WAL: ${describeDamage(damage)}`);
    this.node.pace.markActive();
    this.logService.damaged();
    this.catchUp.wake();
  }

  private ingestTarget(): Lsn {
    if (!this.rebuild.pagesReady) return INVALID_LSN;
    const { readableLsn } = this.stores.acceptor;
    const { appliedLsn, formerLsn } = this.pages;
    // The WAL of a full disk no longer grows, and a node that takes over groups copies them as of its end.
    // A volume that is emptied frees its pages by the records at that end.
    const needsEnd = this.node.placement.current !== null || this.isEmptied;
    if (!this.node.disk.full || (needsEnd && readableLsn - appliedLsn <= FULL_INGEST_BYTES))
      return readableLsn;
    // A full disk should not spend its last space on more pages, which can be rebuilt from the WAL at any time. Those
    // that a crash or a reopening has lost are built again, in memory, because computes continue to read them.
    return lsn(Math.min(readableLsn, formerLsn));
  }

  private resumeWrites(): void {
    this.catchUp.wake();
    this.rebuild.wake();
    this.ingest.kick();
  }
}

/** A copy in state "following" needs a writer, not its peers; the writer's connection opens the volume. */
function isInRepair(rebuild: Pick<RebuildStatus, 'state'> | null, damages: readonly unknown[]): boolean {
  return (rebuild !== null && rebuild.state !== 'following') || damages.length > 0;
}
