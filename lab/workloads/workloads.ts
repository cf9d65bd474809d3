/** Fills a server's tables, and runs a workload on it. */
import { DbError } from '../../src/engine/errors.js';
import type { FillOptions, LoadOptions, LoadResult, Plan } from '../../src/experiment/index.js';
import { load, pgbench, type PgbenchTarget } from './pgbench.js';

export interface LoadContext {
  readonly plan: Plan;
  readonly signal: AbortSignal;
}

export async function fillTables(
  server: PgbenchTarget,
  scale: FillOptions,
  context: LoadContext,
): Promise<void> {
  await pgbench(server, ['-i', '-q', '-s', String(scale)], { signal: context.signal });
}

export async function runLoad(
  server: PgbenchTarget,
  options: LoadOptions,
  context: LoadContext,
): Promise<LoadResult> {
  const { clients, seconds = context.plan.seconds, kind, rate, script } = options;
  const result = await load(server, {
    clients,
    seconds,
    selectOnly: kind === 'read',
    signal: context.signal,
    ...(rate === undefined ? {} : { rate }),
    ...(script === undefined ? {} : { script }),
  });
  if (result.failed > 0 || !(result.transactions > 0))
    throw new DbError(
      'LAB_LOAD',
      `${result.failed} transactions of the load failed, and ${result.transactions} succeeded`,
    );
  return result as unknown as LoadResult; // the next commit measures the other fields
}
