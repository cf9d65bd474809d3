/** What goes wrong while a command or the application runs: kills, paused nodes and full disks. */
import type { ChildProcess } from 'node:child_process';
import { readdirSync, statSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { clusterLayout } from '../../src/cluster/directory/layout.js';
import { runningPid } from '../../src/cluster/directory/running.js';
import type { Random } from '../chaos/random.js';
import { killTrees, signal } from '../states/site.js';
import type { Cluster } from './cluster.js';

interface Scene {
  readonly cluster: Cluster;
  readonly random: Random;
  /** Null if the work is not a command. */
  readonly command: ChildProcess | null;
}

const pidFiles = (cluster: Cluster): string[] =>
  readdirSync(clusterLayout(cluster.root).run).filter((name) => name.endsWith('.pid'));

function daemons(cluster: Cluster, kind: 'storage' | 'compute'): number[] {
  return pidFiles(cluster)
    .filter((name) => name.startsWith(kind))
    .flatMap((name) => runningPid(clusterLayout(cluster.root).run, path.basename(name, '.pid')) ?? []);
}

function someNodes({ cluster, random }: Scene): number[] {
  const isOne = random.chance(0.4);
  return random.shuffle(daemons(cluster, 'storage')).slice(0, isOne ? 1 : undefined);
}

/** Each returns when the fault is over. The pauses are the faults' lengths. */
const MISHAPS = {
  async 'the command is killed'({ command }: Scene) {
    command?.kill('SIGKILL');
  },
  async 'the power fails'({ cluster, command }: Scene) {
    if (command?.exitCode === null && command.signalCode === null) await killTrees([command.pid!]);
    await cluster.cutPower();
  },
  async 'storage nodes are killed'(scene: Scene) {
    await killTrees(someNodes(scene));
    await sleep(scene.random.below(500));
    // This may collide with the command. Whatever is still down afterwards is started then.
    await scene.cluster.attempt(['storage', 'start']);
  },
  async 'a compute is killed'({ cluster, random }: Scene) {
    await killTrees(random.shuffle(daemons(cluster, 'compute')).slice(0, 1));
  },
  async 'storage nodes are paused'(scene: Scene) {
    const pids = someNodes(scene);
    for (const pid of pids) signal(pid, 'SIGSTOP');
    await sleep(scene.random.between(500, 6000));
    for (const pid of pids) signal(pid, 'SIGCONT');
  },
  async 'a disk is full'({ cluster, random }: Scene) {
    cluster.hadFullDisk = true;
    cluster.disk!.setRoom(random.pick([0, 50_000, 2_000_000]), random.chance(0.5) ? 'untold' : undefined);
    await sleep(random.between(1500, 5000));
    cluster.disk!.heal();
    cluster.model.forgetHistory();
  },
};
export type Mishap = keyof typeof MISHAPS;

export const OF_DAEMONS: readonly Mishap[] = [
  'the power fails',
  'storage nodes are killed',
  'storage nodes are killed',
  'storage nodes are killed',
  'a compute is killed',
  'storage nodes are paused',
  'a disk is full',
  'a disk is full',
];
export const OF_COMMANDS: readonly Mishap[] = [
  ...OF_DAEMONS,
  'the power fails',
  ...Array<Mishap>(6).fill('the command is killed'),
];

/** Changes whenever a command writes the cluster's records, or starts or stops one of its daemons. */
function progressOf(cluster: Cluster): string {
  return `${statSync(clusterLayout(cluster.root).manifest).mtimeMs} ${pidFiles(cluster).join()}`;
}

/**
 * Waits for a random part of the work's usual time, or for some of its visible steps. The latter finds the short
 * gaps between the steps of a long command, however loaded the machine is. Returns early if the work ends.
 */
async function someWayInto(scene: Scene, usualMs: number, isOver: () => boolean): Promise<void> {
  const { cluster, random, command } = scene;
  let delayMs = random.next() * usualMs;
  if (command && random.chance(usualMs > 5000 ? 0.85 : 0.4)) {
    let seen = progressOf(cluster);
    for (let steps = random.between(1, 4); steps > 0 && !isOver(); await sleep(5)) {
      const now = progressOf(cluster);
      if (now !== seen) steps--;
      seen = now;
    }
    delayMs = random.pick([0, 0, 30, 200]);
  }
  for (const end = Date.now() + delayMs; Date.now() < end && !isOver();) await sleep(5);
}

/** Lets a mishap strike during `work`, or just after it. Daemons may be down when this returns. */
export async function during<T>(
  mishap: Mishap,
  { cluster, random, usualMs }: { cluster: Cluster; random: Random; usualMs: number },
  work: (started: (child: ChildProcess) => void) => Promise<T>,
): Promise<T> {
  let command: ChildProcess | null = null;
  let isOver = false;
  const running = work((child) => (command = child));
  const ended = Promise.allSettled([running]).then(() => (isOver = true));
  const scene = { cluster, random, command };
  try {
    await someWayInto(scene, usualMs, () => isOver);
    await MISHAPS[mishap](scene);
  } finally {
    await ended;
  }
  return running;
}
