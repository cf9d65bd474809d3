/**
 * Removes, renames, empties or write-protects one file or directory at a time, in a running cluster with a replica and a
 * branch. The victims come from a listing of the account's home, so files that nobody has thought of are among them.
 * After each mishap:
 *
 * - the sessions that were open have got right answers or errors;
 * - no process spins, and `aurora stop` leaves none;
 * - `aurora start` works, at the latest after the commands that it and the status recommend;
 * - all acknowledged commits are there, unless a quorum of copies was the victim.
 */
import assert from 'node:assert/strict';
import { existsSync, lstatSync, readdirSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { shellWord } from '../../src/base/shell-word.js';
import { unlessAbsentNow } from '../../src/base/absent-files.js';
import type { Random } from '../chaos/random.js';
import { eventually } from '../helpers/cluster.js';
import { Application } from './application.js';
import type { UserCluster } from './user-cluster.js';

/** Shell commands for the victim in $1. A directory that a daemon fills meanwhile may not be removed at the first try. */
export const ACTIONS = {
  remove: 'rm -rf "$1" || rm -rf "$1"',
  rename: 'mv "$1" "$1.old"',
  empty:
    'if [ -d "$1" ]; then find "$1" -mindepth 1 -delete || find "$1" -mindepth 1 -delete; else : >"$1"; fi',
  protect: 'chmod a-w "$1"',
} as const;
export type Action = keyof typeof ACTIONS;

/** Clock ticks in a second, of which a process that has nothing to do takes far fewer. */
const BUSY_TICKS = 30;
const ADVICE_ROUNDS = 4;
/** A daemon looks at its directory every 2 s. */
const END_MS = 20_000;

export class Rounds {
  private main!: Application;
  private branch!: Application;
  private replicaPort = 0;
  private moves = 0;
  private isCold = false;

  constructor(
    private readonly cluster: UserCluster,
    private readonly random: Random,
  ) {}

  async begin(): Promise<void> {
    const { cluster } = this;
    this.main = new Application(cluster, await cluster.initdb(3));
    await cluster.must('aurora start');
    await this.main.create();
    // The branch has an activator, but stays awake.
    await cluster.must('aurora replica add r1 --no-failover && aurora branch create dev --suspend-after 1h');
    this.branch = new Application(cluster, 0);
    this.isCold = false;
    await this.readPorts();
  }

  /** Lists the files that exist now, by their kind: the path with its numbers and random names replaced. */
  victims(): Map<string, string[]> {
    const { home, dir } = this.cluster;
    const kinds = new Map<string, string[]>();
    const visit = (file: string): void => {
      const stats = unlessAbsentNow(() => lstatSync(file), null);
      if (!stats || file.endsWith('.old')) return;
      const kind = path
        .relative(home, file.replace(dir, path.join(home, 'db')))
        .replace(/[0-9a-f]{8}[-0-9a-f]*|[0-9A-F]{24}|\d+/g, 'N');
      if (kind !== '') kinds.set(kind, [...(kinds.get(kind) ?? []), file]);
      if (stats.isDirectory())
        for (const name of unlessAbsentNow(() => readdirSync(file), []).sort()) visit(path.join(file, name));
    };
    visit(home);
    return kinds;
  }

  /** Returns what happened, in a line. */
  async round(kind: string, action: Action): Promise<string> {
    const { cluster, random } = this;
    if (!this.isCold && kind.includes('compute')) await this.startCold();
    const files = this.victims().get(kind);
    if (!files) return 'there is no such file now';
    const victim = random.pick(files);
    const stats = unlessAbsentNow(() => lstatSync(victim), null);
    // The other actions would reach the target of a link, which is a victim of its own or no file of the cluster's.
    if (!stats || (!stats.isFile() && !stats.isDirectory() && !['remove', 'rename'].includes(action)))
      return 'not possible';
    const ends = [await this.main.begin(random, [this.replicaPort]), await this.branch.begin(random)];
    await cluster.run(`set -- ${shellWord(victim)}; ${ACTIONS[action]}`);
    if (kind === 'db' && action === 'rename') await this.moveOn();
    await Promise.all(ends.map((end) => end()));
    await this.assertQuiet();
    cluster.closeSessions();
    const losesAll = ['db', 'db/storage'].includes(kind) && ['remove', 'empty'].includes(action);
    if (kind === 'db' && action !== 'protect') await cluster.untilAllEnded(END_MS);
    else await cluster.run('aurora stop -m immediate');
    await cluster.untilAllEnded(END_MS);
    if (losesAll) return this.beginAgain(kind);
    // Nothing can tell where the data has gone, so the user must bring it back.
    if (kind === 'db/storage' && action === 'rename') {
      assert.match((await cluster.run('aurora start')).stderr, /its directory .*storage\/\d does not exist/);
      await cluster.must(`mv ${shellWord(`${victim}.old`)} ${shellWord(victim)}`);
    }
    const advice = await this.repair();
    await cluster.must(`chmod -R u+w . && rm -rf ${shellWord(`${victim}.old`)}`);
    await this.main.audit();
    await this.branch.audit();
    this.isCold = false;
    return advice.length === 0 ? 'started' : `started after: ${advice.join('; ')}`;
  }

  /** The user continues at the new path. */
  private async moveOn(): Promise<void> {
    const { cluster } = this;
    const [former, moved] = [cluster.dir, path.join(cluster.home, `db${++this.moves}`)];
    await cluster.must(`mv ${shellWord(`${former}.old`)} ${shellWord(moved)}`);
    cluster.dir = moved;
  }

  private async beginAgain(kind: string): Promise<string> {
    const { cluster } = this;
    if (kind === 'db')
      assert.deepEqual(existsSync(cluster.dir) ? readdirSync(cluster.dir) : [], [], 'made again');
    await cluster.must(`rm -rf ${shellWord(cluster.dir)}`);
    await this.begin();
    return 'all copies were the victim';
  }

  /** Waits for a second in which no process is busy. Repairs may take a while. */
  private async assertQuiet(): Promise<void> {
    let busy: string[] = [];
    const isQuiet = async (): Promise<boolean> => {
      const before = await this.cluster.ticks();
      await sleep(1000); // the period that is measured
      const after = [...(await this.cluster.ticks())];
      busy = after
        .filter(([line, ticks]) => ticks - (before.get(line) ?? 0) > BUSY_TICKS)
        .map(([line]) => line);
      return busy.length === 0;
    };
    await eventually('all processes rest', isQuiet).catch(() =>
      assert.fail(`these spin:\n${busy.join('\n')}`),
    );
  }

  /** Starts the cluster as a user who reads its messages would. Returns the commands that they have recommended. */
  private async repair(): Promise<string[]> {
    const { cluster } = this;
    const followed: string[] = [];
    for (let round = 0; ; round++) {
      const start = await cluster.run('aurora start -t 30');
      const advice = await cluster.followAdvice(start);
      followed.push(...advice);
      if (advice.length === 0 && (start.status === 0 || /is already running/.test(start.stderr))) break;
      assert.ok(
        advice.length > 0 && round < ADVICE_ROUNDS,
        `no way to start:\n${followed.join('\n')}\n${start.stdout}${start.stderr}`,
      );
    }
    // A branch whose directory was lost starts at its next use.
    await cluster.must('aurora psql --branch dev -c select');
    let said = '';
    const isWell = async (): Promise<boolean> => {
      const check = await cluster.run('aurora status --check && aurora status --check --branch dev');
      said = check.stdout + check.stderr;
      if (check.status !== 0 && followed.length < 2 * ADVICE_ROUNDS)
        followed.push(...(await cluster.followAdvice(check)));
      return check.status === 0;
    };
    await eventually('the check passes', isWell).catch(() =>
      assert.fail(`after: ${followed.join('; ')}\n${said}`),
    );
    await this.readPorts();
    return followed;
  }

  /** An audit reads all blocks, and damage to a cache shows only if some are absent. */
  private async startCold(): Promise<void> {
    await this.cluster.must('aurora restart -m immediate');
    await this.cluster.value(this.replicaPort, 'select 1');
  }

  private async readPorts(): Promise<void> {
    const { computes } = await this.cluster.status();
    this.replicaPort = computes.find(({ role }) => role === 'replica')!.port;
    this.branch.port = (await this.cluster.status('--branch dev')).computes[0]!.port;
  }
}

/** Pairs each kind of file with each action, in a random order. */
export function allMishaps(rounds: Rounds, random: Random): [kind: string, action: Action][] {
  const actions = Object.keys(ACTIONS) as Action[];
  return random.shuffle(
    [...rounds.victims().keys()].flatMap((kind) => actions.map((action): [string, Action] => [kind, action])),
  );
}
