/**
 * The setup for the test of docs/reference/STATE.md: a cluster with two long-lived branches, and a publisher outside
 * it. The cluster is changed only by commands, so the test can run against another release (`program`).
 */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync } from 'node:fs';
import path from 'node:path';
import pg from 'pg';
import { childrenOf } from '../../lab/servers/processor-time.js';
import { rootOfBranch } from '../../src/cluster/branches/registry/branch-directory.js';
import { clusterLayout } from '../../src/cluster/directory/layout.js';
import { runningPid } from '../../src/cluster/directory/running.js';
import { freePort } from '../../src/cluster/ports.js';
import { clusterStatus, type ClusterReport } from '../../src/cluster/status/status.js';
import { gone, isAlive } from '../../src/base/daemon/pid-file.js';
import { aurora, PROGRAM, type CliResult } from '../commands/cli.js';
import { eventually, PATIENCE_MS } from '../helpers/cluster.js';
import { Publisher } from './publisher.js';
import { succeeded, tempDirectory } from '../helpers/fixture.js';

export const MAIN = 'main';

/** A branch that has all kinds of state. */
export interface Branch {
  name: string;
  /** The directory of its backups. */
  readonly backups: string;
  readonly gatewayPort: number;
  gateway: { process: ChildProcess; ended: Promise<CliResult> } | null;
  /** The publisher's slot that its subscription uses. */
  slot: string;
}

/** A PostgreSQL that state is read from. */
export interface Server {
  readonly port: number;
  /** The status of its branch; null for a copy that is a single server. */
  readonly report: ClusterReport | null;
}

/** Runs statements in one session, each in a transaction of its own. Returns the first column of the last one. */
export async function sql({ port }: Pick<Server, 'port'>, ...statements: string[]): Promise<string[]> {
  const client = new pg.Client({
    host: '127.0.0.1',
    port,
    user: 'postgres',
    database: 'postgres',
    connectionTimeoutMillis: PATIENCE_MS,
    query_timeout: PATIENCE_MS,
  });
  client.on('error', () => undefined); // the query fails with the same error
  await client.connect();
  try {
    let rows: unknown[][] = [];
    for (const text of statements) ({ rows } = await client.query({ text, rowMode: 'array' }));
    return rows.map(([value]) => String(value));
  } finally {
    await client.end();
  }
}

export const primaryOf = (report: ClusterReport): ClusterReport['computes'][number] => report.computes[0]!;

export class Site {
  readonly home: string;
  readonly branches: Branch[] = [];
  /** The cluster's directory, and that of a restored one while it exists. */
  readonly clusters = new Set<string>();
  private counter = 0;

  private constructor(
    readonly dir: string,
    private readonly removeDir: () => Promise<void>,
    readonly publisher: Publisher,
    private readonly program: string,
  ) {
    this.home = path.join(dir, 'c');
    this.clusters.add(this.home);
  }

  /** Makes the directory and the publisher; create() makes the cluster. */
  static async place(program = PROGRAM): Promise<Site> {
    const publisher = await Publisher.start();
    const { dir, remove } = await tempDirectory();
    return new Site(dir, remove, publisher, program);
  }

  /** Returns a number that no name or value has used yet. */
  next(): number {
    return ++this.counter;
  }

  /** Starts main and one more branch, each with `schema`, a replica, backups and a gateway. */
  async create(schema: readonly string[], initdb: readonly string[] = []): Promise<void> {
    const settings = [
      'wal_level=logical',
      'max_prepared_transactions=4',
      'shared_buffers=16MB',
      // A copy that wrongly runs its subscription shall do so at once.
      'wal_retrieve_retry_interval=200ms',
    ].flatMap((setting) => ['-c', setting]);
    const port = await freePort();
    const access = ['-p', String(port), '-U', 'postgres', '-A', 'trust'];
    await this.run(['initdb', '--storage-nodes', '3', ...access, ...settings, ...initdb]);
    await this.run(['start']);
    await sql({ port }, ...schema);
    await this.run(['branch', 'create', 'dev']);
    await this.run(['branch', 'allow', 'dev', ...this.publisher.destinations]);
    for (const name of [MAIN, 'dev']) {
      const backups = path.join(this.dir, `backups-${name}`);
      const branch: Branch = { name, backups, gatewayPort: await freePort(), gateway: null, slot: 'none' };
      this.branches.push(branch);
      mkdirSync(backups);
      await this.on(branch, 'replica', 'add', 'second');
      await this.on(branch, 'backup', 'configure', '--to', `file://${backups}`);
      await this.startGateway(branch);
    }
  }

  attempt(args: readonly string[], started?: (child: ChildProcess) => void): Promise<CliResult> {
    // The test notices a daemon that dies on its own, and a reboot leaves no supervisor.
    const env = { AURORA_HOME: this.home, AURORA_RESTART: 'off' };
    return aurora(args, { program: this.program, env, ...(started && { started }) });
  }

  /** Runs a command that must succeed. Returns all that it printed. */
  async run(args: readonly string[]): Promise<string> {
    const { stdout, stderr } = succeeded(await this.attempt(args), args.join(' '));
    return stdout + stderr;
  }

  on({ name }: Pick<Branch, 'name'>, ...args: string[]): Promise<string> {
    return this.run([...args, ...branchFlag(name)]);
  }

  /** Waits until the branch has a primary that runs or sleeps, and returns it. */
  async server({ name }: Pick<Branch, 'name'>): Promise<Server & { report: ClusterReport }> {
    const report = await eventually(`"${name}" has a primary`, async () => {
      const now = await clusterStatus(rootOfBranch(this.home, name));
      const { role, state } = primaryOf(now);
      return role === 'primary' && ['running', 'asleep'].includes(state) && now;
    });
    return { port: primaryOf(report).port, report };
  }

  async startGateway(branch: Branch): Promise<void> {
    const ports = ['-p', String(branch.gatewayPort), '--read-port', String(await freePort())];
    let child!: ChildProcess;
    const args = ['gateway', ...ports, '--drain', '0', ...branchFlag(branch.name)];
    const ended = this.attempt(args, (started) => (child = started));
    branch.gateway = { process: child, ended };
  }

  /** Kills every process of the cluster at one instant, as a power cut does. */
  async killAll(): Promise<void> {
    const gateways = this.branches.flatMap(({ gateway }) => gateway ?? []);
    const daemons = [...this.clusters].flatMap((root) => daemonsOf(root));
    await killTrees([...gateways.map(({ process }) => process.pid!), ...daemons]);
    await Promise.all(gateways.map(({ ended }) => ended));
    for (const branch of this.branches) branch.gateway = null;
  }

  async logs(): Promise<string> {
    const tails = this.branches.map(async ({ name }) => {
      const { stdout, stderr } = await this.attempt(['logs', '-n', '25', ...branchFlag(name)]);
      return `== logs of ${name}\n${stdout}${stderr}`;
    });
    return (await Promise.all(tails)).join('\n');
  }

  async destroy(): Promise<void> {
    try {
      // Unlike a kill, a stop frees PostgreSQL's shared memory.
      await this.attempt(['stop', '-m', 'immediate']);
      await this.killAll();
    } finally {
      await this.publisher.destroy();
      await this.removeDir();
    }
  }
}

export const branchFlag = (name: string): string[] => (name === MAIN ? [] : ['--branch', name]);

/** Lists the running daemons of a cluster and its branches, by their pid files. */
export function daemonsOf(root: string): number[] {
  const namesIn = (dir: string): string[] => (existsSync(dir) ? readdirSync(dir) : []);
  const branches = path.join(root, 'branches');
  return [root, ...namesIn(branches).map((name) => path.join(branches, name))].flatMap((dir) => {
    const { run } = clusterLayout(dir);
    const names = namesIn(run).filter((name) => name.endsWith('.pid'));
    return names.flatMap((name) => runningPid(run, path.basename(name, '.pid')) ?? []);
  });
}

/** Kills these processes and their descendants. All are stopped first, so that none reacts to another's death. */
export async function killTrees(roots: readonly number[]): Promise<void> {
  const all = new Set(roots);
  for (const pid of all) {
    signal(pid, 'SIGSTOP');
    for (const child of childrenOf(pid)) all.add(child);
  }
  for (const pid of all) signal(pid, 'SIGKILL');
  for (const pid of all) assert.ok(await gone(pid, PATIENCE_MS), `pid ${pid} does not end`);
}

export function signal(pid: number, name: NodeJS.Signals): void {
  try {
    process.kill(pid, name);
  } catch (err) {
    if (isAlive(pid)) throw err;
  }
}
