/** A cluster on this host as an object that can be closed. */
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import type { Access } from '../cluster/branches/access.js';
import { DEFAULT_DATABASE, throughGateway, type Urls } from '../cluster/branches/url.js';
import { defaultServer } from '../cluster/default-server.js';
import { Cluster } from '../cluster/directory/cluster.js';
import { ClusterManager } from '../cluster/manager/manager.js';
import { freePort } from '../cluster/ports.js';
import { isDbError } from '../engine/errors.js';
import { ClusterBranches } from './branches.js';
import { ChildGateway } from './gateway.js';
import { removeOnFailure } from './leftovers.js';
import { clusterIn, removeTemporary } from './temporary.js';
import type { ClusterOptions, Gateway, LocalCluster } from './types.js';

/** A directory that holds a cluster, and is deleted with it. */
interface Temporary {
  readonly directory: string;
  remove(): Promise<void>;
}

async function makeTemporary(): Promise<Temporary> {
  const directory = await fs.mkdtemp(path.resolve(os.tmpdir(), 'aurora-'));
  try {
    // Under root, PostgreSQL runs as another account.
    await fs.chmod(directory, 0o711);
    const forget = await removeOnFailure({ temporaryDirectory: directory });
    return { directory, remove: () => removeTemporary(directory).then(forget) };
  } catch (err) {
    await fs.rmdir(directory);
    throw err;
  }
}

export class Local extends ClusterBranches implements LocalCluster {
  readonly directory: string;
  private closing: Promise<void> | undefined;
  private readonly gateways: ChildGateway[] = [];

  private constructor(
    private readonly manager: ClusterManager,
    private readonly isOurs: boolean,
    private readonly temporary: Temporary | null,
  ) {
    super(manager.branches, temporary ? null : manager.root);
    this.directory = manager.root;
  }

  static open(directory: string): Local {
    const root = Cluster.use(directory, ({ layout }) => layout.root);
    return new Local(new ClusterManager(root), false, null);
  }

  static async create(options: ClusterOptions): Promise<Local> {
    const { directory, storageNodes = 3, superuser = 'postgres', start = true, pgBindir, signal } = options;
    const temporary = directory === undefined ? await makeTemporary() : null;
    const manager = new ClusterManager(path.resolve(directory ?? clusterIn(temporary!.directory)));
    try {
      await manager.create({
        port: options.port ?? (await freePort()),
        storageNodes,
        superuser,
        password: options.password ?? null,
        authLocal: 'trust',
        authHost: 'scram-sha-256',
        initdbArgs: [...(options.initdbArgs ?? [])],
        postgresMajor: options.postgresMajor,
        pgBindir,
        scratchIn: temporary?.directory,
        signal,
      });
    } catch (err) {
      await temporary?.remove();
      throw err;
    }
    const cluster = new Local(manager, true, temporary);
    try {
      if (start) await manager.start({ signal });
      return cluster;
    } catch (err) {
      await cluster.close();
      throw err;
    }
  }

  url(database = DEFAULT_DATABASE): string {
    const { host, port, user } = defaultServer(this.directory)!;
    const [role, socket, name] = [user, host, database].map(encodeURIComponent);
    return `postgresql://${role}@${socket}:${port}/${name}`;
  }

  startGateway(): Promise<Gateway> {
    const start = async (): Promise<Gateway> => {
      // The other users of a shared cluster must not get URLs that end with this program.
      const gateway = await ChildGateway.start(this.directory, this.isOurs);
      this.gateways.push(gateway);
      return gateway;
    };
    return this.beforeClose(start());
  }

  async start(): Promise<void> {
    await this.manager.start().catch((err: unknown) => {
      if (!isDbError(err, 'CLUSTER_RUNNING')) throw err;
    });
  }

  async stop(): Promise<void> {
    await this.manager.stop({ mode: 'fast' }).catch((err: unknown) => {
      if (!isDbError(err, 'CLUSTER_NOT_RUNNING')) throw err;
    });
  }

  override async close(): Promise<void> {
    await this.settle();
    await Promise.all(this.gateways.splice(0).map((gateway) => gateway.close()));
    if (!this.isOurs) return super.close();
    if (this.temporary === null) return super.close().finally(() => this.stop());
    this.forgetBranches();
    return (this.closing ??= this.temporary.remove());
  }

  protected override get hasGateway(): boolean {
    return this.gateways.some(({ isOpen }) => isOpen);
  }

  protected override urlsOf(access: Access, label: string): Urls {
    const gateway = this.gateways.findLast(({ isOpen }) => isOpen);
    return gateway ? throughGateway(access, gateway, label) : access;
  }
}
