/** Lowers the priority of RocksDB's compaction: commits, reads and new pages go first. */
import { promises as fs } from 'node:fs';
import { constants, setPriority } from 'node:os';
import path from 'node:path';
import type { Logger } from 'pino';
import { unlessAbsent } from '../../base/absent-files.js';
import { errorMessage } from '../../base/errors.js';
import type { Pace } from '../../base/time/pace.js';

/**
 * RocksDB's name for its compacting threads. Flushes, which writes may have to wait for, run in other
 * threads.
 */
const COMPACTING = 'rocksdb:low';
const THREADS = '/proc/self/task';
const CHECK_MS = 2000;
/** Only writes cause a compaction, so checks are rare in idle mode. */
const IDLE_MODE_MS = 600_000;

/** Lists the compacting threads of this process. RocksDB starts them with its first compaction. */
async function compactingThreads(): Promise<number[]> {
  const found: number[] = [];
  for (const thread of await fs.readdir(THREADS)) {
    // The thread may have ended meanwhile.
    const name = await unlessAbsent(fs.readFile(path.join(THREADS, thread, 'comm'), 'utf8'), '', 'ESRCH');
    if (name.trim() === COMPACTING) found.push(Number(thread));
  }
  return found;
}

/** Resolves when there are compacting threads and they have the lower priority, or when `stop` fires. */
export async function lowerCompaction(pace: Pace, stop: AbortSignal, logger: Logger): Promise<void> {
  if (process.platform !== 'linux') return; // elsewhere a priority belongs to a whole process
  try {
    do {
      const threads = await compactingThreads();
      for (const thread of threads) setPriority(thread, constants.priority.PRIORITY_BELOW_NORMAL);
      if (threads.length > 0) return;
    } while (await pace.pause(CHECK_MS, IDLE_MODE_MS, stop));
  } catch (err) {
    logger.warn({ err }, `compaction keeps its priority: ${errorMessage(err)}`);
  }
}
