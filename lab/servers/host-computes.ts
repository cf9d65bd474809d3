/** The computes that a cluster has on one host: adding readers, and asking all of them. */
import { computeStatus } from '../../src/cluster/daemons/control-client.js';
import { computeDaemonName } from '../../src/cluster/directory/running.js';
import type { DaemonSettings, Settings } from '../../src/experiment/index.js';
import type { ClusterDriver } from './cluster-driver.js';
import { runningSettings, withDaemonSettings } from './daemon-settings.js';
import { DAEMON_MS } from './node-process.js';
import { diskBytes } from './postgres-instance.js';
import { postgresMs, processorMs } from './processor-time.js';
import { firstQuery, type AddedReader } from './sessions.js';

export interface ReplicaOptions {
  readonly failover: boolean;
  readonly settings: Settings;
  readonly compute: DaemonSettings;
}

/** All methods are asynchronous, because the caller may be on another host. */
export class HostComputes {
  constructor(private readonly cluster: ClusterDriver) {}

  async addReplica(name: string, query: string, options: ReplicaOptions): Promise<AddedReader> {
    const { failover, settings, compute } = options;
    const begun = performance.now();
    const { port } = await withDaemonSettings('compute', compute, () =>
      this.cluster.manager.computes.addReplica(name, { timeoutMs: DAEMON_MS, failover, settings }),
    );
    const { volume, dir } = this.cluster.withManifest(({ volume, computes }) => ({
      volume,
      dir: computes.find((one) => one.name === name)!.dir,
    }));
    const answered = await firstQuery({ host: volume.socketDir, port, user: volume.superuser }, query);
    const host = volume.network?.advertise ?? volume.socketDir;
    return { name, host, port, createdMs: answered - begun, createdBytes: await diskBytes(dir) };
  }

  removeReplica(name: string): Promise<void> {
    return this.cluster.manager.computes.removeReplica(name, { mode: 'immediate', timeoutMs: DAEMON_MS });
  }

  async settings(name: string): Promise<DaemonSettings | null> {
    return runningSettings('compute', this.cluster.layout.run, computeDaemonName(name));
  }

  async policies(name: string): Promise<{ errors: string[]; evictedByDefault: number }> {
    const volume = this.cluster.withManifest(({ volume }) => volume);
    const { policyErrors = [], pages } = await computeStatus(volume, name, DAEMON_MS);
    const errors = policyErrors.map((text) => `compute ${name}: ${text}`);
    return { errors, evictedByDefault: pages.evictedByDefault ?? 0 };
  }

  async processorMs(): Promise<number> {
    let sum = 0;
    for (const { name, dir } of this.cluster.withManifest(({ computes }) => computes)) {
      const { senders, others } = postgresMs(this.cluster.postgresPid(dir));
      sum += processorMs(this.cluster.computePid(name)) + senders + others;
    }
    return sum;
  }
}
