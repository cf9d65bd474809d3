/**
 * npm run soak -- logical: a cluster follows a database while that is written and migrated at random, restarted, and loses
 * its slot, and while the cluster is killed. Branches are made at any moment. Each must equal the source at some commit, apart
 * from what it names as older, and take an INSERT into every table. No statement may fail at the source.
 * Meanwhile restricted roles query main and the branches, and must never get what the source has always denied them.
 * SOURCES (17:rds,17:cloud-sql,18:supabase) share the time.
 */
import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { between, seeded, type Random } from '../../lab/workloads/random.js';
import { Budget, SEED } from '../soak/budget.js';
import { contentsOf, inBranch, queryOf, type Query } from './contents.js';
import { Followed } from './followed.js';
import { Migrations } from './migrations.js';
import { DATABASE, type ServiceName } from './source.js';
import { askAt, TENANT_ROLES, TENANT_SCHEMA, TenantChanges, type Asked } from './tenant.js';

const SOURCES = (process.env['SOURCES'] ?? '17:rds,17:cloud-sql,18:supabase').split(',');

/**
 * The model's commits write its tables independently: a table that all of them wrote would keep the stream in step, and hide
 * a gap. In some rounds transfers run beside them, in no order, and keep a sum.
 */
const SCHEMA = `create schema unfollowed_by_model;
  create table unfollowed_by_model.account (id int primary key, balance int);
  create table unfollowed_by_model.payment (id bigserial primary key, amount int);
  insert into unfollowed_by_model.account select generate_series(1, 20), 0`;
const BALANCED = `select (select sum(balance) from unfollowed_by_model.account) =
  (select coalesce(sum(amount), 0) from unfollowed_by_model.payment) as so`;

class Trial {
  readonly counts: Record<string, number> = {};
  private readonly states: Record<string, string>[] = [];
  private readonly migrations: Migrations;
  private readonly tenantChanges = new TenantChanges();
  /** A session with main may end during a kill. */
  private readonly kills = { begun: 0, ended: 0 };

  constructor(
    private readonly followed: Followed,
    private readonly random: Random,
  ) {
    this.migrations = new Migrations(random);
  }

  async run(): Promise<void> {
    const { source, cluster } = this.followed;
    await source.server.sql(TENANT_ROLES);
    await source.sql(`${SCHEMA}; ${TENANT_SCHEMA}`);
    this.states.push(await contentsOf(source.sql));
    const { slot } = await this.followed.start({ refreshMs: 3000 });
    await source.allowGuard(slot!);
    let isOver = false;
    const ask = async (): Promise<void> => {
      for (; !isOver; await sleep(20)) await this.askMain();
    };
    await Promise.all(
      [ask(), this.rounds(slot!, () => isOver)].map((one) => one.finally(() => (isOver = true))),
    );
    await cluster.manager.follow.promote({ timeoutMs: 180_000 });
    await this.followed.assertEqual('main');
    assert.deepEqual(
      await source.sql('select from pg_replication_slots union all select from pg_publication'),
      [],
    );
  }

  private async rounds(slot: string, isOver: () => boolean): Promise<void> {
    const { source } = this.followed;
    for (const budget = new Budget(1 / SOURCES.length); !budget.isOver && !isOver();) {
      await this.underLoad(async () => {
        await sleep(between(this.random, 0, 3000));
        await this.checkBranch();
        if (this.random() < 0.3) await this.verify();
        else await this.fault(slot);
        // The writes continue for as long as tables are copied.
        await this.followed.caughtUp();
      });
      await this.checkBranch();
      if (this.random() > 0.5) continue;
      // The source is stopped at any point of the change that this begins on main, which then stays as it is for a while.
      await source.sql([1, 2].map(() => this.tenantChanges.any(this.random)).join(';'));
      await sleep(between(this.random, 0, 2500));
      await source.server.stop(this.random() < 0.5 ? 'fast' : 'immediate');
      const { logical } = await this.followed.follow.status();
      this.count(`restarts of the source${logical!.isConsistent ? '' : ' while main was changing'}`);
      await this.askMain();
      await source.server.start();
    }
  }

  private async askMain(): Promise<void> {
    const { ended } = this.kills;
    const asked = await askAt(this.followed.address).catch((err: unknown) => {
      if (this.kills.begun === ended) throw err;
      return null;
    });
    if (asked) this.judge(asked);
  }

  private judge({ leaks, answers, refusals }: Asked): void {
    assert.deepEqual(leaks, [], 'a role has got what the source has always denied it');
    this.count('answers to restricted roles', answers);
    this.count('refusals of restricted roles', refusals);
  }

  private async verify(): Promise<void> {
    const verified = await this.followed.follow.verify({ timeoutMs: 180_000 });
    assert.ok(verified.isEqual, JSON.stringify(verified));
  }

  private count(what: string, more = 1): void {
    this.counts[what] = (this.counts[what] ?? 0) + more;
  }

  /** A statement that fails at the source fails the trial. */
  private async underLoad(work: () => Promise<void>): Promise<void> {
    let isOver = false;
    const repeat = async (step: (query: Query) => Promise<void>): Promise<void> => {
      const client = await this.followed.source.server.client(DATABASE);
      await client.query('set session authorization replicator');
      while (!isOver) await step(queryOf(client));
      await client.end();
    };
    const pay = async (query: Query): Promise<void> => {
      await query(`begin; insert into unfollowed_by_model.payment (amount) values (3); select pg_sleep(random() / 10);
        update unfollowed_by_model.account set balance = balance + 3 where id = ${randomInt(1, 21)}; commit`);
    };
    // Migrations come in bursts, or main would never be consistent.
    let bursts = between(this.random, 0, 5);
    const commit = async (query: Query): Promise<void> => {
      await query('begin');
      await query(this.migrations.write());
      for (; bursts > 0 && this.random() < 0.15; bursts--) {
        this.count('migrations');
        const changes =
          this.random() < 0.5 ? this.migrations.change() : [this.tenantChanges.any(this.random)];
        for (const text of [...changes, this.migrations.write()]) await query(text);
      }
      this.states.push(await contentsOf(query));
      await query('commit');
      await sleep(30);
    };
    const steps = this.random() < 0.3 ? [commit, pay, pay] : [commit];
    await Promise.all([...steps.map(repeat), work()].map((one) => one.finally(() => (isOver = true))));
  }

  private async fault(slot: string): Promise<void> {
    const { cluster, source } = this.followed;
    const choice = this.random();
    if (choice < 0.4) {
      this.count('kills');
      this.kills.begun++;
      await cluster.killCompute();
      if (choice < 0.1)
        for (const { id } of cluster.storageNodes)
          await cluster.killStorage(id).then(() => cluster.startStorage(id));
      await cluster.startPrimary({});
      this.kills.ended++;
    } else if (choice < 0.55) {
      const drop = `select pg_terminate_backend(active_pid, 1000), pg_drop_replication_slot(slot_name)
        from pg_replication_slots where slot_name = '${slot}'`;
      // The follower may have taken it again in between.
      await source.server.sql(drop, DATABASE).then(
        () => this.count('dropped slots'),
        (err: unknown) => assert.match(String(err), /is active|does not exist/),
      );
    }
  }

  private async checkBranch(): Promise<void> {
    await inBranch(this.followed.cluster, async (query, said, address) => {
      this.judge(await askAt(address));
      const found = await contentsOf(query);
      // In a burst of migrations, a table that has been dropped since may be left out. The rows of all others must be right.
      const isWhole = !/warning: not as at the source: .*the source (has dropped|keeps)/.test(said);
      const compared = (state: Record<string, string>): string[] =>
        isWhole
          ? Object.keys({ ...state, ...found })
          : Object.keys(found).filter((key) => !key.includes(' '));
      const distances = this.states.map(
        (state) => compared(state).filter((key) => state[key] !== found[key]).length,
      );
      const n = distances.lastIndexOf(Math.min(...new Set(distances)));
      if (!isWhole) {
        assert.equal(distances[n], 0, `the branch differs from each commit: ${said}`);
        return this.count('branches that name a missing table');
      }
      assert.deepEqual(found, this.states[n], `the branch differs from each commit, and least from ${n}`);
      assert.doesNotMatch(said, /warning: not as/);
      assert.deepEqual(await query(BALANCED), [{ so: true }]);
      await query('insert into unfollowed_by_model.payment default values');
      for (const [key, value] of Object.entries(found)) {
        const name = /^relation (\w+\.t\d+)$/.exec(key)?.[1];
        if (name) await query(`insert into ${name} default values`);
        if (value.startsWith('m ')) await query(`table ${key.slice('relation '.length)}`);
      }
      this.count(/being copied/.test(said) ? 'branches of an earlier moment' : 'branches');
    });
  }
}

for (const one of SOURCES) {
  const [major, service] = one.split(':') as [string, ServiceName];
  console.log(`SEED=${SEED} SOURCES=${one}`);
  const followed = await Followed.prepare(service, Number(major));
  try {
    const trial = new Trial(followed, seeded(SEED, one));
    await trial.run();
    console.log('passed:', JSON.stringify(trial.counts));
    console.log(
      (await followed.cluster.logs(100_000)).match(/[^"\n]*(?:all tables|its tables) are copied again/g) ??
        [],
    );
  } catch (err) {
    console.log(await followed.describe());
    throw err;
  } finally {
    await followed.destroy();
  }
}
