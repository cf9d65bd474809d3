/** Experiments that need no server, and results as a run would have them. */
import type { Chart, Experiment, Plan, Point, Round } from '../../src/experiment/index.js';
import type { Measured, Results } from '../../lab/results/results.js';
import type { Setup } from '../../lab/servers/bench.js';

export const PLAN: Plan = { quick: true, rounds: 3, seconds: 1 };

export const CHART: Chart = {
  title: 'How long?',
  value: 'ms',
  kind: 'bars',
  x: { title: 'What', unit: '' },
  y: { title: 'Time', unit: 'ms' },
};

export function experiment(points: readonly Point[], charts: readonly Chart[] = [CHART]): Experiment {
  const texts = { name: 'made', question: 'Is it so?', paper: 'None', method: 'By hand', expect: 'Yes' };
  return { ...texts, points: () => points, charts };
}

export function results(
  points: readonly {
    series: string;
    x: number | string;
    rounds: readonly Round[];
    servers?: readonly Setup[];
  }[],
  charts = [CHART],
): Results {
  const { name, question, paper, method, expect } = experiment([]);
  const measured: Measured = {
    ...{ name, question, paper, method, expect, charts, tookMs: 1000 },
    points: points.map((point) => ({ servers: [], ...point })),
  };
  return {
    format: 1,
    openaurora: '0.1.0',
    begunAt: '2026-01-01T00:00:00.000Z',
    machine: {
      processors: 2,
      processor: 'Any',
      memoryBytes: 8 * 2 ** 30,
      system: 'Linux 6',
      node: 'v26.1.0',
      folder: '/tmp',
      fileSystem: 'ext4',
      syncMs: 0.5,
      load: 0.1,
    },
    plan: PLAN,
    experiments: [measured],
    failed: [],
  };
}
