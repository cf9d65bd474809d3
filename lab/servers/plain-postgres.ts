/** Plain PostgreSQL as a server of the laboratory, with streaming standbys if wanted. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import type pg from 'pg';
import { freePort } from '../../src/cluster/ports.js';
import type { Counters, PostgresOptions, Reader, Server, Settings } from '../../src/experiment/index.js';
import type { Address } from './fault-net.js';
import { diskBytes, newInstance, SHARED_SETTINGS, standbyOf, type Instance } from './postgres-instance.js';
import { postgresMs } from './processor-time.js';
import { Sessions, sql } from './sessions.js';
import { until, untilIdle } from './waiting.js';

const PORT = 5432;
const USER = 'postgres';
const RECONNECT_MS = 60_000;
const LOOPBACK = '127.0.0.1';
/** The pg_hba.conf of a primary that listens on TCP, which is for standbys only. */
const STANDBYS_OVER_TCP = `local all all trust\nhost replication all ${LOOPBACK}/32 trust\n`;

export interface PlainOptions extends PostgresOptions {
  /**
   * Returns the address at which a standby reaches the primary, which then listens on TCP. Default: its unix
   * socket.
   */
  readonly route?: (standby: string, primary: Address) => Promise<Address>;
}

export class PlainPostgres implements Server {
  readonly user = USER;
  private readonly sessions = new Sessions();
  readonly standbys = new Set<Instance>();
  private made = 0;

  private constructor(
    readonly primary: Instance,
    private readonly options: PlainOptions,
    private readonly signal: AbortSignal,
    private readonly say: (text: string) => void,
  ) {}

  /** Creates and starts a server in `root`, an empty directory that is closed to other users. */
  static async start(
    root: string,
    options: PlainOptions,
    signal: AbortSignal,
    say: (text: string) => void,
  ): Promise<PlainPostgres> {
    const primary = await newInstance(root, 'primary', options.route ? await freePort() : PORT);
    if (options.route) await fs.writeFile(path.join(primary.dir, 'pg_hba.conf'), STANDBYS_OVER_TCP);
    const server = new PlainPostgres(primary, options, signal, say);
    try {
      await server.startPrimary(options.settings ?? {});
      for (let i = 0; i < (options.standbys ?? 0); i++) {
        signal.throwIfAborted();
        await server.addStandby();
      }
      return server;
    } catch (err) {
      await server.close();
      throw err;
    }
  }

  get host(): string {
    return this.primary.socketDir;
  }

  get port(): number {
    return this.primary.port;
  }

  client(database?: string): Promise<pg.Client> {
    return this.sessions.connect(this, database);
  }

  async settle(): Promise<void> {
    await sql(this, 'checkpoint');
    await this.rest();
  }

  /** Waits for the background work, as `settle` does, but without a checkpoint. */
  rest(): Promise<void> {
    return untilIdle(() => this.processorMs(), this.signal, this.say);
  }

  async counters(): Promise<Counters> {
    const rows = await sql<{ wal: string; sent: string }>(
      this,
      `select pg_wal_lsn_diff(pg_current_wal_lsn(), '0/0')::text as wal,
              (select coalesce(sum(pg_wal_lsn_diff(sent_lsn, '0/0')), 0)::text from pg_stat_replication) as sent`,
    );
    const { wal, sent } = rows[0]!;
    return { walBytes: Number(wal), sentBytes: Number(sent), processorMs: this.processorMs() };
  }

  /** Restarts the primary, or starts one that was stopped. Standbys keep running with their settings. */
  async restart(settings: Settings): Promise<void> {
    await this.sessions.end();
    await this.primary.stop();
    await this.startPrimary({ ...this.options.settings, ...settings });
  }

  /** Waits until all standbys stream again after a restart. A commit would wait for them meanwhile. */
  async standbysConnected(): Promise<void> {
    const streaming = `select from pg_stat_replication where state = 'streaming'`;
    await until(async () => (await sql(this, streaming)).length === this.standbys.size, {
      failure: 'a standby is not connected',
      timeoutMs: RECONNECT_MS,
      signal: this.signal,
    });
  }

  async addReader(query: string): Promise<Reader> {
    const begun = performance.now();
    const standby = await this.addStandby();
    const at = { host: standby.socketDir, port: standby.port, user: USER };
    const first = await this.sessions.connect(at);
    await first.query(query);
    const createdMs = performance.now() - begun;
    await first.end();
    return {
      createdMs,
      createdBytes: await diskBytes(standby.dir),
      client: (database) => this.sessions.connect(at, database),
      remove: async () => {
        this.standbys.delete(standby);
        await standby.stop('SIGQUIT');
        await fs.rm(standby.dir, { recursive: true, force: true });
      },
    };
  }

  async close(): Promise<void> {
    await this.sessions.end();
    for (const instance of [this.primary, ...this.standbys]) await instance.stop('SIGQUIT');
  }

  private async startPrimary(settings: Settings): Promise<void> {
    this.signal.throwIfAborted();
    const names = Array.from({ length: this.options.standbys ?? 0 }, (_, i) => `s${i + 1}`);
    const synchronous: Settings =
      names.length > 0 ? { synchronous_standby_names: `ANY 1 (${names.join(', ')})` } : {};
    const environment = await this.options.environment?.(this.primary.dir);
    const listen: Settings = this.options.route ? { listen_addresses: LOOPBACK } : {};
    await this.primary.start(
      { ...SHARED_SETTINGS, wal_keep_size: '4GB', ...listen, ...synchronous, ...settings },
      { environment },
    );
  }

  /** Adds a standby. Commits wait only for the first ones, whose names are in synchronous_standby_names. */
  private async addStandby(): Promise<Instance> {
    const name = `s${++this.made}`;
    const standby = await standbyOf(this.primary, name, PORT + this.made);
    this.standbys.add(standby);
    const { host, port } = (await this.options.route?.(name, { host: LOOPBACK, port: this.port })) ?? this;
    const conninfo = `host=${host} port=${port} user=${USER} application_name=${name}`;
    await standby.start({
      ...SHARED_SETTINGS,
      ...this.options.settings,
      hot_standby: 'on',
      primary_conninfo: conninfo,
    });
    return standby;
  }

  private processorMs(): number {
    return [this.primary, ...this.standbys].reduce((sum, { pid }) => {
      const { senders, others } = postgresMs(pid);
      return sum + senders + others;
    }, 0);
  }
}
