/**
 * The bench provides experiments and benchmarks with servers, loads and directories, and removes them when it
 * is closed.
 */
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { writePid } from '../../src/net/daemon/pid-file.js';
import { AuroraCluster } from './aurora-cluster.js';
import { BuildCluster, type BuildOptions } from './build-cluster.js';
import type { PgbenchTarget } from '../workloads/pgbench.js';
import { fillTables, runLoad } from '../workloads/workloads.js';
import { PlainPostgres, type PlainOptions } from './plain-postgres.js';
import { measurePolicy } from '../replay/measure-policy.js';
import type { Policy } from '../replay/page-maker.js';
import type {
  Bench,
  ClusterOptions,
  Figures,
  FillOptions,
  LoadOptions,
  LoadResult,
  Plan,
  Settings,
} from '../../src/experiment/index.js';

/** Prefix of the benches' directories in the system's temporary directory; see leftovers.ts. */
export const PREFIX = 'oa-lab-';
/** The file in each of them with the pid of the run. */
export const OWNER = 'owner.pid';

/** A server's options, as results.json records them. */
export type Setup = Readonly<Record<string, unknown>> & { readonly kind: 'cluster' | 'postgres' };

interface Closing {
  close(): Promise<void>;
}

export class LabBench implements Bench {
  /** All servers, including the ones that are still starting. */
  private readonly servers: Promise<Closing>[] = [];
  private readonly made = new Map<string, Promise<unknown>>();
  private setups: Setup[] = [];
  private count = 0;

  private constructor(
    readonly root: string,
    readonly plan: Plan,
    readonly signal: AbortSignal,
    readonly say: (text: string) => void,
  ) {}

  static async open(plan: Plan, signal: AbortSignal, say: (text: string) => void): Promise<LabBench> {
    const root = await fs.mkdtemp(path.join(os.tmpdir(), PREFIX));
    // PostgreSQL's account must be able to reach its directory in here.
    await fs.chmod(root, 0o711);
    writePid(path.join(root, OWNER), process.pid);
    return new LabBench(root, plan, signal, say);
  }

  async cluster(options: ClusterOptions = {}): Promise<AuroraCluster> {
    this.signal.throwIfAborted();
    const { storage } = options;
    const ids = Array.from({ length: options.storageNodes ?? 3 }, (_, i) => String(i + 1));
    const nodes =
      typeof storage === 'function' ? Object.fromEntries(ids.map((id) => [id, storage(id)])) : storage;
    this.setups.push({ kind: 'cluster', ...options, ...(nodes && { storage: nodes }) });
    return this.keep(AuroraCluster.start(this.place('c'), options, this.signal, this.say));
  }

  /** Starts a cluster of the OpenAurora that is built in the directory `build`. */
  async clusterOf(build: string, settings: Settings, options: BuildOptions = {}): Promise<BuildCluster> {
    this.signal.throwIfAborted();
    return this.keep(BuildCluster.start(build, this.place('c'), settings, options, this.signal, this.say));
  }

  async postgres(options: PlainOptions = {}): Promise<PlainPostgres> {
    this.signal.throwIfAborted();
    this.setups.push({ kind: 'postgres', ...options });
    const root = await this.folder();
    return this.keep(PlainPostgres.start(root, options, this.signal, this.say));
  }

  fill(server: PgbenchTarget, options: FillOptions): Promise<void> {
    return fillTables(server, options, this);
  }

  load(server: PgbenchTarget, options: LoadOptions): Promise<LoadResult> {
    return runLoad(server, options, this);
  }

  replay(policy: Policy): Promise<Figures> {
    return measurePolicy(this, policy);
  }

  async folder(): Promise<string> {
    const directory = this.place('f');
    await fs.mkdir(directory, { mode: 0o700 });
    return directory;
  }

  shared<T>(name: string, make: () => Promise<T>): Promise<T> {
    const known = this.made.get(name) as Promise<T> | undefined;
    if (known) return known;
    const made = make();
    this.made.set(name, made);
    return made;
  }

  /** Returns the servers that were set up since the last call. */
  takeSetups(): Setup[] {
    const taken = this.setups;
    this.setups = [];
    return taken;
  }

  /** Copies the logs of all servers to `dir`; returns how many there were. */
  async saveLogs(dir: string): Promise<number> {
    const names = await fs.readdir(this.root, { recursive: true });
    const logs = names.filter((name) => name.endsWith('.log'));
    await fs.mkdir(dir, { recursive: true });
    for (const name of logs)
      await fs.copyFile(path.join(this.root, name), path.join(dir, name.replaceAll('/', '-')));
    return logs.length;
  }

  /** Ends all servers, even if one of them fails to end, and removes their files. Throws the first failure. */
  async close(): Promise<void> {
    const started = await Promise.allSettled(this.servers.splice(0)); // a server that failed to start has closed itself
    const ended = await Promise.allSettled(
      started.map((server) => (server.status === 'fulfilled' ? server.value.close() : undefined)),
    );
    for (const result of ended) if (result.status === 'rejected') throw result.reason;
    await fs.rm(this.root, { recursive: true, force: true, maxRetries: 3 });
  }

  private keep<T extends Closing>(server: Promise<T>): Promise<T> {
    this.servers.push(server);
    return server;
  }

  private place(kind: string): string {
    return path.join(this.root, `${kind}${++this.count}`);
  }
}
