/**
 * Starts this host's daemons, and restarts those that should run and do not, main's and the branches'. Commands record
 * which should (base/daemon/wanted-file.ts). A storage node's own watchdog comes first.
 */
import { mkdirSync } from 'node:fs';
import { setImmediate } from 'node:timers/promises';
import { endDaemon } from './daemon-process.js';
import { startCluster, startCompute, startStorageNode, type StartOptions } from './start.js';
import { withCluster } from '../operation/context.js';
import { Cluster } from '../records/cluster.js';
import { branchLayouts, clusterLayout, type ClusterLayout } from '../directory/layout.js';
import { whileStartingHere } from './start-turn.js';
import { computeDaemonName, isActive, pidFile, storageDaemonName } from '../directory/running.js';
import type { Say } from '../operation/operation.js';
import { DbError, ignoring, isDbError, withHint } from '../../base/errors.js';
import { pause } from '../../base/timers.js';
import { DEATHS_MAX, pauseSeconds, RECOVERED_MS } from '../../base/daemon/restart-policy.js';
import { isWanted, recordUnwanted, recordWanted, wantedIn } from '../../base/daemon/wanted-file.js';
import { within } from '../../base/time/waiting.js';

/** The time that a compute has for its election, before it exits and is restarted. */
export const START_MS = 300_000;
/** Daemons that need longer, perhaps because they wait for other hosts, continue by themselves. */
const PATIENCE_MS = 10_000;
const ROUND_MS = 1000;
/** There may be hundreds of branches. */
const BRANCH_ROUNDS = 3;
const END_MS = 30_000;

interface Daemon {
  readonly layout: ClusterLayout;
  readonly name: string;
}

interface Watched extends Daemon {
  deaths: number;
  startedMs: number;
  /** Null: no restart is planned. Infinity: it has died too often. */
  dueMs: number | null;
}

export class Supervisor {
  private readonly watched = new Map<string, Watched>();
  private readonly home: ClusterLayout;

  constructor(
    root: string,
    private readonly say: Say,
    private readonly stop: AbortSignal,
  ) {
    this.home = clusterLayout(root);
  }

  /** Throws what startCluster throws, unless the daemons run or are on their way. */
  async start(addresses: Pick<StartOptions, 'port' | 'network'>): Promise<void> {
    const { root } = this.home;
    this.stop.throwIfAborted();
    for (const { dir } of Cluster.read(root).computes) mkdirSync(dir, { recursive: true, mode: 0o711 });
    const options = { ...addresses, root, timeoutMs: START_MS, wait: true, progress: this.say };
    await within(PATIENCE_MS, [this.stop], (enough) =>
      startCluster({ ...options, enough, hooks: { signal: this.stop } }),
    ).catch(ignoring('CLUSTER_RUNNING', 'CLUSTER_TIMEOUT'));
    this.expectAll();
  }

  /** A start only warns of a daemon that the cluster can do without. */
  private expectAll(): void {
    const listed = Cluster.use(this.home.root, ({ manifest }) =>
      manifest.cluster.branches.map(({ root }) => root),
    );
    for (const layout of [this.home, ...branchLayouts(this.home)]) {
      // Another host may have made a branch main while this one was off.
      const shouldRun = layout === this.home || (listed.includes(layout.root) && startsWithCluster(layout));
      for (const name of daemonsOf(layout))
        if (shouldRun) recordWanted(layout.run, name);
        else if (!isActive(layout.run, name)) recordUnwanted(layout.run, name);
    }
  }

  /** Returns when the signal fires. Throws CLUSTER_DAEMON_DIED when one of main's daemons keeps dying. */
  async run(): Promise<void> {
    for (let round = 0; await pause(ROUND_MS, this.stop); round++) {
      for (const layout of [this.home, ...(round % BRANCH_ROUNDS === 0 ? branchLayouts(this.home) : [])]) {
        this.findDead(layout);
        await setImmediate();
      }
      for (const [key, daemon] of this.watched) {
        if (!isWanted(daemon.layout.run, daemon.name)) this.watched.delete(key);
        else if ((daemon.dueMs ?? Infinity) <= performance.now() && !this.stop.aborted)
          await this.restart(daemon);
      }
    }
  }

  private findDead(layout: ClusterLayout): void {
    for (const name of wantedIn(layout.run)) {
      const key = pidFile(layout.run, name);
      const daemon = this.watched.get(key) ?? { layout, name, deaths: 0, startedMs: 0, dueMs: null };
      if (isActive(layout.run, name)) daemon.dueMs = null;
      else if (daemon.dueMs === null && isMissing(daemon)) {
        this.watched.set(key, daemon);
        if (performance.now() - daemon.startedMs >= RECOVERED_MS) daemon.deaths = 0;
        this.plan(daemon, 'has ended');
      }
    }
  }

  private plan(daemon: Watched, what: string): void {
    const isMain = daemon.layout === this.home;
    const title = isMain ? daemon.name : `${daemon.name} in ${daemon.layout.root}`;
    if (++daemon.deaths > DEATHS_MAX) {
      const message = `${title} ${what}, ${daemon.deaths} times in a row: giving up`;
      if (isMain) throw new DbError('CLUSTER_DAEMON_DIED', message);
      daemon.dueMs = Infinity;
      return this.say(message);
    }
    const seconds = pauseSeconds(daemon.deaths);
    daemon.dueMs = performance.now() + 1000 * seconds;
    this.say(`${title} ${what}: starting it in ${seconds} s`);
  }

  private async restart(daemon: Watched): Promise<void> {
    const { layout, name } = daemon;
    daemon.dueMs = null;
    try {
      await whileStartingHere(layout, { timeoutMs: START_MS, hooks: { signal: this.stop } }, async () => {
        // A command may have stopped or started it meanwhile.
        if (!isMissing(daemon)) return;
        daemon.startedMs = performance.now();
        await startOne(daemon, this.stop);
        // A stop takes no lock, and may have found nothing to end.
        if (!isWanted(layout.run, name)) await endDaemon(layout.run, name, 'SIGTERM', END_MS);
      });
    } catch (err) {
      if (this.stop.aborted || isDbError(err, 'CLUSTER_TIMEOUT') || !isWanted(layout.run, name)) return;
      this.plan(daemon, `has not started (${withHint(err)})`);
    }
  }
}

/** The record is read last, because a stop removes it before the daemon ends. */
function isMissing({ layout, name }: Daemon): boolean {
  return !isActive(layout.run, name) && daemonsOf(layout).includes(name) && isWanted(layout.run, name);
}

function startsWithCluster(branch: ClusterLayout): boolean {
  return inDirectory(branch, ({ manifest }) => manifest.volume.autostart !== undefined) ?? false;
}

/** Lists the daemons of the cluster's own directory that do not run; null if it has none at all. */
export function daemonsDown(root: string): string[] | null {
  const layout = clusterLayout(root);
  const daemons = daemonsOf(layout);
  return daemons.length === 0 ? null : daemons.filter((name) => !isActive(layout.run, name));
}

/** The daemons that a start of this directory starts. */
function daemonsOf(layout: ClusterLayout): string[] {
  const names = inDirectory(layout, ({ manifest: { stored, computes } }) => {
    const members = stored.membership.members.map(({ id }) => id);
    const nodes = stored.storageNodes.filter(({ id, dir }) => dir !== '' && members.includes(id));
    return [
      ...nodes.map(({ id }) => storageDaemonName(id)),
      ...computes.map(({ name }) => computeDaemonName(name)),
    ];
  });
  return names ?? [];
}

/** Null if the branch was deleted. */
function inDirectory<T>({ root }: ClusterLayout, read: (cluster: Cluster) => T): T | null {
  try {
    return Cluster.use(root, read);
  } catch (err) {
    if (isDbError(err, 'CLUSTER_MISSING')) return null;
    throw err;
  }
}

function startOne({ layout: { root }, name }: Daemon, stop: AbortSignal): Promise<unknown> {
  return withCluster({ root, timeoutMs: START_MS }, (context) => {
    const { computes, storageNodes } = context.manifest;
    const node = storageNodes.find(({ id }) => storageDaemonName(id) === name);
    if (node) return startStorageNode(context, node, { enough: stop, isRestart: true });
    const compute = computes.find((one) => computeDaemonName(one.name) === name)!;
    return startCompute(context, compute, { wait: false, asBefore: [compute], isRestart: true });
  });
}
