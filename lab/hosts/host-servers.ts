/** The parts of servers that a host runs for a primary elsewhere: storage nodes, replicas, standbys and a remote disk. */
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { startDaemon } from '../../src/cluster/daemons/daemon-process.js';
import { clusterLayout, daemonLogFile, storageDir } from '../../src/cluster/directory/layout.js';
import { storageDaemonName } from '../../src/cluster/directory/running.js';
import { makeJoinedDirectory } from '../../src/cluster/hosts/join/join.js';
import type { Invitation } from '../../src/cluster/hosts/join/token.js';
import { freePort } from '../../src/cluster/ports.js';
import { memberFiles } from '../../src/cluster/tls/certificates.js';
import type { DaemonSettings, RemoteDiskOptions, Settings } from '../../src/experiment/index.js';
import { removePoolOf } from '../../src/storage/pool-files.js';
import { RemoteDisk, type DiskAccess } from '../remote-disk/remote-disk.js';
import { installedPostgres } from '../results/machine.js';
import { ClusterDriver } from '../servers/cluster-driver.js';
import type { Address } from '../servers/fault-net.js';
import { HostComputes, type ReplicaOptions } from '../servers/host-computes.js';
import { DAEMON_MS, NodeProcess } from '../servers/node-process.js';
import { instancesMs, removeStandby, timedStandby } from '../servers/plain-postgres.js';
import { standbyOverTcp, type Instance } from '../servers/postgres-instance.js';
import { processorMs } from '../servers/processor-time.js';
import type { AddedReader } from '../servers/sessions.js';
import { withModules } from '../servers/user-modules.js';
import { unpack } from './archive.js';
import { hostError, type Calls, type Handle } from './calls.js';
import { copyOf, originalOf } from './run-directory.js';

/** This host, as its worker knows it. */
export interface Here {
  readonly run: string;
  readonly address: string;
  readonly calls: Calls;
}

/** Makes a daemon's settings name this host's copies of the user's modules. */
export function withCopies({ run }: Here, settings: DaemonSettings): Promise<DaemonSettings> {
  return withModules(settings, async (module) => copyOf(run, module));
}

async function withOriginals(settings: DaemonSettings | null): Promise<DaemonSettings | null> {
  return settings && withModules(settings, async (module) => originalOf(module));
}

/** The directory of a server on this host. */
export const serverDirectory = (name: string): string => path.join(os.tmpdir(), name);

class MovedNode extends NodeProcess {
  constructor(
    private readonly here: Here,
    ...node: ConstructorParameters<typeof NodeProcess>
  ) {
    super(...node);
  }

  override async start(settings: DaemonSettings): Promise<void> {
    await super.start(await withCopies(this.here, settings));
  }

  override async settings(): Promise<DaemonSettings | null> {
    return withOriginals(await super.settings());
  }
}

export class ComputesWithCopies extends HostComputes {
  constructor(
    private readonly here: Here,
    cluster: ClusterDriver,
  ) {
    super(cluster);
  }

  override async addReplica(name: string, query: string, options: ReplicaOptions): Promise<AddedReader> {
    return super.addReplica(name, query, {
      ...options,
      compute: await withCopies(this.here, options.compute),
    });
  }

  override async start(
    name: string,
    settings: Settings,
    compute: DaemonSettings,
    isCold: boolean,
  ): Promise<void> {
    await super.start(name, settings, await withCopies(this.here, compute), isCold);
  }

  override async settings(name: string): Promise<DaemonSettings | null> {
    return withOriginals(await super.settings(name));
  }
}

class JoinedCluster extends ClusterDriver {}

/** What one server has on this host. The host of its primary calls it. */
export class HostServers {
  private readonly nodes = new Map<string, NodeProcess>();
  private readonly standbys = new Set<Instance>();
  private readonly ports: number[] = [];
  private disk: RemoteDisk | null = null;
  private joined: JoinedCluster | null = null;

  constructor(
    private readonly here: Here,
    private readonly name: string,
  ) {}

  async newAddress(): Promise<Address> {
    const host = this.here.address;
    const port = await freePort(host, this.ports);
    this.ports.push(port);
    return { host, port };
  }

  /** `archive` has the node's directory, its certificate and the secret, as they are in a cluster's directory. */
  async addNode(id: string, archive: Buffer, given: DaemonSettings): Promise<Handle<NodeProcess>> {
    const layout = clusterLayout(this.directory('nodes'));
    await unpack(layout.root, archive);
    await fs.mkdir(layout.run, { recursive: true });
    const name = storageDaemonName(id);
    const tls = memberFiles(layout.tls, `node:${id}`);
    const config = {
      ...given,
      dir: storageDir(layout, id),
      host: this.here.address,
      secretFile: layout.secret,
      tls,
    };
    const spec = {
      kind: 'storage',
      name,
      runDir: layout.run,
      logFile: daemonLogFile(layout, name),
      config,
    } as const;
    const node = new MovedNode(this.here, layout.run, id, () => startDaemon(spec, DAEMON_MS));
    this.nodes.set(config.dir, node);
    return this.here.calls.offer(node);
  }

  /** `archive` has the data directory. */
  async addDisk(archive: Buffer, options: RemoteDiskOptions): Promise<DiskAccess> {
    this.disk = await RemoteDisk.start(this.directory('disk'), this.here.address, options, (files) =>
      unpack(files, archive),
    );
    return this.disk.access;
  }

  /** Makes this host a member that can run replicas. */
  async join(invitation: Invitation): Promise<Handle<HostComputes>> {
    const { address, calls } = this.here;
    this.joined = new JoinedCluster(this.directory('readers'), DAEMON_MS);
    const place = { network: { listen: address, advertise: address }, ownNode: undefined };
    await makeJoinedDirectory(this.joined.layout.root, invitation, place, { progress: () => undefined });
    return calls.offer(new ComputesWithCopies(this.here, this.joined));
  }

  async addStandby(name: string, primary: Address, password: string, settings: Settings): Promise<void> {
    await this.startStandby(name, primary, password, settings);
  }

  async addReader(query: string, ...standby: Parameters<HostServers['addStandby']>): Promise<AddedReader> {
    const reader = await timedStandby(standby[0], query, () => this.startStandby(...standby));
    return { ...reader, host: this.here.address };
  }

  removeReader(name: string): Promise<void> {
    return removeStandby(this.standbys, name);
  }

  /** Of the standbys and the remote disk. */
  processorMs(): number {
    return instancesMs([...this.standbys]) + processorMs(this.disk?.pid ?? null);
  }

  /** Ends the processes. The files stay until the bench is closed, because the logs may be wanted. */
  async close(): Promise<void> {
    await this.joined?.close();
    await this.disk?.close();
    for (const standby of this.standbys) await standby.stop('SIGQUIT');
    for (const node of this.nodes.values()) await node.kill();
    for (const dir of this.nodes.keys()) removePoolOf(dir);
  }

  private async startStandby(
    name: string,
    primary: Address,
    password: string,
    settings: Settings,
  ): Promise<Instance> {
    if ((await installedPostgres()) === null)
      throw hostError(
        `host ${this.here.calls.self} has no PostgreSQL for a standby`,
        'Install it, or name the directory of its programs as "postgres".',
      );
    const { host, port } = await this.newAddress();
    const standby = await standbyOverTcp({ ...primary, password }, this.directory('standbys'), name, port);
    this.standbys.add(standby);
    // primary_conninfo is on the command line, which all users can see.
    await standby.start({ listen_addresses: host, ...settings }, { environment: { PGPASSWORD: password } });
    return standby;
  }

  private directory(of: string): string {
    return serverDirectory(`${this.name}-${of}`);
  }
}
