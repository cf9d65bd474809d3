/** The lag of a reader: the time from a commit's return on the primary until the reader shows its row. */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { DbError, errorMessage, isDbError } from '../../src/base/errors.js';
import type { Endpoint, LagOptions, Latencies, Session } from '../../src/experiment/index.js';
import { Histogram } from '../workloads/latencies.js';
import { checkCount, checkNames } from './options.js';
import { until } from './waiting.js';

/** The resolution of the measurement. */
const POLL_MS = 1;
const TIMEOUT_MS = 300_000;

const PAUSE_MS = 20;

/** Ids are never used twice, so an earlier probe cannot pass for a new one. */
const probeTable = (name: string): string =>
  `create table ${name} (id bigint generated always as identity primary key)`;
/** The table that `measureLags` needs by default. */
export const PROBE_TABLE = probeTable('probe');

/** Implements `Reader.lag`. It has a table of its own, since several readers may be measured at once. */
export async function lagOf(
  servers: Record<'primary' | 'reader', Pick<Endpoint, 'client'>>,
  work: () => Promise<unknown>,
  options: LagOptions = {},
): Promise<Latencies> {
  checkNames('lag()', options, ['pauseMs']);
  checkCount('pauseMs', options.pauseMs, 0, 60_000);
  const table = `lab_probe_${randomBytes(6).toString('hex')}`;
  const [primary, reader] = [await servers.primary.client(), await servers.reader.client()];
  try {
    await primary.query(probeTable(table));
    const hasTable = async (): Promise<boolean> =>
      (await reader.query('select from pg_class where relname = $1', [table])).rows.length > 0;
    await until(hasTable, { failure: 'a reader is behind', timeoutMs: TIMEOUT_MS });
    const histogram = new Histogram();
    const working = work();
    try {
      for (const ms of await measureLags(primary, reader, working, options.pauseMs ?? PAUSE_MS, table))
        histogram.add(ms);
    } catch (cause) {
      // Its own error comes first. Left running, a crash() might start a server after the clean-up.
      await working;
      if (isDbError(cause)) throw cause;
      throw new DbError('LAB_LOAD', `lag() failed: ${errorMessage(cause)}`, {
        cause,
        hint: 'It does not reconnect. Measure the lag before and after a restart, a crash or a failover.',
      });
    }
    await primary.query(`drop table ${table}`);
    return histogram.latencies();
  } finally {
    await Promise.all([primary.end(), reader.end()]);
  }
}

/** Probes while `load` runs, with `pauseMs` between the probes. Returns the lags in milliseconds. */
export async function measureLags(
  primary: Session,
  reader: Session,
  load: Promise<unknown>,
  pauseMs = 0,
  table = 'probe',
): Promise<number[]> {
  const lags: number[] = [];
  let isOver = false;
  const end = load.finally(() => (isOver = true));
  end.catch(() => undefined); // awaited below
  while (!isOver) {
    const { rows } = await primary.query<{ id: string }>(`insert into ${table} default values returning id`);
    const committed = performance.now();
    while ((await reader.query(`select 1 from ${table} where id = $1`, [rows[0]!.id])).rows.length === 0) {
      if (performance.now() - committed > TIMEOUT_MS)
        throw new DbError('LAB_NOT_SETTLED', `a reader is behind after ${TIMEOUT_MS / 1000} s`);
      await sleep(POLL_MS);
    }
    lags.push(performance.now() - committed);
    if (pauseMs > 0) await sleep(pauseMs);
  }
  await end;
  await primary.query(`truncate ${table}`);
  return lags;
}
