/** A cluster that forgets its history within seconds, so that earlier moments come from its backups. */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { readersIn } from '../../src/cluster/records/backup-readers.js';
import type { ClusterReport } from '../../src/cluster/status/status.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { aurora, processesWith, type CliOptions, type CliResult } from '../commands/cli.js';
import { eventually } from './cluster.js';
import { succeeded } from './fixture.js';

export const SHORT_HISTORY = {
  retention: { timeMs: 200, leaseMs: 3000 },
  vacuum: { enabled: true, intervalMs: 100, dutyPercent: 90, passBytes: 1024, passMs: 100 },
};

export const FROM_BACKUPS = /before the history window; reading the backups/;

export interface Past {
  readonly lsn: string;
  readonly time: string;
}

/** Lists the pins and the claims of timelines in a backup directory. */
export async function tracesIn(backups: string): Promise<string[]> {
  const entries = await fs.readdir(backups, { recursive: true, withFileTypes: true });
  const files = entries.filter((one) => one.isFile()).map((one) => path.join(one.parentPath, one.name));
  return files.filter((file) => /(^|\/)(pins\/|timeline-)/.test(path.relative(backups, file)));
}

/** Commands for a cluster whose nodes have SHORT_HISTORY. */
export class ShortHistory {
  constructor(
    readonly root: string,
    private readonly options: CliOptions = {},
  ) {}

  run(args: readonly string[], more: CliOptions = {}): Promise<CliResult> {
    const env = { AURORA_HOME: this.root, AURORA_STORAGE_SETTINGS: JSON.stringify(SHORT_HISTORY) };
    return aurora(args, { ...this.options, ...more, env: { ...env, ...this.options.env, ...more.env } });
  }

  async said(...args: string[]): Promise<string> {
    return succeeded(await this.run(args), args.join(' ')).stdout.trim();
  }

  /** Commits `sql`, and returns the moment after it. */
  async write(sql: string, ...flags: string[]): Promise<Past> {
    const now = 'select pg_current_wal_flush_lsn(), now()';
    const [lsn, time] = (
      await this.said('psql', 'postgres', '-XAtq', '-vON_ERROR_STOP=1', '-c', sql, '-c', now, ...flags)
    ).split('|');
    return { lsn: lsn!, time: time! };
  }

  /** Commits until the storage nodes have none of the moments so far. */
  async forget(...flags: string[]): Promise<void> {
    const commit = (): Promise<Past> =>
      this.write('create table filler (n int); drop table filler', ...flags);
    const { lsn } = await commit();
    await eventually('the history is gone', async () => {
      await commit();
      const { storage } = JSON.parse(await this.said('status', '--json', ...flags)) as ClusterReport;
      return storage.every(({ horizon }) => horizon !== null && parseLsn(horizon) > parseLsn(lsn));
    });
  }

  /** Waits until no process or file of a session is left. */
  async tidy(): Promise<void> {
    const run = path.join(this.root, 'run');
    const leftovers = async (): Promise<string[]> => [
      ...readersIn(run),
      ...(await fs.readdir(run)).filter((name) => name.includes('session')),
      ...(await processesWith(path.join(run, 'reader-'))),
      ...(await processesWith(path.join(run, 'compute-session-'))),
    ];
    await eventually('nothing is left', async () => (await leftovers()).length === 0).catch(
      async (err: Error) => assert.fail(`${err.message}, but ${(await leftovers()).join(', ')}`),
    );
  }
}
