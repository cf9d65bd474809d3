/** A plain PostgreSQL for a cluster to follow, which can crash, and fail over to another address. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import type pg from 'pg';
import { PRIMARY } from '../../lab/servers/cluster-driver.js';
import { Instance } from '../../lab/servers/postgres-instance.js';
import { Sessions } from '../../lab/servers/sessions.js';
import type { FollowOptions } from '../../src/cluster/manager/follow.js';
import { freePort } from '../../src/cluster/ports.js';
import { giveTo } from '../../src/postgres/install.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';

const PORTS = [5432, 5433];
/** Without autovacuum, the catalogs stand still while they are compared. */
const SETTINGS = { fsync: 'off', autovacuum: 'off', wal_keep_size: '128MB', max_prepared_transactions: '4' };

export class Source {
  private server: Instance;
  private readonly sessions = new Sessions();

  private constructor(private readonly files: PlainPostgres) {
    this.server = new Instance(files.install, files.dataDir, files.socketDir, PORTS[0]!);
  }

  static async start(): Promise<Source> {
    const files = await startPlainPostgres({ checksums: true, initdbArgs: ['--wal-segsize=1'] });
    await files.stop();
    const source = new Source(files);
    await source.start();
    return source;
  }

  get url(): string {
    return `host=${PORTS.map(() => this.files.socketDir).join()} port=${PORTS.join()} user=postgres`;
  }

  get dataDir(): string {
    return this.files.dataDir;
  }

  get bindir(): string {
    return this.files.install.bindir;
  }

  client(database?: string): Promise<pg.Client> {
    return this.sessions.connect(
      { host: this.files.socketDir, port: this.server.port, user: 'postgres' },
      database,
    );
  }

  /** Runs one statement, and returns the first value of its result. */
  async value(text: string): Promise<string> {
    const client = await this.client();
    const { rows } = await client.query<unknown[]>({ text, rowMode: 'array' }).finally(() => client.end());
    return String(rows[0]?.[0]);
  }

  /** Writes and flushes a record, and returns its end. */
  mark(): Promise<string> {
    return this.value("select pg_logical_emit_message(false, 'mark', '', true)");
  }

  /** Creates an empty directory for a tablespace. */
  async location(name: string): Promise<string> {
    const directory = path.join(this.files.socketDir, name);
    await fs.mkdir(directory);
    await giveTo(this.files.install, directory);
    return directory;
  }

  start(): Promise<void> {
    return this.server.start(SETTINGS, { isDetached: false });
  }

  async stop(mode: 'fast' | 'immediate'): Promise<void> {
    this.sessions.forget();
    await this.server.stop(mode === 'fast' ? 'SIGINT' : 'SIGQUIT');
  }

  /**
   * The stopped server's files start as a standby at the other address, and are promoted. That is what a standby with all
   * its WAL does in a failover, so it has no slots.
   */
  async failOver(): Promise<void> {
    const { install, dataDir, socketDir } = this.files;
    for (const slot of await fs.readdir(path.join(dataDir, 'pg_replslot')))
      await fs.rm(path.join(dataDir, 'pg_replslot', slot), { recursive: true });
    await fs.writeFile(path.join(dataDir, 'standby.signal'), '');
    await giveTo(install, path.join(dataDir, 'standby.signal'));
    this.server = new Instance(
      install,
      dataDir,
      socketDir,
      PORTS.find((port) => port !== this.server.port)!,
    );
    await this.start();
    if ((await this.value('select pg_promote()')) !== 'true') throw new Error(this.server.log);
  }

  /** Crashes with only the beginning of a record on disk. Nothing may write or follow meanwhile. */
  async crashWithinRecord(): Promise<void> {
    await this.value('select pg_switch_wal()');
    const file = await this.value(
      "select pg_walfile_name(pg_logical_emit_message(false, 'long', repeat('x', 1500000), true))",
    );
    await this.stop('immediate');
    await fs.rm(path.join(this.dataDir, 'pg_wal', file));
  }

  /** Creates and starts a cluster that follows this server. */
  async follower(shape: Pick<FollowOptions, 'storageNodes' | 'copies' | 'striping'>): Promise<TestCluster> {
    const cluster = await TestCluster.place();
    try {
      await cluster.manager.follow.start(this.url, {
        port: await freePort(),
        computeName: PRIMARY,
        ...shape,
        checkpoint: 'fast',
      });
      cluster.poll();
      return cluster;
    } catch (err) {
      await cluster.destroy();
      throw err;
    }
  }

  async destroy(): Promise<void> {
    await this.stop('immediate');
    await this.files.destroy();
  }
}

/** Waits until a standby has replayed the WAL up to `lsn`. It may be down at first. */
export async function replayed(standby: Pick<TestCluster, 'sql'>, lsn: string): Promise<void> {
  const query = `select from pg_last_wal_replay_lsn() at where at >= '${lsn}'`;
  await eventually(`the standby replays ${lsn}`, async () => (await standby.sql(query).catch(() => []))[0]);
}
