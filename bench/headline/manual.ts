/**
 * The parts of the manual that come from the headline benchmark's results. A page holds each between the lines
 * <!--NAME--> and <!--/NAME-->.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { table } from '../../lab/markdown.js';
import { drawChart } from '../../lab/report/draw.js';
import type { Spread } from '../../lab/report/spread.js';
import { everydayBlock } from './everyday-table.js';
import { largeBlock } from './large-table.js';
import {
  ALONE,
  OTHERS,
  OURS,
  readResults,
  speedRatio,
  spreadFor,
  STANDBYS,
  STATEMENTS,
  TRANSACTIONS,
  WORKLOADS,
  type Part,
  type Results,
  type Workload,
} from './results.js';
import { isInSummary, summaryBlock } from './summary.js';
import { count, digits, machineText } from './text.js';

type Block = 'run' | 'elapsed' | 'processors' | 'everyday' | 'large' | 'summary';

const PAGES: Readonly<Record<string, readonly Block[]>> = {
  'README.md': ['summary'],
  'docs/research/PERFORMANCE.md': ['run', 'elapsed', 'processors', 'everyday', 'large'],
};
const CHART = 'docs/performance.svg';
const SYSTEMS = [OURS, ...OTHERS];
export const ROWS_PER_SCALE = 100_000;

const TITLES: Readonly<Record<Workload, string>> = {
  'read-only': 'sysbench read-only',
  'write-only': 'sysbench write-only',
  'read-write': 'sysbench read-write',
  'one client': "one client's commit",
  load: 'bulk load',
  'cold scan': 'cold scan',
  'warm scan': 'warm scan',
  'cold lookups': 'cold lookups',
  update: 'bulk update',
  copy: 'branch, or database copy',
  wake: 'wake of a sleeping compute, or start',
  failover: 'failover',
};

const isForTransaction = (workload: Workload): boolean => TRANSACTIONS.some((one) => one === workload);

/** Converts milliseconds to the unit in which the manual shows the workload's times. */
const timeUnit = (workload: Workload): [name: string, convert: (ms: number) => number] =>
  isForTransaction(workload) ? ['ms', (ms) => ms] : ['s', (ms) => ms / 1000];

/** The median of the elapsed time, or of the rate of several clients, and the range of the rounds. */
function elapsedText(
  results: Results,
  workload: Workload,
  system: string,
): [median: string, range: string] | null {
  const spread = spreadFor(results, workload, 'elapsed', system);
  if (!spread) return null;
  const isRate = isForTransaction(workload) && workload !== 'one client';
  const [unit, convert] = isRate ? ['tps', (ms: number): number => 1000 / ms] : timeUnit(workload);
  const range = [spread.low, spread.high].map(convert).sort((a, b) => a - b);
  return [`${digits(convert(spread.median))} ${unit}`, range.map(digits).join('–')];
}

function elapsedTable(results: Results): string {
  const row = (workload: Workload): string[] => [
    TITLES[workload],
    ...SYSTEMS.map((system) => elapsedText(results, workload, system)).map((text) =>
      text ? `${text[0]} (${text[1]})` : '',
    ),
    ...OTHERS.map((other) => speedRatio(results, workload, OURS, other)).map((ratio) =>
      ratio ? digits(ratio.median) : '',
    ),
  ];
  return table(['', ...SYSTEMS, 'Speed to standbys', 'Speed to alone'], WORKLOADS.map(row));
}

function processorTable(results: Results): string {
  const row = (workload: Workload): string[] => {
    const [unit, convert] = timeUnit(workload);
    const cell = (system: string, ...parts: Part[]): string =>
      parts
        .flatMap((part) => spreadFor(results, workload, part, system) ?? [])
        .map(({ median }) => convert(median).toFixed(2))
        .join(', ');
    const copies = ['copy 1', 'copy 2', 'copy 3'] as const;
    return [
      `${TITLES[workload]}, ${unit}`,
      ...[OURS, STANDBYS].flatMap((system) => [cell(system, 'compute'), cell(system, ...copies)]),
      cell(ALONE, 'compute'),
    ];
  };
  return table(
    ['', 'Compute', 'Each storage node', "PostgreSQL's primary", 'Each standby', ALONE],
    [...TRANSACTIONS, ...STATEMENTS].map(row),
  );
}

function runText({
  date,
  release,
  postgres,
  sysbench,
  machine,
  size,
  clients,
  sharedBuffers,
  tookSeconds,
}: Results): string {
  return [
    `- **Run:** ${date}, OpenAurora ${release}, PostgreSQL ${postgres}, Node.js ${machine.node}, ${sysbench}; ${Math.ceil(tookSeconds / 60)} minutes.`,
    `- **Machine:** ${machineText(machine)}`,
    `- **Size:** sysbench has ${count(size.rows)} rows and ${clients} clients, for ${size.seconds} s at a time. The bulk table has ${count(size.scale * ROWS_PER_SCALE)} rows. ` +
      `Shared buffers are ${sharedBuffers}. Rounds: ${size.rounds}.`,
  ].join('\n');
}

const isNotInSummary = (title: string): boolean => !isInSummary(title);

export const blocksOf = (results: Results): Record<Block, string> => ({
  run: runText(results),
  elapsed: elapsedTable(results),
  processors: processorTable(results),
  everyday: everydayBlock(results.everyday, isNotInSummary),
  large: largeBlock(results.large, isNotInSummary),
  summary: summaryBlock(results),
});

function chart(results: Results): string {
  const point = (system: string, x: Workload): Spread & { x: string } => ({
    x,
    ...speedRatio(results, x, system, ALONE)!,
  });
  const svg = drawChart({
    title: 'Speed beside PostgreSQL alone, whose speed is 1',
    kind: 'bars',
    x: { title: 'Workload', isLog: false },
    y: { title: `Speed, relative to ${ALONE} (higher is better)`, isLog: false },
    isRelative: true,
    series: [OURS, STANDBYS].map((name) => ({
      name,
      points: [...TRANSACTIONS, ...STATEMENTS].map((workload) => point(name, workload)),
    })),
  });
  return `${svg}\n`;
}

/** Returns what the pages and the chart must contain for these results, by their paths from `root`. */
export function manualFor(root: string, results: Results): Record<string, string> {
  const blocks = blocksOf(results);
  const page = (file: string, names: readonly Block[]): string =>
    names.reduce(
      (text, name) => {
        const place = new RegExp(`^<!--${name}-->\\n.*?^<!--/${name}-->$`, 'ms');
        if (!place.test(text)) throw new Error(`${file} lacks the lines <!--${name}--> and <!--/${name}-->`);
        return text.replace(place, () => `<!--${name}-->\n\n${blocks[name]}\n\n<!--/${name}-->`);
      },
      readFileSync(path.join(root, file), 'utf8'),
    );
  return {
    ...Object.fromEntries(Object.entries(PAGES).map(([file, names]) => [file, page(file, names)])),
    [CHART]: chart(results),
  };
}

/** Writes the pages and the chart from the results' file, and returns their paths. */
export function publish(root: string): string[] {
  const files = Object.entries(manualFor(root, readResults(root)));
  for (const [file, text] of files) writeFileSync(path.join(root, file), text);
  return files.map(([file]) => file);
}
