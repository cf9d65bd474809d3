/**
 * npm run bench -- bulk: the processor time of bulk statements in all processes, until all background work is
 * done, compared with plain PostgreSQL alone and with two synchronous standbys. All run, and take turns. ROWS
 * (1000000), ROUNDS (3; the median counts), STANDBYS ("0,2": a PostgreSQL for each number). Prints Markdown
 * for docs/PERFORMANCE.md.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import type { Figures, Server } from '../../src/experiment.js';
import type { LabBench } from '../servers/bench.js';
import { processorMs } from '../servers/processor-time.js';
import { sql } from '../servers/sessions.js';
import { median } from '../statistics.js';
import { inTurns } from '../turns.js';
import {
  numberSetting,
  numbersSetting,
  onBench,
  print,
  say,
  secondsText,
  table,
  timed,
} from './benchmark.js';

const rows = numberSetting('ROWS', 1_000_000);
const rounds = numberSetting('ROUNDS', 3);
const standbys = numbersSetting('STANDBYS', '0,2');

interface Contender {
  readonly name: string;
  readonly server: Server;
  /** Reads the processor time so far of those processes that are reported on their own. */
  parts(): Figures;
}

const NODES = 'storage nodes';
const DAEMON = "compute's daemon";

/** Statements by their titles. Each works on what those before it have left. */
const statements = (file: string): Record<string, string> => ({
  COPY: `copy bare from '${file}'`,
  'COPY with a primary key': `copy keyed from '${file}'`,
  'UPDATE with a primary key': 'update keyed set amount = amount + 1',
  'CREATE TABLE AS, CREATE INDEX': `create table made as select g as id, md5(g::text) as name from generate_series(1, ${rows}) g;
    create index on made (name)`,
});

/** Autovacuum is off: it would run at an arbitrary time, and be charged to another statement. */
const TABLES = `drop table if exists bare, keyed, made;
  create table bare (id int, amount int, name text, at timestamptz) with (autovacuum_enabled = off);
  create table keyed (like bare, primary key (id)) with (autovacuum_enabled = off)`;

async function writeRows(bench: LabBench): Promise<string> {
  const file = path.join(bench.root, 'rows.copy');
  const line = (id: number): string =>
    `${id}\t${id % 1000}\t${`customer ${id}`.padEnd(32, '.')}\t2026-01-01 12:00:00+00\n`;
  await fs.writeFile(file, Array.from({ length: rows }, (_, id) => line(id)).join(''));
  await fs.chmod(file, 0o644); // PostgreSQL may run under another account
  return file;
}

async function aurora(bench: LabBench): Promise<Contender> {
  const server = await bench.cluster();
  const parts = (): Figures => ({
    [NODES]: server.nodes().reduce((sum, { pid }) => sum + processorMs(pid), 0),
    [DAEMON]: processorMs(server.computePids().daemon),
  });
  return { name: 'OpenAurora', server, parts };
}

async function postgres(bench: LabBench, count: number): Promise<Contender> {
  const name = count === 0 ? 'PostgreSQL alone' : `PostgreSQL, ${count} standbys`;
  return { name, server: await bench.postgres({ standbys: count }), parts: () => ({}) };
}

/**
 * Measures a statement in milliseconds: the time until it returns, and the processor time until its pages are
 * on disk.
 */
async function measure({ name, server, parts }: Contender, title: string, text: string): Promise<Figures> {
  const counters = async (): Promise<Figures> => ({ all: (await server.counters()).processorMs, ...parts() });
  const before = await counters();
  const answer = await timed(() => sql(server, text));
  await server.settle();
  const used = Object.entries(await counters()).map(([part, ms]) => [part, ms - before[part]!] as const);
  const figures = [['answer', answer] as const, ...used];
  say(`   ${name}, ${title}: ${figures.map(([part, ms]) => `${part} ${secondsText(ms)} s`).join(', ')}`);
  return Object.fromEntries(figures.map(([part, ms]) => [`${title} ${part}`, ms]));
}

await onBench(async (bench) => {
  const work = statements(await writeRows(bench));
  const all = [await aurora(bench)];
  for (const count of standbys) all.push(await postgres(bench, count));
  const found = await inTurns(all, rounds, async (one) => {
    await sql(one.server, TABLES);
    await one.server.settle();
    const figures: Record<string, number> = {};
    for (const [title, text] of Object.entries(work)) Object.assign(figures, await measure(one, title, text));
    return figures;
  });
  const compared = (heading: string, figure: string, parts: readonly string[]): string =>
    table(
      [heading, all[0]!.name, ...parts, ...all.slice(1).flatMap(({ name }) => [name, 'ratio'])],
      Object.keys(work).map((title) => {
        const ms = (i: number, part = figure): number =>
          median(found[i]!.map((one) => one[`${title} ${part}`]!));
        return [
          title,
          ...[figure, ...parts].map((part) => secondsText(ms(0, part))),
          ...standbys.flatMap((_, i) => [secondsText(ms(i + 1)), (ms(0) / ms(i + 1)).toFixed(1)]),
        ];
      }),
    );
  print(
    compared(`Processor time for ${rows} rows, s`, 'all', [NODES, DAEMON]),
    compared('Time until the answer, s', 'answer', []),
  );
});
