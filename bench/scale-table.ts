/** The table of bench -- scale. Its rows do not compress, so bytes on disk do not depend on RocksDB's levels. */
import { randomBytes, randomInt } from 'node:crypto';
import type pg from 'pg';
import { BLCKSZ } from '../src/engine/page/constants.js';
import type { BuildCluster } from '../lab/servers/build-cluster.js';
import { sql } from '../lab/servers/sessions.js';

/** Four such rows fill a page, and none is toasted. */
const ROW_BYTES = 1990;
const ROWS_PER_PAGE = 4;
/** A row is the part of this that its id selects. It is far larger than the blocks that RocksDB compresses. */
const NOISE = randomBytes(1 << 20);
const OFFSETS = NOISE.length - ROW_BYTES;

export class ScaleTable {
  /** Ids go from 1 to this number. */
  private rows = 0;

  private constructor(private readonly cluster: BuildCluster) {}

  static async create(cluster: BuildCluster): Promise<ScaleTable> {
    await sql(cluster, 'create table noise (id int primary key, v bytea not null)');
    await sql(cluster, 'create table visits (id int not null)');
    return new ScaleTable(cluster);
  }

  /** Ends with a checkpoint, so that the nodes may remove the WAL. */
  async growBy(bytes: number): Promise<void> {
    const upTo = this.rows + ROWS_PER_PAGE * Math.ceil(bytes / BLCKSZ);
    const client = await this.cluster.client();
    await client.query(
      `insert into noise
       select g, substring($1::bytea from (g::bigint * ${ROW_BYTES} % ${OFFSETS})::int + 1 for ${ROW_BYTES})
       from generate_series($2::int, $3::int) g`,
      [NOISE, this.rows + 1, upTo],
    );
    await client.query('checkpoint');
    await client.end();
    this.rows = upTo;
  }

  /** Reads a random row, and commits a small change. Throws if the row is wrong. */
  async visit(client: pg.Client): Promise<void> {
    const id = 1 + randomInt(this.rows);
    const { rows } = await client.query<{ v: Buffer }>(
      'with visit as (insert into visits values ($1)) select v from noise where id = $1',
      [id],
    );
    const from = (id * ROW_BYTES) % OFFSETS;
    if (!rows[0]?.v.equals(NOISE.subarray(from, from + ROW_BYTES))) throw new Error(`row ${id} is wrong`);
  }
}
