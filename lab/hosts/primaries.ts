/** Servers on several hosts, as the host of their primary runs them. The bench on the clients' host calls them. */
import { randomBytes } from 'node:crypto';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import type { CreateOptions } from '../../src/cluster/create/create.js';
import { storageConfig } from '../../src/cluster/daemons/start.js';
import { storageDir } from '../../src/cluster/directory/layout.js';
import { makeInvitation } from '../../src/cluster/hosts/join/invite.js';
import { freePort } from '../../src/cluster/ports.js';
import { ensureMember, hostNames } from '../../src/cluster/tls/certificates.js';
import type { PostgresOptions, RemoteDiskOptions, Stalls } from '../../src/experiment/index.js';
import type { DiskAccess } from '../remote-disk/remote-disk.js';
import { AuroraCluster } from '../servers/aurora-cluster.js';
import type { ClusterPlan } from '../servers/cluster-plan.js';
import type { Address } from '../servers/fault-net.js';
import type { ServerContext } from '../servers/inspector.js';
import { PlainPostgres } from '../servers/plain-postgres.js';
import { newInstance, type Instance } from '../servers/postgres-instance.js';
import type { AddedReader } from '../servers/sessions.js';
import { pack } from './archive.js';
import type { Begun, Handle, Remote } from './calls.js';
import { ComputesWithCopies, serverDirectory, type Here, type HostServers } from './host-servers.js';

/** Other users of the hosts and of their network can reach the port, so all need the password. */
const WITH_PASSWORD = `local all all trust
host all all all scram-sha-256
host replication all all scram-sha-256
`;

/** The other hosts of one server. */
export interface Elsewhere {
  readonly storage: readonly Remote<HostServers>[];
  /** The compute hosts after the first. */
  readonly readers: readonly Remote<HostServers>[];
}

const newPassword = (): string => randomBytes(24).toString('base64url');
const inTurn = <T>(all: readonly T[], i: number): T => all[i % all.length]!;

/** Closes all hosts, even if one fails. Throws the first failure. */
async function closeAll({ storage, readers }: Elsewhere): Promise<void> {
  for (const ended of await Promise.allSettled([...readers, ...storage].map((host) => host.close())))
    if (ended.status === 'rejected') throw ended.reason;
}

export class ClusterOnHosts extends AuroraCluster {
  override readonly password = newPassword();

  constructor(
    private readonly here: Here,
    private readonly elsewhere: Elsewhere,
    name: string,
    plan: ClusterPlan,
    context: ServerContext,
  ) {
    // The bench has checked a reader's settings, and its host finds their modules.
    super(serverDirectory(name), plan, { ...context, readerPlan: async (compute) => compute });
    this.hosts[0] = new ComputesWithCopies(here, this);
  }

  startStalls(stalls: Stalls): Handle<Begun<void>> {
    return this.here.calls.offerEnd(this.beginStalls(stalls));
  }

  /** Returns the address of the new primary. */
  async failOverTo(options?: object): Promise<Address> {
    await this.failOver(options);
    return { host: this.host, port: this.port };
  }

  override async close(): Promise<void> {
    await super.close().finally(() => closeAll(this.elsewhere));
  }

  /** All nodes are filled here, as on one machine, so that they have the same ids, zones and pages. Then they move. */
  protected override async create(options: Omit<CreateOptions, 'root'>): Promise<void> {
    const { address, calls } = this.here;
    const homes = Object.keys(this.plan.nodes).map((_, i) => inTurn(this.elsewhere.storage, i));
    const movedTo = [];
    for (const home of homes) movedTo.push(await home.newAddress());
    await this.manager.create({
      ...options,
      port: await freePort(
        address,
        movedTo.map(({ port }) => port),
      ),
      network: { listen: address, advertise: address },
      tls: 'own',
      movedTo,
      authHost: 'scram-sha-256',
      password: this.password,
      isOpenToAll: true,
    });
    const { layout } = this;
    for (const [i, node] of this.storageNodes.entries()) {
      const dir = storageDir(layout, node.id);
      const { caFile, certFile } = await ensureMember(layout.tls, `node:${node.id}`, hostNames(node.host));
      const archive = await pack(layout.root, [dir, layout.secret, caFile, certFile]);
      const config = this.withManifest((manifest) => storageConfig({ layout, manifest }, node, null));
      this.processes.set(node.id, calls.remote(await homes[i]!.addNode(node.id, archive, config)));
      await fs.rm(dir, { recursive: true });
    }
  }

  protected override async startNodes(): Promise<void> {
    // All starts must have ended before a failure closes the nodes.
    for (const started of await Promise.allSettled(
      [...this.processes.keys()].map((id) => this.startNode(id)),
    ))
      if (started.status === 'rejected') throw started.reason;
    for (const host of this.elsewhere.readers) {
      const invitation = await makeInvitation({ root: this.root, parts: ['compute'], name: null });
      this.hosts.push(this.here.calls.remote(await host.join(invitation)));
    }
  }
}

export class PostgresOnHosts extends PlainPostgres {
  /** The host of each standby that is not on this one. */
  private readonly homes = new Map<string, Remote<HostServers>>();
  private readerCount = 0;

  private constructor(
    private readonly here: Here,
    private readonly elsewhere: Elsewhere,
    readonly password: string,
    ...server: [Instance, PostgresOptions, ServerContext]
  ) {
    super(...server);
  }

  static async startOn(
    here: Here,
    elsewhere: Elsewhere,
    name: string,
    options: PostgresOptions,
    context: ServerContext,
  ): Promise<PostgresOnHosts> {
    const [root, password] = [serverDirectory(name), newPassword()];
    await fs.mkdir(root, { mode: 0o700 });
    const primary = await newInstance(root, 'primary', await freePort(here.address), password);
    await fs.writeFile(path.join(primary.dir, 'pg_hba.conf'), WITH_PASSWORD);
    return new PostgresOnHosts(here, elsewhere, password, primary, options, context).startAll();
  }

  override startReader(query: string): Promise<AddedReader> {
    const name = `r${++this.readerCount}`;
    const home = inTurn(this.elsewhere.readers, this.readerCount - 1);
    this.homes.set(name, home);
    return home.addReader(query, ...this.standbyNamed(name));
  }

  override async removeReader(name: string): Promise<void> {
    await this.homes.get(name)?.removeReader(name);
  }

  override async close(): Promise<void> {
    await super.close().finally(() => closeAll(this.elsewhere));
  }

  protected override async startDisk(options: RemoteDiskOptions): Promise<DiskAccess> {
    const { dir } = this.primary;
    return this.elsewhere.storage[0]!.addDisk(await pack(dir, [dir]), options);
  }

  protected override async addSynchronous(name: string): Promise<void> {
    const home = inTurn(this.elsewhere.storage, this.homes.size);
    this.homes.set(name, home);
    await home.addStandby(...this.standbyNamed(name));
  }

  protected override get listenAddresses(): string {
    return this.here.address;
  }

  protected override async processorMs(): Promise<number> {
    const homes = new Set([this.elsewhere.storage[0]!, ...this.homes.values()]);
    const others = await Promise.all([...homes].map((home) => home.processorMs()));
    return others.reduce((sum, ms) => sum + ms, await super.processorMs());
  }

  private standbyNamed(name: string): Parameters<HostServers['addStandby']> {
    const primary = { host: this.here.address, port: this.port };
    return [name, primary, this.password, this.standbySettings(name, primary)];
  }
}
