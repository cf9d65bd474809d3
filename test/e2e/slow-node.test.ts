/**
 * A storage node that hangs does not slow the readers: a page that it does not return is requested from
 * another node after the time in which most reads are done (the hedge), and soon it is not asked any more.
 * Measured at the client, each read a block that PostgreSQL does not have.
 */
import { strict as assert } from 'node:assert';
import type pg from 'pg';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { metricsOfCompute } from '../helpers/prometheus.js';
import { freeze } from '../helpers/freeze.js';

/** The tables are so small that no block is fetched together with its neighbours. */
const TABLES = 13;
const BLOCKS = 463;
const READS = 300;

describe('e2e: a slow storage node', function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let client: pg.Client;
  const order: { table: string; block: number }[] = [];
  /** The node that hangs: the one that most reads go to. */
  let slow = '';

  before(async () => {
    cluster = await TestCluster.start({ settings: { autovacuum: 'off' } });
    const tables = Array.from({ length: TABLES }, (_, i) => `cold${i}`);
    const create = (
      table: string,
    ): string => `create table ${table} (id int, filler char(1000)) with (fillfactor = 10);
      insert into ${table} select g, g::text from generate_series(1, ${BLOCKS}) g`;
    await cluster.sql(tables.map(create).join(';'));
    const [{ blocks }] = (await cluster.sql("select pg_relation_size('cold0') / 8192 as blocks")) as [
      { blocks: string },
    ];
    assert.equal(Number(blocks), BLOCKS);
    await cluster.stop();
    await cluster.eraseCompute();
    await cluster.start();
    client = await cluster.client();
    // Never the next block: nothing is to be read ahead.
    for (let i = 1; i < BLOCKS; i++)
      for (const table of tables) order.push({ table, block: (i * 101) % BLOCKS });
    for (const table of tables) await client.query(`select 1 from ${table} where ctid = '(0,1)'`);
  });
  after(async () => {
    for (const { id } of cluster?.storageNodes ?? []) {
      const pid = cluster.storagePid(id);
      if (pid !== null) process.kill(pid, 'SIGCONT');
    }
    await cluster?.destroy();
  });

  /** Reads `count` absent blocks; returns the times in milliseconds, ascending. */
  async function read(count: number): Promise<number[]> {
    const times: number[] = [];
    for (const { table, block } of order.splice(0, count)) {
      const begun = performance.now();
      await client.query(`select filler from ${table} where ctid = '(${block},1)'`);
      times.push(performance.now() - begun);
    }
    return times.sort((a, b) => a - b);
  }

  const metrics = (): Promise<string> => metricsOfCompute(cluster.socketDir, 'primary');

  async function reads(kind: 'reads' | 'hedges' = 'reads'): Promise<Record<string, number>> {
    const line = new RegExp(`^aurora_compute_node_${kind}_total\\{node="(\\d)"\\} (\\d+)$`, 'gm');
    const found = [...(await metrics()).matchAll(line)];
    return Object.fromEntries(found.map(([, node, n]) => [node!, Number(n)]));
  }

  const p99 = (times: number[]): number => times[Math.floor(times.length * 0.99)]!;

  it('costs its readers no more than the hedge, and loses its share of the reads', async () => {
    // A node's first reads are slow, and their effect on the router must fade: soon every node has its share.
    await eventually(
      'reads of every node',
      async () => {
        const before = await reads();
        await read(40);
        const after = await reads();
        return ['1', '2', '3'].every((id) => after[id]! - before[id]! >= 4);
      },
      20_000,
    );
    const before = await reads();
    const healthy = await read(READS);
    const between = await reads();
    // A node that was given up in between is in neither: it has no share.
    const share = (id: string, from: Record<string, number>, to: Record<string, number>): number => {
      const since = (node: string): number => Math.max(0, (to[node] ?? 0) - (from[node] ?? 0));
      return since(id) / ['1', '2', '3'].reduce((sum, node) => sum + since(node), 0);
    };
    const shares = ['1', '2', '3'].map((id) => share(id, before, between));
    for (const [i, part] of shares.entries())
      assert.ok(part > 0.03, `node ${i + 1} had ${part} of the reads`);
    slow = String(shares.indexOf(Math.max(...shares)) + 1);
    const hedges = async (): Promise<number> => Object.values(await reads('hedges')).reduce((a, b) => a + b);
    const hedgedBefore = await hedges();
    freeze(cluster.storagePid(slow)!);
    const stopped = await read(READS);
    const after = await reads();
    const hedged = (await hedges()) - hedgedBefore;
    process.kill(cluster.storagePid(slow)!, 'SIGCONT');
    const figure = (times: number[]): string =>
      `p50 ${times[times.length >> 1]!.toFixed(1)}, p99 ${p99(times).toFixed(1)}, longest ${times.at(-1)!.toFixed(1)} ms`;
    console.log(
      `      all nodes: ${figure(healthy)}, shares ${shares.map((part) => (100 * part).toFixed(0)).join(' ')} %\n      one stopped: ${figure(stopped)}, with ${(100 * share(slow, between, after)).toFixed(1)} % of the reads`,
    );
    // No read waited for a timeout. test/compute/read-router.test.ts limits the time until a hedge.
    const unanswered = after[slow]! - between[slow]!;
    assert.ok(unanswered > 0 && hedged >= unanswered, `${hedged} hedges for ${unanswered} reads`);
    assert.ok(share(slow, between, after) < 0.15, `the stopped node had ${share(slow, between, after)}`);
    assert.match(await metrics(), /^aurora_compute_node_hedges_total\{node="\d"\} [1-9]/m);
  });

  it('is asked again when it is back', async () => {
    await eventually(
      'reads of the node that hung',
      async () => {
        const before = await reads();
        await read(40);
        const after = await reads();
        return (after[slow] ?? 0) > (before[slow] ?? 0);
      },
      40_000,
    );
  });
});
