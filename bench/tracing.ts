/**
 * npm run bench -- tracing: what a trace costs, and what a user's policies cost if they are the defaults. One cluster
 * runs short loads with and without, in turns, so that the machine's drift cancels. Its cache holds a part of the
 * table. SCALE (10), CLIENTS (8), SECONDS_EACH (2), ROUNDS (15; the median ratio counts). Prints Markdown.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import { packageRoot } from '../src/base/package-root.js';
import type { AuroraServer } from '../src/experiment/index.js';
import type { LabBench } from '../lab/servers/bench.js';
import { median } from '../lab/statistics.js';
import { inTurns } from '../lab/turns.js';
import { describeMachine, judge, numberSetting, onBench, print, table, type Goal } from './benchmark.js';

const scale = numberSetting('SCALE', 10);
const clients = numberSetting('CLIENTS', 8);
const seconds = numberSetting('SECONDS_EACH', 2);
const rounds = numberSetting('ROUNDS', 15);
const COST_MAX = 0.03;
const OPTIONS = {
  settings: { shared_buffers: '16MB', autovacuum: 'off' },
  compute: { cacheBytes: scale * 8 * 2 ** 20 },
};

async function defaultsModule(bench: LabBench): Promise<string> {
  const exported = pathToFileURL(path.join(packageRoot(), 'dist/src/engine/policies/index.js'));
  const file = path.join(await bench.folder(), 'defaults.mjs');
  await fs.writeFile(
    file,
    `import * as all from ${JSON.stringify(exported)};
     export const policies = () => ({ readAhead: all.defaultReadAhead(), cache: all.defaultCache(),
       routing: all.defaultRouting(), images: all.defaultImages() });`,
  );
  return file;
}

/** Returns the rate of each variant to that of the first, in each round. */
async function ratios(variants: readonly (() => Promise<number>)[]): Promise<number[][]> {
  const runs = variants.map((run) => ({ run, rates: [] as number[] }));
  await inTurns(runs, rounds, async ({ run, rates }) => void rates.push(await run()));
  return runs.slice(1).map(({ rates }) => rates.map((rate, round) => rate / runs[0]!.rates[round]!));
}

function ratioText(values: readonly number[]): string {
  const sorted = values.toSorted((a, b) => a - b);
  const [low, high] = [0.25, 0.75].map((share) => sorted[Math.floor(share * sorted.length)]!.toFixed(2));
  return `${median(values).toFixed(3)} (${low} to ${high})`;
}

const machine = describeMachine();
await onBench(async (bench) => {
  const plain = await bench.cluster(OPTIONS);
  const own = await bench.cluster({ ...OPTIONS, policies: { module: await defaultsModule(bench) } });
  for (const server of [plain, own]) await bench.fill(server, scale);
  const rows: string[][] = [];
  const goals: Goal[] = [];
  for (const kind of ['read', 'write'] as const) {
    const load = async (server: AuroraServer): Promise<number> =>
      (await bench.load(server, { clients, seconds, kind })).tps;
    const traced = async (sample: number): Promise<number> => {
      let tps = 0;
      await plain.trace(async () => (tps = await load(plain)), { sample, limit: 1_000_000 });
      return tps;
    };
    for (const server of [plain, own]) await server.settle().then(() => load(server));
    // This comes first, while the two clusters have had the same load, and so have equally warm caches.
    const [guarded] = await ratios(
      [plain, own].map((server) => async (): Promise<number> => server.settle().then(() => load(server))),
    );
    const [sampled, all] = await ratios([
      (): Promise<number> => load(plain),
      (): Promise<number> => traced(0.01),
      (): Promise<number> => traced(1),
    ]);
    const name = kind === 'read' ? 'select-only' : 'TPC-B';
    rows.push([name, ...[sampled!, all!, guarded!].map(ratioText)]);
    goals.push([
      `tracing one request in a hundred costs ${name} at most 3 %`,
      median(sampled!) >= 1 - COST_MAX,
    ]);
  }
  const headings = [
    'Rate to that without, median and middle half',
    'one in 100 traced',
    'all traced',
    "the defaults as a user's policies",
  ];
  print(machine, table(headings, rows), judge(goals));
});
