/** An OpenAurora cluster as a server of the laboratory. */
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import type pg from 'pg';
import type { CreateOptions } from '../../src/cluster/create/create.js';
import { freePort } from '../../src/cluster/ports.js';
import { withNodes } from '../../src/cluster/connections/node-clients.js';
import { toolAccess } from '../../src/cluster/tls/access.js';
import { DbError, errorMessage } from '../../src/base/errors.js';
import type { Trace } from '../../src/engine/trace/trace.js';
import type { TraceData, TraceOptions } from '../../src/engine/trace/types.js';
import type {
  AuroraServer,
  Counters,
  DaemonSettings,
  Metrics,
  ReaderOptions,
  Replica,
  RestartOptions,
  Settings,
  Stalls,
} from '../../src/experiment/index.js';
import { ClusterDriver, PRIMARY } from './cluster-driver.js';
import type { ClusterPlan } from './cluster-plan.js';
import { withDaemonSettings } from './daemon-settings.js';
import type { Address } from './fault-net.js';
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
  badSetting,
  checkComputePostgres,
  checkNames,
  checkNode,
  checkRestart,
  checkStalls,
  rethrowStart,
} from './options.js';
import { SHARED_SETTINGS } from './postgres-instance.js';
import { nameProfiles } from './profiles.js';
import { replicaOf, traceOf } from './readers.js';
import { sql, type AddedReader } from './sessions.js';
import { untilIdle, until } from './waiting.js';

/** How long storage nodes may take to apply a bulk load. */
const SETTLE_MS = 900_000;

export interface ClusterContext extends ServerContext {
  /** Checks and completes the settings that a reader has of its own. */
  readerPlan(compute: DaemonSettings): Promise<DaemonSettings>;
  /** The cluster's directory is examined afterwards. */
  readonly isKept?: boolean;
}

interface Compute {
  readonly name: string;
  readonly host: Methods<HostComputes>;
  /** The settings of its daemon, unless they are the cluster's. */
  readonly own?: DaemonSettings;
  /** Where clients find it after a failover. Absent if it does not take over. */
  readonly takesOverAt?: Address;
}

export class AuroraCluster extends ClusterDriver implements AuroraServer, Inspected {
  readonly password?: string;
  protected readonly processes = new Map<string, Methods<NodeProcess>>();
  /** The first is this host, which has the first primary. Readers go to those without the primary in turn, if there are any. */
  protected readonly hosts: Methods<HostComputes>[] = [new HostComputes(this)];
  private readonly readers = new Map<string, Compute>();
  /** The reader that has taken over last. */
  private successor: Compute | null = null;
  /** Primaries that a failover has killed. They are removed later, so that this does not count as its time. */
  private readonly deposed: Compute[] = [];
  private readonly warnings: string[] = [];
  /** By compute, as last reported. */
  private readonly evictedByDefault = new Map<string, number>();
  private readonly killed = new Set<string>();
  private readonly inspector: Inspector;
  /** The settings of PostgreSQL that the primary was last started with. */
  private asked: Settings = {};
  private made = 0;
  private isOpen = false;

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
      await this.startWith({}, (settings, compute) =>
        withDaemonSettings('compute', compute, () =>
          this.manager.start({ timeoutMs: DAEMON_MS, settings, signal }),
        ),
      );
      await this.limitNodes(this.plan.processorShare);
      this.isOpen = true;
      return this;
    } catch (err) {
      await this.close();
      throw err;
    }
  }

  get host(): string {
    return this.successor?.takesOverAt?.host ?? this.socketDir;
  }

  get user(): string {
    return this.superuser;
  }

  override client(database?: string, user = this.user): Promise<pg.Client> {
    const { host, port, password } = this;
    return this.sessions.connect({ host, port, user, password }, database);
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
    const { walBytes, sentBytes } = await this.primary.host.status(this.primary.name);
    return { walBytes, sentBytes, processorMs: await this.processorMs() };
  }

  async metrics(name = this.primary.name): Promise<Metrics> {
    const { volumeId, tls } = this.withManifest(({ volume }) => toolAccess(this.layout, volume));
    const nodes = this.storageNodes.filter(({ id }) => !this.killed.has(id));
    const [compute, ...pages] = await Promise.all([
      this.hostOf(name).metricsPage(name),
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

  trace(work: () => Promise<unknown>, options?: TraceOptions): Promise<Trace> {
    return traceOf(this, work, options);
  }

  /** Returns the name for `endTrace`. */
  async startTrace(options: TraceOptions, name = this.primary.name): Promise<string> {
    checkNames('trace()', options, ['sample', 'limit']);
    await this.hostOf(name).startTrace(name, options);
    return name;
  }

  async endTrace(name: string): Promise<TraceData> {
    const data = await this.hostOf(name).endTrace(name);
    // They say why a trace does not cover all of the work.
    for (const note of data.notes) this.context.say(`trace: ${note}`);
    if (data.lost > 0) this.context.say(`trace: ${data.lost} requests are missing; use a smaller sample`);
    return data;
  }

  async restart(settings: Settings = {}, options: RestartOptions = {}): Promise<void> {
    checkRestart(settings, options);
    checkComputePostgres(settings);
    await this.stopPrimary();
    await this.startPrimary(settings, options);
    if (options.cache === 'warm') await this.assertWarm('restart');
  }

  async crash(options: RestartOptions = {}): Promise<void> {
    checkRestart({}, options, 'crash()');
    if (this.candidates.length > 0)
      throw badSetting(
        'crash() would compete with a reader that takes over',
        'Call failOver(), or add the reader without "failover".',
      );
    await this.killPrimary();
    await this.startPrimary(this.asked, options);
    if (options.cache === 'warm') await this.assertWarm('restart');
  }

  async failOver(options = {}): Promise<void> {
    checkNames('failOver()', options, []);
    const { candidates, primary } = this;
    if (candidates.length === 0)
      throw badSetting(
        'failOver() needs a reader that takes over',
        'Before each failover, call addReader(query, { failover: true }).',
      );
    await this.killPrimary();
    const promoted = async (): Promise<Compute | null> => {
      for (const one of candidates) {
        const { role, state } = await one.host.status(one.name);
        if (role === 'primary' && state === 'running') return one;
      }
      return null;
    };
    const { signal } = this.context;
    this.successor = await until(promoted, {
      failure: 'no replica has taken over',
      timeoutMs: DAEMON_MS,
      signal,
    });
    this.port = this.successor.takesOverAt!.port;
    this.readers.delete(this.successor.name);
    this.deposed.push(primary);
    this.asked = this.settings({});
    this.inspector.started();
    if (this.asPrimary(this.successor.own)['keepCache'] === true) await this.assertWarm('failover');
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
    await this.sessions.end();
    await this.primary.host.stop(this.primary.name);
  }

  override async startPrimary(settings: Settings = {}, options: RestartOptions = {}): Promise<void> {
    this.context.signal.throwIfAborted();
    const { name, host, own = this.plan.compute } = this.primary;
    const { cache = own['keepCache'] === true ? 'warm' : 'cold' } = options;
    this.evictedByDefault.delete(name);
    await this.startWith(settings, (all, compute) => host.start(name, all, compute, cache === 'cold'));
  }

  async addReader(query: string, options: ReaderOptions = {}): Promise<Replica> {
    return replicaOf(this, this.sessions, this, await this.startReader(query, options));
  }

  async startReader(query: string, options: ReaderOptions): Promise<AddedReader> {
    this.context.signal.throwIfAborted();
    checkNames('addReader()', options, ['compute', 'failover']);
    const { failover = false } = options;
    const own = options.compute && (await this.context.readerPlan(options.compute));
    const compute = failover ? this.asPrimary(own) : (own ?? this.plan.compute);
    const others = this.hosts.filter((one) => one !== this.primary.host);
    const host = others[this.made % others.length] ?? this.primary.host;
    const name = `r${++this.made}`;
    const added = await host.addReplica(name, query, { failover, compute, settings: this.settings({}) });
    this.readers.set(name, { name, host, own, ...(failover && { takesOverAt: added }) });
    for (const old of this.deposed.splice(0)) await old.host.removeReplica(old.name);
    if (options.compute) this.inspector.started();
    return added;
  }

  async removeReader(name: string): Promise<void> {
    await this.inspector.look();
    const host = this.hostOf(name);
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
    await this.limitNodes(this.plan.processorShare, [id]);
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

  async takeWarnings(): Promise<string[]> {
    return this.warnings.splice(0);
  }

  override async close(): Promise<void> {
    await this.inspector.stopping();
    try {
      await this.limitNodes(null);
      if (this.context.isKept && this.isOpen) await this.stopForKeeping();
    } finally {
      this.isOpen = false;
      await super.close();
    }
  }

  /** Saves the last metrics, and stops the daemons in order, since a killed one writes no profile. */
  private async stopForKeeping(): Promise<void> {
    const warn = (what: string) => (err: unknown) =>
      this.context.say(`warning: ${what}: ${errorMessage(err)}`);
    await this.metrics()
      .then((all) => writeFileSync(path.join(this.root, 'metrics.json'), JSON.stringify(all, null, 2)))
      .catch(warn("a cluster's metrics are not kept"));
    await this.stop().catch(warn('a cluster has not stopped in order'));
    await nameProfiles(this.layout).catch(warn("a cluster's profiles lack the names of the sources"));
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

  protected beginStalls(stalls: Stalls): () => Promise<void> {
    checkStalls(stalls);
    const running = [...this.processes].flatMap(([id, node]) => (this.killed.has(id) ? [] : node));
    return stall(running, stalls);
  }

  private async limitNodes(share: number | null = null, ids = [...this.processes.keys()]): Promise<void> {
    if (this.plan.processorShare !== undefined) for (const id of ids) await this.node(id).limit(share);
  }

  private node(id: string): Methods<NodeProcess> {
    checkNode(id, [...this.processes.keys()]);
    return this.processes.get(id)!;
  }

  private get primary(): Compute {
    return this.successor ?? { name: PRIMARY, host: this.hosts[0]! };
  }

  private get candidates(): Compute[] {
    return [...this.readers.values()].filter(({ takesOverAt }) => takesOverAt);
  }

  /** For a compute that was removed it is the primary's, which then reports that. */
  private hostOf(name: string): Methods<HostComputes> {
    return (this.readers.get(name) ?? this.primary).host;
  }

  private async killPrimary(): Promise<void> {
    await this.inspector.stopping();
    await this.primary.host.kill(this.primary.name);
  }

  private async assertWarm(what: string): Promise<void> {
    const { cache } = await this.primary.host.status(this.primary.name);
    if (cache?.start !== 'warm')
      throw new DbError('LAB_NOT_SETTLED', `a ${what} that should be warm was cold (${cache?.coldReason})`, {
        hint: `A warm ${what} needs the setting "keepCache", and room on the disk for the cache.`,
      });
  }

  /** The settings of a daemon that is or may become the primary. In an experiment, a warm start may follow any run. */
  private asPrimary(own = this.plan.compute): DaemonSettings {
    return { ...(this.context.isInspected && { keepCache: true }), ...own };
  }

  private async startWith(
    more: Settings,
    start: (settings: Settings, compute: DaemonSettings) => Promise<unknown>,
  ): Promise<void> {
    this.asked = this.settings(more);
    await start(this.asked, this.asPrimary(this.primary.own)).catch(rethrowStart);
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
    for (const [name, { host, own }] of this.readers) if (own) add(readers, name, await host.settings(name));
    const postgres = await postgresSettings(this, this.asked);
    const compute = await this.primary.host.settings(this.primary.name);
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
    for (const { name, host, own = this.plan.compute } of [this.primary, ...this.readers.values()]) {
      if (!hasPolicy(own)) continue;
      const { policyErrors, pages } = await host.status(name);
      errors.push(...policyErrors.map((text) => `compute ${name}: ${text}`));
      const [{ evictedByDefault }, before] = [pages, this.evictedByDefault.get(name) ?? 0];
      // The counter begins again at a promotion.
      const blocks = evictedByDefault < before ? evictedByDefault : evictedByDefault - before;
      if (blocks > 0)
        this.warnings.push(
          `the cache of compute ${name} was over its limit, and the default has evicted ${blocks} blocks in place of your policy`,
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
