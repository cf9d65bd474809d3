/**
 * A spread cluster whose nodes have small caches of pages, and computes that read working sets of chosen sizes from
 * it. A working set has the same blocks of many small tables, so it is on all nodes. Or one node that serves its
 * pool as remote memory, with the same tables.
 */
import { randomInt } from 'node:crypto';
import { Cluster } from '../../src/cluster/records/cluster.js';
import { toolAccess } from '../../src/cluster/tls/access.js';
import { linkedRouter } from '../../src/compute/nodes/linked-router.js';
import { StorageLinks } from '../../src/compute/nodes/links.js';
import type { ReadRouter } from '../../src/compute/nodes/read-router.js';
import { parseLsn, type Lsn } from '../../src/engine/lsn.js';
import { ForkNumber, type RelFileLocator } from '../../src/engine/wal/types.js';
import type { AuroraServer, Bench, Replica, Session } from '../../src/experiment/index.js';
import { daemonLogger } from '../../src/base/daemon/daemon-log.js';
import { until } from '../servers/waiting.js';
import { quantile } from '../statistics.js';
import { assertNoShortcut, countsOf } from './counts.js';

export const NODES = 6;
export const COPIES = 3;
export const CACHE_PAGES = 128;
export const TABLES = 96;
/** The blocks of each table in the largest working set. */
export const DEPTH_MAX = 40;
/** The most measurements that one compute makes in a round. */
const SETS = 3;
/** Enough random reads to replace the contents of all caches. */
const WARMING_READS = 1.5 * NODES * CACHE_PAGES;
/**
 * A new compute reads these tables first, or the time of JavaScript that is not compiled yet would be measured. They
 * are so small that no block is fetched with its neighbours.
 */
const PRACTICE = { tables: 8, blocks: 460 };
const WITH_CACHES = {
  storageNodes: NODES,
  copies: COPIES,
  storage: { pages: { pageCachePages: CACHE_PAGES }, pool: { bytes: 0 } },
};
/** The pool's file is sparse. It is so large that most reads need one round trip, where a full pool needs two. */
const WITH_POOL = { storageNodes: 1, storage: { pool: { bytes: 2 ** 30 }, fabric: { provider: 'tcp' } } };
/** A compute asks for the names of a table's pages at its second miss. */
const NAMING_READS = 2;
/** A compute reads backwards and skips blocks, so that nothing is read ahead. */
const STEP = 2;
const TIMEOUT_MS = 60_000;
const SILENT = daemonLogger('lab', 'silent', {}, { write: () => undefined });

const TABLES_SQL = `from pg_class where relname like 'part%' and relkind = 'r' order by oid`;
/** pg_prewarm's mode "read" bypasses the buffers, so a block that the compute has comes from its file. */
const TIMED_READS = `create extension pg_prewarm;
  create function timed_reads(block int) returns setof float8 language plpgsql as $$
  declare
    part regclass;
    begun timestamptz;
  begin
    for part in select oid ${TABLES_SQL} loop
      begun := clock_timestamp();
      perform pg_prewarm(part, 'read', 'main', block, block);
      return next 1e6 * extract(epoch from clock_timestamp() - begun);
    end loop;
  end $$`;

/** A compute that reads one block of each table at a time. */
export interface Prober {
  readonly session: Session;
  readonly replica: Replica;
  readonly roundTripUs: number;
  readonly prefersHolders: boolean;
  /** The block that it read last. It has none before that. */
  firstLocal: number;
}

export interface RemoteReads {
  /** The median time of a read, in microseconds. */
  readonly us: number;
  /** The part of it that was simulated, as long as it really took. */
  readonly roundTripUs: number;
  /** The share of the reads that a node found in its cache, or that PostgreSQL found in its pool. */
  readonly hits: number;
}

interface Parts {
  readonly server: AuroraServer;
  readonly links: StorageLinks;
  readonly routers: { readonly preferring: ReadRouter; readonly sharing: ReadRouter };
  readonly tables: readonly RelFileLocator[];
  readonly blocks: number;
  readonly lsn: Lsn;
  readonly isPooled: boolean;
  readonly signal: AbortSignal;
}

export class CachedPages {
  private readonly parts: Parts;

  private constructor(parts: Parts) {
    this.parts = parts;
  }

  static async make(bench: Bench, isPooled: boolean): Promise<CachedPages> {
    const shape = isPooled ? WITH_POOL : WITH_CACHES;
    const server = await bench.cluster(shape);
    const blocks = Math.max(DEPTH_MAX, STEP * (SETS * bench.plan.rounds + NAMING_READS) + 1);
    const client = await server.client();
    await client.query(TIMED_READS);
    // One row in each block.
    const create = (name: string, rows: number): Promise<unknown> =>
      client.query(`create table ${name} (filler char(1000)) with (fillfactor = 10, autovacuum_enabled = off);
        insert into ${name} select g::text from generate_series(1, ${rows}) g`);
    for (let i = 0; i < TABLES; i++) await create(`part${i}`, blocks);
    for (let i = 0; i < PRACTICE.tables; i++) await create(`practice${i}`, PRACTICE.blocks);
    const { rows: tables } = await client.query<RelFileLocator>(
      `select d.dattablespace as "spcOid", d.oid as "dbOid", c.relfilenode as "relNumber"
       from pg_database d, (select relfilenode ${TABLES_SQL}) c where d.datname = current_database()`,
    );
    const { rows } = await client.query<{ lsn: string }>('select pg_current_wal_flush_lsn() as lsn');
    await client.end();
    await server.settle();
    const links = Cluster.use(server.root, ({ layout, manifest }) => {
      // Only the reads of computes fill the pool.
      const role = isPooled ? ('compute' as const) : ('tool' as const);
      const options = { ...toolAccess(layout, manifest.volume), role, clientId: 'lab', log: SILENT };
      return new StorageLinks(manifest.storageNodes, options, manifest.configuration);
    });
    const router = (prefersHolders: boolean): ReadRouter =>
      linkedRouter(links, { hedges: false, prefersHolders });
    const routers = { preferring: router(true), sharing: router(false) };
    links.open();
    try {
      const waiting = {
        failure: 'storage nodes do not connect',
        timeoutMs: TIMEOUT_MS,
        signal: bench.signal,
      };
      await until(async () => links.connected().length === shape.storageNodes, waiting);
      await links.holders.refresh();
    } catch (err) {
      await links.close();
      throw err;
    }
    const lsn = parseLsn(rows[0]!.lsn);
    return new CachedPages({ server, links, routers, tables, blocks, lsn, isPooled, signal: bench.signal });
  }

  /** Starts a replica, which has practised, and has created the tables' files by reading their last blocks. */
  async addProber(roundTripUs: number, prefersHolders: boolean): Promise<Prober> {
    const switches = {
      roundTripUs,
      preferredHolders: prefersHolders,
      hedgedReads: false,
      remoteMemory: 'always',
    };
    const replica = await this.parts.server.addReader('select 1', { compute: { switches } });
    const session = await replica.client();
    await session.query(
      `select pg_prewarm('practice' || t, 'read', 'main', b, b)
       from generate_series(0, ${PRACTICE.tables - 1}) t, generate_series(${PRACTICE.blocks - 1}, 0, -${STEP}) b`,
    );
    const prober = { session, replica, roundTripUs, prefersHolders, firstLocal: this.parts.blocks - 1 };
    await this.readLocal(prober);
    if (this.parts.isPooled) await this.connect(prober);
    return prober;
  }

  /** The median time of a read from the compute's own files, in microseconds. */
  async readLocal({ session, firstLocal }: Prober): Promise<number> {
    const { rows } = await session.query<{ us: number }>('select timed_reads($1) as us', [firstLocal]);
    return quantile(
      rows.map(({ us }) => us),
      0.5,
    );
  }

  /** Times reads of absent blocks that belong to a working set of `depth` blocks of each table. */
  async readRemote(prober: Prober, depth: number): Promise<RemoteReads> {
    prober.firstLocal -= STEP;
    await this.warm(prober, depth);
    const counter = this.parts.isPooled ? 'pagesServed' : 'pageCacheHits';
    const before = await this.total(counter);
    const fetched = async (): Promise<number> => {
      const { compute } = await countsOf(prober.replica);
      return compute('pages_served_total') + compute('remote_memory_hits_total');
    };
    const fetchedBefore = await fetched();
    const us = await this.readLocal(prober);
    const share = Math.min(1, ((await this.total(counter)) - before) / TABLES);
    if (!this.parts.isPooled) await assertNoShortcut(prober.replica);
    // One-sided reads are counted a little later.
    await until(async () => (await fetched()) - fetchedBefore >= TABLES, {
      failure: `fewer than the ${TABLES} pages that were read have crossed the network`,
      timeoutMs: TIMEOUT_MS,
      signal: this.parts.signal,
    });
    // A node never learns of a hit in its pool.
    if (this.parts.isPooled) return { us, roundTripUs: prober.roundTripUs, hits: 1 - share };
    const { compute } = await prober.replica.metrics();
    const lateUs = 1e6 * compute['aurora_compute_pretended_round_trip_late_seconds']!;
    return { us, roundTripUs: prober.roundTripUs + lateUs, hits: share };
  }

  /** Safe to repeat. */
  close(): Promise<void> {
    return this.parts.links.close();
  }

  /** Waits until the compute can read the pool, and has the names of the tables' pages. */
  private async connect(prober: Prober): Promise<void> {
    const isConnected = async (): Promise<boolean> =>
      (await prober.replica.metrics()).compute['aurora_compute_remote_memory_pools']! > 0;
    await until(isConnected, {
      failure: 'the compute does not reach remote memory',
      timeoutMs: TIMEOUT_MS,
      signal: this.parts.signal,
    });
    for (let i = 0; i < NAMING_READS; i++) {
      prober.firstLocal -= STEP;
      await this.readLocal(prober);
    }
  }

  /** Reads the working set at random, as other computes with the same switch would. */
  private async warm({ firstLocal, prefersHolders }: Prober, depth: number): Promise<void> {
    const router = prefersHolders ? this.parts.routers.preferring : this.parts.routers.sharing;
    const size = TABLES * depth;
    const read = (page: number): Promise<Buffer> => {
      const blkno = (firstLocal + Math.floor(page / TABLES)) % this.parts.blocks;
      const run = {
        ...this.parts.tables[page % TABLES]!,
        fork: ForkNumber.main,
        blkno,
        count: 1,
        lsn: this.parts.lsn,
      };
      return router.getPages('a page of the working set', run);
    };
    if (size <= NODES * CACHE_PAGES) for (let page = 0; page < size; page++) await read(page);
    if (size > CACHE_PAGES) for (let i = 0; i < WARMING_READS; i++) await read(randomInt(size));
  }

  private async total(counter: string): Promise<number> {
    const statuses = await Promise.all(this.parts.links.connected().map((node) => node.status()));
    return statuses.reduce((sum, { metrics }) => sum + metrics[counter]!, 0);
  }
}
