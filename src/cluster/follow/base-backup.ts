/** Copies a running source with pg_basebackup. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import path from 'node:path';
import type { PgInstall } from '../../postgres/install.js';
import { DbError } from '../../base/errors.js';
import { serverEnvironment } from '../../base/daemon/environment.js';
import { connectionString, parseConnectionString } from '../../pgwire/client/connection-string.js';

const PROGRESS = /^ *(\d+)\/(\d+) kB /;
const SAID_LINES_MAX = 10;
/**
 * Becomes the program, and ends its process group when the standard input closes, as it does however we die.
 * pg_basebackup streams WAL in a second process, which would otherwise continue for good.
 */
const WHILE_WE_LIVE = 'exec 3<&0; (read -r _ <&3; kill 0) >/dev/null 2>&1 & exec "$@" </dev/null 3<&-';

export interface BackupOptions {
  readonly install: PgInstall;
  readonly connection: string;
  /** The application_name of its sessions. */
  readonly name: string;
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
    `--dbname=${connectionString({ ...parameters, application_name: options.name, target_session_attrs: 'primary' })}`,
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
  const program = path.join(install.bindir, 'pg_basebackup');
  const child = spawn('/bin/sh', ['-c', WHILE_WE_LIVE, 'sh', program, ...args], {
    env,
    stdio: ['pipe', 'ignore', 'pipe'],
    detached: true, // for a process group of its own
  });
  const end = (): void => void child.stdin.destroy();
  child.once('exit', end);
  signal?.addEventListener('abort', end);
  const said: string[] = [];
  let rest = '';
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    const lines = (rest + text).split(/[\r\n]/);
    rest = lines.pop()!;
    for (const line of lines) {
      const [, done, total] = PROGRESS.exec(line) ?? [];
      if (done !== undefined) options.onProgress(Number(done), Number(total));
      else if (/error|warning|detail|^sh: /i.test(line) && said.length < SAID_LINES_MAX) said.push(line);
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
