import { optionsOf, simulate, type SimOptions, type SimResult } from './run.js';

export interface Totals {
  committed: number;
  threadAppends: number;
  epochs: number;
  changes: number;
  modeChanges: number;
  refusals: number;
  faults: Record<string, number>;
}

/** Runs seeds first, first + 1, ...; throws at the first that fails, with all that is needed to replay it. */
export function run(
  first: number,
  count: number,
  onDone: (seed: number, options: SimOptions, result: SimResult) => void = () => undefined,
): Totals {
  const totals: Totals = {
    committed: 0,
    threadAppends: 0,
    epochs: 0,
    changes: 0,
    modeChanges: 0,
    refusals: 0,
    faults: {},
  };
  for (let seed = first; seed < first + count; seed++) {
    const options = optionsOf(seed);
    let result: SimResult;
    try {
      result = simulate(options);
    } catch (cause) {
      throw new Error(
        `seed ${seed} failed: ${(cause as Error).message}\noptions ${JSON.stringify(options)}\nreplay with: npm run sim -- --seed ${seed}`,
        { cause },
      );
    }
    totals.committed += result.committed;
    totals.threadAppends += result.threadAppends;
    totals.epochs += result.epochs;
    totals.changes += result.changes;
    totals.modeChanges += result.modeChanges;
    totals.refusals += result.refusals;
    for (const [kind, n] of Object.entries(result.faults))
      totals.faults[kind] = (totals.faults[kind] ?? 0) + n;
    onDone(seed, options, result);
  }
  return totals;
}
