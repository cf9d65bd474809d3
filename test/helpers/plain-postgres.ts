/** A real, plain PostgreSQL on a private socket: the oracle of the tests, and a source of WAL. */
import { execFile } from 'node:child_process';
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { promisify } from 'node:util';
import type pg from 'pg';
import { Instance } from '../../lab/servers/postgres-instance.js';
import { Sessions } from '../../lab/servers/sessions.js';
import { runInitdb } from '../../src/postgres/initdb.js';
import { giveTo, type PgInstall } from '../../src/postgres/install.js';
import { majorOf } from '../../src/engine/majors.js';
import { newDataDir } from './data-template.js';
import { TEST_MAJOR, testPostgres } from './major.js';

const run = promisify(execFile);

export interface PlainPostgres extends AsyncDisposable {
  readonly install: PgInstall;
  readonly dataDir: string;
  readonly socketDir: string;
  readonly port: number;
  readonly pid: number;
  client(database?: string): Promise<pg.Client>;
  /** Runs SQL text (several statements allowed) as the superuser; returns the last statement's rows. */
  sql(text: string, database?: string): Promise<Record<string, unknown>[]>;
  /** Clean stop by default; 'immediate' leaves a crashed data directory behind. */
  stop(mode?: 'fast' | 'immediate'): Promise<void>;
  /** `ready`: the line of its log that it is ready, if its role has changed. */
  start(ready?: RegExp): Promise<void>;
  /**
   * Starts a stopped server on a new timeline, as a standby that was promoted. Needs the setting restore_command
   * = 'false'.
   */
  promote(): Promise<void>;
  /** Stops and removes everything. */
  destroy(): Promise<void>;
}

export interface PlainOptions {
  postgresMajor?: number;
  /** The programs of a version that no cluster can have. Needs `checksums`. */
  bindir?: string;
  /** For a server that also listens on TCP. Default: 5432. */
  port?: number;
  settings?: Record<string, string>;
  initdbArgs?: string[];
  /** As PostgreSQL's own default is; off unless asked for. */
  checksums?: boolean;
  /** Starts on a copy of this data directory instead of a new one. */
  copyOf?: string;
  /** An empty file to put into the copy: recovery.signal or standby.signal. */
  signalFile?: string;
}

export async function startPlainPostgres(options: PlainOptions = {}): Promise<PlainPostgres> {
  const major = majorOf({ postgresMajor: options.postgresMajor ?? TEST_MAJOR.postgresMajor });
  const install = { ...(await testPostgres(major)), ...(options.bindir && { bindir: options.bindir }) };
  const root = await fs.mkdtemp(path.join(os.tmpdir(), 'oa-pg-'));
  await giveTo(install, root);
  const dataDir = path.join(root, 'data');
  const { port = 5432 } = options;
  const server = new Instance(install, dataDir, root, port);
  const sessions = new Sessions();
  const client = (database?: string): Promise<pg.Client> =>
    sessions.connect({ host: root, port, user: 'postgres' }, database);
  // A server that recovers to a target accepts readers on the way there, so its first "ready" does not count.
  const firstReady =
    options.signalFile === 'standby.signal'
      ? /ready to accept read-only connections/
      : /ready to accept connections/;
  const start = (ready = firstReady): Promise<void> =>
    server.start({ fsync: 'off', ...options.settings }, { ready, isDetached: false });

  async function stop(mode: 'fast' | 'immediate' = 'fast'): Promise<void> {
    if (mode === 'fast') await sessions.end();
    sessions.forget();
    await server.stop(mode === 'fast' ? 'SIGINT' : 'SIGQUIT');
  }

  try {
    if (options.copyOf === undefined) {
      await (options.bindir ? runInitdb : newDataDir)(install, dataDir, [
        ...(options.initdbArgs ?? []),
        '-U',
        'postgres',
        '-A',
        'trust',
        ...(options.checksums === true ? ['--data-checksums'] : major.withoutChecksums),
        '-E',
        'UTF8',
        '--locale',
        'C',
        '--no-sync',
      ]);
    } else {
      await copyDataDir(install, options.copyOf, dataDir);
      if (options.signalFile !== undefined) {
        await fs.writeFile(path.join(dataDir, options.signalFile), '');
        await giveTo(install, path.join(dataDir, options.signalFile));
      }
    }
    await start();
  } catch (err) {
    await stop('immediate');
    await fs.rm(root, { recursive: true, force: true });
    throw err;
  }
  async function destroy(): Promise<void> {
    await stop('immediate');
    await fs.rm(root, { recursive: true, force: true });
  }

  return {
    install,
    dataDir,
    socketDir: root,
    port,
    get pid() {
      return server.pid ?? -1;
    },
    client,
    async sql(text, database = 'postgres') {
      const c = await client(database);
      try {
        const result = (await c.query(text)) as pg.QueryResult | pg.QueryResult[];
        const last = Array.isArray(result) ? result[result.length - 1]! : result;
        return last.rows as Record<string, unknown>[];
      } finally {
        await c.end();
      }
    },
    stop,
    start,
    async promote() {
      const signal = path.join(dataDir, 'recovery.signal');
      await fs.writeFile(signal, '');
      await giveTo(install, signal);
      await start();
    },
    destroy,
    [Symbol.asyncDispose]: destroy,
  };
}

/** PostgreSQL insists on owning its files, and on modes that cp -a keeps. */
async function copyDataDir(install: PgInstall, from: string, to: string): Promise<void> {
  await run('cp', ['-a', from, to]);
  const { runAs } = install;
  if (runAs) await run('chown', ['-R', `${runAs.uid}:${runAs.gid}`, to]);
}
