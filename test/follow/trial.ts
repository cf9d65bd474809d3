/**
 * Random statements on a server that a cluster follows, with faults on both sides. After each fault, the cluster's
 * standby and a branch must equal the server at the same LSN, down to the place and the transaction IDs of each row.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import pg from 'pg';
import { parseLsn } from '../../src/engine/lsn.js';
import { schema } from '../answers/statements.js';
import { Random } from '../chaos/random.js';
import { SMALL_STRIPES, type TestCluster } from '../helpers/cluster.js';
import { difference, exactFingerprint } from '../helpers/sql-fingerprint.js';
import { replayed, Source } from './source.js';

const ROWS = 2000;
const SESSIONS = 2;
const PAUSE_MS = 50;
/** Lost races with the other session, and objects that do or do not exist: classes and codes of SQLSTATE. */
const HARMLESS = /^(40|55|23505|42P0[147]|42704|42710|3D000|53200)/;

function isExpected({ code, message }: pg.DatabaseError, statement: string): boolean {
  // PostgreSQL takes no lock on a tablespace that it drops, so the second of two sessions gets an internal error.
  if (statement.startsWith('drop tablespace') && message === 'tuple concurrently deleted') return true;
  // Besides, the source may be going down, or still be a standby.
  return HARMLESS.test(code!) || /^(57P0|25006)/.test(code!);
}

export const FAULTS = [
  'source crash',
  'source crash within a record',
  'source restart',
  'source switchover',
  'source failover',
  'follower killed',
  'standby killed',
  'node killed',
  'all killed',
] as const;
export type Fault = (typeof FAULTS)[number];

export class Trial {
  statements = 0;
  private rounds = 0;
  private locations = 0;
  private readonly random: Random;

  private constructor(
    private readonly source: Source,
    readonly cluster: TestCluster,
    seed: number,
  ) {
    this.random = new Random(seed);
  }

  static async start(seed: number, isSpread = false): Promise<Trial> {
    const source = await Source.start();
    try {
      const session = await source.client();
      await session.query(
        `${schema(ROWS)}; create table ledger (n bigint); create table big (id int primary key, v text)`,
      );
      await session.end();
      const shape = isSpread ? { storageNodes: 5, copies: 3, striping: SMALL_STRIPES } : { storageNodes: 3 };
      return new Trial(source, await source.follower(shape), seed);
    } catch (err) {
      await source.destroy();
      throw err;
    }
  }

  shuffledFaults(): Fault[] {
    return this.random.shuffle(FAULTS);
  }

  /** Statements run for about `ms` before the faults, during them, and for as long after them. */
  async round(faults: readonly Fault[], ms: number): Promise<void> {
    for (const fault of faults) {
      if (fault === 'source crash within a record') await this.cause(fault);
      await this.underLoad(async () => {
        await sleep(this.random.between(ms / 2, ms * 1.5));
        if (fault !== 'source crash within a record') await this.cause(fault);
        await sleep(ms);
      });
    }
    await this.compare();
  }

  async destroy(): Promise<void> {
    await this.cluster.destroy();
    await this.source.destroy();
  }

  private async cause(fault: Fault): Promise<void> {
    const { source, cluster } = this;
    switch (fault) {
      case 'source crash':
      case 'source restart':
        await source.stop(fault === 'source crash' ? 'immediate' : 'fast');
        return source.start();
      case 'source switchover':
      case 'source failover':
        await source.stop(fault === 'source failover' ? 'immediate' : 'fast');
        return source.failOver();
      case 'source crash within a record':
        await cluster.killCompute();
        await source.crashWithinRecord();
        await source.start();
        return cluster.start();
      case 'follower killed':
        await cluster.killCompute();
        return cluster.start();
      case 'standby killed':
        await replayed(cluster, await source.mark());
        return void process.kill(cluster.postgresPid()!, 'SIGKILL');
      case 'node killed': {
        const id = String(this.random.between(1, cluster.storageNodes.length));
        await cluster.killStorage(id);
        await replayed(cluster, await source.mark());
        return cluster.startStorage(id);
      }
      case 'all killed':
        await Promise.all([
          cluster.killCompute(),
          ...cluster.storageNodes.map(({ id }) => cluster.killStorage(id)),
        ]);
        return cluster.start();
    }
  }

  private async underLoad(work: () => Promise<unknown>): Promise<void> {
    const over = new AbortController();
    const sessions = Array.from({ length: SESSIONS }, () => this.write(over.signal));
    const results = await Promise.allSettled([work().finally(() => over.abort()), ...sessions]);
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  }

  private async write(over: AbortSignal): Promise<void> {
    let session: pg.Client | null = null;
    for (; !over.aborted; await sleep(PAUSE_MS)) {
      let statement = '';
      try {
        if (!session) await (session = await this.source.client()).query("set lock_timeout = '200ms'");
        for (statement of await this.nextStatements()) {
          await session.query(statement);
          this.statements++;
        }
      } catch (err) {
        if (err instanceof pg.DatabaseError && !isExpected(err, statement))
          throw new Error(`the source server refused "${statement}"`, { cause: err });
        await session?.end();
        session = null;
      }
    }
    await session?.end();
  }

  private async nextStatements(): Promise<string[]> {
    const { random } = this;
    const id = random.between(1, ROWS);
    const some = `id between ${id} and ${id + random.below(40)}`;
    const [table, gid] = [`t${random.below(4)}`, `'g${random.below(3)}'`];
    const one = (...texts: string[]): string => texts[random.below(texts.length)]!;
    const often = [
      [`update item set n = n + 1 where ${some}`],
      [`update item set k = (k + ${id}) % 1000, pad = pad(${id}, ${id % 16}) where ${some}`],
      [`delete from item where ${some}`],
      [
        `insert into item select g, g % 1000, 0, pad(g, 3) from generate_series(${id}, ${id + 50}) g on conflict do nothing`,
      ],
      [`insert into big values (${id % 20}, pad(${id}, 900)) on conflict (id) do update set v = excluded.v`],
      [
        'begin',
        `select from item where ${some} for share`,
        'savepoint s',
        `update item set n = -n where ${some}`,
        one('commit', 'rollback', 'rollback to s; commit'),
      ],
      ['begin', "insert into ledger values (nextval('ticket'))", `prepare transaction ${gid}`],
      [`${one('commit', 'rollback')} prepared ${gid}`],
      [`create table ${table} as select * from item where ${some}`, `create index on ${table} (pad)`],
      [
        one(
          `drop table ${table}`,
          `truncate ${table}`,
          `alter table ${table} set ${one('logged', 'unlogged')}`,
        ),
      ],
    ];
    if (random.below(12) > 0) return often[random.below(often.length)]!;
    if (random.below(12) === 0)
      return [`create tablespace space location '${await this.source.location(`space${++this.locations}`)}'`];
    return [
      one(
        'vacuum item, big, ledger',
        'vacuum (freeze, analyze) item',
        one('vacuum full item', 'vacuum full pg_class', 'reindex table item', 'cluster big using big_pkey'),
        'checkpoint',
        'select pg_switch_wal()',
        'delete from ledger',
        `alter table big set tablespace ${one('space', 'pg_default')}`,
        'drop tablespace space',
        one('drop database other', `create database other strategy ${one('wal_log', 'file_copy')}`),
      ),
    ];
  }

  private async compare(): Promise<void> {
    const { source, cluster } = this;
    const databases = await source.value(
      "select string_agg(datname, ',') from pg_database where not datistemplate and datconnlimit <> -2",
    );
    const fingerprint = async (server: Pick<Source, 'client'>): Promise<string[]> => {
      const lines: string[] = [];
      for (const database of databases.split(',')) {
        const session = await server.client(database);
        lines.push(...(await exactFingerprint(session)).map((line) => `${database} ${line}`));
        const { rows } = await session.query<{ gid: string }>('select gid from pg_prepared_xacts');
        lines.push(...rows.map(({ gid }) => `prepared ${gid}`));
        await session.end();
      }
      return lines;
    };
    const expected = await fingerprint(source);
    const lsn = await source.mark();
    await replayed(cluster, lsn);
    // PostgreSQL does not list prepared transactions during recovery.
    const visible = expected.filter((line) => !line.startsWith('prepared '));
    assert.equal(difference(visible, await fingerprint(cluster), ['source', 'standby']), '', `at ${lsn}`);
    await source.value('update item set n = n + 1 where id < 100');
    await replayed(cluster, await source.mark());
    const name = `round-${++this.rounds}`;
    const branch = await cluster.branch(name, { kind: 'lsn', lsn: parseLsn(lsn) });
    assert.equal(difference(expected, await fingerprint(branch), ['source', 'branch']), '', `at ${lsn}`);
    const where = ['-h', branch.socketDir, '-p', String(branch.port), '-U', 'postgres'];
    await promisify(execFile)(path.join(source.bindir, 'pg_amcheck'), [
      ...where,
      '--heapallindexed',
      'postgres',
    ]);
    await branch.stop();
    await cluster.manager.branches.delete(name);
  }
}
