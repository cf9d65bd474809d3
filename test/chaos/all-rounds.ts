/** The rounds of the matrix by name, and those that time a second fault against the first. */
import { FAULTS, TARGETS, type Fault, type Target } from './faults.js';
import { COMBINED } from './second-faults.js';
import type { ChaosCluster } from './cluster.js';
import type { RoundOptions, RoundResult } from './one-round.js';
import type { Workload } from './workload.js';

/** The product's settings, but with frequent scrubs, because rounds wait for them. */
export const STORAGE_SETTINGS = { scrub: { intervalMs: 3000, pagesIntervalMs: 3000, dutyPercent: 50 } };
/** Twice as many nodes scrub a spread cluster, so each does less of it unless the round waits for that. */
export function spreadSettings({ fault }: Round): Record<string, unknown> {
  const isAwaited = fault?.name.startsWith('bit flip') ?? false;
  return {
    scrub: isAwaited
      ? { ...STORAGE_SETTINGS.scrub, dutyPercent: 10 }
      : { pagesIntervalMs: 20_000, dutyPercent: 2 },
  };
}

export interface Round {
  readonly name: string;
  readonly fault: Fault | null;
  readonly target: Target | null;
  /** The reason why this combination is not run; null: it is. */
  readonly skip: string | null;
  /** Null: runRound() with the fault and the target. */
  readonly run:
    | ((cluster: ChaosCluster, load: Workload, options: RoundOptions) => Promise<RoundResult>)
    | null;
}

export function allRounds(): Round[] {
  return [
    ...FAULTS.flatMap((fault) =>
      TARGETS.map((target) => ({
        name: `${fault.name}/${target}`,
        fault,
        target,
        skip: fault.without[target] ?? null,
        run: null,
      })),
    ),
    ...COMBINED.map(({ name, run }) => ({ name, fault: null, target: null, skip: null, run })),
  ];
}
