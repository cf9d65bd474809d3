/** PostgreSQL's own crash recovery of recorded WAL, timed by its server log. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { parseLsn, type Lsn } from '../../src/engine/lsn.js';
import type { RecordedWal } from './redo-workload.js';

export interface PostgresReplay {
  /** From "redo starts" to "redo done"; the checkpoint that follows is not in it. */
  seconds: number;
  userSeconds: number;
  systemSeconds: number;
  /** Start of the last record replayed. */
  lastRecordLsn: Lsn;
  /** The line of the server's log. */
  line: string;
}

const DONE =
  /redo done at (\S+) system usage: CPU: user: ([\d.]+) s, system: ([\d.]+) s, elapsed: ([\d.]+) s/;

/**
 * Turns `recorded.baseDir` into the crashed server's directory
 * and lets PostgreSQL recover it. The base is used up then.
 */
export async function postgresReplay(recorded: RecordedWal): Promise<PostgresReplay> {
  const { baseDir, walDir, crashedControl, server } = recorded;
  await fs.rm(path.join(baseDir, 'pg_wal'), { recursive: true });
  await fs.rename(walDir, path.join(baseDir, 'pg_wal'));
  await fs.rename(crashedControl, path.join(baseDir, 'global', 'pg_control'));
  await fs.rename(baseDir, server.primary.dir);
  await server.restart({ fsync: 'on' });
  await server.close();
  const { log } = server.primary;
  const done = DONE.exec(log);
  if (!done) throw new Error(`PostgreSQL's log reports no redo:\n${log}`);
  const [line, at, user, system, elapsed] = done as unknown as [string, string, string, string, string];
  return {
    seconds: Number(elapsed),
    userSeconds: Number(user),
    systemSeconds: Number(system),
    lastRecordLsn: parseLsn(at),
    line,
  };
}
