/** The bench of an experiment that runs on the clients' host, with its servers on the others. */
import type { Bench, ClusterOptions, Figures, Plan, PostgresOptions } from '../../src/experiment/index.js';
import type { Measured } from '../results/results.js';
import { BaseBench, LabBench } from '../servers/bench.js';
import type { ClusterPlan } from '../servers/cluster-plan.js';
import { checkPostgresOptions } from '../servers/options.js';
import { COMMAND, hostError, type Calls, type Remote } from './calls.js';
import type { Roles } from './hosts-file.js';
import type { ClusterOnHosts, PostgresOnHosts } from './primaries.js';
import { RemoteCluster, RemotePostgres, type Started } from './remote-servers.js';
import { originalOf } from './run-directory.js';

/** What the command does for the hosts. */
export interface CommandServices {
  say(text: string): void;
  progress(done: number, total: number, next: string): void;
  /** Copies a module to all hosts, and returns its path on the command's machine. */
  findModule(module: string): Promise<string>;
  /** Fetches the logs of all hosts, and returns their number. */
  saveLogs(): Promise<number>;
  savePartial(measured: Measured): Promise<void>;
}

/** What each host does for the bench. */
export interface BenchServices {
  startCluster(name: string, plan: ClusterPlan): Promise<Started<ClusterOnHosts>>;
  startPostgres(name: string, options: PostgresOptions): Promise<Started<PostgresOnHosts>>;
  /** Removes the files of all servers, which have been closed. */
  removeServers(): Promise<void>;
}

export class HostsBench extends BaseBench {
  private readonly command: Remote<CommandServices>;
  private readonly primary: Remote<BenchServices>;
  private named = 0;

  constructor(
    private readonly calls: Calls,
    private readonly roles: Roles,
    plan: Plan,
    signal: AbortSignal,
    say: (text: string) => void,
  ) {
    const command = calls.main<CommandServices>(COMMAND);
    super(plan, signal, say, { findModule: (module) => command.findModule(originalOf(module)) });
    this.command = command;
    this.primary = calls.main(roles.compute[0]!);
  }

  cluster(options: ClusterOptions = {}): Promise<RemoteCluster> {
    return this.newCluster(options, async (plan, context) => {
      const started = await this.primary.startCluster(`c${++this.named}`, plan);
      return new RemoteCluster(this.calls, started, context);
    });
  }

  async postgres(options: PostgresOptions = {}): Promise<RemotePostgres> {
    checkPostgresOptions(options);
    const local = Object.entries(options).find(([, value]) => typeof value === 'function')?.[0];
    if (local !== undefined)
      throw hostError(
        `"${local}" of bench.postgres() cannot be used with --hosts: the server is on another host`,
      );
    return this.newServer({ kind: 'postgres', ...options }, async () => {
      const started = await this.primary.startPostgres(`p${++this.named}`, options);
      return new RemotePostgres(this.calls, started);
    });
  }

  /** It reads the files of the server that records its WAL, so that server is on this host too. */
  override async replay(...given: Parameters<Bench['replay']>): Promise<Figures> {
    const local = await this.shared('the bench of replay', () =>
      this.keep(LabBench.open(this.plan, this.signal, this.say)),
    );
    return local.replay(...given);
  }

  override saveLogs(): Promise<number> {
    return this.command.saveLogs();
  }

  override async close(): Promise<void> {
    const hosts = [...new Set([...this.roles.compute, ...this.roles.storage])];
    await super
      .close()
      .finally(() => Promise.all(hosts.map((host) => this.calls.main<BenchServices>(host).removeServers())));
  }
}
