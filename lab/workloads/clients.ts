/** Runs the clients of a workload in this process, each on its own session, and measures their transactions. */
import { setMaxListeners } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type pg from 'pg';
import { DbError, errorMessage } from '../../src/engine/errors.js';
import { pause } from '../../src/engine/timers.js';
import type { LoadResult } from '../../src/experiment/index.js';
import { Histogram, Timeline } from './latencies.js';
import type { Load } from './options.js';
import { exponential, seeded, type Random } from './random.js';
import { withSessions, type Target } from './target.js';

export interface Transaction {
  /** For the message if it fails. */
  readonly name: string;
  /** How long the client waits before it. */
  readonly waitMs?: number;
  /** Gets its latency, as the whole load's histogram does. */
  readonly histogram?: Histogram;
  run(): Promise<void>;
}

/** Prepares a client before the measured time, and returns the function that chooses its next transaction. */
export type MakeClient = (session: pg.Client, client: number, random: Random) => Promise<() => Transaction>;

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
  clients: readonly (() => Transaction)[],
  { seconds, rate, seed }: Load,
  stop: AbortSignal,
): Promise<LoadResult> {
  const [histogram, timeline] = [new Histogram(), new Timeline()];
  const nextDue = rate === undefined ? undefined : schedule(rate, seed);
  const [startedAt, origin, endMs] = [Date.now(), performance.now(), seconds * 1000];
  const now = (): number => performance.now() - origin;

  async function runClient(next: () => Transaction, client: number): Promise<void> {
    for (let count = 1; !stop.aborted && now() < endMs; count++) {
      const transaction = next();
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
        const where = `in client ${client}, after ${(now() / 1000).toFixed(1)} s of the load`;
        throw new DbError('LAB_LOAD', `${transaction.name} failed ${where}: ${errorMessage(cause)}`, {
          cause,
        });
      }
      const endedMs = now();
      histogram.add(endedMs - startMs);
      transaction.histogram?.add(endedMs - startMs);
      timeline.add(endedMs);
      if (count % TRANSACTIONS_PER_TURN === 0) await nextTurn();
    }
  }

  await Promise.all(clients.map(runClient));
  return {
    ...histogram.latencies(),
    tps: (histogram.count * 1000) / Math.max(now(), endMs),
    perSecond: timeline.perSecond(seconds),
    startedAt,
    seed,
    retries: 0,
  };
}

/** The first transaction that fails ends all clients. */
export async function runClients(
  target: Target,
  load: Load,
  signal: AbortSignal,
  make: MakeClient,
): Promise<LoadResult> {
  const stop = new AbortController();
  setMaxListeners(0, stop.signal); // each waiting client listens
  const end = (): void => stop.abort();
  signal.addEventListener('abort', end);
  try {
    return await withSessions(target, load.clients, signal, async (...sessions) => {
      const clients = await Promise.all(
        sessions.map((session, client) => make(session, client, seeded(load.seed, `client ${client}`))),
      );
      return measure(clients, load, stop.signal).finally(end);
    });
  } finally {
    signal.removeEventListener('abort', end);
  }
}
