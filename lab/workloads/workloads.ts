/** Fills a server's tables, and runs a workload on it. */
import { DbError, errorMessage, isDbError } from '../../src/base/errors.js';
import type { FillOptions, LoadOptions, LoadResult, Plan } from '../../src/experiment/index.js';
import { within } from '../../src/base/time/waiting.js';
import { runClients } from './clients.js';
import { checkedFill, checkedLoad, driverOf, type Load } from './options.js';
import { functionClients } from './own-function.js';
import { runPgbenchClients } from './pgbench-clients.js';
import { pgbench, runPgbench } from './pgbench.js';
import { fillSysbench, runSysbench } from './sysbench.js';
import { checkTarget, type Target } from './target.js';
import { checkTpcc } from './tpcc/consistency.js';
import { fillTpcc } from './tpcc/fill.js';
import { runTpcc } from './tpcc/run.js';

export interface LoadContext {
  readonly plan: Plan;
  readonly signal: AbortSignal;
}

/** Gives the errors of sessions a code, and says what they interrupted. */
async function explained<T>(what: string, signal: AbortSignal, work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (cause) {
    signal.throwIfAborted();
    if (isDbError(cause)) throw cause;
    throw new DbError('LAB_LOAD', `${what} failed: ${errorMessage(cause)}`, { cause });
  }
}

function check(server: Target, signal: AbortSignal): Promise<void> {
  return explained("the check of TPC-C's tables", signal, checkTpcc(server, signal));
}

export async function fillTables(
  server: Target,
  options: FillOptions,
  { signal }: LoadContext,
  isRefill = false,
): Promise<void> {
  const fill = checkedFill(options);
  checkTarget(server);
  if (fill.workload === 'pgbench') await pgbench(server, ['-i', '-q', '-s', String(fill.scale)], { signal });
  else if (fill.workload === 'sysbench')
    await explained('the fill', signal, fillSysbench(server, fill, signal));
  else {
    await explained('the fill', signal, fillTpcc(server, fill, signal, isRefill));
    if (fill.check ?? true) await check(server, signal);
  }
}

async function start(server: Target, load: Load, signal: AbortSignal): Promise<LoadResult> {
  const { workload } = load;
  if (typeof workload === 'function') return runClients(server, load, signal, functionClients(workload));
  if (workload === 'tpcc') return runTpcc(server, load, signal);
  if (load.faults) return runPgbenchClients(server, load, signal);
  const run = driverOf(workload) === 'sysbench' ? runSysbench : runPgbench;
  // With the same seed it would fetch exactly the rows that are then measured.
  const seed = Math.abs(load.seed - 1);
  if (load.warmupSeconds) await run(server, { ...load, seconds: load.warmupSeconds, seed }, signal);
  return run(server, load, signal);
}

function overdue({ seconds, graceSeconds, workload }: Load): DbError {
  const reason =
    typeof workload === 'function'
      ? "the workload's function has not returned"
      : 'the server has not answered';
  return new DbError(
    'LAB_LOAD',
    `the load of ${seconds} s had not ended ${graceSeconds} s later: ${reason}`,
    {
      hint: 'If a transaction or a stall is meant to take that long, raise the option "graceSeconds".',
    },
  );
}

export async function runLoad(
  server: Target,
  options: LoadOptions,
  { plan, signal }: LoadContext,
): Promise<LoadResult> {
  const load = checkedLoad(options, plan);
  checkTarget(server);
  const running = within(
    ((load.warmupSeconds ?? 0) + load.seconds + load.graceSeconds) * 1000,
    [signal],
    (limit) =>
      start(server, load, limit).catch((err: unknown) => {
        throw limit.aborted ? overdue(load) : err;
      }),
  );
  const result = await explained('the load', signal, running);
  if (!(result.transactions > 0))
    throw new DbError('LAB_LOAD', `no transaction of the load ended in its ${load.seconds} s`, {
      hint: 'Give it more seconds, or a higher rate.',
    });
  if (load.workload === 'tpcc' && (load.check ?? true)) await check(server, signal);
  return result;
}
