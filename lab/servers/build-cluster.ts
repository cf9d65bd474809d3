/**
 * A cluster of any build of OpenAurora. It is driven through that build's own command line, so
 * that two releases can be compared by the same code.
 */
import { execFile } from 'node:child_process';
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import type pg from 'pg';
import { freePort } from '../../src/cluster/ports.js';
import type { ClusterReport, ComputeReport } from '../../src/cluster/status/status.js';
import { findPostgres } from '../../src/postgres/install.js';
import { DbError } from '../../src/base/errors.js';
import type { DaemonSettings, Settings } from '../../src/experiment/index.js';
import { gone } from '../../src/base/daemon/pid-file.js';
import { processOf, signalTo } from '../../src/base/daemon/signals.js';
import { processorMs, useOf } from './processor-time.js';
import { Sessions, sql } from './sessions.js';
import { until, untilIdle } from './waiting.js';

const run = promisify(execFile);
const TIMEOUT_MS = 300_000;
const WAIT = ['--timeout', String(TIMEOUT_MS / 1000)];
const BEHIND = { failure: 'storage nodes are behind', timeoutMs: TIMEOUT_MS };
/** Of one processor, for each node. That of three is below the tenth that a single node allows its background work. */
const IDLE_SHARE = 0.02;
/** The list of the blocks that a compute fetches first, in the socket directory. */
const FIRST_READS = 'first-reads.json';
/** No block is fetched in the background, wherever its list is. Releases without the setting ignore it. */
const NO_PREWARM = { prewarmBytes: 0 };

type Compute = Pick<ComputeReport, 'name' | 'port'>;

/** How a cluster differs from the usual one with three storage nodes. */
export interface BuildOptions {
  /** Default: the build's own. */
  readonly postgresMajor?: number;
  /** Further arguments of initdb. */
  readonly initdb?: readonly string[];
  /** Settings of all storage nodes. */
  readonly storage?: DaemonSettings;
  /** Runs after initdb, with the cluster's directory. */
  beforeStart?(root: string): Promise<void>;
  /** Runs as soon as the first start has returned, with the primary's port. */
  afterStart?(root: string, port: number): Promise<void>;
  /** The cluster is made by `aurora restore` with these arguments, instead of initdb. */
  readonly restore?: readonly string[];
}

export class BuildCluster {
  readonly user = 'postgres';
  /** The socket's directory. */
  host = '';
  nodePids: number[] = [];
  nodePorts: number[] = [];
  private primary: Compute = { name: '', port: 0 };
  private replica: Compute | null = null;
  private made = 0;
  private readonly sessions = new Sessions();

  private constructor(
    private readonly build: string,
    readonly root: string,
    private readonly options: BuildOptions,
    private readonly signal: AbortSignal,
    private readonly say: (text: string) => void,
  ) {}

  /** Creates a cluster in the new directory `root`, and starts it. */
  static async start(
    build: string,
    root: string,
    settings: Settings,
    options: BuildOptions,
    signal: AbortSignal,
    say: (text: string) => void,
  ): Promise<BuildCluster> {
    const cluster = new BuildCluster(build, root, options, signal, say);
    const { postgresMajor } = options;
    try {
      const port = await freePort();
      const common = [`--port=${port}`, `--pg-bindir=${(await findPostgres({ postgresMajor })).bindir}`];
      const initdb = [
        'initdb',
        ...(postgresMajor ? [`--pg-version=${postgresMajor}`] : []),
        `--username=${cluster.user}`,
        '--auth-local=trust',
        // Only through the socket, which is in a private directory.
        '--auth-host=reject',
        '--encoding=UTF8',
        '--locale=C',
        ...Object.entries(settings).map(([name, value]) => `--set=${name}=${value}`),
        ...(options.initdb ?? []),
      ];
      await cluster.aurora(
        ...(options.restore ? ['restore', ...options.restore, '-D', root] : initdb),
        ...common,
      );
      await options.beforeStart?.(root);
      await cluster.startAll();
      await options.afterStart?.(root, port);
      await cluster.findProcesses();
      return cluster;
    } catch (err) {
      await cluster.close();
      throw err;
    }
  }

  /** The build's command `aurora`. */
  get program(): string {
    return path.join(this.build, 'bin', 'run.js');
  }

  /** The primary's port. */
  get port(): number {
    return this.primary.port;
  }

  client(database?: string): Promise<pg.Client> {
    return this.sessions.connect(this, database);
  }

  get replicaAddress(): { host: string; user: string; port: number } {
    return { host: this.host, user: this.user, port: this.replica!.port };
  }

  /** The address of a branch that was created with this port. */
  async branchAddress(name: string, port: number): Promise<{ host: string; user: string; port: number }> {
    return { host: (await this.status(`--branch=${name}`)).socketDir, user: this.user, port };
  }

  replicaClient(): Promise<pg.Client> {
    return this.sessions.connect(this.replicaAddress);
  }

  /** Processor time of the storage nodes so far. */
  nodesMs(): number {
    return this.nodePids.reduce((sum, pid) => sum + processorMs(pid), 0);
  }

  /** The processes of the primary. */
  async computePids(): Promise<{ daemon: number | null; postmaster: number | null }> {
    const { pid, postgresPid } = await this.reportOf(this.primary);
    return { daemon: pid, postmaster: postgresPid };
  }

  /** Blocks that the primary's PostgreSQL has been given from storage since its start. */
  async blocksServed(): Promise<number> {
    return (await this.reportOf(this.primary)).pages?.blocksServed ?? NaN;
  }

  /** How the primary's cache began. */
  async cacheStatus(): Promise<ComputeReport['cache']> {
    return (await this.reportOf(this.primary)).cache;
  }

  /** Waits until the nodes have applied all WAL. Their background work may continue. */
  async catchUp(): Promise<void> {
    await until(() => this.hasApplied(), { ...BEHIND, signal: this.signal });
  }

  /** Waits until the nodes have applied all WAL, and have then used at most `shareEach` of a processor for `forMs`. */
  async rest(forMs = 500, shareEach = IDLE_SHARE): Promise<void> {
    const { signal, say } = this;
    const share = shareEach * this.nodePids.length;
    await until(
      async () => {
        // This comes first because it costs the nodes nothing, as asking for their status does.
        await untilIdle(() => useOf(this.nodePids).ms, signal, say, { share, forMs });
        return this.hasApplied();
      },
      { ...BEHIND, signal },
    );
  }

  async startAll(): Promise<void> {
    await this.aurora('start', ...WAIT);
  }

  /** An immediate stop kills the nodes. */
  async stopAll(mode: 'fast' | 'immediate' = 'fast'): Promise<void> {
    await this.sessions.end();
    await this.aurora('stop', `--mode=${mode}`, ...WAIT);
  }

  /** Learns the pids and ports of the nodes, and the primary's address. Call it after `startAll`. */
  async findProcesses(): Promise<void> {
    const { socketDir, storage, computes } = await this.status();
    this.host = socketDir;
    this.nodePids = storage.map(({ id, pid }) => {
      if (pid === null) throw new DbError('LAB_NODE', `storage node ${id} does not run`);
      return pid;
    });
    this.nodePorts = storage.map(({ port }) => port);
    this.primary = computes[0]!;
  }

  async stopPrimary(): Promise<void> {
    await this.sessions.end();
    await this.aurora('compute', 'stop', this.primary.name, ...WAIT);
  }

  async startPrimary(): Promise<void> {
    await this.aurora('compute', 'start', this.primary.name, ...WAIT);
  }

  /** Starts the stopped primary on an empty disk. Unless it `prewarms`, it fetches only the blocks that are asked for. */
  async startPrimaryCold(settings: DaemonSettings = {}, { prewarms = false } = {}): Promise<void> {
    const dir = path.join(this.root, 'compute', this.primary.name);
    const files = [
      ...(await fs.readdir(dir)).flatMap((name) => (name.endsWith('.log') ? [] : path.join(dir, name))),
      path.join(this.host, FIRST_READS),
    ];
    await run('rm', ['-rf', '--', ...files]);
    this.signal.throwIfAborted();
    await this.command(['compute', 'start', this.primary.name, ...WAIT], {
      AURORA_COMPUTE_SETTINGS: JSON.stringify({ ...(!prewarms && NO_PREWARM), ...settings }),
    });
  }

  /** Puts the primary to sleep. The next client wakes it. */
  async suspend(): Promise<void> {
    await this.sessions.end();
    await this.aurora('compute', 'suspend', this.primary.name, ...WAIT);
  }

  /** Adds a replica, unless there is one. */
  async ensureReplica(): Promise<void> {
    if (this.replica) return;
    // It starts at the last checkpoint that the nodes have applied, and waits only briefly for a new one.
    await sql(this, 'checkpoint');
    await this.rest();
    await this.addReplica();
  }

  /** Adds a replica at once. The cluster must have none. */
  async addReplica(settings?: DaemonSettings): Promise<void> {
    const replica = { name: `r${++this.made}`, port: await freePort() };
    this.signal.throwIfAborted();
    await this.command(
      ['replica', 'add', replica.name, `--port=${replica.port}`, ...WAIT],
      settings && { AURORA_COMPUTE_SETTINGS: JSON.stringify(settings) },
    );
    this.replica = replica;
  }

  /** Removes the replica, if there is one. */
  async removeReplica(): Promise<void> {
    if (!this.replica) return;
    await this.aurora('replica', 'remove', this.replica.name, '--mode=immediate', ...WAIT);
    this.replica = null;
  }

  /** The primary and the replica exchange their roles. */
  async switchOver(): Promise<void> {
    await this.sessions.end();
    await this.aurora('promote', this.replica!.name, ...WAIT);
    [this.primary, this.replica] = [this.replica!, this.primary];
  }

  /**
   * Kills the primary. Returns the milliseconds until the replica has taken over and committed `statement`. The
   * cluster then has no replica. `before` ends just before the kill, and `after` begins just after that commit.
   */
  async failOver(
    statement: string,
    { before, after }: Partial<Record<'before' | 'after', () => Promise<unknown>>> = {},
  ): Promise<number> {
    await this.sessions.end();
    const { pid, postgresPid } = await this.reportOf(this.primary);
    const processes = [pid, postgresPid].flatMap((one) => processOf(one) ?? []);
    await before?.();
    const begun = performance.now();
    for (const one of processes) signalTo(one, 'SIGKILL');
    [this.primary, this.replica] = [this.replica!, this.primary];
    await this.untilCommit(statement, 'the replica did not take over');
    const ms = performance.now() - begun;
    await after?.();
    for (const one of processes)
      if (!(await gone(one, TIMEOUT_MS)))
        throw new DbError('LAB_NODE', `process ${one.pid} of the primary does not end`);
    await this.removeReplica();
    return ms;
  }

  /**
   * Kills a process of the primary's PostgreSQL, which ends all others. Returns the milliseconds until it has started
   * again and committed `statement`.
   */
  async crashPostgres(statement: string): Promise<number> {
    const session = await this.client();
    const { rows } = await session.query<{ pid: number }>(
      `select pid from pg_stat_activity where backend_type = 'background writer'`,
    );
    let hasEnded = false;
    session.once('end', () => (hasEnded = true));
    const begun = performance.now();
    signalTo(processOf(rows[0]!.pid), 'SIGKILL');
    // Until the postmaster has noticed, a commit still succeeds.
    await until(() => hasEnded, {
      failure: 'PostgreSQL has not crashed',
      timeoutMs: TIMEOUT_MS,
      signal: this.signal,
    });
    await this.untilCommit(statement, 'PostgreSQL did not start again');
    return performance.now() - begun;
  }

  private async untilCommit(statement: string, failure: string): Promise<void> {
    let refusal: unknown;
    const commits = async (): Promise<boolean> => {
      try {
        await (await this.client()).query(statement);
        return true;
      } catch (err) {
        refusal = err; // it is starting, still a replica, or between its two roles
        return false;
      } finally {
        await this.sessions.end();
      }
    };
    await until(commits, { failure: 'no commit', timeoutMs: TIMEOUT_MS, signal: this.signal }).catch(
      (cause: unknown) => {
        throw new DbError('LAB_NOT_SETTLED', `${failure}: ${String(refusal)}`, { cause });
      },
    );
  }

  async close(): Promise<void> {
    await this.sessions.end();
    // Exit status 3 of `status`: it does not run; 4: it was not fully created.
    const isDown = (err: unknown): boolean => [3, 4].includes((err as { code: number }).code);
    if (!existsSync(this.root) || (await this.command(['status']).then(() => false, isDown))) return;
    await this.command(['stop', '--mode=immediate', ...WAIT]);
  }

  private async hasApplied(): Promise<boolean> {
    const { storage, volume } = await this.status();
    return storage.every(({ applied }) => applied === volume.commitLsn);
  }

  async status(...flags: string[]): Promise<ClusterReport> {
    return JSON.parse(await this.aurora('status', '--json', ...flags)) as ClusterReport;
  }

  private async reportOf({ name }: Compute): Promise<ComputeReport> {
    return (await this.status()).computes.find((one) => one.name === name)!;
  }

  /** Runs a command, unless the benchmark was interrupted. */
  aurora(...args: string[]): Promise<string> {
    this.signal.throwIfAborted();
    return this.command(args);
  }

  /** Returns the command's output. The error of a failure has its messages, and its exit status as `code`. */
  private async command(args: readonly string[], variables: Settings = {}): Promise<string> {
    const { storage } = this.options;
    const ofNodes = storage && { AURORA_STORAGE_SETTINGS: JSON.stringify(storage) };
    const env = { ...process.env, ...ofNodes, ...variables, AURORA_HOME: this.root };
    return (await run(process.execPath, [this.program, ...args], { env })).stdout;
  }
}
