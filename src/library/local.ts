/** A cluster on this host as an object that can be closed. */
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { DEFAULT_DATABASE } from '../cluster/branches/url.js';
import { defaultServer } from '../cluster/default-server.js';
import { Cluster } from '../cluster/directory/cluster.js';
import { ClusterManager } from '../cluster/manager/manager.js';
import { freePort } from '../cluster/ports.js';
import { isDbError } from '../engine/errors.js';
import { ClusterBranches } from './branches.js';
import type { ClusterOptions, LocalCluster } from './types.js';

export class Local extends ClusterBranches implements LocalCluster {
  readonly directory: string;
  private closing: Promise<void> | undefined;

  /** `temporary`: a directory that holds the cluster, and is deleted with it. */
  private constructor(
    private readonly manager: ClusterManager,
    private readonly isOurs: boolean,
    private readonly temporary: string | null,
  ) {
    super(manager.branches);
    this.directory = manager.root;
  }

  static open(directory: string): Local {
    const root = Cluster.use(directory, ({ layout }) => layout.root);
    return new Local(new ClusterManager(root), false, null);
  }

  static async create(options: ClusterOptions): Promise<Local> {
    const { directory, storageNodes = 3, superuser = 'postgres', start = true, pgBindir, signal } = options;
    const temporary = directory === undefined ? await fs.mkdtemp(path.join(os.tmpdir(), 'aurora-')) : null;
    const manager = new ClusterManager(path.resolve(directory ?? path.join(temporary!, 'cluster')));
    try {
      // Under root, PostgreSQL runs as another account.
      if (temporary !== null) await fs.chmod(temporary, 0o711);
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
        signal,
      });
    } catch (err) {
      if (temporary !== null) await fs.rm(temporary, { recursive: true, force: true });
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

  async start(): Promise<void> {
    await this.manager.start().catch((err: unknown) => {
      if (!isDbError(err, 'CLUSTER_RUNNING')) throw err;
    });
  }

  stop(): Promise<void> {
    return this.stopIn('fast');
  }

  override close(): Promise<void> {
    if (!this.isOurs) return super.close();
    if (this.temporary === null) return super.close().finally(() => this.stop());
    return (this.closing ??= this.destroy(this.temporary));
  }

  private async destroy(temporary: string): Promise<void> {
    await this.settle();
    await this.stopIn('immediate');
    this.forgetBranches();
    // Where their paths are too long, sockets are in directories outside of the cluster's.
    const branches = Cluster.use(this.directory, ({ manifest }) => manifest.cluster.branches);
    const roots = [...branches.map(({ root }) => root), this.directory];
    const places = roots.map((root) => path.dirname(defaultServer(root)!.host));
    for (const place of [...places, temporary]) await fs.rm(place, { recursive: true, force: true });
  }

  private async stopIn(mode: 'fast' | 'immediate'): Promise<void> {
    await this.manager.stop({ mode }).catch((err: unknown) => {
      if (!isDbError(err, 'CLUSTER_NOT_RUNNING')) throw err;
    });
  }
}
