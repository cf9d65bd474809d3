/**
 * npm run bench -- pages: bulk writes, cold reads, and reads after a restart, on three storage nodes and on plain
 * PostgreSQL. Each round begins with new servers, which take turns at every step. EARLIER (none; another
 * OpenAurora to compare with: a directory with a build, or a commit), SCALE (40), ROUNDS (3; the median
 * counts), STEPS ("scan,written,restart,wake,switchover,lookups,update"; the load is always measured). Prints Markdown.
 */
import type { LabBench } from '../lab/servers/bench.js';
import { DEFAULT_SETTINGS } from '../lab/servers/postgres-instance.js';
import { describeMachine, namesSetting, numberSetting, onBench, print, say, timed } from './benchmark.js';
import { buildsToCompare } from './builds.js';
import { Comparison, figuresText } from './comparison.js';
import {
  auroraContender,
  beginStep,
  IDLE_AFTER_WRITE_MS,
  pageSteps,
  postgresContender,
  STEP_NAMES,
  type Contender,
  type PageStep,
} from './page-steps.js';

const scale = numberSetting('SCALE', 40);
const rounds = numberSetting('ROUNDS', 3);
const chosen = namesSetting('STEPS', STEP_NAMES);
/** Autovacuum would run at an arbitrary time, and be charged to another step. */
const SETTINGS = { autovacuum: 'off' };
const POSTGRES_SETTINGS = {
  ...SETTINGS,
  shared_buffers: DEFAULT_SETTINGS.shared_buffers,
  wal_keep_size: '0',
};
const POSTGRES = 'PostgreSQL';

const TIME = 'Time, s';
const NODES = 'Processor time of the three nodes, s';
const BLOCKS = 'Blocks read from storage';

/** Returns the step's figures by the headings of their tables. */
async function measure(bench: LabBench, one: Contender, step: PageStep): Promise<Record<string, number>> {
  const { server, cluster } = one;
  const session = await beginStep(bench, one, step);
  const nodesBefore = cluster?.nodesMs() ?? 0;
  const seconds = (await timed(() => step.work(session, server, bench))) / 1000;
  await session.end();
  if (!cluster) return { [TIME]: seconds };
  await cluster.rest(step.after ? undefined : IDLE_AFTER_WRITE_MS);
  return {
    [TIME]: seconds,
    [NODES]: (cluster.nodesMs() - nodesBefore) / 1000,
    // These show whether a cold step was cold, and whether a cache has survived.
    ...(step.after && { [BLOCKS]: await cluster.blocksServed() }),
  };
}

const builds = buildsToCompare();
const machine = describeMachine();
const systems = [...builds.map(({ name }) => name), POSTGRES];
const found = new Map<string, Comparison>();
const tables = (): string[] => [...found].map(([heading, comparison]) => comparison.table(heading));

for (let round = 1; round <= rounds; round++) {
  await onBench(async (bench) => {
    const all = await Promise.all([
      ...builds.map(async ({ name, directory }) => ({
        name,
        ...auroraContender(await bench.clusterOf(directory, SETTINGS)),
      })),
      bench
        .postgres({ settings: POSTGRES_SETTINGS })
        .then((server) => ({ name: POSTGRES, ...postgresContender(server) })),
    ]);
    await Promise.all(all.map(async ({ cluster }) => cluster?.rest()));
    if (round % 2 === 0) all.reverse();
    for (const step of Object.values(pageSteps(scale)).filter(
      ({ name }) => name === undefined || chosen.includes(name),
    ))
      for (const one of all) {
        const figures = await measure(bench, one, step);
        say(
          `[${process.uptime().toFixed(0)} s] round ${round}, ${step.title}, ${one.name}: ${figuresText(figures)}`,
        );
        for (const [heading, value] of Object.entries(figures)) {
          if (!found.has(heading)) found.set(heading, new Comparison(systems));
          found.get(heading)!.add(one.name, step.title, value);
        }
      }
  });
  if (round < rounds) say(['', `After round ${round}:`, ...tables(), ''].join('\n\n'));
}
print(`Machine: ${machine} Scale ${scale}, rounds: ${rounds}.`, ...tables());
