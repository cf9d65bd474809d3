/** Drives a cluster of this build for tests, experiments and benchmarks: its sessions, daemons and processes. */
import { existsSync, readdirSync, rmSync } from 'node:fs';
import path from 'node:path';
import type pg from 'pg';
import { endDaemon } from '../../src/cluster/daemons/daemon-process.js';
import { startStorageNode } from '../../src/cluster/daemons/start.js';
import { Cluster } from '../../src/cluster/records/cluster.js';
import { clusterLayout, type ClusterLayout } from '../../src/cluster/directory/layout.js';
import type { Manifest, StorageNodeInfo } from '../../src/cluster/records/manifest.js';
import { pointInTimeComputes } from '../../src/cluster/records/point-in-time-records.js';
import {
  computeDaemonName,
  computePid,
  runningProcess,
  storageDaemonName,
  storagePid,
} from '../../src/cluster/directory/running.js';
import { ClusterManager } from '../../src/cluster/manager/manager.js';
import type { ClusterReport } from '../../src/cluster/status/status.js';
import { dataDirs } from '../../src/compute/dirs.js';
import { freeSharedMemory, postmasterOf } from '../../src/postgres/former.js';
import { postgresOf } from '../../src/postgres/install.js';
import type { StopMode } from '../../src/postgres/process.js';
import { unlessAbsent } from '../../src/base/absent-files.js';
import { DbError, errorMessage } from '../../src/base/errors.js';
import type { Settings } from '../../src/experiment/index.js';
import { gone } from '../../src/base/daemon/pid-file.js';
import { signalTo, type KnownProcess } from '../../src/base/daemon/signals.js';
import { removePoolOf } from '../../src/storage/pool-files.js';
import { Sessions } from './sessions.js';

/** The name of the first compute. */
export const PRIMARY = 'primary';
/** How long a process may take to end by itself. */
const ENDING_MS = 10_000;

const daemonOf = ({ run }: ClusterLayout, compute: string): KnownProcess | null =>
  runningProcess(run, computeDaemonName(compute));
const postmasterIn = (computeDir: string): KnownProcess | null =>
  postmasterOf(path.join(computeDir, 'pgdata', 'postmaster.pid'));

/** Only its data directory leads to the shared memory of a killed postmaster, so call this before removing that. */
async function freeMemoryOfKilled(layout: ClusterLayout, computeDir: string): Promise<void> {
  for (const dir of await unlessAbsent(dataDirs(computeDir), [])) {
    if (!existsSync(path.join(dir, 'postmaster.pid'))) continue;
    const install = await postgresOf(Cluster.use(layout.root, ({ manifest }) => manifest.volume));
    // Tests damage data directories on purpose, and clean up all the same.
    await freeSharedMemory(install, dir).catch((err: unknown) =>
      process.emitWarning(`shared memory of ${dir} may remain: ${errorMessage(err)}`),
    );
  }
}

export abstract class ClusterDriver {
  readonly layout: ClusterLayout;
  readonly manager: ClusterManager;
  /** These four are the primary's, and set by poll(). */
  port = 0;
  socketDir = '';
  computeDir = '';
  superuser = '';
  protected readonly sessions = new Sessions();

  constructor(
    directory: string,
    protected readonly timeoutMs: number,
  ) {
    this.layout = clusterLayout(directory);
    this.manager = new ClusterManager(directory);
  }

  /** Reads the cluster's directory, once it has been created. */
  poll(): void {
    this.withManifest(({ volume, computes }) => {
      this.socketDir = volume.socketDir;
      this.superuser = volume.superuser;
      this.computeDir = computes[0]!.dir;
      this.port ||= computes[0]!.port;
    });
  }

  withManifest<T>(use: (manifest: Manifest) => T): T {
    return Cluster.use(this.layout.root, ({ manifest }) => use(manifest));
  }

  /** The session ends when the primary is stopped. */
  client(database?: string, user = this.superuser): Promise<pg.Client> {
    return this.sessions.connect({ host: this.socketDir, port: this.port, user }, database);
  }

  status(): Promise<ClusterReport> {
    return this.manager.status();
  }

  async stop(mode: StopMode = 'fast'): Promise<void> {
    await this.sessions.end();
    await this.manager.stop({ mode, timeoutMs: this.timeoutMs });
  }

  /** Stops the primary alone, cleanly; storage and replicas continue. */
  async stopPrimary(): Promise<void> {
    await this.sessions.end();
    await this.manager.computes.stop(PRIMARY, { timeoutMs: this.timeoutMs });
  }

  async startPrimary(settings: Settings): Promise<void> {
    await this.manager.computes.start(PRIMARY, { timeoutMs: this.timeoutMs, settings });
  }

  computePid(name = PRIMARY): number | null {
    return computePid(this.layout, name);
  }

  postgresPid(computeDir = this.computeDir): number | null {
    return postmasterIn(computeDir)?.pid ?? null;
  }

  /** Kills the primary's daemon and postmaster, and returns when both are gone. */
  async killCompute(): Promise<void> {
    await Promise.all(
      [daemonOf(this.layout, PRIMARY), postmasterIn(this.computeDir)].map((one) => this.end(one, 'SIGKILL')),
    );
    this.sessions.forget();
  }

  /**
   * Kills a compute's daemon, upon which PostgreSQL shuts down in immediate mode. Killing the postmaster during that
   * would leave it to chance whether the next start can be warm.
   */
  async crashCompute(name: string, dir: string): Promise<void> {
    await this.end(daemonOf(this.layout, name), 'SIGKILL');
    await this.end(postmasterIn(dir), 'SIGQUIT');
  }

  /** Removes all files of the primary, which must not run. */
  async eraseCompute(): Promise<void> {
    await freeMemoryOfKilled(this.layout, this.computeDir);
    for (const name of readdirSync(this.computeDir))
      rmSync(path.join(this.computeDir, name), { recursive: true, force: true });
  }

  get storageNodes(): StorageNodeInfo[] {
    return this.withManifest((manifest) => manifest.storageNodes);
  }

  storagePid(id: string): number | null {
    return storagePid(this.layout, id);
  }

  async killStorage(id: string, signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    if (!(await endDaemon(this.layout.run, storageDaemonName(id), signal, this.timeoutMs)))
      throw new DbError('LAB_NODE', `storage node ${id} does not end`);
  }

  /** Starts the daemon and nothing else, where a command would first ask the other nodes about the members. */
  async startStorage(id: string): Promise<void> {
    await Cluster.use(this.layout.root, ({ layout, manifest }) => {
      const node = manifest.storageNodes.find((one) => one.id === id)!;
      return startStorageNode({ layout, manifest, timeoutMs: this.timeoutMs }, node);
    });
  }

  /** Ends every process of the cluster and its branches, also those that are paused. */
  async close(): Promise<void> {
    await this.sessions.end();
    const branches = path.join(this.layout.root, 'branches');
    const names = existsSync(branches) ? readdirSync(branches) : [];
    for (const layout of [this.layout, ...names.map((name) => clusterLayout(path.join(branches, name)))]) {
      if (!existsSync(layout.manifest)) continue; // its creation has not finished
      const computes = Cluster.use(layout.root, ({ manifest }) => manifest.computes);
      for (const { name, dir } of [...computes, ...pointInTimeComputes(layout)]) {
        await this.end(daemonOf(layout, name), 'SIGKILL');
        // Only a postmaster that shuts down frees its shared memory.
        await this.end(postmasterIn(dir), 'SIGQUIT');
        await freeMemoryOfKilled(layout, dir);
      }
    }
    const nodes = existsSync(this.layout.manifest) ? this.storageNodes : [];
    for (const { id } of nodes) await this.killStorage(id);
    for (const { dir } of nodes) if (dir !== '') removePoolOf(dir);
  }

  /** Sends the signal, and SIGKILL if that does not end the process. */
  private async end(known: KnownProcess | null, signal: NodeJS.Signals): Promise<void> {
    if (known === null) return;
    signalTo(known, signal);
    signalTo(known, 'SIGCONT');
    if (await gone(known, ENDING_MS)) return;
    signalTo(known, 'SIGKILL');
    if (!(await gone(known, this.timeoutMs)))
      throw new DbError('LAB_NODE', `process ${known.pid} does not end`);
  }
}
