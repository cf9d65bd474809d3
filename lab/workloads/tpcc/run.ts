/** Runs TPC-C's transactions, and repeats those that conflict. */
import { setTimeout as sleep } from 'node:timers/promises';
import type pg from 'pg';
import { errorMessage } from '../../../src/engine/errors.js';
import type { LoadResult, TpccTransaction } from '../../../src/experiment/index.js';
import { runClients, type MakeClient } from '../clients.js';
import { Histogram } from '../latencies.js';
import { workloadError, type Load } from '../options.js';
import { withSessions, type Target } from '../target.js';
import { UNKNOWN_ITEM } from './functions.js';
import { DISTRICTS, recordedDatabase } from './rules.js';
import { USE_SCHEMA } from './schema.js';
import { Terminal, TRANSACTIONS, type Request } from './terminal.js';

/** Each result is one value, so that the client has little to parse. */
const CALLS: Readonly<Record<TpccTransaction, string>> = {
  newOrder: 'select place_order($1, $2, $3, $4, $5, $6) as result',
  payment: 'select pay($1, $2, $3, $4, $5, $6, $7) as result',
  orderStatus: 'select order_status($1, $2, $3, $4) as result',
  delivery: 'select deliver($1, $2) as result',
  stockLevel: 'select stock_level($1, $2, $3) as result',
};

/**
 * PostgreSQL's REPEATABLE READ has none of the four phenomena of clause 3.4.1, not even phantoms. Rollbacks and
 * conflicts are errors, and logging thousands of them each second would be part of the measurement.
 */
const SESSION_SETTINGS = `${USE_SCHEMA};
  set default_transaction_isolation = 'repeatable read';
  set log_min_messages = log`;

/** The SQLSTATEs of a serialization failure and of a deadlock. */
const CONFLICTS = ['40001', '40P01'];
/** All payments of a warehouse update one row, so with many clients most attempts fail. */
const ATTEMPTS_MAX = 1000;
/** Later attempts wait first, for a random time that grows, so that fewer clients compete. */
const ATTEMPTS_AT_ONCE = 10;
const BACKOFF_MS_MAX = 50;

export interface Counts {
  retries: number;
  rollbacks: number;
  skippedDeliveries: number;
}

export async function execute(
  session: Pick<pg.Client, 'query'>,
  { type, values, mustRollBack }: Request,
  counts: Counts,
  attemptsMax = ATTEMPTS_MAX,
): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      const { rows } = await session.query<{ result: unknown }>({ name: type, text: CALLS[type], values });
      if (mustRollBack) throw new Error('an order with an unknown item was committed');
      if (type === 'delivery')
        counts.skippedDeliveries += (rows[0]!.result as unknown[]).filter((order) => order === null).length;
      return;
    } catch (cause) {
      const { code = '' } = cause as pg.DatabaseError;
      if (code === UNKNOWN_ITEM && mustRollBack) return void counts.rollbacks++;
      if (!CONFLICTS.includes(code)) throw cause;
      if (attempt === attemptsMax)
        throw new Error(
          `${errorMessage(cause)}, in each of ${attempt} attempts; use more warehouses or fewer clients`,
          { cause },
        );
      counts.retries++;
      // Not the client's own random numbers: its transactions must not depend on its conflicts.
      if (attempt >= ATTEMPTS_AT_ONCE) await sleep(Math.random() * Math.min(attempt, BACKOFF_MS_MAX));
    }
  }
}

export async function runTpcc(target: Target, load: Load, signal: AbortSignal): Promise<LoadResult> {
  const database = await withSessions(target, 1, signal, recordedDatabase);
  const { warehouses, reduced } = database;
  if (load.thinkTimes && load.clients !== warehouses * DISTRICTS)
    throw workloadError(
      `load with tpcc: "thinkTimes" needs ten "clients" for each warehouse, so ${warehouses * DISTRICTS}, not ${load.clients}`,
    );
  const counts: Counts = { retries: 0, rollbacks: 0, skippedDeliveries: 0 };
  const histograms = new Map(TRANSACTIONS.map((type) => [type, new Histogram()]));
  const make: MakeClient = async (session, client, random) => {
    await session.query(SESSION_SETTINGS);
    const terminal = new Terminal(database, client, load.clients, random);
    return () => {
      const request = terminal.next();
      return {
        name: `TPC-C's transaction ${request.type}`,
        waitMs: load.thinkTimes ? request.waitMs : 0,
        histogram: histograms.get(request.type)!,
        run: () => execute(session, request, counts),
      };
    };
  };
  const result = await runClients(target, load, signal, make);
  const { retries, ...outcomes } = counts;
  const newOrdersPerMinute = (60 * result.tps * histograms.get('newOrder')!.count) / result.transactions;
  const byType = Object.fromEntries(
    [...histograms].filter(([, { count }]) => count > 0).map(([type, one]) => [type, one.latencies()]),
  );
  return { ...result, retries, tpcc: { warehouses, reduced, newOrdersPerMinute, ...outcomes, byType } };
}
