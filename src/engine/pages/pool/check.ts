/** The mode in which tests compare every page from the pool with the page that storage builds. */
import { appendFileSync } from 'node:fs';

/** Returns what appends a difference to the file that AURORA_POOL_CHECK names; null if that is not set. */
export function differenceReporter(): ((what: string) => void) | null {
  const file = process.env['AURORA_POOL_CHECK'];
  if (file === undefined || file === '') return null;
  return (what) =>
    appendFileSync(
      file,
      `${new Date().toISOString()} process ${process.pid}: the pool has a wrong ${what}\n`,
    );
}
