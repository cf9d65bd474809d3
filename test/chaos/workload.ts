/**
 * Clients that know what was acknowledged to them. Each transaction moves money between two accounts and
 * appends the client's next number to a table that has no unique constraint, so that a row which came twice
 * would be seen. A reader checks all the while that the sum of all balances never changes, and reads rows
 * that no session has read since the compute started, so that storage is asked for pages.
 *
 * Another session cancels the clients' statements at random, as drivers with a timeout would: an
 * answer that a transaction was committed must hold then too, and so must one that it was cancelled.
 *
 * Every error and every wait is kept with its time. An outage
 * (of the compute) is announced; errors within it are excused.
 */
import type pg from 'pg';
import { accountsSchema, auditBalances, auditTransfers, OPENING, randomTransfer } from '../helpers/books.js';
import { Random } from './random.js';

const ACCOUNTS = 60;
const BALLAST_ROWS = 20_000;
/** A run that checks the page pool must read many pages from storage, or it would compare next to none. */
export const CHECKS_POOL = Boolean(process.env['AURORA_POOL_CHECK']);
const ROWS_READ = CHECKS_POOL ? 2000 : 1;
const RECONNECT_MS = 100;
const CANCEL_MS_MAX = 100;
const QUERY_CANCELED = '57014';
/** A client may notice the end of its connection a little after the outage is over. */
const AFTERMATH_MS = 1500;

export const SCHEMA = `
  ${accountsSchema(ACCOUNTS)};
  create table entry (client int not null, seq int not null, src int not null, dst int not null, amount int not null, filler text not null);
  create index on entry (client, seq);
  create index on entry using hash (src);
  create table ballast as select g as id, repeat(md5(g::text), 12) as filler from generate_series(1, ${BALLAST_ROWS}) g;
  alter table ballast add primary key (id)`;

/** The answers that one client got. */
interface Book {
  readonly client: number;
  /** Last number that was used. */
  seq: number;
  readonly acknowledged: Set<number>;
  /** Sent, but never answered: there once, or not at all. */
  readonly unknown: Set<number>;
}

export interface ClientError {
  readonly atMs: number;
  readonly client: string;
  readonly message: string;
  readonly wrongData: boolean;
}

/** Wrong data: no fault excuses it. */
class WrongData extends Error {}

interface Outage {
  readonly fromMs: number;
  toMs: number;
}

export interface LoadReport {
  acknowledged: number;
  /** Errors outside of every outage. */
  errors: ClientError[];
  excusedErrors: number;
  /** Longest time that a client waited for one transaction outside of outages. */
  longestWaitMs: number;
  reads: number;
  /** Transactions that were cancelled, and are not there. */
  cancelled: number;
}

export class Workload {
  readonly books: Book[];
  private readonly errors: ClientError[] = [];
  private readonly outages: Outage[] = [];
  private readonly waits: { fromMs: number; toMs: number }[] = [];
  private stop = new AbortController();
  private running: Promise<unknown> = Promise.resolve();
  private commits = 0;
  private reads = 0;
  private cancelled = 0;
  /** Server processes of the clients, by name. */
  private readonly pids = new Map<string, number>();
  private watchers: (() => void)[] = [];

  constructor(
    private readonly connect: () => Promise<pg.Client>,
    clients: number,
    private readonly seed: number,
    /** The longest pause of a session after each transaction. */
    private readonly idleMs = 0,
  ) {
    this.books = Array.from({ length: clients }, (_, client) => ({
      client,
      seq: 0,
      acknowledged: new Set(),
      unknown: new Set(),
    }));
  }

  /** Begins a round: errors and waits are counted from zero, and the books carry over. */
  start(): void {
    this.errors.length = this.outages.length = this.waits.length = 0;
    this.commits = this.reads = this.cancelled = 0;
    this.stop = new AbortController();
    const { signal } = this.stop;
    this.running = Promise.all([
      ...this.books.map((book) =>
        this.session(`client ${book.client}`, this.seed + book.client, signal, (client, random) =>
          this.transfer(client, random, book),
        ),
      ),
      this.session('reader', this.seed + 1000, signal, (client, random) => this.read(client, random)),
      this.session('canceller', this.seed + 2000, signal, (client, random) => this.cancel(client, random)),
    ]);
  }

  /** Waits for what is under way. */
  async end(timeoutMs = 60_000): Promise<LoadReport> {
    this.stop.abort();
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<never>((_, reject) => {
      timer = setTimeout(
        () => reject(new Error(`clients still wait ${timeoutMs} ms after the end`)),
        timeoutMs,
      );
    });
    await Promise.race([this.running, late]).finally(() => clearTimeout(timer));
    const excused = ({ atMs, wrongData }: ClientError): boolean =>
      !wrongData && this.outages.some(({ fromMs, toMs }) => atMs >= fromMs && atMs <= toMs + AFTERMATH_MS);
    const errors = this.errors.filter((err) => !excused(err));
    const waits = this.waits.filter(
      ({ fromMs, toMs }) => !this.outages.some((o) => fromMs <= o.toMs + AFTERMATH_MS && toMs >= o.fromMs),
    );
    return {
      acknowledged: this.commits,
      errors,
      excusedErrors: this.errors.length - errors.length,
      longestWaitMs: waits.reduce((max, { fromMs, toMs }) => Math.max(max, toMs - fromMs), 0),
      reads: this.reads,
      cancelled: this.cancelled,
    };
  }

  /**
   * From now until the returned function is called, clients
   * may lose their connections, and cannot make new ones.
   */
  outage(): () => void {
    const outage: Outage = { fromMs: performance.now(), toMs: Infinity };
    this.outages.push(outage);
    return () => {
      outage.toMs = Math.min(outage.toMs, performance.now());
    };
  }

  get committed(): number {
    return this.commits;
  }

  /** Resolves once the clients have committed `n` more transactions; rejects after the time. */
  async progress(n: number, timeoutMs = 60_000): Promise<void> {
    const target = this.commits + n;
    await new Promise<void>((resolve, reject) => {
      const check = (): void => {
        if (this.commits < target) return;
        clearTimeout(timer);
        this.watchers = this.watchers.filter((w) => w !== check);
        resolve();
      };
      const timer = setTimeout(() => {
        this.watchers = this.watchers.filter((w) => w !== check);
        const last = this.errors.at(-1);
        reject(
          new Error(
            `${this.commits - target + n} of ${n} transactions within ${timeoutMs} ms${last ? `; last error: ${last.message}` : ''}`,
          ),
        );
      }, timeoutMs);
      this.watchers.push(check);
    });
  }

  /** Throws unless the database holds exactly what was acknowledged to the clients. Returns the number of rows. */
  async audit(client: pg.Client): Promise<number> {
    await auditBalances(client, ACCOUNTS, 'entry');
    const { rows } = await client.query('select client, seq, count(*)::int as n from entry group by 1, 2');
    const there = new Map<number, Set<number>>(this.books.map((book) => [book.client, new Set()]));
    for (const row of rows as { client: number; seq: number; n: number }[]) {
      if (row.n !== 1) throw new Error(`client ${row.client}, number ${row.seq} is there ${row.n} times`);
      there.get(row.client)!.add(row.seq);
    }
    for (const book of this.books) auditTransfers(there.get(book.client)!, book, `client ${book.client}: `);
    return rows.length;
  }

  private async session(
    name: string,
    seed: number,
    stop: AbortSignal,
    work: (client: pg.Client, random: Random) => Promise<void>,
  ): Promise<void> {
    const random = new Random(seed + this.books.reduce((sum, { seq }) => sum + seq, 0));
    let client: pg.Client | null = null;
    while (!stop.aborted) {
      try {
        client ??= await this.connected(name);
        await work(client, random);
        if (this.idleMs > 0) await new Promise((resolve) => setTimeout(resolve, random.below(this.idleMs)));
      } catch (err) {
        this.errors.push({
          atMs: performance.now(),
          client: name,
          message: (err as Error).message,
          wrongData: err instanceof WrongData,
        });
        await client?.end().catch(() => undefined); // a broken connection may fail to end, too
        client = null;
        await new Promise((resolve) => setTimeout(resolve, RECONNECT_MS));
      }
    }
    await client?.end().catch(() => undefined);
  }

  private async connected(name: string): Promise<pg.Client> {
    const client = await this.connect();
    if (name.startsWith('client')) {
      const { rows } = await client.query<{ pid: number }>('select pg_backend_pid() as pid');
      this.pids.set(name, rows[0]!.pid);
    }
    return client;
  }

  private async transfer(client: pg.Client, random: Random, book: Book): Promise<void> {
    const seq = ++book.seq;
    const { src, dst, amount, updates } = randomTransfer(ACCOUNTS, (bound) => random.below(bound));
    const begun = performance.now();
    book.unknown.add(seq);
    try {
      await client.query(
        `begin; ${updates};
         insert into entry values (${book.client}, ${seq}, ${src}, ${dst}, ${amount}, repeat('${seq % 10}', ${random.below(200)})); commit`,
      );
    } catch (err) {
      if ((err as pg.DatabaseError).code !== QUERY_CANCELED) throw err;
      book.unknown.delete(seq); // if the row is there all the same, the audit fails
      this.cancelled++;
      await this.rollback(client);
      return;
    }
    book.acknowledged.add(seq);
    book.unknown.delete(seq);
    this.waits.push({ fromMs: begun, toMs: performance.now() });
    this.commits++;
    for (const watcher of this.watchers) watcher();
  }

  /**
   * Rolls back, twice if need be: a late cancel may hit the rollback.
   * A second late cancel is so rare that it may count as an error.
   */
  private async rollback(client: pg.Client): Promise<void> {
    await client.query('rollback').catch(async (err: pg.DatabaseError) => {
      if (err.code !== QUERY_CANCELED) throw err;
      await client.query('rollback');
    });
  }

  private async cancel(client: pg.Client, random: Random): Promise<void> {
    await new Promise((resolve) => setTimeout(resolve, random.below(CANCEL_MS_MAX)));
    const pids = [...this.pids.values()];
    if (pids.length > 0)
      await client.query('select pg_cancel_backend($1)', [pids[random.below(pids.length)]]);
  }

  private async read(client: pg.Client, random: Random): Promise<void> {
    const { rows } = await client.query('select sum(balance)::text as total from account');
    if (rows[0].total !== String(ACCOUNTS * OPENING))
      throw new WrongData(`a reader saw a sum of balances of ${rows[0].total}`);
    const id = 1 + random.below(BALLAST_ROWS - ROWS_READ + 1);
    const found = await client.query(
      `select count(*)::int as right from ballast
       where id between ${id} and ${id + ROWS_READ - 1} and filler = repeat(md5(id::text), 12)`,
    );
    if (found.rows[0].right !== ROWS_READ)
      throw new WrongData(`ballast from row ${id} on is not as it was written`);
    this.reads++;
  }
}
