/**
 * The bench provides experiments and benchmarks with servers, loads and directories, and removes them when it
 * is closed.
 */
import { execFile } from 'node:child_process';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { promisify } from 'node:util';
import { writePid } from '../../src/base/daemon/pid-file.js';
import { AuroraCluster, type ClusterContext } from './aurora-cluster.js';
import { BuildCluster, type BuildOptions } from './build-cluster.js';
import { clusterPlan, daemonPlan, type ClusterPlan } from './cluster-plan.js';
import type { Applied, Inspected } from './inspector.js';
import { logsBelow } from './logs.js';
import { checkPostgresOptions, nodeIds } from './options.js';
import { UserModules, type ModuleFinder } from './user-modules.js';
import type { PgbenchTarget } from '../workloads/pgbench.js';
import { Refills } from '../workloads/refills.js';
import { fillTables, runLoad } from '../workloads/workloads.js';
import { PlainPostgres, type PlainOptions } from './plain-postgres.js';
import { measurePolicy } from '../replay/measure-policy.js';
import type { Policy } from '../replay/page-maker.js';
import type {
  AuroraServer,
  Bench,
  ClusterOptions,
  Figures,
  FillOptions,
  LoadOptions,
  LoadResult,
  Plan,
  PostgresOptions,
  Server,
  Settings,
} from '../../src/experiment/index.js';

/** Prefix of the benches' directories in the system's temporary directory; see leftovers.ts. */
export const PREFIX = 'oa-lab-';
/** The file in each of them with the pid of the run. */
export const OWNER = 'owner.pid';

/** A server's options, as results.json records them. */
export type Setup = Readonly<Record<string, unknown>> & {
  readonly kind: 'cluster' | 'postgres';
  /** Each set of settings that it really ran with, in the order of first use. Absent from older releases. */
  readonly applied?: readonly Applied[];
};

interface Closing {
  close(): Promise<void>;
}

/** What an experiment's bench has, unlike a benchmark's. */
export interface ExperimentParts {
  readonly findModule: ModuleFinder;
  /** The directories of the servers are moved here in the end, below the names of their points. */
  readonly keepIn?: string | undefined;
}

/** All of a bench but the making of servers, which depends on where they run. */
export abstract class BaseBench implements Bench {
  readonly root = fs.mkdtempSync(path.join(os.tmpdir(), PREFIX));
  /** The name of the point that new servers and directories belong to. */
  owner = '';
  private readonly owners = new Map<string, string>();
  protected readonly findModule: ModuleFinder;
  protected readonly isInspected: boolean;
  /** All servers, including the ones that are still starting. */
  private readonly servers: Promise<Closing>[] = [];
  private readonly inspected = new Map<Inspected, { applied?: readonly Applied[] }>();
  private readonly made = new Map<string, Promise<unknown>>();
  private readonly refills = new Refills();
  private setups: Setup[] = [];
  private count = 0;

  constructor(
    readonly plan: Plan,
    readonly signal: AbortSignal,
    readonly say: (text: string) => void,
    private readonly experiment?: ExperimentParts,
  ) {
    this.findModule = experiment?.findModule ?? new UserModules().find;
    this.isInspected = experiment !== undefined;
    // PostgreSQL's account must be able to reach its directory in here.
    fs.chmodSync(this.root, 0o711);
    writePid(path.join(this.root, OWNER), process.pid);
  }

  abstract cluster(options?: ClusterOptions): Promise<AuroraServer>;
  abstract postgres(options?: PostgresOptions): Promise<Server>;

  async fill(server: PgbenchTarget, options: FillOptions): Promise<void> {
    await fillTables(server, options, this);
    this.refills.filled(server, options);
  }

  load(server: PgbenchTarget, options: LoadOptions): Promise<LoadResult> {
    this.refills.used(server);
    return runLoad(server, options, this);
  }

  /** Call it before each measurement. */
  restoreTables(): Promise<void> {
    return this.refills.restore(this);
  }

  replay(policy: Policy): Promise<Figures> {
    return measurePolicy(this, policy);
  }

  async folder(): Promise<string> {
    const directory = this.place('f');
    await fs.promises.mkdir(directory, { mode: 0o700 });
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

  /**
   * Records the settings that the servers run with. Throws if one of them has had no effect, or if a policy has
   * misbehaved. Returns the warnings since the last call.
   */
  async inspect(): Promise<string[]> {
    const warnings = [];
    for (const [server, setup] of this.inspected) {
      setup.applied = await server.inspect();
      warnings.push(...((await server.takeWarnings?.()) ?? []));
    }
    return warnings;
  }

  /** Copies the logs of all servers to `dir`; returns how many there were. */
  async saveLogs(dir: string): Promise<number> {
    const logs = await logsBelow(this.root);
    await fs.promises.mkdir(dir, { recursive: true });
    for (const { name, file } of logs) await fs.promises.copyFile(file, path.join(dir, name));
    return logs.length;
  }

  /** Ends all servers, even if one of them fails to end, and removes their files. Throws the first failure. */
  async close(): Promise<void> {
    const started = await Promise.allSettled(this.servers.splice(0)); // a server that failed to start has closed itself
    const ended = await Promise.allSettled(
      started.map((server) => (server.status === 'fulfilled' ? server.value.close() : undefined)),
    );
    for (const result of ended) if (result.status === 'rejected') throw result.reason;
    if (this.experiment?.keepIn !== undefined) await this.moveTo(this.experiment.keepIn);
    await fs.promises.rm(this.root, { recursive: true, force: true, maxRetries: 3 });
  }

  /** Checks the options of a cluster, and lets `start` make it. */
  protected async newCluster<T extends Inspected>(
    options: ClusterOptions,
    start: (plan: ClusterPlan, context: ClusterContext) => Promise<T>,
  ): Promise<T> {
    const { signal, say, isInspected, findModule } = this;
    const plan = await clusterPlan(options, findModule);
    const readerPlan: ClusterContext['readerPlan'] = (own) => daemonPlan('compute', own, options, findModule);
    const { storage } = options;
    const nodes =
      typeof storage === 'function'
        ? Object.fromEntries(nodeIds(options).map((id) => [id, storage(id)]))
        : storage;
    return this.newServer({ kind: 'cluster', ...options, ...(nodes && { storage: nodes }) }, () =>
      start(plan, { signal, say, isInspected, readerPlan, isKept: this.experiment?.keepIn !== undefined }),
    );
  }

  protected async newServer<T extends Inspected>(setup: Setup, start: () => Promise<T>): Promise<T> {
    this.signal.throwIfAborted();
    this.setups.push(setup);
    const server = await this.keep(start());
    this.inspected.set(server, Object.assign(setup, { applied: await server.inspect() }));
    return server;
  }

  protected keep<T extends Closing>(server: Promise<T>): Promise<T> {
    this.servers.push(server);
    return server;
  }

  protected place(kind: string): string {
    const name = `${kind}${++this.count}`;
    this.owners.set(name, this.owner);
    return path.join(this.root, name);
  }

  private async moveTo(directory: string): Promise<void> {
    for (const name of await fs.promises.readdir(this.root)) {
      // A remote disk lies beside the directory of its server.
      const owner = this.owners.get(name.split('-')[0]!);
      if (owner === undefined) continue;
      const to = path.join(directory, owner.replaceAll(/[^\p{L}\p{N}.]+/gu, '-').slice(0, 60));
      await fs.promises.mkdir(to, { recursive: true });
      // Unlike Node.js, mv takes sparse files, sockets and owners to another file system.
      await promisify(execFile)('mv', [
        '--backup=numbered',
        '-T',
        path.join(this.root, name),
        path.join(to, name),
      ]);
    }
  }
}

/** The bench whose servers run on this machine. */
export class LabBench extends BaseBench {
  static async open(plan: Plan, signal: AbortSignal, say: (text: string) => void): Promise<LabBench> {
    return new LabBench(plan, signal, say);
  }

  cluster(options: ClusterOptions = {}): Promise<AuroraCluster> {
    return this.newCluster(options, (plan, context) =>
      new AuroraCluster(this.place('c'), plan, context).start(),
    );
  }

  /** Starts a cluster of the OpenAurora that is built in the directory `build`. */
  async clusterOf(build: string, settings: Settings, options: BuildOptions = {}): Promise<BuildCluster> {
    this.signal.throwIfAborted();
    return this.keep(BuildCluster.start(build, this.place('c'), settings, options, this.signal, this.say));
  }

  async postgres(options: PlainOptions = {}): Promise<PlainPostgres> {
    checkPostgresOptions(options);
    const { signal, say, isInspected } = this;
    return this.newServer({ kind: 'postgres', ...options }, async () =>
      PlainPostgres.start(await this.folder(), options, { signal, say, isInspected }),
    );
  }
}
