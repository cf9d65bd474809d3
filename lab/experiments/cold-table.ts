/** Reads of pages that a compute does not have: each is a request to a storage node. */
import type { Plan, Server, Session } from '../../src/experiment.js';
import { quantile } from '../statistics.js';

/** A prime, so that a step of any length reaches every block. */
const BLOCKS = 6007;
/** Far enough from one block to the next that nothing is read ahead. */
const STEP = 509;

export class ColdTable {
  private next = STEP;

  private constructor(
    private readonly client: Session,
    private readonly reads: number,
  ) {}

  /** Makes a table with one row a block, and restarts the server so that it has none of them. */
  static async make(server: Server, { quick, rounds }: Plan): Promise<ColdTable> {
    const client = await server.client();
    await client.query(`create table cold (id int, filler char(1000)) with (fillfactor = 10);
      insert into cold select g, g::text from generate_series(1, ${BLOCKS}) g`);
    await client.end();
    await server.settle();
    await server.restart({});
    // No block is read twice.
    const reads = Math.min(quick ? 200 : 1000, Math.floor((BLOCKS - 2) / rounds));
    return new ColdTable(await server.client(), reads);
  }

  /** Times queries that read one such block each, in milliseconds as the client sees them. */
  async read(signal: AbortSignal): Promise<{ p50: number; p99: number }> {
    const times: number[] = [];
    for (let i = 0; i < this.reads; i++, this.next = (this.next + STEP) % BLOCKS) {
      signal.throwIfAborted();
      const begun = performance.now();
      await this.client.query(`select filler from cold where ctid = '(${this.next},1)'`);
      times.push(performance.now() - begun);
    }
    return { p50: quantile(times, 0.5), p99: quantile(times, 0.99) };
  }
}
