/**
 * Restarts the daemons of this host that have died, main's and the branches'. A command that stops a daemon removes its
 * pid file, and a death leaves it. A storage node's own watchdog comes first.
 */
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { startCompute, startStorageNode } from '../../cluster/daemons/start.js';
import { Cluster } from '../../cluster/directory/cluster.js';
import { clusterLayout, daemonLogFile, type ClusterLayout } from '../../cluster/directory/layout.js';
import { whileStartingHere } from '../../cluster/directory/new-place.js';
import {
  computeDaemonName,
  pidFile,
  readPid,
  runningPid,
  storageDaemonName,
  successorPid,
} from '../../cluster/directory/running.js';
import { LogFileTail } from '../../cluster/status/log-files.js';
import { unlessAbsent } from '../../engine/absent-files.js';
import { DbError, isDbError } from '../../engine/errors.js';
import { DEATHS_MAX, pauseSeconds, RECOVERED_MS } from '../../net/daemon/restart-policy.js';
import { withHint, type Say } from '../output.js';
import { pause } from '../../engine/timers.js';
import { START_MS } from './start.js';

const ROUND_MS = 1000;
/** There may be hundreds of branches. */
const BRANCH_ROUNDS = 3;
/** The last line of a compute that another host has stopped, or from which another writer has taken over. */
const ENDED_ON_PURPOSE = /"msg":"stopped"|"code":"EPOCH_FENCED"/;

interface Daemon {
  readonly layout: ClusterLayout;
  readonly name: string;
}

interface Watched extends Daemon {
  /** The pid whose end was dealt with. */
  judged: number | null;
  deaths: number;
  startedMs: number;
  /** Null: no restart is planned. */
  dueMs: number | null;
  /** The restart does not depend on a pid file, because a start has failed. */
  hasFailed: boolean;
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

  /** Call this after a start: it only warns of a daemon that the cluster can do without. */
  expectAll(): void {
    for (const name of daemonsOf(this.home)) {
      const daemon = this.watch({ layout: this.home, name });
      if (!isActive(daemon) && daemon.dueMs === null) this.plan(daemon, 'has not started', true);
    }
  }

  /** Returns when the signal fires. Throws CLUSTER_DAEMON_DIED when one of main's daemons keeps dying. */
  async run(): Promise<void> {
    for (let round = 0; await pause(ROUND_MS, this.stop); round++) {
      const directories = round % BRANCH_ROUNDS === 0 ? await branchLayouts(this.home.root) : [];
      for (const layout of [this.home, ...directories]) await this.findDead(layout);
      for (const [key, daemon] of this.watched) {
        if (!existsSync(daemon.layout.run)) this.watched.delete(key);
        else if ((daemon.dueMs ?? Infinity) <= performance.now() && !this.stop.aborted)
          await this.restart(daemon);
      }
    }
  }

  private watch({ layout, name }: Daemon): Watched {
    const key = pidFile(layout.run, name);
    if (!this.watched.has(key))
      this.watched.set(key, {
        layout,
        name,
        judged: null,
        deaths: 0,
        startedMs: 0,
        dueMs: null,
        hasFailed: false,
      });
    return this.watched.get(key)!;
  }

  private async findDead(layout: ClusterLayout): Promise<void> {
    for (const file of await unlessAbsent(fs.readdir(layout.run), [])) {
      const name = /^((?:storage|compute)-.+)\.pid$/.exec(file)?.[1];
      if (name === undefined || isActive({ layout, name })) continue;
      const daemon = this.watch({ layout, name });
      const pid = readPid(layout.run, name);
      if (pid === null || pid === daemon.judged || daemon.dueMs !== null) continue;
      daemon.judged = pid;
      if (daemonsOf(layout).includes(name) && !(await hasEndedOnPurpose(daemon)))
        this.plan(daemon, 'has ended', false);
    }
  }

  private plan(daemon: Watched, what: string, hasFailed: boolean): void {
    const isRecovered = !hasFailed && performance.now() - daemon.startedMs >= RECOVERED_MS;
    daemon.deaths = isRecovered ? 1 : daemon.deaths + 1;
    daemon.hasFailed = hasFailed;
    const isMain = daemon.layout === this.home;
    const title = isMain ? daemon.name : `${daemon.name} in ${daemon.layout.root}`;
    if (daemon.deaths > DEATHS_MAX) {
      const message = `${title} ${what}, ${daemon.deaths} times in a row: giving up`;
      if (isMain) throw new DbError('CLUSTER_DAEMON_DIED', message);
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
        if (isActive(daemon) || !daemonsOf(layout).includes(name)) return;
        if ((!daemon.hasFailed && readPid(layout.run, name) === null) || this.isStopped(daemon))
          return this.say(`${name} stays down, because it was stopped`);
        daemon.startedMs = performance.now();
        await startOne(daemon, this.stop);
      });
    } catch (err) {
      if (this.stop.aborted || isDbError(err, 'CLUSTER_TIMEOUT')) return;
      this.plan(daemon, `has not started (${withHint(err)})`, true);
    }
  }

  /** Whether "aurora stop" has stopped all others. It leaves the pid file of a daemon that was dead already. */
  private isStopped({ layout, name }: Daemon): boolean {
    const others = daemonsOf(this.home).filter((other) => layout !== this.home || other !== name);
    return others.length > 0 && others.every((other) => readPid(this.home.run, other) === null);
  }
}

export async function branchLayouts(root: string): Promise<ClusterLayout[]> {
  const directory = path.join(root, 'branches');
  const names = await unlessAbsent(fs.readdir(directory), []);
  return names.map((name) => clusterLayout(path.join(directory, name)));
}

/** The daemons that a start of this directory starts. */
export function daemonsOf({ root }: ClusterLayout): string[] {
  try {
    return Cluster.use(root, ({ manifest: { volume, stored, computes } }) => {
      if (volume.isBranch) return volume.autostart ? computes.map(({ name }) => computeDaemonName(name)) : [];
      const members = stored.membership.members.map(({ id }) => id);
      const nodes = stored.storageNodes.filter(({ id, dir }) => dir !== '' && members.includes(id));
      return [
        ...nodes.map(({ id }) => storageDaemonName(id)),
        ...computes.map(({ name }) => computeDaemonName(name)),
      ];
    });
  } catch (err) {
    if (isDbError(err, 'CLUSTER_MISSING')) return []; // the branch was deleted
    throw err;
  }
}

/** The watchdog first, because it may become the daemon between the two checks. */
export function isActive({ layout: { run }, name }: Daemon): boolean {
  return successorPid(run, name) !== null || runningPid(run, name) !== null;
}

async function hasEndedOnPurpose({ layout, name }: Daemon): Promise<boolean> {
  if (!name.startsWith('compute-')) return false;
  const tail = new LogFileTail({ name, file: daemonLogFile(layout, name) });
  const [last = ''] = await tail.last(1).finally(() => tail.close());
  return ENDED_ON_PURPOSE.test(last);
}

function startOne({ layout: { root }, name }: Daemon, stop: AbortSignal): Promise<unknown> {
  return Cluster.use(root, ({ layout, manifest }) => {
    const { volume, computes, storageNodes } = manifest;
    const node = storageNodes.find(({ id }) => storageDaemonName(id) === name);
    if (node) return startStorageNode(layout, manifest, volume, node, START_MS, stop);
    const compute = computes.find((one) => computeDaemonName(one.name) === name)!;
    // If it fails later, it leaves its pid file like one that has died.
    return startCompute(layout, manifest, volume, compute, {
      timeoutMs: START_MS,
      wait: false,
      asBefore: [compute],
    });
  });
}
