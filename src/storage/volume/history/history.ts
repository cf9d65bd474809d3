/**
 * A volume's history on one storage node: combines the commit times in its WAL, the retention, the leases and
 * garbage collection.
 */
import type { Logger } from 'pino';
import { heldByFollowers, heldBySlots, SLOTS_FILE } from '../../../engine/control/slots.js';
import { lsn, type Lsn } from '../../../engine/lsn.js';
import type { Pace } from '../../../base/time/pace.js';
import type { StorageConfig } from '../../config.js';
import type { Disk } from '../disk.js';
import type { CommittedLogReader } from '../log/log-reader.js';
import type { MembershipService } from '../members/membership-service.js';
import { latestTimeOf, newestLog } from '../members/newest-log.js';
import type { Peers } from '../members/peers.js';
import type { IngestLoop } from '../pages/ingest-loop.js';
import type { VolumeStores } from '../stores.js';
import { LogTimes, Moments } from './moments.js';
import { GcService, WindowSetting } from './gc-service.js';

export interface HistoryParts {
  readonly config: StorageConfig;
  readonly stores: VolumeStores;
  readonly logReader: CommittedLogReader;
  readonly ingest: Pick<IngestLoop, 'isCopying' | 'waitApplied'>;
  readonly membership: Pick<MembershipService, 'configuration' | 'voters'>;
  readonly disk: Pick<Disk, 'short' | 'freeBytes'>;
  /** See GcParts. */
  readonly leasesLostMs: number | undefined;
  readonly pace: Pace;
  /** See WindowSetting. */
  readonly followsPeers: boolean;
  peers(): Peers;
  /** WAL from here on is kept for the backups; null: none is. */
  archiveNeeds(): Lsn | null;
  /** WAL from here on is kept for the holders of groups; null: none is. */
  groupsNeed(): Lsn | null;
}

/** Older WAL is fetched only if the disk has this many times its size free, or it would soon be trimmed again. */
const FETCH_ROOM = 4;

export class History {
  readonly window: WindowSetting;
  readonly gc: GcService;
  readonly moments: Moments;
  private readonly times: LogTimes;
  /** As garbage collection has last read it. The status asks for it too, when the page store may be closed. */
  private slotsFile: Buffer | undefined;

  constructor(
    private readonly parts: HistoryParts,
    logger: Logger,
  ) {
    const { config, stores, logReader, ingest, disk } = parts;
    const { acceptor, identity, log, pages } = stores;
    this.times = new LogTimes({
      pages,
      log,
      logReader,
      askPeers: (at) => latestTimeOf(parts.peers().connected, at),
      clock: () => Date.now() * 1000,
    });
    const retention = { ...config.retention };
    this.window = new WindowSetting(identity.window, retention, parts.followsPeers, logger);
    const slotsNeed = (): Lsn | null =>
      heldBySlots((this.slotsFile = pages.newestFile(SLOTS_FILE)), config.volumeId, log.startLsn);
    const followersNeed = (): number => heldByFollowers(pages.newestFile(SLOTS_FILE), config.volumeId);
    const isNew = identity.generation === 1 && acceptor.learner === null;
    this.gc = new GcService(
      {
        window: this.window,
        times: this.times,
        dir: config.dir,
        logDir: stores.logDir,
        log,
        pages,
        peers: () => parts.peers().all,
        archiveNeeds: () => parts.archiveNeeds(),
        groupsNeed: () => parts.groupsNeed(),
        slotsNeed: () => (disk.short ? null : slotsNeed()),
        followersNeed: () => (disk.short ? Infinity : followersNeed()),
        consumersNeed: () => Math.min(slotsNeed() ?? Infinity, followersNeed()),
        freeBytes: () => disk.freeBytes,
        shortened: identity.shortened,
        now: () => performance.now(),
        isHeld: () => ingest.isCopying,
        isShort: () => disk.short,
        leasesLostMs: isNew ? -Infinity : parts.leasesLostMs,
        pace: parts.pace,
      },
      retention,
      config.vacuum,
      logger,
    );
    this.moments = new Moments({
      pages,
      times: this.times,
      horizon: () => this.gc.firstMoment,
      isShortened: () => this.gc.shortenedAtMs !== null,
      newestLog: () => this.newestLsn(),
      committed: () => acceptor.readableLsn,
      waitApplied: (at, timeoutMs) => ingest.waitApplied(at, timeoutMs),
      lease: (lease) => this.gc.lease(lease, false),
      clock: () => Date.now() * 1000,
    });
  }

  /** See newestLog(). */
  newestLsn(): Promise<Lsn> {
    const { nodeId, quorum } = this.parts.config;
    const { configuration, voters } = this.parts.membership;
    const writeQuorum = configuration?.writeQuorum ?? quorum.write;
    const { durableEnd } = this.parts.stores.log;
    return newestLog({ nodeId, peers: this.parts.peers().all, voters, writeQuorum, durableEnd });
  }

  /** Where the WAL should begin for the history and the slots, if it can be had from `available` on. */
  neededFrom(available: Lsn): Lsn {
    const { config, stores, disk } = this.parts;
    const { log } = stores;
    const slots = heldBySlots(this.slotsFile, config.volumeId, available);
    const needed = Math.min(Math.max(this.gc.wantedLog, available), slots ?? Infinity, log.startLsn);
    return FETCH_ROOM * (log.startLsn - needed) < (disk.freeBytes ?? 0) ? lsn(needed) : log.startLsn;
  }

  async stop(): Promise<void> {
    await this.gc.stop();
    await this.times.stop();
  }
}
