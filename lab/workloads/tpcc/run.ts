/** Runs TPC-C's transactions, and repeats those that conflict. */
import { setTimeout as sleep } from 'node:timers/promises';
import type pg from 'pg';
import { errorMessage } from '../../../src/base/errors.js';
import type { Isolation, LoadResult, TpccTransaction } from '../../../src/experiment/index.js';
import { runClients, type MakeClient } from '../clients.js';
import { Histogram } from '../latencies.js';
import { workloadError, type Load } from '../options.js';
import type { Receipts } from '../receipts.js';
import { withSession, type Target } from '../target.js';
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

const WRITING: readonly TpccTransaction[] = ['newOrder', 'payment', 'delivery'];

/** Rollbacks and conflicts are errors, and logging thousands of them each second would be part of the measurement. */
const SESSION_SETTINGS = `${USE_SCHEMA}; set log_min_messages = log`;

/**
 * A level that the server sets is named in the results, so it must apply. PostgreSQL's REPEATABLE READ has none of the
 * four phenomena of clause 3.4.1, not even phantoms.
 */
async function defaultIsolation(session: pg.Client): Promise<Isolation> {
  const { rows } = await session.query<{ setting: Isolation }>(
    `select setting from pg_settings where name = 'default_transaction_isolation' and source <> 'default'`,
  );
  return rows[0]?.setting ?? 'repeatable read';
}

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

const NO_COUNTS: Counts = { retries: 0, rollbacks: 0, skippedDeliveries: 0 };

export async function execute(
  session: Pick<pg.Client, 'query'>,
  { type, values, mustRollBack }: Request,
  counts: Counts,
  attemptsMax = ATTEMPTS_MAX,
  receipts: Receipts | null = null,
): Promise<void> {
  const call = { name: type, text: CALLS[type], values };
  const receipt = receipts && WRITING.includes(type) ? receipts.issue() : null;
  if (receipt !== null) {
    call.values = [...values, receipt];
    call.text = `with receipt as (${receipts!.insert(call.values.length)}) ${call.text}`;
  }
  for (let attempt = 1; ; attempt++) {
    try {
      const { rows } = await session.query<{ result: unknown }>(call);
      if (receipt !== null) receipts!.acknowledge(receipt);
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
  const database = await withSession(target, signal, recordedDatabase);
  const { warehouses, reduced } = database;
  if (load.thinkTimes && load.clients !== warehouses * DISTRICTS)
    throw workloadError(
      `load with tpcc: "thinkTimes" needs ten "clients" for each warehouse, so ${warehouses * DISTRICTS}, not ${load.clients}`,
    );
  const isolation = load.isolation ?? (await withSession(target, signal, defaultIsolation));
  const counts = { ...NO_COUNTS };
  const histograms = new Map<TpccTransaction, Histogram>();
  const beginCounting = (): void => {
    Object.assign(counts, NO_COUNTS);
    for (const type of TRANSACTIONS) histograms.set(type, new Histogram());
  };
  const make: MakeClient = async (session, client, random, receipts) => {
    await session.query(`${SESSION_SETTINGS}; set default_transaction_isolation = '${isolation}'`);
    const terminal = new Terminal(database, client, load.clients, random, load.mix);
    return () => {
      const request = terminal.next();
      return {
        name: `TPC-C's transaction ${request.type}`,
        waitMs: load.thinkTimes ? request.waitMs : 0,
        histogram: histograms.get(request.type),
        run: () => execute(session, request, counts, ATTEMPTS_MAX, receipts),
      };
    };
  };
  const result = await runClients(target, load, signal, make, beginCounting);
  const { retries, ...outcomes } = counts;
  const newOrdersPerMinute = (60 * result.tps * histograms.get('newOrder')!.count) / result.transactions;
  const byType = Object.fromEntries(
    [...histograms].filter(([, { count }]) => count > 0).map(([type, one]) => [type, one.latencies()]),
  );
  return {
    ...result,
    retries,
    tpcc: { warehouses, reduced, isolation, newOrdersPerMinute, ...outcomes, byType },
  };
}
