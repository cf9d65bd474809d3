/** A cluster as its administrator sees it: a directory, commands and ports. Any release can be behind them. */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import type { ClusterReport } from '../../src/cluster/status/status.js';
import type { FaultIo } from '../chaos/fault-io.js';
import { aurora, processesWith, type CliResult } from '../commands/cli.js';
import { eventually } from '../helpers/cluster.js';
import { branchFlag, daemonsOf, killTrees } from '../states/site.js';
import type { Model } from './model.js';
import { DATABASE, LIMIT_MS, sessionAt } from './session.js';
import type { Session } from './state.js';

/** How long a cluster may take to recover, or to catch up, once nothing disturbs it. */
export const RECOVERY_MS = 120_000;

export interface Surroundings {
  readonly program: string;
  readonly env: Record<string, string>;
  note(line: string): void;
}

export interface Outcome extends CliResult {
  readonly ok: boolean;
  /** The command, and all that it has printed. */
  readonly text: string;
}

export interface Listed {
  readonly name: string;
  readonly volumeId: string;
  readonly parentId: string;
  readonly state: string;
}

interface AttemptOptions {
  readonly started?: (child: ChildProcess) => void;
  /** Variables for this command only. */
  readonly env?: Readonly<Record<string, string>>;
}

export class Cluster {
  /** Set once it has data. */
  model!: Model;
  /** The port of main's primary, as of the last look at the status. */
  port = 0;
  /** The URL of its backups; null until they are configured. */
  backups: string | null = null;
  historyWindowMs = 0;
  computes = 1;
  isFollowing = false;
  /** The part of its files that can run out of space. */
  disk: FaultIo | null = null;
  hadFullDisk = false;

  constructor(
    readonly root: string,
    private readonly surroundings: Surroundings,
  ) {}

  get name(): string {
    return path.basename(this.root);
  }

  get backupDirectory(): string {
    return `${this.root}-backups`;
  }

  get session(): Session {
    return sessionAt(this.port);
  }

  async attempt(args: readonly string[], { started, env: more }: AttemptOptions = {}): Promise<Outcome> {
    const { program, env, note } = this.surroundings;
    const command = `aurora ${args.filter((arg) => arg !== '-c' && !/^(select|set|show) /.test(arg)).join(' ')}`;
    const begun = Date.now();
    let timer: NodeJS.Timeout | undefined;
    const result = await aurora(args, {
      program,
      env: { ...env, ...more, ...this.disk?.environment, AURORA_HOME: this.root },
      started(child) {
        timer = setTimeout(() => child.kill('SIGKILL'), LIMIT_MS);
        started?.(child);
      },
    }).finally(() => clearTimeout(timer));
    const tookMs = Date.now() - begun;
    const text = `${command}\n${result.stdout}${result.stderr}`.trim();
    const failure = result.status === 0 ? '' : `: ${result.status ?? 'killed'} ${result.stderr.trim()}`;
    note(`${this.name}: ${command} (${tookMs} ms)${failure}`);
    assert.ok(tookMs < LIMIT_MS, `a command does not end: ${text}`);
    return { ...result, ok: result.status === 0, text };
  }

  /** Runs a command that must succeed. */
  async run(...args: string[]): Promise<Outcome> {
    return succeeded(await this.attempt(args));
  }

  async json<T>(...args: string[]): Promise<T> {
    return JSON.parse((await this.run(...args, '--json')).stdout) as T;
  }

  async listed(): Promise<Listed[]> {
    return (await this.json<{ branches: Listed[] }>('branch', 'list')).branches;
  }

  /** Returns a session through `aurora psql`, which fails with the command's output. */
  psql(...flags: string[]): Session {
    return async (statements) => {
      const commands = statements.flatMap((statement) => ['-c', statement]);
      const { stdout } = await this.run(
        'psql',
        ...flags,
        '-AtXq',
        '-v',
        'ON_ERROR_STOP=1',
        ...commands,
        DATABASE,
      );
      return stdout.trimEnd().split('\n');
    };
  }

  /** Waits until all its daemons serve. Nothing is started. */
  async healthy(): Promise<ClusterReport> {
    let last: Outcome | undefined;
    const probe = async (): Promise<ClusterReport | false> => {
      last = await this.attempt(['status', '--json', ...(this.isFollowing ? [] : ['--check'])]);
      if (!last.ok) return false;
      const report = JSON.parse(last.stdout) as ClusterReport;
      const daemons = [...report.computes, ...report.storage.filter(({ member }) => member !== 'leaving')];
      return (
        report.computes[0]?.role === 'primary' && daemons.every(({ state }) => state === 'running') && report
      );
    };
    const report = await eventually(`${this.name} is healthy`, probe, RECOVERY_MS).catch(
      async (cause: unknown) => {
        throw new Error(`${this.name} does not become healthy: ${(await this.attempt(['status'])).text}`, {
          cause,
        });
      },
    );
    this.port = report.computes[0]!.port;
    return report;
  }

  /** Starts whatever is down, as an administrator would after any trouble. */
  async startDaemons(): Promise<void> {
    const started = await this.attempt(['start', '-t', String(RECOVERY_MS / 1000)]);
    if (started.ok) return;
    assert.match(started.text, /already running/);
    const { storage, computes } = JSON.parse(
      (await this.attempt(['status', '--json'])).stdout,
    ) as ClusterReport;
    if (storage.some(({ pid }) => pid === null)) await this.run('storage', 'start');
    for (const { name, pid } of computes) if (pid === null) await this.run('compute', 'start', name);
  }

  async start(): Promise<ClusterReport> {
    await this.startDaemons();
    return this.healthy();
  }

  /** Runs `work` with the port of a branch. Its server is stopped afterwards, so its next reads come from storage. */
  async onBranch<T>(name: string, work: (port: number) => Promise<T>): Promise<T> {
    if (name === 'main') return work(this.port);
    const started = await this.attempt(['start', ...branchFlag(name)]);
    if (!started.ok) assert.match(started.text, /already running/);
    const result = await work((await this.json<{ port: number }>('branch', 'get', name)).port);
    await this.run('stop', ...branchFlag(name));
    return result;
  }

  /** Kills all its processes at one instant, with those that killed commands have left. */
  async cutPower(): Promise<void> {
    const others = (await processesWith(`${this.root}/`)).map((line) => Number.parseInt(line));
    await killTrees([...daemonsOf(this.root), ...others]);
  }

  /** Removes it, but not its backups. */
  async destroy(): Promise<void> {
    this.disk?.heal();
    // Unlike a kill, a stop frees PostgreSQL's shared memory.
    if (daemonsOf(this.root).length > 0) await this.attempt(['stop', '-m', 'immediate', '-t', '20']);
    await this.cutPower();
    this.disk?.close();
    this.disk = null;
  }

  async remove(): Promise<void> {
    await this.destroy();
    await fs.rm(this.root, { recursive: true, force: true });
  }
}

export function succeeded(outcome: Outcome): Outcome {
  assert.ok(outcome.ok, `a command fails: ${outcome.text}`);
  return outcome;
}
