/** Reads of pages that a compute does not have: each is a request to a storage node. */
import type { AuroraServer, Plan, Session } from '../../src/experiment/index.js';
import { quantile } from '../statistics.js';
import { assertCount, assertNoShortcut, countsOf } from './counts.js';

/** The tables are so small that no block is fetched together with its neighbours. */
const TABLES = 13;
/** Of each table. A prime, so that a step of any length reaches every block. */
const BLOCKS = 463;
/** Far enough from one block to the next that nothing is read ahead. */
const STEP = 101;

export class ColdTable {
  private done = 0;
  private readonly server: AuroraServer;
  private readonly client: Session;
  private readonly reads: number;

  private constructor(server: AuroraServer, client: Session, reads: number) {
    [this.server, this.client, this.reads] = [server, client, reads];
  }

  /** Makes tables with one row a block, and restarts the server so that it has none of them. */
  static async make(server: AuroraServer, { quick, rounds }: Plan): Promise<ColdTable> {
    const client = await server.client();
    for (let i = 0; i < TABLES; i++)
      await client.query(`create table cold${i} (id int, filler char(1000)) with (fillfactor = 10, autovacuum_enabled = off);
      insert into cold${i} select g, g::text from generate_series(1, ${BLOCKS}) g`);
    await client.end();
    await server.settle();
    await server.restart({}, { cache: 'cold' });
    // No block is read twice.
    const reads = Math.min(quick ? 200 : 1000, Math.floor((TABLES * BLOCKS) / rounds));
    const reader = await server.client();
    // Planning reads the catalogs, which is not what is timed.
    for (let i = 0; i < TABLES; i++)
      await reader.query(`explain select filler from cold${i} where ctid = '(0,1)'`);
    return new ColdTable(server, reader, reads);
  }

  /** Times queries that read one such block each, in milliseconds as the client sees them. */
  async read(signal: AbortSignal): Promise<{ p50: number; p99: number }> {
    const times: number[] = [];
    const before = await countsOf(this.server);
    for (let i = 0; i < this.reads; i++, this.done++) {
      signal.throwIfAborted();
      const block = (Math.floor(this.done / TABLES) * STEP) % BLOCKS;
      const begun = performance.now();
      await this.client.query(`select filler from cold${this.done % TABLES} where ctid = '(${block},1)'`);
      times.push(performance.now() - begun);
    }
    const served = (await countsOf(this.server)).compute('pages_served_total');
    await assertNoShortcut(this.server);
    assertCount('pages fetched', served - before.compute('pages_served_total'), this.reads);
    return { p50: quantile(times, 0.5), p99: quantile(times, 0.99) };
  }
}
