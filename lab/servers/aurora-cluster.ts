/** An OpenAurora cluster as a server of the laboratory. */
import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { controlRequest } from '../../src/cluster/daemons/control-client.js';
import { Cluster } from '../../src/cluster/directory/cluster.js';
import { clusterLayout } from '../../src/cluster/directory/layout.js';
import { storagePid } from '../../src/cluster/directory/running.js';
import { freePort } from '../../src/cluster/ports.js';
import { controlSocketPath, type ComputeStatus } from '../../src/compute/control/status.js';
import type {
  AuroraServer,
  ClusterOptions,
  Counters,
  DaemonSettings,
  Reader,
  Settings,
  Stalls,
} from '../../src/experiment/index.js';
import { signalTo } from '../../src/net/daemon/pid-file.js';
import { ClusterDriver, PRIMARY } from './cluster-driver.js';
import { diskBytes, SHARED_SETTINGS } from './postgres-instance.js';
import { postgresMs, processorMs } from './processor-time.js';
import { sql } from './sessions.js';
import { untilIdle, until } from './waiting.js';

const TIMEOUT_MS = 120_000;
/** How long storage nodes may take to apply a bulk load. */
const SETTLE_MS = 900_000;
const STATUS_TIMEOUT_MS = 5000;

export class AuroraCluster extends ClusterDriver implements AuroraServer {
  private made = 0;

  private constructor(
    readonly root: string,
    private options: ClusterOptions,
    private readonly signal: AbortSignal,
    private readonly say: (text: string) => void,
  ) {
    super(root, TIMEOUT_MS);
  }

  /** Creates a cluster in the new directory `root`, and starts it. */
  static async start(
    root: string,
    options: ClusterOptions,
    signal: AbortSignal,
    say: (text: string) => void,
  ): Promise<AuroraCluster> {
    const server = new AuroraCluster(root, options, signal, say);
    try {
      await server.create();
      await server.startNodes();
      await server.compute(() =>
        server.manager.start({ timeoutMs: TIMEOUT_MS, settings: server.settings({}), signal }),
      );
      return server;
    } catch (err) {
      await server.close();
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
    await untilIdle(() => this.processorMs(), this.signal, this.say);
  }

  /** Waits until every storage node has applied all committed WAL. Returns the commit LSN. */
  caughtUp(): Promise<string> {
    return until(
      async () => {
        const { storage, volume } = await this.status();
        return storage.every((node) => node.applied === volume.commitLsn) && volume.commitLsn;
      },
      { failure: 'storage nodes are behind', timeoutMs: SETTLE_MS, signal: this.signal },
    );
  }

  async counters(): Promise<Counters> {
    const socket = controlSocketPath(this.host, PRIMARY);
    const { walBytes, sentBytes } = await controlRequest<ComputeStatus>(
      socket,
      'GET',
      '/status',
      STATUS_TIMEOUT_MS,
    );
    return { walBytes, sentBytes, processorMs: this.processorMs() };
  }

  async restart(settings: Settings): Promise<void> {
    await this.stopPrimary();
    await this.startPrimary(settings);
  }

  /**
   * Restarts the primary with these settings for its daemon. They hold for all computes from now on. With
   * `erase` it starts on an empty disk.
   */
  async reconfigure(compute: DaemonSettings, { erase = false } = {}): Promise<void> {
    this.options = { ...this.options, compute };
    await this.stopPrimary();
    if (erase) await this.eraseCompute();
    await this.startPrimary();
  }

  override async startPrimary(settings: Settings = {}): Promise<void> {
    this.signal.throwIfAborted();
    await this.compute(() => super.startPrimary(this.settings(settings)));
  }

  /** With `failover` the replica takes over when the primary fails. */
  async addReader(
    query: string,
    { failover = false, compute = this.options.compute } = {},
  ): Promise<Reader & { name: string }> {
    this.signal.throwIfAborted();
    const { host, user } = this;
    const name = `r${++this.made}`;
    const begun = performance.now();
    const { port } = await withDaemonSettings('compute', compute, () =>
      this.manager.computes.addReplica(name, {
        timeoutMs: TIMEOUT_MS,
        failover,
        settings: this.settings({}),
      }),
    );
    const at = { host, port, user };
    const first = await this.sessions.connect(at);
    await first.query(query);
    const createdMs = performance.now() - begun;
    const { dir } = this.withManifest(({ computes }) => computes.find((one) => one.name === name)!);
    await first.end();
    return {
      name,
      createdMs,
      createdBytes: await diskBytes(dir),
      client: (database) => this.sessions.connect(at, database),
      remove: () => this.manager.computes.removeReplica(name, { mode: 'immediate', timeoutMs: TIMEOUT_MS }),
    };
  }

  killNode(id: string): Promise<void> {
    return this.killStorage(id);
  }

  async startNode(id: string): Promise<void> {
    this.signal.throwIfAborted();
    const { storage = {} } = this.options;
    const settings: DaemonSettings = typeof storage === 'function' ? storage(id) : storage;
    await withDaemonSettings('storage', settings, () => this.startStorage(id));
  }

  whileStalling<T>(stalls: Stalls, work: () => Promise<T>): Promise<T> {
    return whileStalling(this.root, stalls, work);
  }

  /** The storage nodes, with a pid where they run. */
  nodes(): { id: string; host: string; port: number; pid: number | null }[] {
    return this.storageNodes.map(({ id, host, port }) => ({ id, host, port, pid: this.storagePid(id) }));
  }

  private async create(): Promise<void> {
    const { storageNodes = 3, copies, writeQuorum, zones } = this.options;
    await this.manager.create({
      port: await freePort(),
      storageNodes,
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
      signal: this.signal,
    });
    this.poll();
  }

  /** Starts the nodes one by one if they have settings of their own; otherwise the cluster's start does. */
  private async startNodes(): Promise<void> {
    if (this.options.storage === undefined) return;
    for (const { id } of this.nodes()) await this.startNode(id);
  }

  private compute<T>(start: () => Promise<T>): Promise<T> {
    return withDaemonSettings('compute', this.options.compute, start);
  }

  private settings(more: Settings): Record<string, string> {
    return { ...SHARED_SETTINGS, ...this.options.settings, ...more };
  }

  private processorMs(): number {
    let sum = 0;
    for (const { pid } of this.nodes()) sum += processorMs(pid);
    for (const { name, dir } of this.withManifest(({ computes }) => computes)) {
      const { senders, others } = postgresMs(this.postgresPid(dir));
      sum += processorMs(this.computePid(name)) + senders + others;
    }
    return sum;
  }
}

// Settings of daemons that the laboratory starts, beyond those that a cluster's commands can give.

const VARIABLES = { storage: 'AURORA_STORAGE_SETTINGS', compute: 'AURORA_COMPUTE_SETTINGS' } as const;

/** The queue of starts: the process has one environment, so only one start at a time may change it. */
let turn: Promise<unknown> = Promise.resolve();

/** Runs `start` with these settings for daemons of the kind that it starts; one at a time. */
function withDaemonSettings<T>(
  kind: keyof typeof VARIABLES,
  settings: DaemonSettings | undefined,
  start: () => Promise<T>,
): Promise<T> {
  const mine = turn.then(async () => {
    // A node that dies must fail the experiment, not come back and spoil its figures. And experiments
    // restart a compute in order to empty its cache.
    const wanted = {
      ...(settings && { [VARIABLES[kind]]: JSON.stringify(settings) }),
      AURORA_RESTART: 'off',
      AURORA_WARM_START: 'off',
    };
    const before = { ...process.env };
    Object.assign(process.env, wanted);
    try {
      return await start();
    } finally {
      for (const name of Object.keys(wanted))
        if (name in before) process.env[name] = before[name];
        else delete process.env[name];
    }
  });
  turn = mine.catch(() => undefined); // the caller gets the error from `mine`
  return mine;
}

// Stalls: storage nodes stop now and then, as if the system or a neighbour held them up.

/** Stops one node after the other while `work` runs. All nodes continue when it has ended. */
async function whileStalling<T>(root: string, stalls: Stalls, work: () => Promise<T>): Promise<T> {
  const over = new AbortController();
  const stalling = stall(storagePids(root), stalls, over.signal);
  try {
    return await work();
  } finally {
    over.abort();
    await stalling;
  }
}

/** Continues the nodes that a killed run left stopped: a stopped process handles no other signal. */
export function continueNodes(root: string): void {
  if (existsSync(clusterLayout(root).manifest)) for (const pid of storagePids(root)) signalTo(pid, 'SIGCONT');
}

async function stall(
  pids: readonly number[],
  { forMs, everyMs }: Stalls,
  signal: AbortSignal,
): Promise<void> {
  const pause = (ms: number): Promise<void> => sleep(ms, undefined, { signal }).catch(() => undefined);
  for (let i = 0; !signal.aborted; i++) {
    const pid = pids[i % pids.length]!;
    signalTo(pid, 'SIGSTOP');
    try {
      await pause(forMs);
    } finally {
      signalTo(pid, 'SIGCONT');
    }
    await pause(everyMs - forMs);
  }
}

function storagePids(root: string): number[] {
  return Cluster.use(root, ({ layout, manifest }) =>
    manifest.storageNodes.flatMap(({ id }) => storagePid(layout, id) ?? []),
  );
}
