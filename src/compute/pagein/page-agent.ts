/**
 * The page agent: a server on a unix socket that gives PostgreSQL the blocks absent from its files.
 * A request goes from top to bottom; the classes marked * are PageSources.
 *
 *                  page-in library
 *                  PageAgent, with its ReadAhead and PoolNames
 *                  DiskCache*                        decides which blocks stay; absent with cacheBytes = 0
 *          ____________|____________
 *         |            |            |
 *      primary      replica    point in time
 *   PrimarySource*     |         PointInTimeSource*         add first reads, and copied databases or lost history
 *         |____________|____________|
 *                  VolumeSource*                     path to page key and LSN; PrimarySource extends it
 *                  ReadRouter                        picks the storage node
 */
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import net from 'node:net';
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { lsn, readLsn, type Lsn } from '../../engine/lsn.js';
import { BLCKSZ, RELSEG_SIZE } from '../../engine/page/constants.js';
import { IO_BUCKETS_SECONDS, LatencyHistogram } from '../../base/time/latency-histogram.js';
import type { ReadTiming, ReadTracer } from '../nodes/read-timing.js';
import { fetchFailure, isLasting } from '../nodes/read-errors.js';
import { AgentConnection, OP, STATUS, type AgentHandlers, type Request } from './agent-connection.js';
import type { DatabaseDirectories } from './database-directories.js';
import { parseDataPath } from './page-path.js';
import type { PoolNames } from './pool-names.js';
import type { RemotePoolCounters, RemotePools } from './remote-pools.js';
import { ReadAhead, type ReadAheadCounters, type ReadAheadOptions } from './readahead.js';
import type { FileOwner, RemoteMaps } from './files.js';
import { SLRU_PAGES_PER_SEGMENT } from '../../engine/page/slru.js';

/** The source of the blocks that the agent serves. */
export interface PageSource {
  /**
   * `count` pages (count * 8192 bytes) of a file of the data directory, from its block `firstBlock` on.
   * `path` is relative, with the segment suffix, and blocks are counted within that file. A DbError with the
   * reaction `retry` makes the reader try again until its timeout, unless it isLasting(); any other error
   * fails the read. `timing`: the read is traced.
   */
  fetch(path: string, firstBlock: number, count: number, timing?: ReadTiming): Promise<Buffer>;
  /** One block as of an LSN that this compute has reached, to repair it. Undefined if storage lacks its changes. */
  fetchAt?(path: string, block: number, lsn: Lsn): Promise<Buffer> | undefined;
  /** The LSN at which fetch() reads this file of a main fork now; null if it cannot. Without it, no pool is read. */
  lsnOfFile?(path: string): Lsn | null;
  /** Makes a settings file's content durable in the volume; resolves when it is. */
  putFile(name: string, content: Buffer): Promise<void>;
  /**
   * Whether blocks served to a reader are worth caching on the compute's disk; by default all are. `isScan`:
   * they are part of a sequential scan.
   */
  keeps?(path: string, firstBlock: number, count: number, isScan: boolean): boolean;
  /**
   * Records that storage has this database, a copy, from this LSN on (null while the copy is in progress).
   * Returns false if this compute's WAL does not go to storage.
   */
  copied?(database: number, from: Lsn | null): boolean;
}

/** A change of a replication slot, which takes effect after the agent's answer. */
export interface SlotChange {
  readonly name: string;
  /** The new state file; null: the slot is dropped. */
  readonly state: Buffer | null;
  /** True within a shutdown checkpoint, where PostgreSQL may write no WAL. */
  readonly isShutdown: boolean;
}

/**
 * A primary's replication slots. The first four methods return the main data of WAL records, which the library
 * writes.
 */
export interface SlotSource {
  change(change: SlotChange): Promise<Buffer[]>;
  unlogged(): Promise<Buffer[]>;
  checkpoint(content: Buffer): Promise<Buffer[]>;
  /** The blocks that were written without WAL, and are not logged yet. */
  writtenBlocks(which: 'init forks' | 'all'): Promise<Buffer[]>;
  /** Puts an absent WAL segment into pg_wal. Throws LOG_GONE. */
  fetchSegment(name: string): Promise<void>;
}

/** The loans of a compute; see Borrower. */
export interface Loans {
  missed(): void;
  check(file: string, block: number, borrowed: Buffer, stored: Buffer): Promise<void>;
}

export interface PageAgentOptions {
  slots?: SlotSource | undefined;
  loans?: Loans | null | undefined;
  socketPath: string;
  /** The account that postgres runs as, when that is not us: only this account may connect. */
  owner?: FileOwner | null;
  /** Makes the directories of databases that the library finds on its list. */
  directories?: Pick<DatabaseDirectories, 'make'>;
  /** Needed for reading ahead; without it only requested blocks are fetched. */
  maps?: RemoteMaps | null;
  readAhead?: ReadAheadOptions;
  /** Lets the library read the page pool. The agent closes it. */
  pool?: PoolNames | null;
  /** The agent closes these too. */
  remote?: RemotePools;
  /** The trace that is being recorded, if any. */
  tracing?: { readonly recorder: ReadTracer | null };
  /** The reports of the library. The agent closes them. */
  events?: { readonly lost: number; close(): void };
  /** A request that PostgreSQL waits for failed; it may be tried again. */
  onError?: (err: unknown) => void;
  /** The library has found a damaged block. `obstacle` says why it was not repaired; null: it was. */
  onDamaged?: (file: string, block: number, obstacle: string | null) => void;
  /** A request that no page-in library makes. */
  onRefused?: (err: DbError) => void;
}

/** They only grow. Blocks are pages of 8 KiB. */
export interface PageAgentCounters extends ReadAheadCounters, Partial<RemotePoolCounters> {
  requests: number;
  blocksServed: number;
  errors: number;
  /** Damaged blocks in the compute's files that were repaired, and reads that failed because one could not be. */
  blocksRepaired: number;
  repairsFailed: number;
  /** Blocks that PostgreSQL has read from the pool, and those that it has looked for there in vain. */
  poolHits: number;
  poolMisses: number;
  /** Reports of the library that came faster than they were read. */
  eventsLost: number;
}

const SLOT = {
  save: 1,
  saveAtShutdown: 2,
  drop: 3,
  mappings: 4,
  dropAtShutdown: 5,
  checkpoint: 6,
  initForks: 7,
  writtenBlocks: 8,
} as const;
/** A reply flag: the pages are only for the reader, and must not be cached. */
const PASS = 1;
/** The flag of an error whose message PostgreSQL is to show to the session. */
const SHOW = 2;
const RUN_MAX = 128;
const MESSAGE_BYTES_MAX = 500;
/** Errors that say that the request was wrong, so that a retry would not help. */
const REFUSALS: ReadonlySet<string> = new Set(['COMPUTE_AGENT_REQUEST', 'COMPUTE_BAD_PATH']);
/** How long a permanently failed read is reported unless it recurs. Its table may have been dropped. */
const UNREADABLE_MS = 3_600_000;
const SETTINGS_FILE = 'postgresql.auto.conf';

/** Serves absent blocks to the page-in library inside PostgreSQL's processes (pagein/PROTOCOL.md). */
export class PageAgent {
  /** The time from a request for blocks to its reply. */
  readonly latency = new LatencyHistogram(IO_BUCKETS_SECONDS);
  /** Is told of each single block that a client fetches outside a scan. */
  onRandomRead: ((file: string, block: number) => void) | null = null;
  private readonly server: net.Server;
  private readonly connections = new Set<AgentConnection>();
  private readonly readAhead: ReadAhead;
  /** The most recent read that failed permanently. */
  private failed: { name: string; first: number; text: string; atMs: number } | null = null;
  private readonly own = {
    requests: 0,
    blocksServed: 0,
    errors: 0,
    blocksRepaired: 0,
    repairsFailed: 0,
  };

  constructor(
    private readonly source: PageSource,
    private readonly options: PageAgentOptions,
  ) {
    this.readAhead = new ReadAhead(
      (path, first, count, timing) => this.fetchChecked(path, first, count, timing),
      options.maps ?? null,
      { ...options.readAhead, tracing: options.tracing },
    );
    const handlers: AgentHandlers = {
      onRequest: (request, connection) =>
        void (request.op === OP.group
          ? this.answerGroup(request, connection)
          : this.answer(request, connection)),
      onHint: (request) => this.hint(request),
      onInvalid: (err) => {
        this.own.errors++;
        options.onRefused?.(err);
      },
      onClose: (connection) => this.connections.delete(connection),
    };
    this.server = net.createServer({ pauseOnConnect: true }, (socket) =>
      this.connections.add(new AgentConnection(socket, handlers)),
    );
  }

  get counters(): PageAgentCounters {
    const { pool } = this.options;
    return {
      poolHits: pool?.names.hits ?? 0,
      poolMisses: pool?.misses ?? 0,
      eventsLost: this.options.events?.lost ?? 0,
      ...this.options.remote?.counters,
      ...this.own,
      ...this.readAhead.counters,
    };
  }

  /** Describes a read that storage cannot serve, until the same read succeeds; null: there is none. */
  get unreadable(): string | null {
    const { failed } = this;
    return failed && performance.now() - failed.atMs < UNREADABLE_MS ? failed.text : null;
  }

  /** To be called when the source has moved on to newer pages. */
  forget(): void {
    this.readAhead.forget();
    this.options.pool?.names.forget();
  }

  /** To be called when blocks have been evicted. */
  spareDisk(): void {
    this.options.pool?.spareDisk();
  }

  /** Listens, in place of a socket file that a dead agent left behind. Throws COMPUTE_AGENT_LISTEN. */
  async start(): Promise<void> {
    const { socketPath, owner } = this.options;
    try {
      await fs.rm(socketPath, { force: true });
      // A full queue is EAGAIN for the library, which then
      // waits and tries again; every backend may come at once.
      await once(this.server.listen({ path: socketPath, backlog: 1024 }), 'listening');
      await fs.chmod(socketPath, 0o600);
      if (owner) await fs.chown(socketPath, owner.uid, owner.gid);
    } catch (cause) {
      throw new DbError(
        'COMPUTE_AGENT_LISTEN',
        `page agent: could not listen on ${socketPath}: ${errorMessage(cause)}`,
        {
          cause,
        },
      );
    }
  }

  /** Stops listening and ends all connections; requests under way are not answered. May be repeated. */
  async close(): Promise<void> {
    for (const connection of this.connections) connection.destroy();
    this.options.pool?.names.close();
    this.options.events?.close();
    this.forget();
    if (this.server.listening) await new Promise<void>((resolve) => this.server.close(() => resolve()));
    await this.options.remote?.close();
  }

  private async answer(request: Request, connection: AgentConnection): Promise<void> {
    const begin = performance.now();
    let status: number = STATUS.ok;
    let parts: Buffer[];
    let flags = 0;
    const { name, first } = request;
    const timing = this.timingOf(request);
    try {
      this.options.loans?.missed();
      const naming = request.op === OP.missed ? this.missed(request) : null;
      if (naming && (await naming)) {
        status = STATUS.named;
        parts = [];
      } else if (request.op === OP.fetch || request.op === OP.missed) {
        flags = this.keeps(request) ? 0 : PASS;
        this.own.requests++;
        parts = await this.readAhead.read(name, first, request.count, timing, request.process);
        this.latency.observe((performance.now() - begin) / 1000);
        this.own.blocksServed += request.count;
        this.options.pool?.served(name, request.count);
      } else if (request.op === OP.check) parts = await this.check(request);
      else if (request.op === OP.borrowed) parts = await this.checkBorrowed(request);
      else if (request.op === OP.dropped) parts = this.dropped(request);
      else if (request.op === OP.fetchAt) parts = [await this.fetchAt(request)];
      else if (request.op === OP.damaged) parts = this.damaged(request);
      else if (request.op === OP.directory) parts = await this.makeDirectory(request);
      else if (request.op === OP.copied) parts = this.copied(request);
      else if (request.op === OP.putFile) parts = await this.putFile(request);
      else parts = await this.forSlots(request);
      if (this.failed?.name === name && this.failed.first === first) this.failed = null;
    } catch (err) {
      this.own.errors++;
      const shown = isDbError(err, 'COMPUTE_BLOCK_DAMAGED') ? err : fetchFailure(err);
      // The storage nodes report what their backups lack, and know when it has arrived.
      if (isLasting(err) && !shown) this.failed = { name, first, text: err.message, atMs: performance.now() };
      if (isDbError(err) && REFUSALS.has(err.code)) this.options.onRefused?.(err);
      else this.options.onError?.(err);
      status = statusOf(err);
      flags = shown ? SHOW : 0;
      parts = [Buffer.from(errorMessage(shown ?? err)).subarray(0, MESSAGE_BYTES_MAX)];
    }
    if (timing) timing.endMs = performance.now();
    connection.reply(status, flags, parts);
  }

  /**
   * Serves a block with its neighbours, if the cache has space for them. A failure is not reported: the library
   * then asks for that block alone.
   */
  private async answerGroup(request: Request, connection: AgentConnection): Promise<void> {
    const begin = performance.now();
    const { name, first, count } = request;
    let parts: Buffer[] | null = null;
    const timing = this.timingOf(request);
    try {
      checkRange(request);
      // Like the blocks of a scan, they are not worth evicting others.
      if (this.source.keeps?.(name, first, count, true) ?? true)
        parts = await this.readAhead.readGroup(name, first, count, timing, request.process);
    } catch {
      this.readAhead.counters.prefetchErrors++;
    }
    if (parts) {
      this.own.requests++;
      this.own.blocksServed += count;
      this.options.pool?.served(name, 1);
      this.latency.observe((performance.now() - begin) / 1000);
    }
    if (timing) timing.endMs = performance.now();
    connection.reply(parts ? STATUS.ok : STATUS.failed, 0, parts ?? []);
  }

  private timingOf({ traceId }: Request): ReadTiming | undefined {
    return traceId === 0 ? undefined : this.options.tracing?.recorder?.request(traceId);
  }

  /** Throws as checkRange(). */
  private keeps(request: Request): boolean {
    checkRange(request);
    const { name, first, count } = request;
    const isScan = this.readAhead.isScan(name, first, count);
    if (!isScan && count === 1 && !this.readAhead.holds(name, first)) this.onRandomRead?.(name, first);
    if (isScan && this.options.pool?.passes(name, first, count)) return false;
    return this.source.keeps?.(name, first, count, isScan) ?? true;
  }

  /** See PoolNames.missed(). A scan that is being read ahead of continues that way. Throws as checkRange(). */
  private missed(request: Request): Promise<boolean> | null {
    checkRange(request);
    const { name, first, count } = request;
    const { pool } = this.options;
    if (!pool || this.readAhead.holds(name, first)) return null;
    return pool.missed(name, first, count > 1 || this.readAhead.isScan(name, first, count));
  }

  private async check({ name, first, content }: Request): Promise<Buffer[]> {
    const count = Math.floor(content.length / BLCKSZ);
    checkRange({ name, first, count });
    this.options.pool?.check(name, first, content, await this.fetchChecked(name, first, count));
    return [];
  }

  private async checkBorrowed({ name, first, content }: Request): Promise<Buffer[]> {
    checkRange({ name, first, count: Number(content.length === BLCKSZ) });
    await this.options.loans?.check(name, first, content, await this.fetchChecked(name, first, 1));
    return [];
  }

  private dropped({ name, first, count }: Request): Buffer[] {
    this.options.pool?.checkDropped(name, first, count === 0);
    return [];
  }

  private fetchAt({ name, first, content }: Request): Promise<Buffer> {
    checkRange({ name, first, count: 1 });
    const page = content.length === 8 && this.source.fetchAt?.(name, first, readLsn(content, 0));
    if (page) return page;
    throw new DbError('COMPUTE_AGENT_REQUEST', `storage does not have this compute's changes of "${name}"`);
  }

  /** Throws the error that the session is to see, if the block was not repaired. */
  private damaged({ name, first, content }: Request): Buffer[] {
    checkRange({ name, first, count: 1 });
    const obstacle = content.length > 0 ? content.toString('utf8', 0, MESSAGE_BYTES_MAX) : null;
    this.own[obstacle === null ? 'blocksRepaired' : 'repairsFailed']++;
    this.options.onDamaged?.(name, first, obstacle);
    if (obstacle === null) return [];
    throw new DbError(
      'COMPUTE_BLOCK_DAMAGED',
      `block ${first} is damaged on the compute's disk, and cannot be repaired: ${obstacle} (try again, or restart the compute)`,
    );
  }

  private async putFile(request: Request): Promise<Buffer[]> {
    if (request.name !== SETTINGS_FILE)
      throw new DbError('COMPUTE_AGENT_REQUEST', `not a file kept in the volume: "${request.name}"`);
    await this.source.putFile(request.name, request.content);
    return [];
  }

  private async makeDirectory({ name }: Request): Promise<Buffer[]> {
    if (!this.options.directories)
      throw new DbError('COMPUTE_AGENT_REQUEST', `this compute creates no directories on demand: "${name}"`);
    await this.options.directories.make(name);
    return [];
  }

  private copied({ name, first, count }: Request): Buffer[] {
    const file = parseDataPath(name);
    const from = count * 2 ** 32 + first;
    if (file.kind !== 'relation' || !this.source.copied?.(file.rel.dbOid, from === 0 ? null : lsn(from)))
      throw new DbError('COMPUTE_AGENT_REQUEST', `storage makes no copy for this compute: "${name}"`);
    this.forget(); // a dropped database may have had the same number
    return [];
  }

  private async forSlots({ op, name, first: action, content }: Request): Promise<Buffer[]> {
    const { slots } = this.options;
    if (!slots || (op === OP.slot && (action < SLOT.save || action > SLOT.writtenBlocks)))
      throw new DbError('COMPUTE_AGENT_REQUEST', `this compute keeps no replication slot "${name}"`);
    if (op === OP.segment) return slots.fetchSegment(name).then(() => []);
    const change = {
      name,
      state: action === SLOT.drop || action === SLOT.dropAtShutdown ? null : content,
      isShutdown: action === SLOT.saveAtShutdown || action === SLOT.dropAtShutdown,
    };
    const records = await (action === SLOT.mappings
      ? slots.unlogged()
      : action === SLOT.checkpoint
        ? slots.checkpoint(content)
        : action >= SLOT.initForks
          ? slots.writtenBlocks(action === SLOT.initForks ? 'init forks' : 'all')
          : slots.change(change));
    return records.flatMap((record) => [Buffer.from(Uint32Array.of(record.length).buffer), record]);
  }

  private hint(request: Request): void {
    try {
      checkRange(request);
      this.readAhead.prefetch(request.name, request.first, request.count, request.process);
    } catch {
      this.own.errors++; // a hint has no reply, and need not be followed
    }
  }

  private async fetchChecked(
    path: string,
    first: number,
    count: number,
    timing?: ReadTiming,
  ): Promise<Buffer> {
    const pages = await this.source.fetch(path, first, count, timing);
    if (pages.length === count * BLCKSZ) return pages;
    throw new DbError(
      'COMPUTE_AGENT_SHORT',
      `storage answered ${pages.length} bytes for ${count} blocks of ${path} from ${first} on`,
    );
  }
}

function statusOf(err: unknown): number {
  if (isDbError(err, 'COMPUTE_READ_ONLY')) return STATUS.readOnly;
  if (isDbError(err, 'PAST_GONE') || isDbError(err, 'LOG_GONE')) return STATUS.gone;
  return isDbError(err) && err.reaction === 'retry' && !isLasting(err) ? STATUS.retry : STATUS.failed;
}

/** Throws COMPUTE_BAD_PATH or COMPUTE_AGENT_REQUEST for blocks that no data directory holds. */
function checkRange({ name, first, count }: Pick<Request, 'name' | 'first' | 'count'>): void {
  const limit = parseDataPath(name).kind === 'slru' ? SLRU_PAGES_PER_SEGMENT : RELSEG_SIZE;
  if (count < 1 || count > RUN_MAX || first + count > limit)
    throw new DbError('COMPUTE_AGENT_REQUEST', `${name}: no blocks ${first}..${first + count - 1}`);
}
