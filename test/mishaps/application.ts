/**
 * The application that runs during a mishap, on one server. Its sessions stay open, as in a pool. It moves money, and
 * reads and changes a table of which most blocks are not in the compute's cache.
 */
import assert from 'node:assert/strict';
import type pg from 'pg';
import type { Random } from '../chaos/random.js';
import { auditBank, createBank, runBank } from '../helpers/bank.js';
import type { UserCluster } from './user-cluster.js';

const ITEMS = 50_000;
const IDS_OF_A_ROUND = 100_000;
const LOOKUPS = 40;

export class Application {
  private nextId = 1;
  private readonly acknowledged = new Set<number>();
  private readonly unknown = new Set<number>();

  constructor(
    private readonly cluster: UserCluster,
    public port: number,
  ) {}

  async create(): Promise<void> {
    const client = await this.cluster.connect(this.port);
    await createBank(client);
    await client.query(`create extension amcheck;
      create table item (id int primary key, stock int not null, name text not null);
      insert into item select n, 0, md5(n::text) from generate_series(1, ${ITEMS}) n`);
    await client.query('vacuum analyze');
    await client.end();
  }

  /** Begins to transfer money. The result continues to work in the same sessions, and then ends the transfers. */
  async begin(random: Random, readerPorts: readonly number[] = []): Promise<() => Promise<void>> {
    const [writer, ...clients] = await Promise.all(
      [this.port, this.port, ...readerPorts].map((port) => this.cluster.connect(port)),
    );
    const work = (lookups: number): Promise<unknown> =>
      Promise.all(clients.map((client, i) => useItems(client, random, i === 0, lookups)));
    // The sessions cache the index, because zeros cause an error there, but pass for an empty page in the table.
    for (const client of clients) await client.query('set enable_seqscan = off; select count(id) from item');
    // From now on, they have all the files open that their statements need.
    await work(1);
    const stop = new AbortController();
    const transfers = runBank([writer!], (this.nextId += IDS_OF_A_ROUND), stop.signal);
    return async () => {
      try {
        await work(LOOKUPS);
      } finally {
        stop.abort();
        const { acknowledged, unknown } = await transfers;
        for (const id of acknowledged) this.acknowledged.add(id);
        for (const id of unknown) this.unknown.add(id);
      }
    };
  }

  async during(mishap: () => Promise<void>, random: Random): Promise<void> {
    const end = await this.begin(random);
    await mishap().finally(end);
  }

  /** PostgreSQL is the judge: all acknowledged rows are there, and amcheck finds nothing. */
  async audit(): Promise<void> {
    await this.cluster.value(this.port, 'select 1');
    const client = await this.cluster.connect(this.port);
    await auditBank(client, this.acknowledged, this.unknown);
    const { rows } = await client.query(`select count(*)::int as items, sum(stock)::int as stock,
        count(*) filter (where name <> md5(id::text))::int as wrong,
        (select count(*)::int from unnest(array['item', 'account', 'journal']) t, verify_heapam(t::regclass)) as damaged,
        (select count(*)::int from unnest(array['item', 'account', 'journal']) t, bt_index_check((t || '_pkey')::regclass, true)) as indexes
      from item`);
    assert.deepEqual(rows, [{ items: ITEMS, stock: 0, wrong: 0, damaged: 0, indexes: 3 }]);
    await client.end();
  }
}

/** A statement may fail, which ends the session's work. It may not give a wrong answer. */
async function useItems(client: pg.Client, random: Random, writes: boolean, lookups: number): Promise<void> {
  const pairs = Array.from({ length: lookups }, () => [1 + random.below(ITEMS), 1 + random.below(ITEMS)]);
  for (const [from, to] of pairs) {
    const move = `update item set stock = stock - 1 where id = ${from}; update item set stock = stock + 1 where id = ${to};`;
    const result = await client
      .query(
        `${writes ? move : 'select;'} select count(*)::int as n from item where id = ${from} and name = md5('${from}')`,
      )
      .catch(() => null);
    if (result === null) return;
    assert.deepEqual((result as unknown as pg.QueryResult[]).at(-1)!.rows, [{ n: 1 }], `item ${from}`);
  }
}
