/** An OpenAurora cluster as a server of the laboratory. */
import { existsSync, realpathSync, rmSync } from 'node:fs';
import type { CreateOptions } from '../../src/cluster/create/create.js';
import { computeStatus } from '../../src/cluster/daemons/control-client.js';
import { freePort } from '../../src/cluster/ports.js';
import { withNodes } from '../../src/cluster/status/node-clients.js';
import { toolAccess } from '../../src/cluster/tls/access.js';
import { recordTrace } from '../../src/cluster/trace/record.js';
import { controlSocketPath } from '../../src/compute/control/status.js';
import { computeDirs } from '../../src/compute/dirs.js';
import { keptFileOf } from '../../src/compute/warm/kept-cache.js';
import { DbError } from '../../src/engine/errors.js';
import { Trace } from '../../src/engine/trace/trace.js';
import type { TraceData, TraceOptions } from '../../src/engine/trace/types.js';
import type {
  AuroraServer,
  Counters,
  DaemonSettings,
  Metrics,
  Reader,
  RestartOptions,
  Settings,
  Stalls,
} from '../../src/experiment/index.js';
import { ClusterDriver, PRIMARY } from './cluster-driver.js';
import type { ClusterPlan } from './cluster-plan.js';
import { withDaemonSettings } from './daemon-settings.js';
import { HostComputes } from './host-computes.js';
import {
  Inspector,
  postgresSettings,
  type Applied,
  type Inspected,
  type ServerContext,
} from './inspector.js';
import { metricsPageOf, parseMetrics } from './metrics.js';
import { DAEMON_MS, NodeProcess, stall, type Methods } from './node-process.js';
import {
  checkComputePostgres,
  checkNames,
  checkNode,
  checkRestart,
  checkStalls,
  rethrowStart,
} from './options.js';
import { SHARED_SETTINGS } from './postgres-instance.js';
import { sql, type AddedReader } from './sessions.js';
import { untilIdle, until } from './waiting.js';

/** How long storage nodes may take to apply a bulk load. */
const SETTLE_MS = 900_000;
const STATUS_TIMEOUT_MS = 5000;

export interface ClusterContext extends ServerContext {
  /** Checks and completes the settings that a reader has of its own. */
  readerPlan(compute: DaemonSettings): Promise<DaemonSettings>;
}

export interface ReaderOptions {
  /** The replica takes over when the primary fails. */
  readonly failover?: boolean;
  readonly compute?: DaemonSettings;
}

export class AuroraCluster extends ClusterDriver implements AuroraServer, Inspected {
  protected readonly processes = new Map<string, Methods<NodeProcess>>();
  /** The first is this host, which has the primary. Readers go to the others in turn, if there are any. */
  protected readonly hosts: Methods<HostComputes>[] = [new HostComputes(this)];
  private readonly readers = new Map<string, { host: Methods<HostComputes>; compute: DaemonSettings }>();
  /** By compute, as last reported. */
  private readonly evictedByDefault = new Map<string, number>();
  private readonly killed = new Set<string>();
  private readonly inspector: Inspector;
  /** The settings of PostgreSQL that the primary was last started with. */
  private asked: Settings = {};
  private made = 0;

  constructor(
    readonly root: string,
    protected plan: ClusterPlan,
    private readonly context: ClusterContext,
  ) {
    super(root, DAEMON_MS);
    this.inspector = new Inspector(context, {
      applied: () => this.applied(),
      policyErrors: () => this.policyErrors(),
    });
  }

  /** Creates the cluster in the new directory `root`, and starts it. */
  async start(): Promise<this> {
    const { copies, writeQuorum, zones, nodes } = this.plan;
    const { signal } = this.context;
    try {
      await this.create({
        port: await freePort(),
        storageNodes: Object.keys(nodes).length,
        copies,
        writeQuorum,
        zones,
        computeName: PRIMARY,
        laboratory: true,
        authLocal: 'trust',
        // Only through the socket, which is in a private directory.
        authHost: 'reject',
        password: null,
        initdbArgs: ['-E', 'UTF8', '--locale', 'C'],
        signal,
      });
      this.poll();
      await this.startNodes();
      await this.startWith({}, (settings) => this.manager.start({ timeoutMs: DAEMON_MS, settings, signal }));
      return this;
    } catch (err) {
      await this.close();
      throw err;
    }
  }

  get host(): string {
    return this.socketDir;
  }

  get user(): string {
    return this.superuser;
  }

  async settle(): Promise<void> {
    await sql(this, 'checkpoint');
    await this.rest();
  }

  /** Waits for the background work, as `settle` does, but without a checkpoint. */
  async rest(): Promise<void> {
    await this.caughtUp();
    await untilIdle(() => this.processorMs(), this.context.signal, this.context.say);
  }

  /** Waits until every storage node that was not killed has applied all committed WAL. Returns the commit LSN. */
  caughtUp(): Promise<string> {
    return until(
      async () => {
        const { storage, volume } = await this.status();
        const isBehind = storage.some(
          ({ id, applied }) => !this.killed.has(id) && applied !== volume.commitLsn,
        );
        return !isBehind && volume.commitLsn;
      },
      { failure: 'storage nodes are behind', timeoutMs: SETTLE_MS, signal: this.context.signal },
    );
  }

  async counters(): Promise<Counters> {
    const { walBytes, sentBytes } = await computeStatus(this, PRIMARY, STATUS_TIMEOUT_MS);
    return { walBytes, sentBytes, processorMs: await this.processorMs() };
  }

  async metrics(): Promise<Metrics> {
    const { volumeId, tls } = this.withManifest(({ volume }) => toolAccess(this.layout, volume));
    const nodes = this.storageNodes.filter(({ id }) => !this.killed.has(id));
    const [compute, ...pages] = await Promise.all([
      metricsPageOf('the compute', { socketPath: controlSocketPath(this.socketDir, PRIMARY) }),
      ...nodes.map(({ id, host, port }) =>
        metricsPageOf(`storage node ${id}`, { host, port, ...tls?.context }),
      ),
    ]);
    return {
      compute: parseMetrics(compute),
      nodes: Object.fromEntries(
        nodes.map(({ id }, i) => [id, parseMetrics(pages[i]!, { node: id, volume: volumeId })]),
      ),
    };
  }

  async trace(work: () => Promise<unknown>, options: TraceOptions = {}): Promise<Trace> {
    return new Trace(await this.record(work, options));
  }

  async restart(settings: Settings = {}, options: RestartOptions = {}): Promise<void> {
    checkRestart(settings, options);
    checkComputePostgres(settings);
    await this.stopPrimary();
    await this.startPrimary(settings, options);
    if (options.cache !== 'warm') return;
    const { cache } = await computeStatus(this, PRIMARY, STATUS_TIMEOUT_MS);
    if (cache?.start !== 'warm')
      throw new DbError('LAB_NOT_SETTLED', `a restart that should be warm was cold (${cache?.coldReason})`, {
        hint: 'A warm restart needs the setting "keepCache", and room on the disk for the cache.',
      });
  }

  /**
   * Restarts the primary with these settings for its daemon. They hold for all computes from now on. With
   * `erase` it starts on an empty disk.
   */
  async reconfigure(compute: DaemonSettings, { erase = false } = {}): Promise<void> {
    await this.stopPrimary();
    this.plan = { ...this.plan, compute };
    if (erase) await this.eraseCompute();
    await this.startPrimary();
  }

  override async stopPrimary(): Promise<void> {
    await this.inspector.stopping();
    await super.stopPrimary();
  }

  override async startPrimary(settings: Settings = {}, options: RestartOptions = {}): Promise<void> {
    this.context.signal.throwIfAborted();
    const { cache = this.plan.compute['keepCache'] === true ? 'warm' : 'cold' } = options;
    const { current } = computeDirs(this.computeDir, this.socketDir, PRIMARY);
    // Without its description the cache is not adopted. Turning keepCache off would also spoil the next restart.
    if (cache === 'cold' && existsSync(current)) rmSync(keptFileOf(realpathSync(current)), { force: true });
    await this.startWith(settings, (all) => super.startPrimary(all));
  }

  async addReader(query: string, options: ReaderOptions = {}): Promise<Reader & { name: string }> {
    const { name, host, port, createdMs, createdBytes } = await this.startReader(query, options);
    return {
      name,
      createdMs,
      createdBytes,
      client: (database) => this.sessions.connect({ host, port, user: this.user }, database),
      remove: () => this.removeReader(name),
    };
  }

  async startReader(query: string, options: ReaderOptions): Promise<AddedReader> {
    this.context.signal.throwIfAborted();
    checkNames('addReader()', options, ['compute', 'failover']);
    const { failover = false } = options;
    const compute = options.compute ? await this.context.readerPlan(options.compute) : this.plan.compute;
    const host = this.hosts[1 + (this.made % (this.hosts.length - 1))] ?? this.hosts[0]!;
    const name = `r${++this.made}`;
    const added = await host.addReplica(name, query, { failover, compute, settings: this.settings({}) });
    this.readers.set(name, { host, compute });
    if (options.compute) this.inspector.started();
    return added;
  }

  async removeReader(name: string): Promise<void> {
    await this.inspector.look();
    const { host } = this.readers.get(name) ?? { host: this.hosts[0]! };
    this.readers.delete(name);
    await host.removeReplica(name);
  }

  async killNode(id: string): Promise<void> {
    const node = this.node(id);
    await this.inspector.look();
    this.killed.add(id);
    await node.kill();
  }

  async startNode(id: string): Promise<void> {
    this.context.signal.throwIfAborted();
    await this.node(id).start(this.plan.nodes[id]!);
    this.killed.delete(id);
  }

  async whileStalling<T>(stalls: Stalls, work: () => Promise<T>): Promise<T> {
    const end = this.beginStalls(stalls);
    try {
      return await work();
    } finally {
      await end();
    }
  }

  /** The storage nodes, with a pid where they run. */
  nodes(): { id: string; host: string; port: number; pid: number | null }[] {
    return this.storageNodes.map(({ id, host, port }) => ({ id, host, port, pid: this.storagePid(id) }));
  }

  inspect(): Promise<readonly Applied[]> {
    return this.inspector.inspect();
  }

  override async close(): Promise<void> {
    await this.inspector.stopping();
    await super.close();
  }

  /** Creates the cluster, and fills `processes`. */
  protected async create(options: Omit<CreateOptions, 'root'>): Promise<void> {
    await this.manager.create(options);
    for (const { id } of this.storageNodes)
      this.processes.set(id, new NodeProcess(this.layout.run, id, () => this.startStorage(id)));
  }

  /** Starts the nodes one by one if they have settings of their own; otherwise the cluster's start does. */
  protected async startNodes(): Promise<void> {
    if (Object.values(this.plan.nodes).every((settings) => Object.keys(settings).length === 0)) return;
    for (const id of this.processes.keys()) await this.startNode(id);
  }

  protected async record(work: () => Promise<unknown>, options: TraceOptions): Promise<TraceData> {
    checkNames('trace()', options, ['sample', 'limit']);
    const data = await recordTrace(controlSocketPath(this.socketDir, PRIMARY), options, () => work());
    // They say why a trace does not cover all of the work.
    for (const note of data.notes) this.context.say(`trace: ${note}`);
    if (data.lost > 0) this.context.say(`trace: ${data.lost} requests are missing; use a smaller sample`);
    return data;
  }

  protected beginStalls(stalls: Stalls): () => Promise<void> {
    checkStalls(stalls);
    const running = [...this.processes].flatMap(([id, node]) => (this.killed.has(id) ? [] : node));
    return stall(running, stalls);
  }

  private node(id: string): Methods<NodeProcess> {
    checkNode(id, [...this.processes.keys()]);
    return this.processes.get(id)!;
  }

  private async startWith(more: Settings, start: (settings: Settings) => Promise<unknown>): Promise<void> {
    this.asked = this.settings(more);
    // Any run of an experiment may be followed by a warm restart.
    const compute = { ...(this.context.isInspected && { keepCache: true }), ...this.plan.compute };
    await withDaemonSettings('compute', compute, () => start(this.asked)).catch(rethrowStart);
    this.inspector.started();
  }

  private settings(more: Settings): Settings {
    return { ...SHARED_SETTINGS, ...this.plan.settings, ...more };
  }

  private async processorMs(): Promise<number> {
    const times = await Promise.all(
      [...this.processes.values(), ...this.hosts].map((one) => one.processorMs()),
    );
    return times.reduce((sum, ms) => sum + ms, 0);
  }

  private async applied(): Promise<Applied> {
    const nodes: Record<string, DaemonSettings> = {};
    const readers: Record<string, DaemonSettings> = {};
    const add = (to: typeof nodes, name: string, settings: DaemonSettings | null): void => {
      if (settings) to[name] = settings;
    };
    for (const [id, node] of this.processes) add(nodes, id, await node.settings());
    for (const [name, { host, compute }] of this.readers)
      if (compute !== this.plan.compute) add(readers, name, await host.settings(name));
    const postgres = await postgresSettings(this, this.asked);
    const compute = await this.hosts[0]!.settings(PRIMARY);
    return {
      postgres,
      ...(compute && { compute }),
      nodes,
      ...(Object.keys(readers).length > 0 && { readers }),
    };
  }

  /** Asks the daemons that have a policy of the user's. */
  private async policyErrors(): Promise<string[]> {
    const hasPolicy = ({ policies, switches }: DaemonSettings): boolean =>
      Boolean(policies ?? (switches as DaemonSettings | undefined)?.['replayPolicy']);
    const errors: string[] = [];
    const primary = { host: this.hosts[0]!, compute: this.plan.compute };
    for (const [name, { host, compute }] of [[PRIMARY, primary] as const, ...this.readers]) {
      if (!hasPolicy(compute)) continue;
      const { errors: own, evictedByDefault } = await host.policies(name);
      errors.push(...own);
      if (evictedByDefault > 0 && evictedByDefault !== this.evictedByDefault.get(name))
        this.context.say(
          `warning: the cache of compute ${name} was over its limit, and the default has evicted ${evictedByDefault} blocks in place of your policy`,
        );
      this.evictedByDefault.set(name, evictedByDefault);
    }
    const answers = await withNodes(this.root, 'lab', (nodes) =>
      nodes.askAllSettled(
        (client) => client.status(DAEMON_MS),
        ({ id }) => !this.killed.has(id) && hasPolicy(this.plan.nodes[id]!),
      ),
    );
    for (const { id, value, problem } of answers)
      for (const text of value ? (value.policyErrors ?? []) : [problem])
        errors.push(`storage node ${id}: ${text}`);
    return errors;
  }
}
