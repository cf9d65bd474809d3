/** One seed's work on both servers: sessions in random turns, VACUUM beside them, and the checks of tables and indexes. */
import assert from 'node:assert/strict';
import { Random } from '../chaos/random.js';
import {
  AMCHECK,
  GATE,
  jobSearches,
  pick,
  schema,
  Script,
  searches,
  SESSIONS,
  type Search,
} from './statements.js';
import { assertSame, type Session, type Twins } from './twins.js';

export const ALL_ROWS = 'select id, k, n, hashtext(pad) from item';
/** One turn in this many evicts the table, in the middle of its statement if that has a gate. */
const SQUEEZE_EVERY = 15;
const TURNS_BEFORE_EVENT = 50;

export interface TrialOptions {
  seed: number;
  rows: number;
  /** Share of the cache that is taken by pages that cannot be evicted. */
  ballast: number;
}

export class Trial {
  private readonly random: Random;
  private readonly scripts: Script[];
  /** The step that most jobs are at. */
  private step = 0;

  private constructor(
    private readonly twins: Twins,
    private readonly admin: Session,
    private readonly janitor: Session,
    private readonly sessions: Session[],
    { seed, rows }: TrialOptions,
  ) {
    this.random = new Random(seed);
    this.scripts = sessions.map((_, i) => new Script(this.random, i, rows));
  }

  /** Makes the tables again, and ends its sessions after `work`. */
  static async run(
    twins: Twins,
    options: TrialOptions,
    work: (trial: Trial) => Promise<void>,
  ): Promise<void> {
    const all = await Promise.all(Array.from({ length: SESSIONS + 2 }, () => twins.session()));
    const [admin, janitor, ...sessions] = all as [Session, Session, ...Session[]];
    try {
      await admin.run(schema(options.rows));
      await twins.setBallast(options.ballast);
      await work(new Trial(twins, admin, janitor, sessions, options));
    } catch (err) {
      throw new Error(`SEED=${options.seed}: ${(err as Error).message}`, { cause: err });
    } finally {
      await Promise.all(all.flatMap(({ ours, theirs }) => [ours.end(), theirs.end()]));
    }
  }

  /** Plays statements, with a VACUUM beside the second half of them, and ends all transactions. */
  async play(turns: number): Promise<void> {
    const half = async (): Promise<void> => {
      for (let i = 0; i < turns / 2; i++) await this.turn();
    };
    const rest = async (): Promise<void> => {
      await half();
      await this.endTransactions();
    };
    await half();
    const option = pick(this.random, ['freeze', 'analyze', 'index_cleanup on']);
    await Promise.all([this.janitor.run(`vacuum (${option}, truncate off) item`), rest()]);
  }

  /**
   * Plays a few statements, and has `event` end the primary in the middle of their transactions, or after them.
   * Prepared transactions may be left; `play` ends them.
   */
  async interrupt(event: () => Promise<void>, { needsIdle = false, isCrash = false }): Promise<void> {
    const { admin, random } = this;
    await this.advanceJobs();
    for (let turns = random.below(TURNS_BEFORE_EVENT); turns > 0; turns--) await this.turn();
    if (needsIdle) await this.endTransactions();
    await event();
    await this.twins.reconnect([admin, this.janitor, ...this.sessions]);
    for (const script of this.scripts) script.cut();
    // This comes before any scan, so that the new primary has not marked the entries itself.
    await admin.run(
      `update job set step = step - 1 where step + 0 = ${this.step} and id % 100 = ${random.below(100)}`,
    );
    // A sequence skips values after a crash.
    if (isCrash) await admin.run(`select setval('ticket', ${random.between(1, 1_000_000)})`);
    // Otherwise the first use of many blocks is a write.
    if (random.below(2) === 0) await this.compare();
  }

  /** Rewrites, rebuilds or shortens the table or its indexes. */
  async maintain(): Promise<void> {
    const work = pick(this.random, [
      ['vacuum full item'],
      ['cluster item using item_pkey'],
      ['reindex table item'],
      ['reindex table concurrently item'],
      ['delete from item where id > (select max(id) * 0.8 from item)', 'vacuum item'],
      ['vacuum (freeze, index_cleanup on) item'],
    ]);
    for (const sql of work) await this.admin.run(sql);
  }

  /** Evicts the table, and then compares all rows, and each index with a sequential scan. */
  async check(): Promise<void> {
    await this.twins.squeeze('item');
    await this.compare();
    for (const search of searches(this.random, false)) await this.checkIndex(search);
  }

  /** Holds a VACUUM at a leaf of a B-tree, while leaves ahead of it split into free pages behind it. */
  async splitBehindGc(): Promise<void> {
    const { random, admin, twins } = this;
    const reader = this.sessions[0]!;
    const freed = random.between(3000, 6000);
    const held = freed + random.between(1000, 3000);
    // Beyond the pages that VACUUM has read ahead.
    const dead = held + random.between(15_000, 20_000);
    const span = random.between(200, 600);
    const vacuum = 'vacuum (index_cleanup on, truncate off) queue';
    for (const sql of [
      `truncate queue; insert into queue select g, 0 from generate_series(1, ${dead + 2000}) g`,
      `delete from queue where k <= ${freed}`,
      vacuum,
      'select from pg_current_xact_id()', // deleted pages are free once a later transaction has ended
      vacuum,
      `delete from queue where k between ${dead} and ${dead + span}`,
    ])
      await admin.run(sql);
    await reader.run(`begin; set local enable_seqscan = off; set local enable_bitmapscan = off;
      declare pin cursor for select k from queue where k >= ${held} order by k; fetch 1 pin`);
    await this.janitor.run('set maintenance_io_concurrency = 0');
    const vacuuming = this.janitor.run(vacuum);
    await twins.waitsFor(/^Buffer(Pin|Cleanup)$/, this.janitor);
    await admin.run(
      `insert into queue select ${dead} + g % ${span}, 1 from generate_series(1, ${10 * span}) g`,
    );
    await twins.squeeze('queue', Infinity);
    await reader.run('commit');
    await vacuuming;
    // New rows take the places that forgotten index entries point to.
    await admin.run(`insert into queue select -g, 2 from generate_series(1, ${freed + span}) g`);
    await this.checkIndex({ index: 'queue_btree', sql: `select k, x from queue where k >= ${dead}` });
  }

  /** Checks every index against its table, from wherever their blocks are. */
  private async compare(): Promise<void> {
    await this.admin.run(ALL_ROWS);
    for (const search of searches(this.random, true)) await this.checkIndex(search);
    await this.checkJobs();
    await this.admin.run(AMCHECK);
  }

  /** Moves most jobs to the next step, and has the primary mark their old index entries as dead. */
  private async advanceJobs(): Promise<void> {
    await this.admin.run(`update job set step = step + 1 where step + 0 = ${this.step++}`);
    await this.checkJobs();
  }

  private async checkJobs(): Promise<void> {
    for (const search of jobSearches(this.step)) await this.checkIndex(search);
  }

  private async endTransactions(): Promise<void> {
    for (const [i, script] of this.scripts.entries())
      for (const sql of script.end()) await this.sessions[i]!.run(sql);
  }

  private async turn(): Promise<void> {
    const i = this.random.below(SESSIONS);
    const [session, script] = [this.sessions[i]!, this.scripts[i]!];
    const sql = script.next();
    const [first] = await (this.random.below(SQUEEZE_EVERY) === 0
      ? this.runSqueezed(session, sql)
      : session.run(sql));
    if (first!.startsWith('ERROR')) await session.run(script.recover());
  }

  private async runSqueezed(session: Session, sql: string): Promise<string[]> {
    await this.admin.ours.query(`select pg_advisory_lock(${GATE})`);
    const answer = session.run(sql);
    await this.twins.waitsFor(/^advisory$/, session);
    await this.twins.squeeze('item');
    await this.admin.ours.query(`select pg_advisory_unlock(${GATE})`);
    return answer;
  }

  private async checkIndex({ index, sql, isPlainScan = false }: Search): Promise<void> {
    const { admin } = this;
    await admin.run('set enable_indexscan = off; set enable_bitmapscan = off');
    const scanned = await admin.run(sql);
    await admin.run(`reset all; set enable_seqscan = off; set enable_bitmapscan = ${!isPlainScan}`);
    const plan = JSON.stringify((await admin.ours.query(`explain ${sql}`)).rows);
    assert.ok(plan.includes(index), `${index} is not used: ${plan}`);
    assertSame(await admin.run(sql), scanned, `${index} against a sequential scan: ${sql}`);
    await admin.run('reset all');
  }
}
