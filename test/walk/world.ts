/** The servers of one episode: the one that takes writes, and at most one that follows it. */
import assert from 'node:assert/strict';
import { appendFileSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { freePort } from '../../src/cluster/ports.js';
import { readIfThere } from '../../src/base/absent-files.js';
import { buildFaultIo, FaultIo } from '../chaos/fault-io.js';
import type { Random } from '../chaos/random.js';
import { processesWith } from '../commands/cli.js';
import { eventually } from '../helpers/cluster.js';
import type { PlainOptions } from '../helpers/plain-postgres.js';
import { killTrees } from '../states/site.js';
import { Cluster, RECOVERY_MS, type Outcome } from './cluster.js';
import { loggedErrors } from './logs.js';
import { during, OF_COMMANDS, type Mishap } from './mishaps.js';
import { Model, type Moment } from './model.js';
import { Plain } from './plain.js';
import { isDisconnection } from './session.js';
import { assertState, TICK, type Session, type State } from './state.js';
import { succeeded, tempDirectory } from '../helpers/fixture.js';

export type Server = Cluster | Plain;

/** What stays the same throughout an episode. */
export interface Setting {
  readonly program: string;
  /** The flags for the storage nodes of a new cluster. */
  readonly shape: readonly string[];
  readonly isSpread: boolean;
  readonly historyWindowS: number;
  /** The share of commands that a mishap strikes. */
  readonly mishapRate: number;
  readonly env: Record<string, string>;
  /** The file of AURORA_POOL_CHECK; null: the pool is off, or not checked. */
  readonly poolCheck: string | null;
  /** Ends the episode after its present command. */
  readonly interrupt?: AbortSignal | undefined;
  /** Takes the findings after which the episode can continue. Without it, they end the episode like any other. */
  readonly onFinding?: ((finding: unknown) => void) | undefined;
}

export interface Attempt extends Outcome {
  readonly isDisturbed: boolean;
}

/** Writes and flushes a record, and returns its end. */
export const MARK = "select pg_logical_emit_message(false, 'mark', '', true)";

/** A daemon may notice a mishap only at its next attempt, after the step has ended. */
const AFTERMATH_MS = 5000;

/** The time that each command has last taken without a mishap. */
const usualMs = new Map<string, number>([['upgrade --to', 12_000]]);

export class World {
  /** Each step has its own, so that a step whose outcome depends on timing does not shift the choices of later ones. */
  random!: Random;
  primary!: Server;
  standby: Server | null = null;
  /** The state of a plain primary. A cluster's is in its model. */
  plainState!: State;
  /** The states that the standby may have at present, the oldest first. */
  inFlight: State[] = [];
  /** Commands and mishaps, for the report of a finding. They are also in the file `journal`. */
  readonly journal: string[] = [];
  private isEnding = false;
  /** Daemons may log errors until then. Null: a mishap has struck in this step. */
  private quietSince: string | null = '';
  private readonly servers = new Set<Server>();
  private counter = 0;

  private constructor(
    readonly dir: string,
    readonly setting: Setting,
    private readonly faultLibrary: string,
  ) {}

  static async create(setting: Setting): Promise<World> {
    const dir = await fs.realpath((await tempDirectory()).dir);
    await fs.mkdir(path.join(dir, 't'));
    await fs.chmod(path.join(dir, 't'), 0o1777);
    return new World(dir, setting, await buildFaultIo(dir));
  }

  /** Returns a number that no name or transaction has had. */
  next(): number {
    return ++this.counter;
  }

  note(line: string): void {
    const entry = `${new Date().toISOString().slice(11, 23)} ${line}`;
    this.journal.push(entry);
    appendFileSync(path.join(this.dir, 'journal'), `${entry}\n`);
    if (!this.isEnding) this.setting.interrupt?.throwIfAborted();
  }

  /** Runs a check that only reads, so that the model still holds if it fails. */
  async aside(check: () => Promise<void> | void): Promise<void> {
    try {
      await check();
    } catch (err) {
      if (!this.setting.onFinding || this.setting.interrupt?.aborted) throw err;
      this.setting.onFinding(err);
    }
  }

  /** Notes that daemons have a reason to log errors, until the end of the step. */
  disturb(what: string): void {
    this.note(what);
    if (this.quietSince !== null) for (const cluster of this.clusters) this.checkLogs(cluster);
    this.quietSince = null;
  }

  /** Looks for what a step must not leave behind: branches that the model lacks, and errors without a mishap. */
  async checkTraces(): Promise<void> {
    for (const cluster of this.clusters) {
      const names = (branches: readonly { name: string }[]): string[] =>
        branches.map(({ name }) => name).sort();
      assert.deepEqual(
        names(await cluster.listed()),
        names(cluster.model.branches),
        `the branches of ${cluster.name}`,
      );
      this.checkLogs(cluster);
    }
    this.quietSince ??= new Date(Date.now() + AFTERMATH_MS).toISOString();
    const { poolCheck } = this.setting;
    assert.equal((poolCheck && readIfThere(poolCheck)) ?? '', '', 'the pool differs from storage');
  }

  private checkLogs({ root, name }: Cluster): void {
    const errors = this.quietSince === null ? [] : loggedErrors(root, this.quietSince);
    assert.ok(
      errors.length === 0,
      `daemons of ${name} log errors without a mishap:\n${errors.slice(0, 5).join('\n')}`,
    );
  }

  get state(): State {
    return this.primary instanceof Cluster ? this.primary.model.main.state : this.plainState;
  }

  get clusters(): Cluster[] {
    return [this.primary, this.standby].filter((server) => server instanceof Cluster);
  }

  /** Names a cluster that a command is about to create. */
  async place(): Promise<Cluster> {
    const root = path.join(this.dir, `c${this.next()}`);
    // Killed commands leave temporary files. Nodes that die stay down, so that their death is noticed.
    const { poolCheck } = this.setting;
    const env = {
      ...this.setting.env,
      ...(poolCheck && { AURORA_POOL_CHECK: poolCheck }),
      TMPDIR: path.join(this.dir, 't'),
      AURORA_RESTART: 'off',
    };
    const cluster = new Cluster(root, {
      program: this.setting.program,
      env,
      note: (line) => this.note(line),
    });
    const full = this.random.pick([
      `${root}/storage`,
      `${root}/storage`,
      `${root}/storage/1`,
      cluster.backupDirectory,
    ]);
    cluster.disk = new FaultIo(this.faultLibrary, `${root}.disk`, full);
    cluster.port = await freePort();
    this.servers.add(cluster);
    return cluster;
  }

  /** Takes a new cluster into service. It runs, and should have this state. */
  async adopt(cluster: Cluster, state: State): Promise<void> {
    const { volume } = await cluster.healthy();
    cluster.model = new Model(volume.id, state);
    await cluster.run('storage', 'configure', '--history-window', `${this.setting.historyWindowS}s`);
    cluster.historyWindowMs = this.setting.historyWindowS * 1000;
  }

  async newPlain(options: PlainOptions): Promise<Plain> {
    const plain = await Plain.create(options);
    this.servers.add(plain);
    return plain;
  }

  async discard(server: Server): Promise<void> {
    if (server instanceof Cluster) this.checkLogs(server);
    await server.remove();
    this.servers.delete(server);
    if (server === this.standby) this.standby = null;
  }

  /** Notes a new state of the primary's main, which its standby will get too. */
  record(state: State, at: Pick<Moment, 'lsn' | 'time'>): void {
    this.plainState = state;
    for (const { model } of this.clusters) model.record(model.main, state, at);
    this.inFlight.push(state);
  }

  /** Compares the primary with the model, and notes the present as a moment to come back to. */
  async checkPrimary(): Promise<void> {
    await assertState(`main of ${this.primary.name}`, this.primary.session, this.state);
    this.record(this.state, await now(this.primary.session));
  }

  async hasArrived(): Promise<boolean> {
    const { session } = this.standby!;
    try {
      return (await session([TICK]))[0] === String(this.state.tick);
    } catch (err) {
      // A standby may restart, and may cancel a query that is in the way of its replay.
      if (isDisconnection(err) || (err as { code?: string }).code?.startsWith('40')) return false;
      throw err;
    }
  }

  /** Waits until the standby has replayed all that the primary has written, and compares it with the model. */
  async checkStandby(): Promise<void> {
    const standby = this.standby!;
    const [lsn] = await this.primary.session([MARK]);
    const hasReplayed = async (): Promise<boolean> =>
      (await this.hasArrived()) &&
      (await standby.session([`select pg_last_wal_replay_lsn() >= '${lsn}'`]))[0] === 'true';
    await eventually('the standby catches up', hasReplayed, RECOVERY_MS).catch(async (cause: unknown) => {
      const said =
        standby instanceof Cluster ? (await standby.attempt(['follow', 'status'])).text : standby.log;
      throw new Error(`commits do not become readable in ${standby.name}: ${said}`, { cause });
    });
    const state = standby instanceof Plain ? { ...this.state, zone: null } : this.state;
    // A source cluster's settings take effect at the follower's next reload or start.
    if (
      standby instanceof Cluster &&
      state.zone !== null &&
      (await standby.session(['show timezone']))[0] !== state.zone
    )
      await standby.run('reload');
    await awaitSettings(standby.session, state);
    await assertState(`${standby.name}, a standby`, standby.session, state);
    this.inFlight = [this.state];
  }

  /** Draws a mishap, or none. */
  mishap(among: readonly Mishap[] = OF_COMMANDS, rate = this.setting.mishapRate): Mishap | null {
    const [isDue, mishap] = [this.random.chance(rate), this.random.pick(among)];
    return isDue ? mishap : null;
  }

  /** Runs a command, during which the mishap strikes. Daemons may be down afterwards. */
  async attempt(cluster: Cluster, args: readonly string[], mishap: Mishap | null): Promise<Attempt> {
    const kind = args.slice(0, 2).join(' ');
    if (mishap === null) {
      const begun = Date.now();
      const outcome = await cluster.attempt(args);
      if (outcome.ok) usualMs.set(kind, Date.now() - begun);
      return { ...outcome, isDisturbed: false };
    }
    this.disturb(`during the next command, ${mishap}`);
    const scene = { cluster, random: this.random, usualMs: usualMs.get(kind) ?? 2000 };
    return {
      ...(await during(mishap, scene, (started) => cluster.attempt(args, { started }))),
      isDisturbed: true,
    };
  }

  /** The same, and brings the cluster back. Only a mishap excuses a failure. */
  async risk(cluster: Cluster, args: readonly string[], mishap = this.mishap()): Promise<Attempt> {
    const attempt = await this.attempt(cluster, args, mishap);
    if (attempt.isDisturbed) await cluster.start();
    else succeeded(attempt);
    return attempt;
  }

  /** The same, for a command that the manual says can be repeated. Returns the attempt that has succeeded. */
  async insist(cluster: Cluster, args: readonly string[], mishap = this.mishap()): Promise<Outcome> {
    const attempt = await this.risk(cluster, args, mishap);
    return attempt.ok ? attempt : cluster.run(...args);
  }

  async destroy({ keepsFiles }: { keepsFiles: boolean }): Promise<void> {
    this.isEnding = true;
    for (const server of this.servers) await (server instanceof Cluster ? server.destroy() : server.remove());
    this.servers.clear();
    await killTrees((await processesWith(`${this.dir}/`)).map((line) => Number.parseInt(line)));
    if (!keepsFiles) await fs.rm(this.dir, { recursive: true, force: true });
  }
}

/** A standby reloads its settings some time after it has replayed their change. */
export async function awaitSettings(session: Session, { zone }: State): Promise<void> {
  if (zone === null) return;
  await eventually(
    `a standby has TimeZone ${zone}`,
    async () => (await session(['show timezone']))[0] === zone,
  );
}

/** Returns the present on a primary. The pauses keep it apart from commits, because times are given in milliseconds. */
export async function now(session: Session): Promise<Pick<Moment, 'lsn' | 'time'>> {
  const pause = 'do $$ begin perform pg_sleep(0.003); end $$';
  const time = `select to_char(clock_timestamp() at time zone 'UTC', 'YYYY-MM-DD HH24:MI:SS.MS"+00"')`;
  const answers = await session([pause, 'select pg_current_wal_flush_lsn()', time, pause]);
  assert.equal(answers.length, 2);
  return { lsn: answers[0]!, time: answers[1]! };
}
