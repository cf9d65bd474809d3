/**
 * The bytes that RocksDB's background threads have written, for all stores of this process. Linux counts them anyway,
 * whereas RocksDB's own statistics would add work to every read.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { unlessAbsentNow } from '../../../base/absent-files.js';

const THREADS = { flush: 'rocksdb:high', compaction: 'rocksdb:low' };

/** Null if the system does not say. */
export function writtenBytes(by: keyof typeof THREADS): number | null {
  // A thread may end meanwhile, but those of RocksDB stay.
  const read = (file: string): string =>
    unlessAbsentNow(() => readFileSync(`/proc/self/${file}`, 'utf8'), '', 'ESRCH', 'EACCES');
  if (read('io') === '') return null;
  return readdirSync('/proc/self/task')
    .filter((thread) => read(`task/${thread}/comm`).startsWith(THREADS[by]))
    .reduce((sum, thread) => sum + Number(/^wchar: (\d+)/m.exec(read(`task/${thread}/io`))?.[1] ?? 0), 0);
}
