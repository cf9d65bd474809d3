/** Copies a running source with pg_basebackup. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import path from 'node:path';
import type { PgInstall } from '../../compute/postgres/install.js';
import { DbError } from '../../engine/errors.js';
import { serverEnvironment } from '../../net/daemon/environment.js';
import { parseConnectionString } from '../../psql/connection/connection-string.js';
import { connectionString } from './source-url.js';

const PROGRESS = /^ *(\d+)\/(\d+) kB /;
const SAID_LINES_MAX = 10;

export interface BackupOptions {
  readonly install: PgInstall;
  readonly connection: string;
  /** The directories of the source's tablespaces. */
  readonly tablespaces: readonly string[];
  readonly checkpoint: 'fast' | 'spread';
  /** As pg_basebackup's --max-rate. */
  readonly maxRate: string | undefined;
  readonly signal: AbortSignal | undefined;
  readonly onProgress: (doneKb: number, totalKb: number) => void;
}

/** Writes only below `directory`, and returns the data directory. Throws FOLLOW_COPY_FAILED, and `signal`'s reason. */
export async function takeBaseBackup(directory: string, options: BackupOptions): Promise<string> {
  const { install, tablespaces, checkpoint, maxRate, signal } = options;
  const { password, ...parameters } = parseConnectionString(options.connection);
  const dataDir = path.join(directory, 'pgdata');
  const escaped = (file: string): string => file.replaceAll('=', '\\=');
  const args = [
    `--pgdata=${dataDir}`,
    `--dbname=${connectionString({ ...parameters, target_session_attrs: 'primary' })}`,
    `--checkpoint=${checkpoint}`,
    ...(maxRate === undefined ? [] : [`--max-rate=${maxRate}`]),
    ...tablespaces.map((from, i) => `--tablespace-mapping=${escaped(from)}=${escaped(`${directory}/${i}`)}`),
    ...['--format=plain', '--wal-method=stream', '--no-manifest', '--no-sync', '--no-password', '--progress'],
  ];
  signal?.throwIfAborted();
  // Other accounts can read a process's arguments, but not its environment.
  const env = {
    ...serverEnvironment(),
    LC_ALL: 'C',
    ...(password !== undefined && { PGPASSWORD: password }),
  };
  const child = spawn(path.join(install.bindir, 'pg_basebackup'), args, {
    env,
    stdio: ['ignore', 'ignore', 'pipe'],
    // Its own process group, so that the process which streams its WAL can be ended with it.
    detached: true,
  });
  const end = (): void => void (child.exitCode === null && child.pid && process.kill(-child.pid, 'SIGTERM'));
  signal?.addEventListener('abort', end);
  const said: string[] = [];
  let rest = '';
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    const lines = (rest + text).split(/[\r\n]/);
    rest = lines.pop()!;
    for (const line of lines) {
      const [, done, total] = PROGRESS.exec(line) ?? [];
      if (done !== undefined) options.onProgress(Number(done), Number(total));
      else if (/error|warning|detail/i.test(line) && said.length < SAID_LINES_MAX) said.push(line);
    }
  });
  const [code] = (await once(child, 'close').finally(() => signal?.removeEventListener('abort', end))) as [
    number | null,
  ];
  signal?.throwIfAborted();
  if (code === 0) return dataDir;
  throw new DbError(
    'FOLLOW_COPY_FAILED',
    `could not copy the source: ${said.join('\n') || 'no reason given'}`,
    {
      hint: 'The copy needs two free WAL senders and two free replication slots there, and disk space here.',
    },
  );
}
