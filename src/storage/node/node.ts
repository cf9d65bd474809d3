/** A storage node: one process with a port, a disk and a map of volumes. Starts and stops them in order. */
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { removeFile } from '../../base/absent-files.js';
import type { Logger } from 'pino';
import type { Registry } from 'prom-client';
import { formatLsn } from '../../engine/lsn.js';
import type { MainBranchStatus, NodeStatus } from '../../net/node-status.js';
import { Pace } from '../../base/time/pace.js';
import { loadSecret } from '../../net/security/secret.js';
import { wrongVolume, type Session } from '../../net/server.js';
import { TlsCredentials } from '../../net/security/tls.js';
import { STORAGE_DEFAULTS, type StorageConfig } from '../config.js';
import { NODE_PID_FILE } from '../directories.js';
import type { Route } from '../volume/sessions.js';
import { LogThread } from '../volume/log/thread/log-thread.js';
import { DiskReadAhead } from '../volume/pages/prefetch/disk-read-ahead.js';
import { ReadThreads } from '../volume/pages/prefetch/read-threads.js';
import { giveStores, openStores, type VolumeStores } from '../volume/stores.js';
import { Volume, type NodeServices } from '../volume/volume.js';
import { walDirectoryOf } from '../wal-directory.js';
import { lowerCompaction } from './compaction-priority.js';
import { DiskGuard } from './disk-guard.js';
import { HostPool } from './host-pool.js';
import { Invitations } from './invitations.js';
import { LoopDelay } from './loop-delay.js';
import type { OwnCommands } from './own-commands.js';
import { Balancer } from './placement/balancer.js';
import { Inventory } from './placement/inventory.js';
import { KnownPlacement } from './placement/known-placement.js';
import { Mover } from './placement/mover.js';
import { nodeRoutes, poolRoute } from './requests.js';
import { RestoreClaims } from './restore-claims.js';
import { ServedPool } from './served-pool.js';
import { NodeServer } from './server.js';
import { metricsRegistry } from './status/metrics.js';
import { nodeStatus, type ReportingNode } from './status/status.js';
import { branchOpener } from './volumes/open-branch.js';
import { BranchUpkeep } from './volumes/branch-upkeep.js';
import { Branches } from './volumes/branches.js';
import { MainBranch } from './volumes/main-branch.js';
import { MissingVotes } from './volumes/missing-votes.js';
import { Volumes } from './volumes/volumes.js';

/**
 * `StorageNode.start` resolves when the node accepts connections; `failure` rejects when it cannot continue.
 */
export class StorageNode implements NodeServices, ReportingNode {
  port = 0;
  readonly pace = new Pace();
  readonly loopDelay = new LoopDelay(this.pace);
  readonly disk: DiskGuard;
  readonly servedPool: ServedPool;
  readonly logThread: LogThread;
  readonly readThreads: ReadThreads;
  readonly diskReadAhead: DiskReadAhead;
  readonly placement: KnownPlacement;
  readonly volumes: Volumes;
  readonly branches: Branches;
  /**
   * The volume that the node was created with, in the node's own directory. Its members are the cluster's
   * storage nodes, and its identity.db lists the branches, so it is open as long as the node runs. It is main
   * until a restore.
   */
  readonly home: Volume;
  readonly balancer: Balancer;
  readonly mover: Mover;
  readonly askBranch: NodeServices['askBranch'] = async (volumeId, ask) =>
    !this.volumes.has(volumeId) || this.volumes.with(volumeId, ({ pages }) => ask(pages));
  private readonly inventory: Inventory;
  private readonly main: MainBranch;
  private readonly upkeep: BranchUpkeep;
  private readonly invitations = new Invitations();
  private readonly server: NodeServer;
  /** Made at the first scrape: few volumes are ever scraped. */
  private readonly registries = new WeakMap<Volume, Registry>();
  private readonly stopping = new AbortController();
  private lowering: Promise<void> = Promise.resolve();
  private stopped: Promise<void> | null = null;

  private constructor(
    private readonly config: StorageConfig,
    readonly secret: Buffer,
    readonly tls: TlsCredentials | null,
    private readonly claims: RestoreClaims,
    readonly pool: HostPool,
    stores: VolumeStores,
    commands: OwnCommands | null,
    private readonly logger: Logger,
  ) {
    this.servedPool = new ServedPool(config, pool, logger);
    const { nodeId, volumeId: homeId } = config;
    const memory = stores.identity.branches;
    const walDir = walDirectoryOf(config.dir);
    this.disk = new DiskGuard(
      config.disk,
      walDir === null ? [config.dir] : [config.dir, walDir],
      this.pace,
      logger,
    );
    this.logThread = new LogThread({ hasTls: tls !== null, syncUs: config.switches.syncUs }, logger);
    this.readThreads = new ReadThreads(logger);
    this.diskReadAhead = new DiskReadAhead(`${config.dir}/advice`, logger);
    this.main = new MainBranch({
      volumeId: homeId,
      told: config.mainVolumeId,
      document: () => this.home.document.text,
    });
    this.placement = new KnownPlacement(stores.identity.placement, logger);
    this.volumes = new Volumes(() => this.main.volumeId, logger);
    const { volumes, invitations } = this;
    const open = branchOpener(config, this, () => this.home.membership.others, logger);
    this.branches = new Branches({ dir: config.dir, nodeId, homeId, volumes, memory, open }, logger);
    const holder = { nodeId, homeId, volumes, branches: this.branches, placement: this.placement };
    this.inventory = new Inventory(holder);
    this.home = new Volume(stores, { config, isHome: true }, this, logger);
    volumes.pin(this.home);
    const { branches, home } = this;
    home.peers.on('update', () => this.placement.learn(home.peers.connected));
    const { inventory, disk, pace } = this;
    this.mover = new Mover({ ...holder, home, inventory, disk, pace, stop: this.stopping.signal, logger });
    home.peers.on('update', () => this.mover.wake());
    this.placement.on('change', () => this.mover.wake());
    const missingVotes = new MissingVotes({ home, volumes, branches, commands }, logger);
    this.upkeep = new BranchUpkeep(
      {
        volumes,
        branches,
        home,
        memory,
        missingVotes,
        pool,
        disk,
        pace: this.pace,
        idleMs: config.branches.idleMs,
        scrub: config.scrub,
      },
      logger,
    );
    this.balancer = new Balancer(
      {
        home,
        placement: this.placement,
        clock: this.pace.clock,
        commands,
        main: () => volumes.find(this.main.volumeId),
        branches: () => branches.ready.map(({ row }) => row.configuration),
      },
      logger,
    );
    this.server = new NodeServer(
      {
        config,
        secret,
        tls,
        invitations,
        logThread: this.logThread,
        admit: (session) => this.admit(session),
        status: () => this.status(),
        metrics: () => this.metricsOf(volumes.find(this.main.volumeId) ?? home),
      },
      logger,
    );
  }

  /**
   * Throws NET_PORT_IN_USE, USAGE_SECRET, NODE_WRONG_IDENTITY, NODE_STORE_OPEN, ... Nothing is left running
   * then.
   */
  static async start(
    config: StorageConfig,
    logger: Logger,
    commands: OwnCommands | null = null,
  ): Promise<StorageNode> {
    const secret = loadSecret(config.secretFile);
    const tls = config.tls === null ? null : TlsCredentials.load(config.tls);
    tls?.assertOf(`node:${config.nodeId}`);
    const claims = new RestoreClaims(config.dir);
    const pool = new HostPool(config, secret, logger);
    const stores = await openStores(config, { pool }, logger);
    pool.start();
    const node = await giveStores(
      stores,
      () => new StorageNode(config, secret, tls, claims, pool, stores, commands, logger),
    );
    try {
      await node.disk.start();
      node.port = await node.server.listen();
      writeFileSync(node.pidFile, `${process.pid}\n`);
    } catch (err) {
      await node.stop();
      throw err;
    }
    node.pace.allowIdleMode();
    node.loopDelay.start();
    node.servedPool.start();
    node.home.start();
    node.lowering = lowerCompaction(node.pace, node.stopping.signal, logger);
    node.upkeep.start();
    node.balancer.start();
    const { scl, commitLsn, appliedLsn, logStart, voter } = node.status();
    logger.info(
      {
        port: node.port,
        scl: formatLsn(scl),
        commit: formatLsn(commitLsn),
        applied: formatLsn(appliedLsn),
        logStart: formatLsn(logStart),
        voter,
      },
      'storage node serves',
    );
    return node;
  }

  /** Never resolves; rejects when the home volume breaks an invariant. The process should end then. */
  get failure(): Promise<never> {
    return this.home.failure;
  }

  get lacksWindow(): boolean {
    const { join, retention } = this.config;
    return join.length > 0 && retention.timeMs === STORAGE_DEFAULTS.retention.timeMs;
  }

  get address(): string {
    const { advertise, host } = this.config;
    return advertise === '' ? `${host}:${this.port}` : advertise;
  }

  get isStopping(): boolean {
    return this.stopping.signal.aborted;
  }

  get refusedConnections(): number {
    return this.server.refused;
  }

  get mainBranch(): MainBranchStatus {
    const { volumeId, agreed } = this.main;
    const configuration =
      this.branches.find(volumeId)?.row.configuration ??
      this.volumes.find(volumeId)?.membership.configuration;
    return { volumeId, ...agreed, configuration: configuration ?? null, isAgreed: agreed !== null };
  }

  status(): NodeStatus {
    return this.statusOf(this.home);
  }

  statusOf(volume: Volume): NodeStatus {
    const awaitedNodes = this.claims.awaited(volume.membership.configuration?.members);
    return { ...nodeStatus(this, volume), ...(awaitedNodes && { awaitedNodes }) };
  }

  routesOf(volume: Volume): Route[] {
    const routes = nodeRoutes(volume, {
      volumes: this.volumes,
      branches: this.branches,
      invitations: this.invitations,
      placement: this.placement,
      inventory: this.inventory,
    });
    return [
      ...routes,
      poolRoute(this.pool, this.servedPool.isConfigured, volume),
      this.servedPool.route,
      ...this.claims.routes,
    ];
  }

  /** Lets all accepted WAL become durable, then closes. Idempotent. */
  stop(): Promise<void> {
    return (this.stopped ??= this.shutDown());
  }

  private async shutDown(): Promise<void> {
    this.stopping.abort();
    this.loopDelay.stop();
    this.server.drain();
    const balancerEnded = this.balancer.stop();
    const upkeepEnded = this.upkeep.stop();
    await Promise.all([this.branches.stop(), this.volumes.stopOpening()]);
    await this.volumes.closeAll();
    await this.disk.stop();
    await this.home.drain(); // also fails the upkeep's requests to peers
    await upkeepEnded;
    await balancerEnded;
    await this.mover.stopped();
    await this.lowering;
    await Promise.all([this.server.closeAll(), this.logThread.stop(), this.readThreads.stop()]);
    await this.home.close();
    await this.servedPool.stop();
    await this.pool.stop();
    removeFile(this.pidFile);
    this.logger.info('storage node stopped');
  }

  /**
   * Hands a session to the volume that it names. Throws NET_WRONG_VOLUME, and the errors of Volumes.admit().
   */
  private admit(session: Session): Promise<void> {
    if (this.branches.isAbsent(session.volumeId)) throw wrongVolume(session.volumeId);
    return this.volumes.admit(session);
  }

  private metricsOf(volume: Volume): Registry {
    const registry = this.registries.get(volume) ?? metricsRegistry({ node: this, volume });
    this.registries.set(volume, registry);
    return registry;
  }

  private get pidFile(): string {
    return path.join(this.config.dir, NODE_PID_FILE);
  }
}
