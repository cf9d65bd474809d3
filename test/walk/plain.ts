/** A plain PostgreSQL that a cluster follows or imports, and that can become the cluster's standby. */
import { execFile } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { Instance } from '../../lab/servers/postgres-instance.js';
import { freePort } from '../../src/cluster/ports.js';
import { giveTo } from '../../src/postgres/install.js';
import { startPlainPostgres, type PlainOptions, type PlainPostgres } from '../helpers/plain-postgres.js';
import { sessionAt } from './session.js';
import type { Session } from './state.js';

const SETTINGS = { fsync: 'off', listen_addresses: '127.0.0.1', wal_keep_size: '512MB' };

export class Plain {
  readonly name = 'the plain server';
  private readonly server: Instance;
  private settings: Record<string, string> = SETTINGS;

  private constructor(
    private readonly files: PlainPostgres,
    readonly port: number,
  ) {
    this.server = new Instance(files.install, files.dataDir, files.socketDir, port);
  }

  static async create(options: PlainOptions): Promise<Plain> {
    const files = await startPlainPostgres(options);
    await files.stop();
    return new Plain(files, await freePort());
  }

  get dataDir(): string {
    return this.files.dataDir;
  }

  get session(): Session {
    return sessionAt(this.port);
  }

  /** Adds to postgresql.conf. With `isOutside` that file leaves the data directory, as on Debian. */
  async configure(lines: readonly string[], isOutside: boolean): Promise<void> {
    const file = path.join(this.dataDir, 'postgresql.conf');
    await fs.appendFile(file, `${lines.join('\n')}\n`);
    if (!isOutside) return;
    const moved = path.join(this.files.socketDir, 'postgresql.conf');
    await fs.rename(file, moved);
    this.settings = { ...SETTINGS, config_file: moved };
  }

  get hasSettingsOutside(): boolean {
    return 'config_file' in this.settings;
  }

  start(settings: Record<string, string> = {}): Promise<void> {
    return this.server.start({ ...this.settings, ...settings }, { isDetached: false });
  }

  stop(mode: 'fast' | 'immediate' = 'fast'): Promise<void> {
    return this.server.stop(mode === 'fast' ? 'SIGINT' : 'SIGQUIT');
  }

  async startAsStandby(settings: Record<string, string> = {}): Promise<void> {
    const signal = path.join(this.dataDir, 'standby.signal');
    await fs.writeFile(signal, '');
    await giveTo(this.files.install, signal);
    await this.start(settings);
  }

  async promote(): Promise<void> {
    const [isDone] = await this.session(['select pg_promote(true, 120)']);
    if (isDone !== 'true') throw new Error(`the plain server is not promoted: ${this.server.log}`);
  }

  async dropSlots(): Promise<void> {
    await this.session([
      'select count(pg_drop_replication_slot(slot_name)) from pg_replication_slots where not active',
    ]);
  }

  async lastCheckpoint(): Promise<string> {
    const program = path.join(this.files.install.bindir, 'pg_controldata');
    const { stdout } = await promisify(execFile)(program, [this.dataDir], { env: { LC_ALL: 'C' } });
    return /Latest checkpoint location: +(\S+)/.exec(stdout)![1]!;
  }

  get log(): string {
    return this.server.log;
  }

  async remove(): Promise<void> {
    await this.stop('immediate');
    await this.files.destroy();
  }
}
