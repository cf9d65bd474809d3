/** A compute with a disk cache of 8 MB beside a plain PostgreSQL, and sessions that give both the same statements. */
import assert from 'node:assert/strict';
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import path from 'node:path';
import pg from 'pg';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { evicted } from '../helpers/major.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { withEnvironment } from '../helpers/storage-settings.js';

const CACHE_BYTES = 8 * 1024 * 1024;
/** For every compute: each may be the primary or a replica. */
export const SETTINGS = {
  shared_buffers: '4MB',
  max_prepared_transactions: '8',
  autovacuum: 'off',
  jit: 'off',
  // With feedback a replica would decide which dead rows VACUUM may remove, and a seed would not repeat.
  hot_standby_feedback: 'off',
  max_standby_streaming_delay: '-1',
};
export const SPREAD_NODES = 6;
/** For steps that a loaded machine may make very slow. */
export const SLOW_MS = 600_000;
/** Errors that statements ask for: a row twice in ON CONFLICT, and a lock on a row that is newer than the snapshot. */
const ASKED_FOR = new Set(['21000', '40001']);
/** Tries to evict a table. Some of its pages have to stay, so there is no final state to wait for. */
const SQUEEZES = 25;

/** A large cache has the default limit, and holds everything. */
export type Cache = 'tiny' | 'large';

/** Starts computes with this cache. None takes over by itself, however slow the primary is. */
export function withCache<T>(cache: Cache, start: () => Promise<T>): Promise<T> {
  const given = JSON.parse(process.env['AURORA_COMPUTE_SETTINGS'] ?? '{}') as object;
  const settings = {
    ...given,
    cacheBytes: cache === 'tiny' ? CACHE_BYTES : null,
    failover: { enabled: false },
  };
  return withEnvironment({ AURORA_COMPUTE_SETTINGS: JSON.stringify(settings) }, start);
}

/** Runs statements. Returns the command tag and sorted rows of each as lines, or the one line of an error that was asked for. */
export async function answerOf(client: pg.Client, text: string): Promise<string[]> {
  try {
    return [await client.query({ text, rowMode: 'array' })]
      .flat()
      .flatMap(({ rows, command, rowCount }) => [
        ...rows.map((row) => row.join('|')).sort(),
        `${command} ${rowCount}`,
      ]);
  } catch (err) {
    if (err instanceof pg.DatabaseError && ASKED_FOR.has(err.code!)) return [`ERROR ${err.code}`];
    throw new Error(`${text}\n${(err as Error).message}`, { cause: err });
  }
}

export function assertSame(found: string[], right: string[], what: string): void {
  for (let i = 0; i < Math.max(found.length, right.length); i++)
    if (found[i] !== right[i])
      assert.fail(
        `${what}\nline ${i + 1} of ${found.length} is ${found[i]}; right is ${right[i]}, of ${right.length}`,
      );
}

export interface Session {
  ours: pg.Client;
  theirs: pg.Client;
  /** The compute's answer to the latest statements. */
  ourAnswer: Promise<string[]>;
  /** Runs statements on both servers. Returns the answer, and throws when they differ. */
  run(sql: string): Promise<string[]>;
}

export class Twins {
  readonly counters = { statements: 0, rows: 0, blocksAbsent: 0 };

  private constructor(
    readonly cluster: TestCluster,
    readonly plain: PlainPostgres,
    private stagehand: pg.Client,
    /** The cache that the computes run with. */
    readonly cache: Cache,
  ) {}

  static async start({ isSpread = false, cache = 'tiny' as Cache } = {}): Promise<Twins> {
    const nodes = isSpread
      ? { storageNodes: SPREAD_NODES, copies: 3, zones: ['a', 'b', 'c'] }
      : { storageNodes: 1 };
    const cluster = await withCache(cache, () => TestCluster.start({ ...nodes, settings: SETTINGS }));
    try {
      const stagehand = await cluster.client();
      await stagehand.query(`create schema stage;
        create unlogged table stage.ballast (pad text storage plain);
        create table stage.churn (pad text storage plain)`);
      const plain = await startPlainPostgres({ settings: { ...SETTINGS, shared_buffers: '128MB' } });
      return new Twins(cluster, plain, stagehand, cache);
    } catch (err) {
      await cluster.destroy();
      throw err;
    }
  }

  async destroy(): Promise<void> {
    await Promise.all([this.cluster.destroy(), this.plain.destroy()]);
  }

  async session(): Promise<Session> {
    const [ours, theirs] = await Promise.all([this.cluster.client(), this.plain.client()]);
    const run = async (sql: string): Promise<string[]> => {
      session.ourAnswer = answerOf(session.ours, sql);
      const [found, right] = await Promise.all([session.ourAnswer, answerOf(theirs, sql)]);
      assertSame(found, right, sql);
      this.counters.statements++;
      this.counters.rows += found.length - 1;
      return found;
    };
    const session: Session = { ours, theirs, ourAnswer: Promise.resolve([]), run };
    return session;
  }

  /** Replaces the connections that a primary's end has cut. Their transactions are rolled back on both servers. */
  async reconnect(sessions: readonly Session[] = []): Promise<void> {
    await this.stagehand.end();
    this.stagehand = await this.cluster.client();
    for (const session of sessions) {
      await session.ours.end();
      session.ours = await this.cluster.client();
      await session.theirs.query('rollback');
    }
  }

  /** Fills a share of a tiny cache with pages that cannot be evicted. */
  async setBallast(share: number): Promise<void> {
    await this.fill('ballast', this.cache === 'tiny' ? CACHE_BYTES * share : 0);
  }

  /** Evicts a table and its indexes from the buffers, and from the disk as far as the cache allows. */
  async squeeze(table: string, most = SQUEEZES): Promise<void> {
    const { rows } = await this.stagehand.query<{ file: string; blocks: number }>(
      `select pg_relation_filepath(r) file, (pg_relation_size(r) / 8192)::int blocks, ${evicted('r')}
       from (select $1::regclass union select indexrelid from pg_index where indrelid = $1::regclass) s (r)`,
      [table],
    );
    if (this.cache === 'large') return;
    const data = realpathSync(path.join(this.cluster.computeDir, 'pgdata'));
    const marksOf = ({ file, blocks }: (typeof rows)[number]): Buffer => {
      // After a cold start a file is made only when it is first opened.
      if (!existsSync(path.join(data, file))) return Buffer.alloc(blocks);
      // A small new file has no map on the disk, and all of its blocks are local.
      const map = path.join(data, '..', 'maps', file);
      return existsSync(map) ? readFileSync(map).subarray(0, blocks) : Buffer.alloc(blocks, 1);
    };
    const marks = (): Buffer => Buffer.concat(rows.map(marksOf));
    const isOnDisk = (mark: number): boolean => mark !== 0;
    let tries = 0;
    await eventually(
      `${table} has left the disk`,
      async () => {
        // The cache evicts changed blocks only when there are enough of them.
        if (tries % 8 === 0) await this.fill('churn', CACHE_BYTES / 8);
        const now = marks();
        return now.filter(isOnDisk).length <= now.length / 25 || ++tries === most;
      },
      SLOW_MS,
    );
    this.counters.blocksAbsent += marks().filter((mark) => !isOnDisk(mark)).length;
  }

  /**
   * Waits until the compute's side of a session waits for this event, or has its answer. Only the compute
   * counts: its daemon's snapshots can leave a VACUUM with nothing to do, while the other server's waits.
   */
  async waitsFor(event: RegExp, session: Session): Promise<void> {
    let ended = false;
    void Promise.allSettled([session.ourAnswer]).then(() => (ended = true));
    const active = async (): Promise<{ wait_event: string | null }[]> =>
      (await this.stagehand.query("select wait_event, query from pg_stat_activity where state = 'active'"))
        .rows;
    await eventually(
      `a statement ends or waits for ${event}`,
      async () => ended || (await active()).some((row) => event.test(row.wait_event ?? '')),
      SLOW_MS,
    ).catch(async (cause: Error) => {
      throw new Error(`${cause.message}: ${JSON.stringify(await active())}`, { cause });
    });
  }

  private async fill(table: string, bytes: number): Promise<void> {
    await this.stagehand.query(`truncate stage.${table};
      insert into stage.${table} select repeat('x', 4100) from generate_series(1, ${Math.floor(bytes / 8192)});
      select ${evicted(`'stage.${table}'`)}`);
  }
}
