/** The lag of a reader: the time from a commit's return on the primary until the reader shows its row. */
import { setTimeout as sleep } from 'node:timers/promises';
import { DbError } from '../../src/engine/errors.js';
import type { Session } from '../../src/experiment/index.js';

/** The resolution of the measurement. */
const POLL_MS = 1;
const TIMEOUT_MS = 300_000;

/** The table that `measureLags` needs. Ids are never used twice, so an earlier probe cannot pass for a new one. */
export const PROBE_TABLE = 'create table probe (id bigint generated always as identity primary key)';

/**
 * Probes while `load` runs, at most `probesMax` times, with `pauseMs` between them. Returns the lags in milliseconds once
 * the load has ended.
 */
export async function measureLags(
  primary: Session,
  reader: Session,
  load: Promise<unknown>,
  probesMax = Infinity,
  pauseMs = 0,
): Promise<number[]> {
  const lags: number[] = [];
  let isOver = false;
  const end = load.finally(() => (isOver = true));
  end.catch(() => undefined); // awaited below
  while (!isOver && lags.length < probesMax) {
    const { rows } = await primary.query<{ id: string }>('insert into probe default values returning id');
    const committed = performance.now();
    while ((await reader.query('select 1 from probe where id = $1', [rows[0]!.id])).rows.length === 0) {
      if (performance.now() - committed > TIMEOUT_MS)
        throw new DbError('LAB_NOT_SETTLED', `a reader is behind after ${TIMEOUT_MS / 1000} s`);
      await sleep(POLL_MS);
    }
    lags.push(performance.now() - committed);
    if (pauseMs > 0) await sleep(pauseMs);
  }
  await end;
  await primary.query('truncate probe');
  return lags;
}
