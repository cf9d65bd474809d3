/** The one large table of `bench -- large` and `bench -- borrowing`, and the loads on it. */
import { randomBytes, randomInt } from 'node:crypto';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LabBench } from '../lab/servers/bench.js';
import { firstQuery, Sessions } from '../lab/servers/sessions.js';
import { load, type PgbenchResult, type PgbenchTarget } from '../lab/workloads/pgbench.js';
import { timed } from './benchmark.js';

/** In the table and its index, at least. */
export const ROW_BYTES = 226;
const ROWS_AT_ONCE = 10_000;
const RANDOM_CHARACTERS = 64;

export const read = (id: number | string): string => `select c from item where id = ${id}`;
export const update = (id: number | string): string => `update item set k = k + 1 where id = ${id}`;
export const SCAN = 'select sum(k) from item';

/** The rows for COPY. A part of each is random, or the page stores would compress them to almost nothing. */
function* rowsText(rows: number): Generator<string> {
  for (let first = 1; first <= rows; first += ROWS_AT_ONCE) {
    const random = randomBytes((ROWS_AT_ONCE * RANDOM_CHARACTERS) / 2).toString('hex');
    let text = '';
    for (let i = 0; i < ROWS_AT_ONCE && first + i <= rows; i++) {
      const own = random.slice(i * RANDOM_CHARACTERS, (i + 1) * RANDOM_CHARACTERS);
      text += `${first + i}\t0\t${own}${own.slice(0, 8).repeat(12)}\n`;
    }
    yield text;
  }
}

/** Returns the seconds that a new session takes for the statement. */
export async function secondsOf(target: PgbenchTarget, statement: string): Promise<number> {
  return (await timed(() => firstQuery(target, statement))) / 1000;
}

export class ItemTable {
  constructor(
    private readonly bench: LabBench,
    private readonly size: Readonly<Record<'rows' | 'seconds' | 'clients' | 'parentRate', number>>,
  ) {}

  /** Returns the seconds that each server took. */
  async load(servers: readonly (PgbenchTarget & { rest(): Promise<void> })[]): Promise<number[]> {
    const times: number[] = [];
    const file = path.join(this.bench.root, 'rows');
    await fs.writeFile(file, rowsText(this.size.rows));
    await fs.chmod(file, 0o644); // PostgreSQL may run under another account
    for (const server of servers) {
      const statements = [
        `create table item (id int not null, k int, c text); copy item from '${file.replaceAll("'", "''")}' (freeze)`,
        'alter table item add primary key (id)',
        'vacuum analyze item',
        'checkpoint',
      ];
      let seconds = 0;
      for (const statement of statements) seconds += await secondsOf(server, statement);
      times.push(seconds);
      await server.rest();
    }
    await fs.rm(file);
    return times;
  }

  /** Reads its files, since some kernels drop idle ones from their cache. It sets no hints. */
  async warm(server: PgbenchTarget): Promise<void> {
    await firstQuery(
      server,
      "create extension if not exists pg_prewarm; select pg_prewarm('item', 'read'), pg_prewarm('item_pkey', 'read')",
    );
  }

  /** Runs the statement for uniformly random keys. */
  async random(
    target: PgbenchTarget,
    statement: typeof read,
    seconds = this.size.seconds,
  ): Promise<PgbenchResult> {
    const { rows, clients } = this.size;
    const script = `\\set id random(1, ${rows})\n${statement(':id')};\n`;
    const result = await load(target, { clients, seconds, script, signal: this.bench.signal });
    if (!(result.transactions > 0) || result.failed > 0)
      throw new Error(
        `"${statement(':id')}" succeeded ${result.transactions} times, and failed ${result.failed} times`,
      );
    return result;
  }

  /** Runs `work` while one client updates random rows at the parent's rate. */
  async whileWritten<T>(server: PgbenchTarget, work: () => Promise<T>): Promise<T> {
    const { rows, parentRate } = this.size;
    const session = await new Sessions().connect(server);
    const done = new AbortController();
    const write = async (): Promise<void> => {
      for (let dueMs = performance.now(); !done.signal.aborted; dueMs += 1000 / parentRate) {
        if (dueMs > performance.now()) await sleep(dueMs - performance.now());
        await session.query(update(randomInt(rows) + 1));
      }
    };
    try {
      return (await Promise.all([work().finally(() => done.abort()), write()]))[0];
    } finally {
      await session.end();
    }
  }
}
