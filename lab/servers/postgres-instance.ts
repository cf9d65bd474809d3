/** One plain PostgreSQL 18: the same programs as a compute's, with a data directory of its own. */
import { execFile, spawn, type ChildProcess } from 'node:child_process';
import { createWriteStream, promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { runInitdb } from '../../src/postgres/initdb.js';
import { credentials, findPostgres, giveTo, type PgInstall } from '../../src/postgres/install.js';
import { DbError } from '../../src/base/errors.js';
import { serverEnvironment } from '../../src/base/daemon/environment.js';
import type { Settings } from '../../src/experiment/index.js';
import { clientOf } from '../workloads/target.js';

const run = promisify(execFile);
/** A standby may have a lot of WAL to replay before it answers. */
const START_MS = 300_000;
/** The type in statfs(2) of a file system in memory, whose syncs cost nothing. */
export const TMPFS = 0x01021994;
const READY = /ready to accept (?:read-only )?connections/;

/** Settings of all compared servers: the ones that a user would set first. */
export const SHARED_SETTINGS = {
  shared_buffers: '512MB',
  max_connections: '100',
  max_wal_size: '4GB',
  checkpoint_timeout: '15min',
};

/** Settings that undo SHARED_SETTINGS, for measuring a cluster as `aurora initdb` makes it. */
export const DEFAULT_SETTINGS = { shared_buffers: '128MB', max_wal_size: '1GB', checkpoint_timeout: '5min' };

interface StartOptions {
  readonly environment?: Settings | undefined;
  /** The line of its log to wait for. */
  readonly ready?: RegExp;
  /** By default it has its own process group: ^C goes to the laboratory, which then stops the server cleanly. */
  readonly isDetached?: boolean;
}

export class Instance {
  /** The end of the server's log since its last start. */
  log = '';
  private child: ChildProcess | null = null;

  constructor(
    readonly install: PgInstall,
    readonly dir: string,
    readonly socketDir: string,
    readonly port: number,
  ) {}

  /** The postmaster's pid; null while it does not run. */
  get pid(): number | null {
    return (this.child?.exitCode === null && this.child.signalCode === null && this.child.pid) || null;
  }

  /** Starts the server, and returns when it accepts clients. Throws LAB_POSTGRES with the end of its log. */
  async start(
    settings: Settings,
    { environment, ready = READY, isDetached = true }: StartOptions = {},
  ): Promise<void> {
    const args = Object.entries({
      listen_addresses: '',
      unix_socket_directories: this.socketDir,
      port: String(this.port),
      ...settings,
    }).flatMap(([k, v]) => ['-c', `${k}=${v}`]);
    const child = spawn(path.join(this.install.bindir, 'postgres'), ['-D', this.dir, ...args], {
      ...credentials(this.install),
      cwd: '/',
      env: { ...serverEnvironment(), ...environment },
      stdio: ['ignore', 'ignore', 'pipe'],
      detached: isDetached,
    });
    this.log = '';
    // For an experiment that fails. Without the file, errors still quote the end of the log.
    const file = createWriteStream(`${this.dir}.log`, { flags: 'a' }).on('error', () =>
      child.stderr!.resume(),
    );
    child.stderr!.pipe(file);
    const failed = (why: string): DbError =>
      new DbError('LAB_POSTGRES', `postgres ${why}: ${this.log.trim()}`);
    let timer: NodeJS.Timeout | undefined;
    try {
      await new Promise<void>((resolve, reject) => {
        child.stderr!.on('data', (chunk: Buffer) => {
          this.log = (this.log + chunk.toString()).slice(-8000);
          if (ready.test(this.log)) resolve();
        });
        child.once('error', reject);
        child.once('close', (code) => reject(failed(`ended with ${code}`)));
        timer = setTimeout(() => reject(failed(`was not ready within ${START_MS / 1000} s`)), START_MS);
      });
      this.child = child;
    } catch (err) {
      child.kill('SIGQUIT');
      throw err;
    } finally {
      clearTimeout(timer);
    }
  }

  async stop(signal: NodeJS.Signals = 'SIGINT'): Promise<void> {
    const child = this.child;
    this.child = null;
    if (!child || child.exitCode !== null || child.signalCode !== null) return;
    const gone = new Promise<void>((resolve) => child.once('exit', () => resolve()));
    child.kill(signal);
    await gone;
  }
}

/**
 * Runs initdb for an instance, and does not start it. Its socket is in `root`,
 * which must be closed to other users: the server trusts every client.
 */
export async function newInstance(
  root: string,
  name: string,
  port: number,
  password?: string,
): Promise<Instance> {
  const install = await findPostgres();
  await giveTo(install, root);
  const dir = path.join(root, name);
  const args = ['-U', 'postgres', '-A', 'trust', '--no-data-checksums', '-E', 'UTF8', '--locale', 'C'];
  if (password !== undefined) {
    const file = path.join(root, 'password');
    await fs.writeFile(file, password, { mode: 0o600 });
    await giveTo(install, file);
    args.push(`--pwfile=${file}`);
  }
  await runInitdb(install, dir, args);
  return new Instance(install, dir, root, port);
}

/**
 * Makes a standby's data directory with PostgreSQL's functions for base backups,
 * as pg_basebackup does, but copies the files directly.
 */
export async function standbyOf(primary: Instance, name: string, port: number): Promise<Instance> {
  const dir = path.join(path.dirname(primary.dir), name);
  const { socketDir: host, port: primaryPort, install } = primary;
  const client = clientOf({ host, port: primaryPort, user: 'postgres' });
  client.on('error', () => undefined); // a primary that ends takes its sessions along; the next query says so
  await client.connect();
  try {
    await client.query(`select pg_backup_start('standby', true)`);
    // Files that come and go meanwhile are not an error: the WAL has them (as for tar in PostgreSQL's own
    // documentation).
    await run('cp', ['-a', primary.dir, dir]).catch((err: unknown) => {
      if (!/cannot (stat|open)/.test(String(err))) throw err;
    });
    const { rows } = await client.query<{ labelfile: string }>('select labelfile from pg_backup_stop(false)');
    await fs.rm(path.join(dir, 'postmaster.pid'), { force: true });
    await fs.rm(path.join(dir, 'pg_wal'), { recursive: true });
    for (const made of ['pg_wal', 'pg_wal/archive_status', 'pg_wal/summaries'])
      await fs.mkdir(path.join(dir, made), { mode: 0o700 });
    await fs.writeFile(path.join(dir, 'backup_label'), rows[0]!.labelfile);
    await fs.writeFile(path.join(dir, 'standby.signal'), '');
  } finally {
    await client.end();
  }
  if (install.runAs) await run('chown', ['-R', `${install.runAs.uid}:${install.runAs.gid}`, dir]);
  return new Instance(install, dir, host, port);
}

/** Makes a standby's data directory in `root` with pg_basebackup, from a primary on another host. */
export async function standbyOverTcp(
  primary: { readonly host: string; readonly port: number; readonly password: string },
  root: string,
  name: string,
  port: number,
): Promise<Instance> {
  const install = await findPostgres({ mayFetch: false });
  await fs.mkdir(root, { recursive: true, mode: 0o700 });
  await giveTo(install, root);
  const dir = path.join(root, name);
  const from = ['-h', primary.host, '-p', String(primary.port), '-U', 'postgres', '-w'];
  await run(path.join(install.bindir, 'pg_basebackup'), [...from, '-D', dir, '-c', 'fast', '--no-sync'], {
    ...credentials(install),
    cwd: '/',
    env: { ...serverEnvironment(), PGPASSWORD: primary.password },
  });
  await fs.writeFile(path.join(dir, 'standby.signal'), '');
  return new Instance(install, dir, root, port);
}

/** Drops the files of a stopped server from the operating system's cache. That needs no privileges. */
export async function evictFiles(dir: string, aboveKb = 0): Promise<void> {
  // Only pages that have been written back can be dropped.
  const script = 'sync -- "$@" && for file; do dd if="$file" iflag=nocache count=0 status=none || exit; done';
  await run('find', [
    dir,
    '-type',
    'f',
    '-size',
    `+${aboveKb}k`,
    '-exec',
    'sh',
    '-c',
    script,
    'sh',
    '{}',
    '+',
  ]);
}

/** Disk space of a directory. */
export async function diskBytes(dir: string): Promise<number> {
  const { stdout } = await run('du', ['-s', '--block-size=1', dir]);
  return Number(stdout.split('\t')[0]);
}
