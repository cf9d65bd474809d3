/** Runs the clients of a workload in this process, each on its own session, and measures their transactions. */
import { setMaxListeners } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type pg from 'pg';
import { DbError, errorMessage } from '../../src/base/errors.js';
import { pause } from '../../src/base/timers.js';
import type { LoadResult } from '../../src/experiment/index.js';
import { orAfter } from '../../src/base/time/waiting.js';
import { Faults } from './faults.js';
import { Histogram, Timeline } from './latencies.js';
import type { Load } from './options.js';
import { exponential, seeded, type Random } from './random.js';
import { Receipts } from './receipts.js';
import { withConnect, withSession, type Target } from './target.js';

export interface Transaction {
  /** For the message if it fails. */
  readonly name: string;
  /** How long the client waits before it. */
  readonly waitMs?: number;
  /** Gets its latency, as the whole load's histogram does. */
  readonly histogram?: Histogram;
  run(): Promise<void>;
}

/**
 * Prepares a client's session, before the measured time and after each reconnection. Returns the function that chooses
 * its next transaction.
 */
export type MakeClient = (
  session: pg.Client,
  client: number,
  random: Random,
  receipts: Receipts | null,
) => Promise<() => Transaction>;

interface Client {
  session: pg.Client;
  next: () => Transaction;
  reconnect(): Promise<void>;
}

/** Each refused attempt costs the recovering server a process. */
const RECONNECT_MS = 50;
/** How long a load that has failed waits for a fault under way, which might otherwise start a server after the clean-up. */
const FAULT_END_MS = 30_000;
/** A timer of Node.js may be this late on an idle machine. That is the client's delay, and no latency of the server. */
const TIMER_ERROR_MS = 2;
/** A function that awaits no I/O would keep timers and signals from being handled. */
const TRANSACTIONS_PER_TURN = 256;

/** Returns the function that gives the next start, in ms. As in pgbench, the starts are a Poisson process. */
function schedule(rate: number, seed: number): () => number {
  const random = seeded(seed, 'schedule');
  let dueMs = 0;
  return () => (dueMs += exponential(random, 1000 / rate));
}

async function measure(
  clients: readonly Client[],
  { seconds, rate, seed }: Load,
  stop: AbortSignal,
  faults = new Faults(),
): Promise<LoadResult> {
  const [histogram, timeline] = [new Histogram(), new Timeline()];
  const nextDue = rate === undefined ? undefined : schedule(rate, seed);
  const [startedAt, origin, endMs] = [Date.now(), performance.now(), seconds * 1000];
  const now = (): number => performance.now() - origin;

  async function reconnect(client: Client): Promise<void> {
    // Refusals are the outage that is measured. runClients() reports a server that never comes back.
    while (now() < endMs && (await pause(RECONNECT_MS, stop)))
      if (
        await client.reconnect().then(
          () => true,
          () => false,
        )
      )
        return;
  }

  async function runClient(client: Client, number: number): Promise<void> {
    for (let count = 1; !stop.aborted && now() < endMs; count++) {
      const transaction = client.next();
      const dueMs = nextDue?.() ?? now() + (transaction.waitMs ?? 0);
      let startMs = dueMs;
      if (dueMs > now()) {
        const hasWaited = await pause(Math.ceil(Math.min(dueMs, endMs) - now()), stop);
        if (!hasWaited || dueMs >= endMs) return;
        startMs = nextDue ? Math.min(now(), dueMs + TIMER_ERROR_MS) : now();
      }
      try {
        await transaction.run();
      } catch (cause) {
        if (await faults.explains(client.session)) {
          faults.failed(now());
          await reconnect(client);
          continue;
        }
        const where = `in client ${number}, after ${(now() / 1000).toFixed(1)} s of the load`;
        throw new DbError('LAB_LOAD', `${transaction.name} failed ${where}: ${errorMessage(cause)}`, {
          cause,
        });
      }
      const endedMs = now();
      histogram.add(endedMs - startMs);
      transaction.histogram?.add(endedMs - startMs);
      timeline.add(endedMs);
      faults.endOutage(endedMs);
      if (count % TRANSACTIONS_PER_TURN === 0) await nextTurn();
    }
  }

  const running = Promise.all(clients.map(runClient)).then(() => Math.max(now(), endMs));
  const [tookMs] = await Promise.all([running, faults.start(now, endMs, stop)]);
  faults.endOutage(tookMs);
  return {
    ...histogram.latencies(),
    tps: (histogram.count * 1000) / tookMs,
    perSecond: timeline.perSecond(seconds),
    startedAt,
    seed,
    retries: 0,
  };
}

/** The first transaction that fails without a fault ends all clients. `onWarm` is called before the measured time. */
export async function runClients(
  target: Target,
  load: Load,
  signal: AbortSignal,
  make: MakeClient,
  onWarm?: () => void,
): Promise<LoadResult> {
  const stop = new AbortController();
  setMaxListeners(0, stop.signal); // each waiting client listens
  const end = (): void => stop.abort();
  signal.addEventListener('abort', end);
  const faults = new Faults(load.faults);
  const receipts = load.faults && (load.check ?? true) ? new Receipts() : null;
  try {
    if (receipts) await withSession(target, signal, (session) => receipts.create(session));
    const result = await withConnect(target, signal, async (connect) => {
      const clients: Client[] = [];
      // One after another, since many connections at once overflow the server's queue.
      for (let number = 0; number < load.clients; number++) {
        const [session, random] = [await connect(), seeded(load.seed, `client ${number}`)];
        clients.push({
          session,
          next: await make(session, number, random, receipts),
          async reconnect() {
            this.session = await connect(this.session);
            this.next = await make(this.session, number, random, receipts);
          },
        });
      }
      try {
        if (load.warmupSeconds) await measure(clients, { ...load, seconds: load.warmupSeconds }, stop.signal);
        onWarm?.();
        return await measure(clients, load, stop.signal, faults);
      } finally {
        end();
      }
    });
    if (!load.faults) return result;
    const verified = await withSession(target, signal, async (session) => receipts?.verify(session) ?? 0);
    return { ...result, recovery: faults.result(result.perSecond.length, verified) };
  } finally {
    signal.removeEventListener('abort', end);
    await orAfter(Promise.allSettled([faults.ended]), FAULT_END_MS, null);
  }
}
