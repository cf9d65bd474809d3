/**
 * Clients of Neon's driver write to several branches through one gateway, while one branch fails over, one
 * sleeps and one is reset. The long form has 200 clients on five branches.
 */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { neon } from '@neondatabase/serverless';
import { eventually, PATIENCE_MS, type TestCluster } from '../helpers/cluster.js';
import { SqlGateway, startWithApp, urlOf, withWebSocket } from '../helpers/serverless.js';
import { THOROUGH } from '../helpers/thorough.js';
import { printOnFailure } from '../helpers/fixture.js';

const BRANCHES = ['main', 'sleepy', 'reset', ...(THOROUGH ? ['calm1', 'calm2'] : [])];
const CLIENTS_EACH = THOROUGH ? 40 : 4;
/** The requests that each client completes between two events. */
const STEPS = 3;
/** Leaves the processors to the events, and keeps the tables small. */
const PAUSE_MS = THOROUGH ? 1000 : 50;
const INSERT = 'insert into entry values ($1, $2) returning (select era from era)';

/** Returns the era of the data that the row has gone into. A reset begins a new one. */
type Write = (url: string, values: unknown[]) => Promise<number>;

const WAYS: Write[] = [
  async (url, values) => (await neon(url).query(INSERT, values))[0]!['era'] as number,
  async (url, values) => {
    const sql = neon(url);
    const [, rows] = await sql.transaction([sql`select pg_sleep(0.01)`, sql.query(INSERT, values)]);
    return rows![0]!['era'] as number;
  },
  async (url, values) =>
    (await neon(url).query(`with w as (${INSERT}) table w`, values))[0]!['era'] as number,
  async (url, values) =>
    (await withWebSocket(url, (client) => client.query<{ era: number }>(INSERT, values))).rows[0]!.era,
];

/** The clients of one branch, and what they were told. */
class Writers {
  readonly acknowledged = new Map<number, number>();
  readonly failed = new Map<number, string>();
  private readonly successes = Array.from({ length: CLIENTS_EACH }, () => 0);
  private running: Promise<void>[] = [];
  private isStopping = false;
  private next = 0;

  constructor(readonly branch: string) {}

  get url(): string {
    return this.branch === 'main' ? urlOf() : urlOf(this.branch, `secret of ${this.branch}`);
  }

  start(): void {
    this.isStopping = false;
    this.running = this.successes.map((_, client) => this.write(client));
  }

  async stop(): Promise<void> {
    this.isStopping = true;
    await Promise.all(this.running);
  }

  async advance(): Promise<void> {
    const before = [...this.successes];
    const isDone = (): boolean => this.successes.every((count, i) => count >= before[i]! + STEPS);
    await eventually(`all clients of ${this.branch} write`, isDone, PATIENCE_MS * 3);
  }

  private async write(client: number): Promise<void> {
    while (!this.isStopping) {
      const id = this.next++;
      try {
        this.acknowledged.set(id, await WAYS[client % WAYS.length]!(this.url, [this.branch, id]));
        this.successes[client]!++;
      } catch (err) {
        const { code, message } = err as { code?: string; message: string };
        this.failed.set(id, code ?? message);
      }
      await sleep(PAUSE_MS);
    }
  }
}

describe("many clients of Neon's driver", function () {
  this.timeout(PATIENCE_MS * 15);
  let cluster: TestCluster;
  let gateway: SqlGateway;
  const all = BRANCHES.map((branch) => new Writers(branch));
  const advance = (): Promise<unknown> => Promise.all(all.map((writers) => writers.advance()));

  before(async () => {
    cluster = await startWithApp(THOROUGH ? 3 : 1);
    // Without a key, so that a repeated statement would show.
    await cluster.sql(`create table entry (branch text, id int); create table era as select 1 as era;
      grant all on entry, era to app`);
    for (const name of BRANCHES.slice(1))
      await cluster.manager.branches.create(name, {
        password: `secret of ${name}`,
        role: 'app',
        ...(name === 'sleepy' && { suspendAfterMs: 3_600_000 }),
      });
    await cluster.manager.computes.addReplica('standby');
    gateway = await SqlGateway.start(cluster, [
      '--wait-primary',
      '120',
      '--sql-pool-size',
      THOROUGH ? '20' : '2',
    ]);
  });
  after(async () => {
    await Promise.all(all.map((writers) => writers.stop()));
    await gateway?.stop();
    await cluster?.destroy();
  });
  printOnFailure(
    () => all.map((one) => [one.branch, one.acknowledged.size, new Set(one.failed.values())]),
    () => gateway.output,
    () => cluster.logs(30),
  );

  it('lose, repeat and misplace no row through a failover, a sleep and a reset', async () => {
    const sleepy = all[1]!;
    for (const writers of all) writers.start();
    await advance();

    await cluster.killCompute();
    await advance();
    assert.match(gateway.output, /writers go to standby/);

    await sleepy.stop();
    const { computes } = await cluster.manager.forBranch('sleepy');
    await computes.suspend((await computes.list('primary'))[0]!.name);
    sleepy.start();
    await advance();

    await neon(urlOf())`update era set era = 2`;
    await cluster.manager.branches.reset('reset');
    await advance();
    await Promise.all(all.map((writers) => writers.stop()));

    for (const { branch, url, acknowledged, failed } of all) {
      const rows = await neon(url)`select branch, id from entry`;
      // The reset has copied main's rows. One of main's that went there instead would be missing in main.
      const foreign = rows.filter((row) => row['branch'] !== branch);
      const ids = rows.filter((row) => row['branch'] === branch).map((row) => row['id'] as number);
      const isReset = branch === 'reset';
      assert.deepEqual(
        foreign.filter((row) => !isReset || row['branch'] !== 'main'),
        [],
        branch,
      );
      const kept = [...acknowledged].filter(([, era]) => !isReset || era === 2).map(([id]) => id);
      assert.equal(new Set(ids).size, ids.length, `${branch} has a row twice`);
      assert.deepEqual(new Set(ids.filter((id) => !failed.has(id))), new Set(kept), branch);
      assert.ok(kept.length >= CLIENTS_EACH * (STEPS - 1), branch);
      // On a machine that other tests overload, any server may fall silent and lose its sessions.
      if (!THOROUGH) continue;
      // Only a request that is running when its server ends may fail.
      const reasons = [...failed.values()];
      assert.deepEqual(
        reasons.filter((one) => !/^(08006|57P0[12]|Connection terminated)/.test(one)),
        [],
        branch,
      );
      assert.ok(
        failed.size <= (isReset || branch === 'main' ? CLIENTS_EACH * 2 : 0),
        `${branch}: ${reasons.join()}`,
      );
      console.log(`      ${branch}: ${acknowledged.size} acknowledged, ${failed.size} failed`);
    }
  });
});
