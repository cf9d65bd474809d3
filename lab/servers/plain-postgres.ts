/** Plain PostgreSQL as a server of the laboratory, with streaming standbys if wanted. */
import { execFile } from 'node:child_process';
import { promises as fs, statfsSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import type pg from 'pg';
import { freePort } from '../../src/cluster/ports.js';
import type {
  Counters,
  PostgresOptions,
  Reader,
  RemoteDiskOptions,
  RestartOptions,
  Server,
  Settings,
} from '../../src/experiment/index.js';
import { diskCounts, diskEnvironment, RemoteDisk, type DiskAccess } from '../remote-disk/remote-disk.js';
import type { Address } from './fault-net.js';
import {
  Inspector,
  postgresSettings,
  type Applied,
  type Inspected,
  type ServerContext,
} from './inspector.js';
import { badSetting, checkNames, checkRestart, rethrowStart } from './options.js';
import {
  diskBytes,
  evictFiles,
  newInstance,
  SHARED_SETTINGS,
  standbyOf,
  standbyOverTcp,
  TMPFS,
  type Instance,
} from './postgres-instance.js';
import { postgresMs, processorMs } from './processor-time.js';
import { readerOf } from './readers.js';
import { firstQuery, Sessions, sql, type AddedReader } from './sessions.js';
import { until, untilIdle } from './waiting.js';

const PORT = 5432;
const USER = 'postgres';
const RECONNECT_MS = 60_000;
/** Evicting a file takes a process. For the many small catalogs, that would add seconds to the outage of a crash. */
const SMALL_FILE_KB = 256;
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

export class PlainPostgres implements Server, Inspected {
  readonly user = USER;
  private readonly sessions = new Sessions();
  /** Those on this host. */
  readonly standbys = new Set<Instance>();
  private readonly inspector: Inspector;
  /** The settings that the primary was last started with. */
  private asked: Settings = {};
  private diskAccess: DiskAccess | null = null;
  /** The remote disk, if it is on this host. */
  private disk: RemoteDisk | null = null;
  private made = 0;

  protected constructor(
    readonly primary: Instance,
    private readonly options: PlainOptions,
    private readonly context: ServerContext,
  ) {
    this.inspector = new Inspector(context, {
      applied: async () => ({ postgres: await postgresSettings(this, this.asked) }),
    });
  }

  /** Creates and starts a server in `root`, an empty directory that is closed to other users. */
  static async start(root: string, options: PlainOptions, context: ServerContext): Promise<PlainPostgres> {
    const primary = await newInstance(root, 'primary', options.route ? await freePort() : PORT);
    if (options.route) await fs.writeFile(path.join(primary.dir, 'pg_hba.conf'), STANDBYS_OVER_TCP);
    return new PlainPostgres(primary, options, context).startAll();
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
    return untilIdle(() => this.processorMs(), this.context.signal, this.context.say);
  }

  async counters(): Promise<Counters> {
    const rows = await sql<{ wal: string; sent: string }>(
      this,
      `select pg_wal_lsn_diff(pg_current_wal_lsn(), '0/0')::text as wal,
              (select coalesce(sum(pg_wal_lsn_diff(sent_lsn, '0/0')), 0)::text from pg_stat_replication) as sent`,
    );
    const { wal, sent } = rows[0]!;
    const disk = this.diskAccess && (await diskCounts(this.diskAccess));
    return {
      walBytes: Number(wal),
      sentBytes: Number(sent) + (disk?.logBytes ?? 0),
      processorMs: await this.processorMs(),
      ...(disk && { disk }),
    };
  }

  /** Restarts the primary, or starts one that was stopped. Standbys keep running with their settings. */
  async restart(settings: Settings = {}, options: RestartOptions = {}): Promise<void> {
    checkRestart(settings, options);
    await this.startAgain('SIGINT', { ...this.options.settings, ...settings }, options);
  }

  /** An immediate shutdown writes nothing more, like a kill, but leaves no process or shared memory behind. */
  async crash(options: RestartOptions = {}): Promise<void> {
    checkRestart({}, options, 'crash()');
    await this.startAgain('SIGQUIT', this.asked, options);
  }

  /** Only a cluster has this, but an experiment in JavaScript may call it on any server. */
  failOver(): Promise<never> {
    return Promise.reject(
      badSetting('failOver() needs an OpenAurora cluster', 'For plain PostgreSQL, use crash().'),
    );
  }

  /** Waits until all standbys stream again after a restart. A commit would wait for them meanwhile. */
  async standbysConnected(): Promise<void> {
    const streaming = `select from pg_stat_replication where state = 'streaming'`;
    await until(async () => (await sql(this, streaming)).length === this.standbys.size, {
      failure: 'a standby is not connected',
      timeoutMs: RECONNECT_MS,
      signal: this.context.signal,
    });
  }

  async addReader(query: string, options = {}): Promise<Reader> {
    checkNames("plain PostgreSQL's addReader()", options, []);
    return readerOf(this, this.sessions, this, await this.startReader(query));
  }

  startReader(query: string): Promise<AddedReader> {
    const name = `s${++this.made}`;
    return timedStandby(name, query, () => this.addStandby(name));
  }

  /** Like `startReader`, but pg_basebackup makes the copy. */
  startBaseBackup(query: string): Promise<AddedReader> {
    const name = `s${++this.made}`;
    return timedStandby(name, query, async () => {
      const { host, port } = this;
      const standby = await standbyOverTcp({ host, port, password: '' }, host, name, PORT + this.made);
      this.standbys.add(standby);
      await standby.start(this.standbySettings(name, this));
      return standby;
    });
  }

  async removeReader(name: string): Promise<void> {
    await removeStandby(this.standbys, name);
  }

  inspect(): Promise<readonly Applied[]> {
    return this.inspector.inspect();
  }

  async close(): Promise<void> {
    await this.inspector.stopping();
    await this.sessions.end();
    for (const instance of [this.primary, ...this.standbys]) await instance.stop('SIGQUIT');
    await this.disk?.close();
  }

  protected async startAll(): Promise<this> {
    try {
      if (this.options.remoteDisk) this.diskAccess = await this.startDisk(this.options.remoteDisk);
      await this.startPrimary(this.options.settings ?? {});
      for (let i = 0; i < (this.options.standbys ?? 0); i++) {
        this.context.signal.throwIfAborted();
        await this.addSynchronous(`s${++this.made}`);
      }
      return this;
    } catch (err) {
      await this.close();
      throw err;
    }
  }

  protected async startDisk(options: RemoteDiskOptions): Promise<DiskAccess> {
    const { dir, socketDir } = this.primary;
    this.disk = await RemoteDisk.start(`${socketDir}-disk`, LOOPBACK, options, (files) =>
      promisify(execFile)('cp', ['-a', `${dir}/.`, files]),
    );
    return this.disk.access;
  }

  /** Adds one of the standbys that commits wait for, whose names are in synchronous_standby_names. */
  protected async addSynchronous(name: string): Promise<void> {
    await this.addStandby(name);
  }

  protected get listenAddresses(): string {
    return this.options.route ? LOOPBACK : '';
  }

  protected standbySettings(name: string, { host, port }: Address): Settings {
    const conninfo = `host=${host} port=${port} user=${USER} application_name=${name}`;
    return { ...SHARED_SETTINGS, ...this.options.settings, hot_standby: 'on', primary_conninfo: conninfo };
  }

  protected async processorMs(): Promise<number> {
    return instancesMs([this.primary, ...this.standbys]) + processorMs(this.disk?.pid ?? null);
  }

  private async startAgain(
    signal: 'SIGINT' | 'SIGQUIT',
    settings: Settings,
    { cache }: RestartOptions,
  ): Promise<void> {
    const evicts = cache === 'cold' && !this.diskAccess;
    if (evicts && statfsSync(this.primary.dir).type === TMPFS)
      throw badSetting(
        'a restart of PostgreSQL cannot be cold, because its files are in memory',
        'Put the temporary directory on a disk.',
      );
    await this.inspector.stopping();
    if (signal === 'SIGINT') await this.sessions.end();
    await this.primary.stop(signal);
    if (evicts) await evictFiles(this.primary.dir, signal === 'SIGINT' ? 0 : SMALL_FILE_KB);
    await this.startPrimary(settings, cache === 'cold');
  }

  private async environment(isCold: boolean): Promise<Settings | undefined> {
    const own = await this.options.environment?.(this.primary.dir);
    if (!this.diskAccess) return own;
    const ofDisk = await diskEnvironment(this.diskAccess, this.primary.dir, isCold, this.options.remoteDisk);
    return { ...own, ...ofDisk, LD_PRELOAD: `${own?.['LD_PRELOAD'] ?? ''} ${ofDisk['LD_PRELOAD']}`.trim() };
  }

  private async startPrimary(settings: Settings, isCold = false): Promise<void> {
    this.context.signal.throwIfAborted();
    const names = Array.from({ length: this.options.standbys ?? 0 }, (_, i) => `s${i + 1}`);
    const synchronous: Settings =
      names.length > 0 ? { synchronous_standby_names: `ANY 1 (${names.join(', ')})` } : {};
    const environment = await this.environment(isCold);
    this.asked = { ...SHARED_SETTINGS, wal_keep_size: '4GB', ...synchronous, ...settings };
    await this.primary
      .start({ listen_addresses: this.listenAddresses, ...this.asked }, { environment })
      .catch(rethrowStart);
    this.inspector.started();
    // The library does not see such reads. The server is asked, because ALTER SYSTEM can choose them too.
    const bypasses = `select from pg_settings where name = 'io_method' and setting = 'io_uring'`;
    if (this.diskAccess && (await sql(this, bypasses)).length > 0)
      throw badSetting('io_method = io_uring would bypass the remote disk');
  }

  private async addStandby(name: string): Promise<Instance> {
    const standby = await standbyOf(this.primary, name, PORT + this.made);
    this.standbys.add(standby);
    const primary = (await this.options.route?.(name, { host: LOOPBACK, port: this.port })) ?? this;
    await standby.start(this.standbySettings(name, primary));
    return standby;
  }
}

/** Starts a standby with `start`, and times it up to the answer to its first query. */
export async function timedStandby(
  name: string,
  query: string,
  start: () => Promise<Instance>,
): Promise<AddedReader> {
  const begun = performance.now();
  const { socketDir: host, port, dir } = await start();
  const answered = await firstQuery({ host, port, user: USER }, query);
  return { name, host, port, createdMs: answered - begun, createdBytes: await diskBytes(dir) };
}

export async function removeStandby(standbys: Set<Instance>, name: string): Promise<void> {
  for (const standby of standbys) {
    if (path.basename(standby.dir) !== name) continue;
    standbys.delete(standby);
    await standby.stop('SIGQUIT');
    await fs.rm(standby.dir, { recursive: true, force: true });
  }
}

export function instancesMs(instances: readonly Instance[]): number {
  return instances.reduce((sum, { pid }) => {
    const { senders, others } = postgresMs(pid);
    return sum + senders + others;
  }, 0);
}
