/** Runs the steps of a benchmark on several systems side by side. */
import type { Figures } from '../src/experiment/index.js';
import { inTurns } from '../lab/turns.js';
import { say } from './benchmark.js';
import { Comparison, figuresText } from './comparison.js';

export interface System {
  /** Waits until its background work is done, which would otherwise be charged to the next measurement. */
  rest(): Promise<void>;
}

export interface Step<S> {
  /** Default: those of the benchmark. */
  readonly rounds?: number;
  /** The turns follow each other at once: the step causes no background work, or that never ends. */
  readonly skipsRests?: boolean;
  /** Runs once on each system, before the rounds. */
  prepare?(system: S): Promise<unknown>;
  /** Returns figures by their titles. */
  measure(system: S): Promise<Figures>;
}

/** All systems run at once and take turns, so that their ratios hold on a machine whose speed changes. */
export async function runSteps<S extends System>(
  systems: Readonly<Record<string, S>>,
  steps: readonly Step<S>[],
  rounds: number,
): Promise<Comparison> {
  const found = new Comparison(Object.keys(systems));
  for (const step of steps) {
    for (const system of Object.values(systems)) {
      await step.prepare?.(system);
      await system.rest();
    }
    await inTurns(Object.entries(systems), step.rounds ?? rounds, async ([name, system], round) => {
      const figures = await step.measure(system);
      if (Object.keys(figures).length > 0)
        say(`[${process.uptime().toFixed(0)} s] round ${round + 1}, ${name}: ${figuresText(figures)}`);
      for (const [title, value] of Object.entries(figures)) found.add(name, title, value);
      if (!step.skipsRests) await system.rest();
    });
  }
  return found;
}
