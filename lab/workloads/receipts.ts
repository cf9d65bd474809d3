/**
 * Finds acknowledged transactions that a server has lost. Each transaction inserts a numbered row, its receipt. Counting
 * the workload's own rows would not do: a commit whose answer never arrived could make up for a lost one.
 */
import { randomBytes } from 'node:crypto';
import type pg from 'pg';
import { DbError } from '../../src/base/errors.js';
import { workloadError } from './options.js';

export class Receipts {
  /** Several loads may run at once. */
  private readonly table = `public.lab_receipts_${randomBytes(6).toString('hex')}`;
  private issued = 0;
  private readonly unacknowledged = new Set<number>();

  async create(session: pg.Client): Promise<void> {
    await session.query(`set synchronous_commit = on; create table ${this.table} (number bigint)`);
  }

  /** The statement that writes the receipt whose number is this parameter. */
  insert(parameter: number): string {
    return `insert into ${this.table} values ($${parameter})`;
  }

  issue(): number {
    this.unacknowledged.add(++this.issued);
    return this.issued;
  }

  acknowledge(number: number): void {
    this.unacknowledged.delete(number);
  }

  /** Returns the number of acknowledged transactions. Throws LAB_INCONSISTENT if any of them is missing. */
  async verify(session: pg.Client): Promise<number> {
    const { rows } = await session.query<{ lost: number }>(
      `select count(*)::float8 as lost from (select generate_series(1, $1::bigint)
         except select unnest($2::bigint[]) except select number from ${this.table}) as missing`,
      [this.issued, [...this.unacknowledged]],
    );
    await session.query(`drop table ${this.table}`);
    if (this.issued === 0)
      throw workloadError(
        'no transaction of the load has written a receipt, so a loss could not be found',
        'In a function, call "await receipt()" before COMMIT. If the load only reads, pass "check: false".',
      );
    const [{ lost }, acknowledged] = [rows[0]!, this.issued - this.unacknowledged.size];
    if (lost === 0) return acknowledged;
    throw new DbError(
      'LAB_INCONSISTENT',
      `the server has lost ${lost} of ${acknowledged} acknowledged transactions`,
      {
        hint: 'If its settings allow that, as synchronous_commit = off does, pass "check: false". Otherwise keep its logs.',
      },
    );
  }
}
