/** A cluster on this host as an object that can be closed. */
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import type { Access } from '../cluster/branches/access.js';
import { DEFAULT_DATABASE, throughGateway, urlsOf, type Urls } from '../cluster/branches/url.js';
import { defaultServer } from '../cluster/default-server.js';
import { Cluster } from '../cluster/records/cluster.js';
import { DbError, ignoring } from '../base/errors.js';
import { MAIN } from '../storage/branch-row.js';
import { ClusterBranches } from './branches.js';
import { ChildGateway } from './gateway.js';
import { clusterIn, removeOnFailure } from './leftovers.js';
import { branchesOf, operate } from './operator.js';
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
    return { directory, remove: () => operate('removeTemporary', directory).then(forget) };
  } catch (err) {
    await fs.rmdir(directory);
    throw err;
  }
}

export class Local extends ClusterBranches implements LocalCluster {
  private closing: Promise<void> | undefined;
  private readonly gateways: ChildGateway[] = [];

  private constructor(
    readonly directory: string,
    private readonly isOurs: boolean,
    private readonly temporary: Temporary | null,
    /** The superuser's, if this object has created the cluster with one. */
    private readonly password?: string,
  ) {
    super(branchesOf(directory), temporary ? null : directory);
  }

  static open(directory: string): Local {
    const root = Cluster.use(directory, ({ layout }) => layout.root);
    return new Local(root, false, null);
  }

  static async openOrCreate(options: ClusterOptions & { readonly directory: string }): Promise<Local> {
    const { directory, start = true, pgBindir, signal } = options;
    if (!directory)
      throw new DbError('USAGE_NO_CLUSTER', 'openOrCreateCluster() needs the option "directory"');
    const root = path.resolve(directory);
    await operate('createIfMissing', root, {
      ...options,
      ...(pgBindir && { pgBindir: path.resolve(pgBindir) }),
    });
    const cluster = Local.open(root);
    if (start) await cluster.startWith({ signal });
    return cluster;
  }

  static async create(options: ClusterOptions): Promise<Local> {
    const { directory, start = true, pgBindir, signal } = options;
    const temporary = directory === undefined ? await makeTemporary() : null;
    const root = path.resolve(directory ?? clusterIn(temporary!.directory));
    try {
      await operate('create', root, {
        ...options,
        ...(pgBindir && { pgBindir: path.resolve(pgBindir) }),
        scratchIn: temporary?.directory,
      });
    } catch (err) {
      await temporary?.remove();
      throw err;
    }
    const cluster = new Local(root, true, temporary, options.password);
    try {
      if (start) await operate('start', root, { signal });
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

  start(): Promise<void> {
    return this.startWith({});
  }

  private async startWith(options: Pick<ClusterOptions, 'signal'>): Promise<void> {
    await operate('start', this.directory, options).catch(ignoring('CLUSTER_RUNNING'));
  }

  async stop(): Promise<void> {
    await operate('stop', this.directory).catch(ignoring('CLUSTER_NOT_RUNNING'));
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

  /** A cluster does not store main's passwords, and TCP needs one. */
  protected override usable(name: string, access: Access): Access {
    if (name !== MAIN || access.connection.role !== defaultServer(this.directory)!.user) return access;
    if (this.password === undefined) return { ...access, url: this.url(access.connection.database) };
    const connection = { ...access.connection, password: this.password };
    return { ...urlsOf(connection), connection };
  }

  protected override urlsOf(access: Access, label: string): Urls {
    const gateway = this.gateways.findLast(({ isOpen }) => isOpen);
    return gateway ? throughGateway(access, gateway, label) : access;
  }
}
