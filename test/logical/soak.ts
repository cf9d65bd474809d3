/**
 * npm run soak -- logical: a cluster follows a database while that is written and migrated at random, restarted, and loses
 * its slot, and while the cluster is killed. Branches are made at any moment. Each must equal the source at some commit, apart
 * from what it names as older, and take an INSERT into every table. No statement may fail at the source.
 * SEED (random), SECONDS_EACH (120), SOURCES (14:rds,16:cloud-sql,18:supabase).
 */
import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { PRIMARY } from '../../lab/servers/cluster-driver.js';
import { between, seeded, type Random } from '../../lab/workloads/random.js';
import { freePort } from '../../src/cluster/ports.js';
import { TestCluster } from '../helpers/cluster.js';
import { contentsOf, inBranch, queryOf, type Query } from './contents.js';
import { Migrations } from './migrations.js';
import { DATABASE, env, startManagedSource, type ManagedSource, type ServiceName } from './source.js';

// As in users' clusters.
process.env['AURORA_WARM_START'] = 'on';

const seed = Number(process.env['SEED'] ?? randomInt(2 ** 31));
const seconds = Number(process.env['SECONDS_EACH'] ?? 120);

/** The clock numbers the commits of the model. Transfers run beside them, in no order, and keep a sum. */
const SCHEMA = `create table clock (id int primary key default 0, n int); insert into clock values (0, 0);
  create schema unfollowed_by_model;
  create table unfollowed_by_model.account (id int primary key, balance int);
  create table unfollowed_by_model.payment (id bigserial primary key, amount int);
  insert into unfollowed_by_model.account select generate_series(1, 20), 0`;
const BALANCED = `select (select sum(balance) from unfollowed_by_model.account) =
  (select coalesce(sum(amount), 0) from unfollowed_by_model.payment) as so`;

class Trial {
  readonly counts: Record<string, number> = {};
  private readonly states: Record<string, string>[] = [];
  private readonly migrations: Migrations;

  constructor(
    private readonly source: ManagedSource,
    private readonly cluster: TestCluster,
    private readonly random: Random,
  ) {
    this.migrations = new Migrations(random);
  }

  async run(): Promise<void> {
    const { source, cluster } = this;
    await source.sql(SCHEMA);
    this.states.push(await contentsOf(source.sql));
    const options = {
      env,
      isLogical: true,
      refreshMs: 3000,
      port: await freePort(),
      storageNodes: 1,
      computeName: PRIMARY,
    };
    const { slot } = await cluster.manager.follow.start(source.url, options);
    cluster.poll();
    await source.allowGuard(slot!);
    for (const deadline = Date.now() + seconds * 1000; Date.now() < deadline;) {
      await this.underLoad(async () => {
        await sleep(between(this.random, 0, 3000));
        await this.checkBranch();
        if (this.random() < 0.3)
          assert.ok((await cluster.manager.follow.verify({ timeoutMs: 180_000 })).isEqual);
        else await this.fault(slot!);
      });
      if (this.random() > 0.25) continue;
      this.count('restarts of the source');
      await source.server.stop(this.random() < 0.5 ? 'fast' : 'immediate');
      await source.server.start();
    }
    assert.ok((await cluster.manager.follow.verify({ timeoutMs: 180_000 })).isEqual);
    await cluster.manager.follow.promote({ timeoutMs: 180_000 });
    assert.deepEqual(await contentsOf((text) => cluster.sql(text, DATABASE)), await contentsOf(source.sql));
    assert.deepEqual(
      await source.sql('select from pg_replication_slots union all select from pg_publication'),
      [],
    );
  }

  private count(what: string): void {
    this.counts[what] = (this.counts[what] ?? 0) + 1;
  }

  /** A statement that fails at the source fails the trial. */
  private async underLoad(work: () => Promise<void>): Promise<void> {
    let isOver = false;
    const repeat = async (step: (query: Query) => Promise<void>): Promise<void> => {
      const client = await this.source.server.client(DATABASE);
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
      await query('begin; update clock set n = n + 1');
      await query(this.migrations.write());
      for (; bursts > 0 && this.random() < 0.15; bursts--) {
        this.count('migrations');
        for (const text of [...this.migrations.change(), this.migrations.write()]) await query(text);
      }
      this.states.push(await contentsOf(query));
      await query('commit');
      await sleep(100);
    };
    await Promise.all(
      [repeat(commit), repeat(pay), repeat(pay), work()].map((one) => one.finally(() => (isOver = true))),
    );
  }

  private async fault(slot: string): Promise<void> {
    const { cluster, source } = this;
    const choice = this.random();
    if (choice < 0.4) {
      this.count('kills');
      await cluster.killCompute();
      if (choice < 0.1)
        for (const { id } of cluster.storageNodes)
          await cluster.killStorage(id).then(() => cluster.startStorage(id));
      await cluster.startPrimary({});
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
    await inBranch(this.cluster, async (query, said) => {
      const found = await contentsOf(query);
      const n = (await query('select n from clock'))[0]!['n'] as number;
      const older = /does not carry is .* old: (.*)/.exec(said)?.[1]!.split(', ') ?? [];
      const expected = { ...this.states[n] };
      for (const name of older.filter((one) => one in expected)) {
        assert.ok(
          this.states.some((state) => state[name] === found[name]),
          `${name} never had these rows`,
        );
        expected[name] = found[name]!;
      }
      assert.deepEqual(found, expected, `the branch differs from commit ${n}`);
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

for (const one of (process.env['SOURCES'] ?? '14:rds,16:cloud-sql,18:supabase').split(',')) {
  const [major, service] = one.split(':') as [string, ServiceName];
  console.log(`SEED=${seed} SOURCES=${one}`);
  const source = await startManagedSource(service, Number(major));
  const cluster = await TestCluster.place();
  try {
    const trial = new Trial(source, cluster, seeded(seed, one));
    await trial.run();
    console.log('passed:', JSON.stringify(trial.counts));
    console.log(
      (await cluster.logs(100_000)).match(/[^"]*(?:all tables|its tables) are copied again/g) ?? [],
    );
  } catch (err) {
    if (cluster.port) console.log(await cluster.logs(40));
    throw err;
  } finally {
    await cluster.destroy();
    await source.server.destroy();
  }
}
