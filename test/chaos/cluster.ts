/**
 * A cluster whose network, disks and clocks can be broken: real
 * daemons, with a proxy between every two and a fault library in each.
 */
import { existsSync, promises as fs, readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { childrenOf } from '../../lab/servers/processor-time.js';
import { startDaemon } from '../../src/cluster/daemons/daemon-process.js';
import { daemonLogFile } from '../../src/cluster/directory/layout.js';
import { changePlacement } from '../../src/cluster/placement/change-placement.js';
import { isDbError } from '../../src/base/errors.js';
import type { Placement } from '../../src/engine/placement/placement.js';
import { votersOf } from '../../src/engine/quorum/index.js';
import { loadSecret } from '../../src/net/security/secret.js';
import { StorageClient } from '../../src/net/storage-client.js';
import { withEnvironment } from '../helpers/storage-settings.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { buildFaultIo, FaultIo } from './fault-io.js';
import { CHECKS_POOL } from './workload.js';
import { FaultNet, type Address } from '../../lab/servers/fault-net.js';
import { computeDaemonName } from '../../src/cluster/directory/running.js';

export const PRIMARY = 'primary';
const START_MS = 90_000;
/** A spread cluster. Its settings make faults meet replacements and moves. */
const SPREAD = {
  nodes: { storageNodes: 6, copies: 3, zones: ['a', 'b', 'c'] },
  replaceAfterMs: 4000,
  storage: { rebuild: { bytesPerSecond: 3 * 2 ** 20 } },
};
/** A primary that cannot keep its tables: that of a spread cluster, and of any whose pool is checked. */
const SMALL = { compute: { cacheBytes: 8 * 2 ** 20 }, postgres: { shared_buffers: '4MB' } };
const primaryOf = ({ isSpread }: ChaosOptions): Partial<typeof SMALL> =>
  isSpread || CHECKS_POOL ? SMALL : {};

export interface ChaosOptions {
  /** Settings of every storage node; see StorageConfig. */
  storageSettings?: Record<string, unknown>;
  /** Settings of PostgreSQL. */
  settings?: Record<string, string>;
  /** Six nodes with three copies of each page, instead of three nodes. */
  isSpread?: boolean;
}

export class ChaosCluster {
  readonly net = new FaultNet();
  private readonly io = new Map<string, FaultIo>();
  /** How each party reaches the storage nodes. */
  private readonly routes = new Map<string, Record<string, Address>>();

  private starting: Promise<unknown> = Promise.resolve();
  private destroyed: Promise<void> | null = null;

  private constructor(
    readonly base: TestCluster,
    private readonly options: ChaosOptions,
  ) {}

  static async start(options: ChaosOptions = {}): Promise<ChaosCluster> {
    const { isSpread, settings = {} } = options;
    const base = await TestCluster.create({
      ...(isSpread && SPREAD.nodes),
      settings: { ...primaryOf(options).postgres, ...settings },
    });
    const cluster = new ChaosCluster(base, options);
    try {
      await cluster.prepare();
      for (const id of cluster.nodeIds) await cluster.startNode(id);
      await withEnvironment(cluster.environmentOf(PRIMARY), () => base.start());
      const { replaceAfterMs } = SPREAD;
      if (isSpread)
        await eventually('the delay is set', () => cluster.tryChange({ replaceAfterMs }), START_MS);
      return cluster;
    } catch (err) {
      const log = await base.logs();
      await cluster.destroy();
      throw new Error(`the cluster did not start: ${(err as Error).message}\n${log}`, { cause: err });
    }
  }

  get nodeIds(): string[] {
    return this.base.storageNodes.map(({ id }) => id);
  }

  get isSpread(): boolean {
    return this.options.isSpread ?? false;
  }

  /** The nodes that have a vote, as of the last status. */
  get voters(): string[] {
    return this.base.withManifest(({ configuration }) => votersOf(configuration));
  }

  /** The storage nodes and the primary. */
  get parties(): string[] {
    return [...this.nodeIds, PRIMARY];
  }

  /** Disk and clock of a storage node or the primary. */
  faultsOf(party: string): FaultIo {
    return this.io.get(party)!;
  }

  dirOf(party: string): string {
    if (party === PRIMARY) return this.base.computeDir;
    return this.base.storageNodes.find(({ id }) => id === party)!.dir;
  }

  async startNode(id: string): Promise<void> {
    // There is one environment to pass on, and faults start several nodes at once: they take turns.
    const turn = this.starting.then(() =>
      withEnvironment(this.environmentOf(id), () => this.base.startStorage(id)),
    );
    this.starting = turn.catch(() => undefined); // the caller gets the error from `turn`
    await turn;
  }

  /** Starts the primary as it was started the first time; its directory may be empty. */
  async startPrimary(): Promise<void> {
    const name = computeDaemonName(PRIMARY);
    const { run } = this.base.layout;
    const config = JSON.parse(readFileSync(path.join(run, `${name}.json`), 'utf8')) as Record<
      string,
      unknown
    >;
    await withEnvironment(this.environmentOf(PRIMARY), () =>
      startDaemon(
        { kind: 'compute', name, runDir: run, logFile: daemonLogFile(this.base.layout, name), config },
        START_MS,
      ),
    );
  }

  /** Every process of a party: of the primary, the daemon first, then PostgreSQL's. */
  pidsOf(party: string): number[] {
    if (party !== PRIMARY) return [this.base.storagePid(party)].filter((pid) => pid !== null);
    const postmaster = this.base.postgresPid();
    const daemon = this.base.computePid();
    const family = postmaster === null ? [] : [postmaster, ...childrenOf(postmaster)];
    return [...(daemon === null ? [] : [daemon]), ...family];
  }

  /** Connects to a node directly, past the proxies. */
  async tool(id: string, timeoutMs = 3000): Promise<StorageClient> {
    const node = this.base.storageNodes.find((known) => known.id === id)!;
    return StorageClient.connect(node, {
      secret: loadSecret(this.base.layout.secret),
      volumeId: this.volumeId,
      role: 'tool',
      clientId: 'chaos',
      nodeId: id,
      connectTimeoutMs: timeoutMs,
      requestTimeoutMs: timeoutMs,
    });
  }

  /** Changes the placement's settings. False if too few voters answer in time. */
  async tryChange(settings: Partial<Placement>): Promise<boolean> {
    try {
      await changePlacement(this.base.layout.root, (now) => now && { ...now, ...settings });
      return true;
    } catch (err) {
      if (isDbError(err) && /^(DOCUMENT|NET|INSPECT)_/.test(err.code)) return false;
      throw err;
    }
  }

  healEverything(): void {
    this.net.heal();
    for (const io of this.io.values()) io.heal();
  }

  /** Logs of the daemons and of PostgreSQL, copied to where they outlive the cluster. */
  async keepLogs(to: string): Promise<void> {
    await fs.mkdir(to, { recursive: true });
    await fs.cp(path.join(this.base.layout.root, 'log'), to, { recursive: true });
    for (const name of existsSync(this.base.computeDir) ? readdirSync(this.base.computeDir) : [])
      if (name.endsWith('.log'))
        await fs.copyFile(path.join(this.base.computeDir, name), path.join(to, name));
  }

  /** Safe to repeat. */
  destroy(): Promise<void> {
    this.destroyed ??= this.destroyNow();
    return this.destroyed;
  }

  private async destroyNow(): Promise<void> {
    this.healEverything();
    // A stopped process cannot even shut down cleanly.
    for (const party of this.parties) for (const pid of this.pidsOf(party)) signalIfThere(pid, 'SIGCONT');
    await this.base.destroy();
    await this.net.close();
    for (const io of this.io.values()) io.close();
  }

  private get volumeId(): string {
    return (
      JSON.parse(
        readFileSync(path.join(this.base.layout.run, `storage-${this.nodeIds[0]}.json`), 'utf8'),
      ) as { volumeId: string }
    ).volumeId;
  }

  private async prepare(): Promise<void> {
    const dir = path.join(this.base.root, 'faults');
    await fs.mkdir(dir, { mode: 0o755 });
    const library = await buildFaultIo(dir);
    const owner = await fs.stat(this.base.socketDir);
    for (const party of this.parties) {
      const io = new FaultIo(
        library,
        path.join(dir, `${party}.control`),
        await fs.realpath(this.dirOf(party)),
      );
      this.io.set(party, io);
      if (party === PRIMARY) await io.shareWith(owner.uid, owner.gid);
      this.routes.set(
        party,
        Object.fromEntries(
          await Promise.all(
            this.base.storageNodes
              .filter(({ id }) => id !== party)
              .map(
                async ({ id, host, port }) => [id, await this.net.link(party, id, { host, port })] as const,
              ),
          ),
        ),
      );
    }
  }

  private environmentOf(party: string): Record<string, string> {
    const routes = this.routes.get(party)!;
    const { compute } = primaryOf(this.options);
    const storage = this.isSpread ? SPREAD.storage : {};
    const [name, settings] =
      party === PRIMARY
        ? ['AURORA_COMPUTE_SETTINGS', { ...compute, routes }]
        : ['AURORA_STORAGE_SETTINGS', { ...storage, ...this.options.storageSettings, routes }];
    return { ...this.faultsOf(party).environment, [name as string]: JSON.stringify(settings) };
  }
}

export function signalIfThere(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch (err) {
    if ((err as NodeJS.ErrnoException).code !== 'ESRCH') throw err;
  }
}
